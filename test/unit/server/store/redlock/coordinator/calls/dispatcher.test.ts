import { expect } from 'chai';
import { CoordinatorRig, type RigServer } from '#support/redlock/coordinator-rig.js';
import {
  acquireEntry,
  adoptEntry,
  extendEntry,
  grantee,
  handOffEntry,
  releaseEntry,
  resource,
} from '#support/stores/store-entries.js';
import type { ExtendEntry } from '../../../../../../../server/src/core/ports/index.js';
import type {
  BatchOperation,
  RedisNode,
} from '../../../../../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { payloadOf } from '../../../../../../../server/src/store/redlock/node/scripts/batch-scripts.js';

describe('the dispatcher', () => {
  let rig: CoordinatorRig;
  let server: RigServer;

  beforeEach(async () => {
    rig = await CoordinatorRig.of(3);
    server = await rig.server();
  });

  /** Records the operations sent to a node from now on. */
  function callsOf(node: RedisNode): readonly BatchOperation[] {
    const operations: BatchOperation[] = [];
    const send = node.batch.bind(node);
    node.batch = (batch, answered) => {
      operations.push(batch.operation);
      send(batch, answered);
    };
    return operations;
  }

  it('fails queued calls once too many nodes hang (I5)', async () => {
    const token = await rig.during(server.on.granted('a', grantee('h')));
    for (const number of [2, 3]) rig.redis(number).pause();
    const answers = [1, 2, 3, 4].map(() => server.on.extend('a', 'h', token, 1_000));
    expect(await rig.during(Promise.all(answers), 250)).to.deep.equal(['unknown', 'unknown', 'unknown', 'unknown']);
  });

  it('is not blocked past the deadline by nodes that hang on an operator’s command (L6)', async () => {
    const token = await rig.during(server.on.granted('a', grantee('h')));
    for (const number of [2, 3]) rig.redis(number).pause();
    for (let index = 0; index < 4; index += 1) server.coordinator.forget(resource('b'), 0, () => undefined);
    server.coordinator.release([{ ...releaseEntry('a', 'h'), token }], () => undefined);
    await rig.pass(rig.settings.nodeDeadlineMs + 10);
    expect(rig.values('a')[0]).to.equal(undefined);
  });

  it('is not blocked past the deadline by nodes that hang on a cleanup (L6)', async () => {
    const nodes = [1, 2, 3].map((number) => rig.redis(number));
    for (const redis of nodes) redis.failing = { kind: 'cannot_persist', message: 'takes no writes' };
    const releases = Array.from({ length: 1_000 }, (_, index) => ({ ...releaseEntry(`n${index}`, 'h'), token: 1n }));
    server.coordinator.release(releases, () => undefined);
    await rig.pass(50);
    for (const redis of nodes) redis.pause();
    await rig.pass(rig.settings.nodeDeadlineMs);
    expect(await rig.during(server.on.extend('a', 'h', 1n, 1_000), rig.settings.nodeDeadlineMs)).to.equal('unknown');
  });

  describe('with a lease that has only milliseconds of its maximum hold left', () => {
    let ending: ExtendEntry;
    let other: ExtendEntry;

    beforeEach(async () => {
      ending = { ...extendEntry('a', 'h', await rig.during(server.on.granted('a', grantee('h')))), ttlMs: 30 };
      other = { ...extendEntry('b', 'g', await rig.during(server.on.granted('b', grantee('g')))), ttlMs: 30_000 };
      for (const node of server.nodes) node.replyMs = () => 10;
    });

    it('extends the other leases of its batch', async () => {
      const answers: string[] = [];
      server.coordinator.extend([ending, other], (_, answer) => answers.push(answer));
      await rig.pass(20);
      expect(answers).to.deep.equal(['renewed', 'renewed']);
    });

    it('grants other locks during its extension (L2)', async () => {
      const answers: string[] = [];
      server.coordinator.extend([ending], () => undefined);
      await rig.pass(5);
      server.coordinator.acquire([acquireEntry('c', grantee('f'))], (_, { kind }) => answers.push(kind));
      await rig.pass(20);
      expect(answers).to.deep.equal(['granted']);
    });
  });

  it('sends extensions before a backlog of resumes and new requests, even when that is over the limit', async () => {
    const to = grantee('h', { ttlMs: 60_000 });
    const token = await rig.during(server.on.granted('held', to));
    const unaryToken = await rig.during(server.on.granted('unary', to));
    const { coordinator } = server;
    const names = Array.from({ length: 66_000 }, (_, index) => `n${index}`);
    let served = 0;
    coordinator.adopt(
      names.map((name) => adoptEntry(name, ['older'], 1n, to)),
      (_, { kind }) => void (kind === 'lost' && served++),
    );
    coordinator.acquire(
      names.slice(0, 2_000).map((name) => acquireEntry(name, to)),
      () => served++,
    );
    const outcomes: [answer: string, servedBefore: number][] = [];
    coordinator.extend([extendEntry('held', 'h', token)], (_, answer) => outcomes.push([answer, served]));
    coordinator.adopt([adoptEntry('unary', ['h'], unaryToken, to)], (_, { kind }) => outcomes.push([kind, served]));
    await rig.pass(1.25);
    expect(outcomes.map(([answer]) => answer)).to.deep.equal(['renewed', 'adopted']);
    for (const [, servedBefore] of outcomes) expect(servedBefore, 'two batches were in flight').to.be.at.most(512);
  });

  it('reads a lease for its extension before a backlog of other reads (L7)', async () => {
    const { inspection } = server.coordinator;
    let answered = 0;
    for (let index = 0; index < 2_000; index += 1)
      void inspection.holders([resource(`n${index}`)]).then(() => answered++);
    const answeredBefore = inspection.holders([resource('a')], true).then(() => answered);
    expect(await rig.during(answeredBefore)).to.be.below(256);
  });

  describe('with a backlog of extensions', () => {
    async function extendMany(): Promise<readonly string[]> {
      const token = await rig.during(server.on.granted('a', grantee('h', { ttlMs: 30_000 })));
      const answers: string[] = [];
      for (const number of [2, 3]) rig.redis(number).pause();
      const entries = Array.from({ length: 2_000 }, () => ({ ...extendEntry('a', 'h', token), ttlMs: 30_000 }));
      server.coordinator.extend(entries, (_, answer) => answers.push(answer));
      return answers;
    }

    it('fails none when most nodes are late for a moment, but fails new requests at once', async () => {
      const answers = await extendMany();
      await rig.pass(2_000);
      const refusals: string[] = [];
      server.coordinator.acquire([acquireEntry('b', grantee('g'))], (_, { kind }) => refusals.push(kind));
      await rig.pass(rig.settings.nodeDeadlineMs);
      expect(refusals).to.deep.equal(['unavailable']);
      rig.redis(2).resume();
      await rig.pass(100);
      expect(answers).to.deep.equal(Array(2_000).fill('renewed'));
    });

    it('fails all within a tenth of the TTL when most nodes hang (I5)', async () => {
      const answers = await extendMany();
      await rig.pass(3_010);
      expect(answers).to.deep.equal(Array(2_000).fill('unknown'));
    });

    it('fails none of a steady stream while every node answers two seconds late', async () => {
      const token = await rig.during(server.on.granted('a', grantee('h', { ttlMs: 30_000 })));
      for (const node of server.nodes) node.replyMs = () => 2_000;
      const answers: string[] = [];
      for (let count = 0; count < 300; count += 1) {
        server.coordinator.extend([{ ...extendEntry('a', 'h', token), ttlMs: 30_000 }], (_, each) =>
          answers.push(each),
        );
        await rig.pass(30);
      }
      await rig.pass(5_000);
      expect(answers.filter((answer) => answer === 'renewed').length).to.equal(300);
    });

    it('keeps to the pace of the slower node when only a quorum is left', async () => {
      const token = await rig.during(server.on.granted('a', grantee('h', { ttlMs: 30_000 })));
      rig.redis(1).stop();
      await rig.pass(10);
      for (const node of server.nodes.slice(2)) node.replyMs = () => 100;
      const entries = Array.from({ length: 5_000 }, () => ({ ...extendEntry('a', 'h', token), ttlMs: 30_000 }));
      const answers: string[] = [];
      server.coordinator.extend(entries, (_, answer) => answers.push(answer));
      await rig.pass(2_000);
      expect(answers).to.deep.equal(Array(5_000).fill('renewed'));
    });
  });

  it('starves no operation', async () => {
    const [node] = server.nodes;
    if (node === undefined) throw new Error('there is no node');
    const calls = callsOf(node);
    const { coordinator } = server;
    // Each reply triggers another request, so a release is always queued.
    const busy = (name: string): void => coordinator.release([{ ...releaseEntry(name), token: 1n }], () => busy(name));
    for (let index = 0; index < 600; index += 1) busy(`busy ${index}`);
    const to = grantee('h', { ttlMs: 60_000 });
    coordinator.handOff([handOffEntry('a', { secret: 'h', token: 1n }, to)], () => undefined);
    coordinator.adopt([adoptEntry('b', [], 1n, to)], () => undefined);
    coordinator.acquire([acquireEntry('c', to)], () => undefined);
    coordinator.extend([extendEntry('d', 'h', 1n)], () => undefined);
    await rig.pass(10);
    for (const operation of ['hand_off', 'adopt', 'acquire', 'extend'] as const) {
      expect(calls.indexOf(operation), `calls before ${operation}`).to.be.within(0, 16);
    }
  });

  it('retries a failed release even without other traffic', async () => {
    const token = await rig.during(server.on.granted('a', grantee('h', { ttlMs: 60_000 })));
    const nodes = [1, 2, 3].map((number) => rig.redis(number));
    for (const redis of nodes) redis.failing = { kind: 'cannot_persist', message: 'takes no writes' };
    expect(await rig.during(server.on.releaseLease('a', 'h', token))).to.equal('unknown');
    await rig.pass(1_000);
    for (const redis of nodes) redis.failing = undefined;
    await rig.pass(500);
    expect(rig.values('a')).to.deep.equal([undefined, undefined, undefined]);
    await rig.pass(1_000);
    expect(rig.clock.pending, 'timers left').to.equal(0);
  });

  it('limits each batch to 64 KB in bytes (8 older secrets, non-ASCII names)', async () => {
    const [node] = server.nodes;
    if (node === undefined) throw new Error('there is no node');
    const send = node.batch.bind(node);
    const sizes: number[] = [];
    node.batch = (batch, answered) => {
      sizes.push(payloadOf(batch).entries.length);
      send(batch, answered);
    };
    const names = Array.from({ length: 256 }, (_, index) => `${'€'.repeat(84)}${index}`);
    const older = Array.from({ length: 8 }, (_, index) => `older ${index}`);
    const to = grantee('h', { ttlMs: 60_000 });
    const { coordinator } = server;
    const none = (): void => undefined;
    coordinator.acquire(
      names.map((name) => acquireEntry(name, to, older)),
      none,
    );
    coordinator.adopt(
      names.map((name) => adoptEntry(name, older, 1n, to)),
      none,
    );
    await rig.pass(100);
    // The limit also applies to deferred cleanups.
    rig.redis(1).failing = { kind: 'cannot_persist', message: 'takes no writes' };
    coordinator.release(
      names.map((name) => ({ ...releaseEntry(name, ...older), token: 1n })),
      none,
    );
    await rig.pass(1_000);
    rig.redis(1).failing = undefined;
    await rig.pass(1_000);
    expect(Math.max(...sizes)).to.be.within(32 * 1_024, 64 * 1_024);
  });
});
