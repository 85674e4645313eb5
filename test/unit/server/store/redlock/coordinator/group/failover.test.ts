import { expect } from 'chai';
import { GROUP, ModelGroup, ModelSentinelLink } from '#support/redlock/model-group.js';
import { ModelNode } from '#support/redlock/model-node.js';
import { redlockSettings } from '#support/redlock/model-settings.js';
import { NODE_KEYS } from '#support/redlock/node-keys.js';
import { ServerClock } from '#support/redlock/server-clock.js';
import { SeededRandom } from '#support/seeded-random.js';
import { acquireEntry, adoptEntry, extendEntry, grantee, resource } from '#support/stores/store-entries.js';
import { StoreOperations, tokenOf } from '#support/stores/store-operations.js';
import { VirtualClock } from '#support/virtual-clock.js';
import { namesClockJump } from '../../../../../../../server/src/handlers/admin/doctor/past-outages.js';
import { GroupNode } from '../../../../../../../server/src/store/redlock/coordinator/group/group-node.js';
import type { MembershipEvent } from '../../../../../../../server/src/store/redlock/coordinator/members/membership.js';
import { RedlockStore } from '../../../../../../../server/src/store/redlock/coordinator/redlock-store.js';

const T = 3_000;
const TTL_MS = 20_000;
/** T and the TTL, each with 2 % for drift, and one second. */
const PAUSE_MS = 24_460;
/** T with 2 % for drift, and one second for the clocks. */
const WAIT_MS = 4_060;
/** A server asks the Sentinels this often. */
const ASKS_MS = 500;
const SETTINGS = { sentinels: 's1,s2,s3', confirmedMs: T, clockLagMs: 1_000 };

describe('servers on a Redis with Sentinel', () => {
  let world: VirtualClock;
  let group: ModelGroup;
  let started: number;
  let first: ReturnType<typeof start>;

  const at = (host: string) => group.at({ host });
  const holder = (secret: string, ttlMs = TTL_MS) => grantee(secret, { ttlMs });

  /** Starts a server. Without a group in its settings, it takes the first primary for a plain node. */
  function start(changed: Parameters<typeof redlockSettings>[0] = {}) {
    started += 1;
    const settings = redlockSettings({ maxTtlMs: TTL_MS, group: SETTINGS, ...changed });
    const clock = new ServerClock(world);
    const sentinels = group.sentinels.map((each) => new ModelSentinelLink(each.id, each, world, clock.inbox));
    const nodes: ModelNode[] = [];
    const nodeAt = ({ host }: { host: string }) => {
      nodes.unshift(new ModelNode(at(host), settings, { inbox: clock.inbox }));
      return nodes[0] as ModelNode;
    };
    const ports = { clock, sentinels, nodeAt, confirmedMs: T, clockRateDrift: settings.clockRateDrift };
    const node = settings.group === undefined ? nodeAt({ host: 'a' }) : new GroupNode(GROUP, ports);
    const events: MembershipEvent[] = [];
    const store = new RedlockStore(settings, [node], {
      clock,
      random: new SeededRandom(started),
      events: { event: (event) => events.push(event), fatal: expect.fail },
    });
    store.open();
    const cutSentinels = (): void => {
      for (const link of sentinels) link.delayMs = () => undefined;
    };
    const refuseSentinels = (isRefused: boolean): void => {
      for (const link of sentinels) link.isRefused = () => isRefused;
    };
    const problem = () => store.nodes.blockingReason();
    return {
      clock,
      cutSentinels,
      events,
      node,
      nodes,
      problem,
      refuseSentinels,
      store,
      on: new StoreOperations(() => store),
    };
  }

  async function during<Result>(work: Promise<Result>, forMs = 10): Promise<Result> {
    await world.advance(forMs);
    return work;
  }

  /** Fails over, and lets the servers notice. The old primary keeps running. */
  async function failOver(host: string): Promise<void> {
    group.stallReplicasOf(group.primary);
    group.promote(at(host));
    group.announce();
    await world.advance(ASKS_MS + 10);
  }

  async function begin(changed?: Parameters<typeof start>[0]): Promise<void> {
    [world, started] = [new VirtualClock(), 0];
    group = new ModelGroup(world);
    first = start(changed);
    await world.advance(50);
    expect((await during(first.store.nodes.declareNew(), 450)).kind).to.equal('done');
  }

  beforeEach(() => begin());

  it('pause for T longer than the greatest TTL, and call that a failover', async () => {
    const before = await during(first.on.granted('x', holder('one')));
    group.stall(at('b'));
    await failOver('b');
    expect(first.problem()).to.equal('main has had a failover: nothing is granted for another 25 s');
    expect(first.events.at(-1)).to.include({ kind: 'redis_failover', primary: 'b:6379' });
    expect(first.store.nodes.report()[0]).to.include({ address: 'b:6379', state: 'quarantined' });
    await world.advance(PAUSE_MS - 100);
    expect((await during(first.on.acquire('y', holder('two')))).kind).to.equal('unavailable');
    await world.advance(500);
    expect((await during(first.on.granted('x', holder('two')))) > before).to.equal(true);
  });

  it('keep every kind of replicated lease through the pause, but only once the old primary is out of use', async () => {
    const reader = {
      ...acquireEntry('r', holder('reader')),
      claims: [{ resource: resource('r'), mode: 'shared' as const }],
    };
    const three = new StoreOperations(() => first.store, 3);
    const one = await during(first.on.granted('x', holder('one')));
    const several = await during(three.granted('m', holder('several')));
    const [read] = (await during(first.on.batch.acquire([reader]))).map(tokenOf);
    const extendAll = () =>
      during(
        Promise.all([
          first.on.extend('x', 'one', one, TTL_MS),
          three.extend('m', 'several', several, TTL_MS),
          first.on.batch.extend([{ ...extendEntry('r', 'reader', read as bigint, TTL_MS), mode: 'shared' }]),
        ]).then((answers) => answers.flat()),
      );
    group.stall(at('b'));
    const unreplicated = await during(first.on.granted('late', holder('late')));
    await failOver('b');
    await world.advance(WAIT_MS - 100);
    expect(await extendAll()).to.deep.equal(['unknown', 'unknown', 'unknown']);
    expect(first.store.nodes.canExtend()).to.equal(false);
    await world.advance(100);
    expect(first.store.nodes.canExtend()).to.equal(true);
    expect(await during(first.on.extend('late', 'late', unreplicated))).to.equal('lost');
    const [holders] = await during(first.store.inspection.holders([resource('x')]));
    expect(holders).to.have.nested.property('holders[0].token', one);
    for (let passedMs = 0; passedMs < PAUSE_MS; passedMs += 5_000) {
      expect(await extendAll()).to.deep.equal(['renewed', 'renewed', 'renewed']);
      await world.advance(5_000);
    }
    expect((await during(first.on.acquire('x', holder('two')))).kind).to.equal('held');
  });

  it('resume a lease during the pause at a server that has just started, but deliver no grant', async () => {
    const token = await during(first.on.granted('x', holder('one')));
    await failOver('b');
    const late = start();
    await world.advance(WAIT_MS + 10);
    expect(late.problem()).to.include('main is new or has had a failover');
    const adoption = adoptEntry('x', ['one'], token, holder('next'));
    expect(await during(late.on.batch.adopt([{ ...adoption, delivers: true }]))).to.deep.equal([{ kind: 'lost' }]);
    expect(await during(late.on.extend('x', 'one', token)), 'the record is unchanged').to.equal('renewed');
    expect((await during(late.on.acquire('x', holder('next'), ['one']))).kind).to.equal('unavailable');
    expect(await during(late.on.batch.adopt([adoption]))).to.deep.equal([{ kind: 'adopted', token }]);
  });

  it('stop using a primary T after the last confirmation, and say what the Sentinels do', async () => {
    const token = await during(first.on.granted('x', holder('one')));
    first.cutSentinels();
    await world.advance(T);
    expect(await during(first.on.extend('x', 'one', token))).to.equal('unknown');
    await world.advance(2 * ASKS_MS);
    expect(first.problem()).to.include('has no primary that a majority of its Sentinels confirms (s1 does not answer,');
  });

  it('do not count a reply that arrives after the confirmation has ended', async () => {
    await world.advance(100);
    const reply = new Promise((resolve) => first.node.batch({ operation: 'release', entries: [] }, resolve));
    first.clock.shift(T);
    expect(await during(reply)).to.include({ kind: 'fault' });
  });

  it('do not let a delayed call extend a lease on an old primary', async () => {
    const token = await during(first.on.granted('x', holder('one', 10_000)));
    (first.nodes[0] as ModelNode).requestMs = () => T + 10;
    void first.on.extend('x', 'one', token, TTL_MS);
    await world.advance(11_000);
    expect(at('a').keys.has('holdfast:default:lock:x')).to.equal(false);
  });

  it('pause when the Sentinels return to a primary that was never demoted', async () => {
    await failOver('b');
    await world.advance(PAUSE_MS + 500);
    await during(first.on.granted('x', holder('one')));
    void first.store.close();
    await failOver('a');
    const late = start();
    await world.advance(500);
    expect((await during(late.on.acquire('x', holder('two')))).kind).to.equal('unavailable');
  });

  it('pause when the epoch rises, even if the Sentinels have named no other primary', async () => {
    group.promote(at('b'));
    await failOver('a');
    expect((await during(first.on.acquire('x', holder('one')))).kind).to.equal('unavailable');
  });

  describe('whose Sentinels forget', () => {
    function restartAll(epoch: number, host: string): void {
      for (const sentinel of group.sentinels) sentinel.restart(epoch, at(host));
    }

    it('pause on an old primary that is named in its old term again, and then all grant', async () => {
      const second = start();
      first.refuseSentinels(true);
      await failOver('b');
      await world.advance(PAUSE_MS + 500);
      await during(second.on.granted('x', holder('one')));
      second.refuseSentinels(true);
      restartAll(0, 'a');
      first.refuseSentinels(false);
      await world.advance(1_000);
      expect((await during(first.on.acquire('x', holder('two')))).kind).to.equal('unavailable');
      second.refuseSentinels(false);
      await world.advance(PAUSE_MS + 1_000);
      expect([first.problem(), second.problem()]).to.deep.equal([undefined, undefined]);
    });

    it('neither extend nor grant on a new primary while the old one keeps being confirmed', async () => {
      const token = await during(first.on.granted('x', holder('one')));
      const second = start();
      group.promote(at('b'));
      for (let turn = 0; turn < (2 * PAUSE_MS) / 1_000; turn += 1) {
        const isOld = turn % 2 === 1;
        restartAll(isOld ? 0 : 1, isOld ? 'a' : 'b');
        first.refuseSentinels(!isOld);
        second.refuseSentinels(isOld);
        await world.advance(1_000);
        expect(first.problem()).to.equal(undefined);
        expect(await during(second.on.extend('x', 'one', token))).to.equal('unknown');
        expect((await during(second.on.acquire('y', holder('two')))).kind).to.equal('unavailable');
      }
    });

    it('extend nothing on the strength of answers from the first T of a failover', async () => {
      const token = await during(first.on.granted('x', holder('one')));
      await failOver('b');
      await world.advance(T - 1_000);
      first.refuseSentinels(true);
      await world.advance(2_200);
      expect(first.store.nodes.report()[0]).to.include({ state: 'quarantined' });
      expect(await during(first.on.extend('x', 'one', token))).to.equal('unknown');
    });

    it('replace a tag that a server of 0.9.0 has kept on a superseded primary', async () => {
      await failOver('b');
      await world.advance(PAUSE_MS + 500);
      restartAll(0, 'a');
      const { clockUs, keys } = at('a');
      const before = keys.get(NODE_KEYS.membership);
      keys.delete(NODE_KEYS.tenure);
      keys.set(NODE_KEYS.membershipBackup, `${clockUs} ${before}`);
      await world.advance(1_000);
      expect(keys.get(NODE_KEYS.membership)).to.not.equal(before);
      await world.advance(PAUSE_MS + 500);
      expect(first.problem()).to.equal(undefined);
    });

    for (const apartMs of [1, 700, 10_000]) {
      it(`do not pause when they restart ${apartMs} ms apart, also at a server that starts then`, async () => {
        await world.advance(60_000);
        for (const sentinel of group.sentinels) {
          await world.advance(apartMs);
          sentinel.restart();
        }
        const late = start();
        await world.advance(T);
        expect([first.problem(), late.problem()]).to.deep.equal([undefined, undefined]);
        expect(first.events.map(({ kind }) => kind)).to.not.include('node_down');
      });
    }

    it('pause after a time without servers only if most Sentinels have restarted in it', async () => {
      await world.advance(10_000);
      for (const restarts of [1, 2]) {
        void first.store.close();
        await world.advance(30_000);
        for (const sentinel of group.sentinels.slice(0, restarts)) sentinel.restart();
        first = start();
        await world.advance(T);
        expect(first.problem() !== undefined, `paused after ${restarts}`).to.equal(restarts === 2);
      }
    });
  });

  it('grant under another key template only after the leases that were extended during the pause', async () => {
    const token = await during(first.on.granted('x', holder('one')));
    await failOver('b');
    const changed = start({ keyTemplate: 'locks:{ns}:{name}' });
    await world.advance(15_000);
    expect(await during(first.on.extend('x', 'one', token, TTL_MS))).to.equal('renewed');
    expect(changed.store.nodes.canExtend()).to.equal(false);
    void first.store.close();
    await world.advance(TTL_MS - 100);
    expect((await during(changed.on.acquire('x', holder('two')))).kind).to.equal('unavailable');
    await world.advance(5_000);
    expect((await during(changed.on.granted('x', holder('two')))) > token).to.equal(true);
  });

  for (const [byMs, jump] of [
    [300, "clock jumped ahead by about 300 ms, or a server's own machine was paused"],
    [-300, 'clock jumped back by about 300 ms'],
  ] as const) {
    it(`name a step of the primary’s clock by ${byMs} ms, and only during its pause`, async () => {
      const second = start();
      await world.advance(2_000);
      at('a').stepClock(byMs);
      await world.advance(2_000);
      for (const { events, problem } of [first, second]) {
        expect(problem()).to.include(`main may have lost leases, because its ${jump}: nothing is granted for another`);
        expect(namesClockJump(problem() ?? '')).to.equal(true);
        expect(events.map(({ kind }) => kind)).to.include('clock_shifted');
      }
      await world.advance(PAUSE_MS);
      expect(first.problem()).to.equal(undefined);
      at('a').keys.clear();
      await world.advance(2_000);
      expect(first.problem()).to.include('main may have lost data: nothing is granted');
    });
  }

  it('call a failover during the pause for a step of the clock a failover', async () => {
    at('a').stepClock(300);
    await world.advance(2_000);
    await failOver('b');
    expect(first.problem()).to.include('main has had a failover: nothing is granted');
  });

  it('use no process at the primary’s address that the Sentinels do not know', async () => {
    at('a').restart('kept');
    await world.advance(1_000);
    expect(first.problem()).to.include('main at a:6379 is not the process that its Sentinels know there');
    group.announce();
    await world.advance(1_000);
    expect(first.problem()).to.include('main may have lost data: nothing is granted for another 24 s');
  });

  it('pause for the TTL of a cut-off server, which only another server has seen', async () => {
    group.stall(at('b'));
    const long = start({ maxTtlMs: 60_000 });
    await world.advance(2_500);
    long.cutSentinels();
    await failOver('b');
    expect(first.problem()).to.match(/for another 6[56] s/);
  });

  it('forget the TTL of a server that is long gone', async () => {
    await begin({ stampTtlMs: 10_000 });
    const long = start({ maxTtlMs: 60_000, stampTtlMs: 10_000 });
    await world.advance(2_500);
    void long.store.close();
    await world.advance(2 * 60_000 + 10_000 + 2_500);
    await failOver('b');
    expect(first.problem()).to.match(/for another 2[45] s/);
  });

  it('store a key template that no plain server has', () => {
    const record = at('a').keys.get(NODE_KEYS.record);
    expect(record).to.include('"keyTemplate":"holdfast:{ns}:lock:{name} (on Redis with Sentinel)"');
  });

  it('leave a server that takes the primary for a plain node without a vote', async () => {
    const plain = start({ group: undefined });
    await world.advance(2 * PAUSE_MS);
    expect(plain.problem()).to.include('the cluster has --redis-sentinels s1,s2,s3, not none');
    expect(first.problem()).to.equal(undefined);
  });

  for (const [what, earlier] of [
    ['a plain node', undefined],
    ['a group with other Sentinels', { ...SETTINGS, sentinels: 's1,s2,s4' }],
  ] as const) {
    it(`take over ${what} only after its servers have stopped, and with a full pause`, async () => {
      await begin({ group: earlier });
      const token = await during(first.on.granted('x', holder('one')));
      const next = start();
      await world.advance(15_000);
      expect(next.problem()).to.include(`has --redis-sentinels ${earlier?.sentinels ?? 'none'}, not s1,s2,s3`);
      expect(await during(next.on.extend('x', 'one', token))).to.equal('unknown');
      expect(await during(first.on.extend('x', 'one', token))).to.equal('renewed');
      void first.store.close();
      await world.advance(PAUSE_MS + 8_000);
      expect(next.problem()).to.include('nothing is granted for another');
      await world.advance(6_000);
      expect((await during(next.on.granted('x', holder('two')))) > token).to.equal(true);
    });
  }
});
