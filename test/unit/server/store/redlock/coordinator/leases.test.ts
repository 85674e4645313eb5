import { expect } from 'chai';
import { CoordinatorRig, type RigServer } from '#support/redlock/coordinator-rig.js';
import { sharersIn } from '#support/redlock/lock-values.js';
import { ballotKey } from '#support/redlock/node-keys.js';
import {
  acquireEntry,
  adoptEntry,
  extendEntry,
  grantee,
  handOffEntry,
  hashOf,
  resource,
} from '#support/stores/store-entries.js';
import { tokenOf } from '#support/stores/store-operations.js';
import type { AcquireAnswer, HandOffAnswer, ReleaseAnswer } from '../../../../../../server/src/core/ports/store.js';
import { ReleaseCall } from '../../../../../../server/src/store/redlock/coordinator/calls/release-call.js';

const KEY = 'holdfast:default:lock:a';

describe('a lease on a quorum of nodes', () => {
  let rig: CoordinatorRig;
  let server: RigServer;

  beforeEach(() => begin(5));

  async function begin(size: number, changes: Parameters<typeof CoordinatorRig.of>[1] = {}): Promise<void> {
    rig = await CoordinatorRig.of(size, changes);
    server = await rig.server();
  }

  const granted = (secret: string, at = server): Promise<bigint> => rig.during(at.on.granted('a', grantee(secret)));
  const extend = (secret: string, token: bigint, at = server): Promise<string> =>
    rig.during(at.on.extend('a', secret, token));
  const release = (secret: string, token: bigint, at = server): Promise<ReleaseAnswer> =>
    rig.during(at.on.releaseLease('a', secret, token));
  const handOff = (from: string, token: bigint, to: string, at = server): Promise<HandOffAnswer> =>
    rig.during(at.on.handOff('a', { secret: from, token }, grantee(to)));
  const adopt = (presented: readonly string[], token: bigint, to: string, at = server): Promise<{ kind: string }> =>
    rig.during(at.on.adopt('a', presented, token, grantee(to)));
  const value = (secret: string, token: bigint): string => `${hashOf(secret)}:${token}`;

  it('blames no missing vote when masks may hide an earlier grant', async () => {
    for (const number of [1, 2, 3]) rig.redis(number).keys.set(KEY, `${'f'.repeat(32)}:07`, 60_000);
    const entry = { ...acquireEntry('a', grantee('h')), preservesEarlier: true };
    const [answer] = await rig.during(server.on.batch.acquire([entry]));
    expect(answer).to.have.property('message').that.includes('the nodes disagree about this lock');
  });

  describe('a node that the lease has missed', () => {
    const rival = (number: number, forMs: number): void => rig.redis(number).keys.set(KEY, value('rival', 1n), forMs);
    /** The size of each batch of adoptions that the first node gets. */
    let batches: number[];

    beforeEach(() => {
      const node = server.nodes[0] as RigServer['nodes'][number];
      const send = node.batch.bind(node);
      batches = [];
      node.batch = (batch, answered) => {
        if (batch.operation === 'adopt') batches.push(batch.entries.length);
        send(batch, answered);
      };
    });

    it('gets the lease a second after a race, beside a dead node and with the same expiry', async () => {
      rig.redis(2).stop();
      rival(5, 100);
      rig.slowReplies(server, 5, 5);
      const token = await granted('h');
      const leftMs = rig.redis(1).keys.expiresInMs(KEY);
      await rig.pass(900);
      expect(batches).to.deep.equal([]);
      await rig.pass(300);
      expect(rig.values('a')[4]).to.equal(value('h', token));
      for (const number of [1, 5]) expect(rig.redis(number).keys.expiresInMs(KEY)).to.be.closeTo(leftMs - 1_200, 10);
    });

    for (const call of ['hand-off', 'resume'] as const) {
      it(`gets the lease of a ${call} when it votes again`, async () => {
        const first = await granted('old');
        rig.redis(2).stop();
        const token = call === 'resume' ? first : tokenOf(await handOff('old', first, 'h'));
        if (call === 'resume') await adopt(['old'], token, 'h');
        await rig.pass(4_000);
        rig.redis(2).start('empty');
        await rig.admit();
        await rig.pass(2_000);
        expect(rig.values('a')[1]).to.equal(value('h', token));
      });
    }

    it('gets all readers of a lock, in paced batches', async () => {
      rival(2, 900);
      const claims = [{ resource: resource('a'), mode: 'shared' as const }];
      const readers = Array.from({ length: 150 }, (_, n) => ({ ...acquireEntry('a', grantee(`r${n}`)), claims }));
      await rig.during(server.on.batch.acquire(readers));
      await rig.pass(1_050);
      expect(batches.reduce((sum, size) => sum + size)).to.be.at.most(128);
      await rig.pass(3_000);
      expect(sharersIn(rig.values('a')[1], 0)).to.have.length(150);
    });

    it('is tried three times, and the failures leave the lease alone', async () => {
      rival(2, 60_000);
      const token = await granted('h');
      await rig.pass(6_000);
      expect(batches).to.deep.equal([1, 1, 1]);
      expect(await extend('h', token)).to.equal('renewed');
    });

    it('gets no lease whose release at another server has overtaken the repair (S4)', async () => {
      const other = await rig.server('server-2');
      rival(2, 100);
      const token = await granted('h');
      const node = server.nodes[1] as RigServer['nodes'][number];
      const send = node.batch.bind(node);
      const delayed: (() => void)[] = [];
      node.batch = (batch, answered) => void delayed.push(() => send(batch, answered));
      await rig.pass(1_050);
      expect(batches).to.deep.equal([1]);
      const entry = { resource: resource('a'), hashes: [hashOf('h')], token: undefined, foundToken: token };
      await rig.during(other.on.batch.release([entry]));
      node.batch = send;
      for (const deliver of delayed) deliver();
      await rig.pass(4_000);
      expect(rig.values('a').filter(Boolean)).to.deep.equal([]);
    });

    // Only the first name, A, records the release.
    for (const [mode, ...repaired] of [
      ['exclusive', 'A', 'a'],
      ['exclusive', 'a'],
      ['shared', 'A', 'a'],
      ['shared', 'a'],
    ] as const) {
      it(`after missing ${repaired}, keeps no ${mode} unary lock whose release has overtaken the repair without a new ballot (S4)`, async () => {
        const other = await rig.server('server-2');
        const claims = ['A', 'a'].map((name) => ({ resource: resource(name), mode }));
        const owner = grantee('h');
        for (const name of repaired) rig.redis(2).keys.set(KEY.replace(/a$/, name), value('rival', 1n), 100);
        const [answer] = await rig.during(server.on.batch.acquire([{ ...acquireEntry('a', owner), claims }]));
        const adoption = adoptEntry('a', ['h'], tokenOf(answer as AcquireAnswer), owner);
        await rig.during(server.on.batch.adopt([{ ...adoption, claims, unlessRetired: true }]));
        const node = server.nodes[1] as RigServer['nodes'][number];
        const send = node.batch.bind(node);
        const delayed: (() => void)[] = [];
        node.batch = (batch, answered) =>
          batch.operation === 'repair' ? void delayed.push(() => send(batch, answered)) : send(batch, answered);
        await rig.pass(1_150);
        const releases = claims.map((claim, index) => ({
          resource: claim.resource,
          hashes: [owner.hash],
          token: undefined,
          retires: index === 0 ? owner.sessionId : undefined,
        }));
        await rig.during(other.on.batch.release(releases));
        node.batch = send;
        for (const deliver of delayed) deliver();
        const stored = () => [...rig.values('A'), ...rig.values('a')].filter(Boolean);
        await rig.pass(50);
        expect(stored()).to.have.length(repaired.length);
        await rig.pass(1_100);
        expect(stored()).to.deep.equal([]);
      });
    }

    it('gets no lease that has been released, here or at another server (S4)', async () => {
      for (const at of [server, await rig.server('server-2')]) {
        rival(2, 100);
        await release('h', await granted('h'), at);
        await rig.pass(4_000);
        expect(rig.values('a').filter(Boolean)).to.deep.equal([]);
        expect(batches).to.have.length(at === server ? 0 : 1);
      }
    });
  });

  describe('extension', () => {
    it('is renewed by a quorum, lost when no quorum can have it, and unknown otherwise', async () => {
      const token = await granted('h');
      for (const number of [1, 2]) rig.redis(number).stop();
      await rig.pass(1);
      expect(await extend('h', token)).to.equal('renewed');
      rig.redis(3).stop();
      await rig.pass(1);
      expect(await extend('h', token)).to.equal('unknown');
      for (const number of [1, 2, 3]) rig.redis(number).start('empty');
      await rig.pass(500);
      await rig.admit();
      for (const redis of rig.redises) redis.keys.delete(KEY);
      expect(await extend('h', token)).to.equal('lost');
    });

    it('repairs a lost copy with the same token, after a quorum has confirmed the lease', async () => {
      const token = await granted('h');
      rig.redis(2).keys.delete(KEY);
      expect(await extend('h', token)).to.equal('renewed');
      await rig.pass(5);
      expect(rig.values('a')[1]).to.equal(value('h', token));
    });

    it('repairs a reader beside other readers, but not beside a writer', async () => {
      const share = async (secret: string): Promise<bigint> => {
        const entry = {
          ...acquireEntry('a', grantee(secret)),
          claims: [{ resource: resource('a'), mode: 'shared' as const }],
        };
        const [answer] = await rig.during(server.on.batch.acquire([entry]));
        return tokenOf(answer as AcquireAnswer);
      };
      const keep = (secret: string, token: bigint): Promise<readonly unknown[]> =>
        rig.during(server.on.batch.extend([{ ...extendEntry('a', secret, token), mode: 'shared' }]));
      const [one, two] = [await share('one'), await share('two')];
      rig.redis(1).keys.delete(KEY);
      rig.redis(2).keys.set(KEY, value('alone', 1n), 60_000);
      for (const [secret, token] of [
        ['one', one],
        ['two', two],
      ] as const) {
        expect(await keep(secret, token)).to.deep.equal(['renewed']);
        await rig.pass(5);
      }
      const shared = sharersIn(rig.values('a')[0], 0).map((sharer) => sharer.value);
      expect(shared).to.have.members([value('one', one), value('two', two)]);
      expect(rig.values('a')[1]).to.equal(value('alone', 1n));
    });

    it('repairs nothing without a quorum, however many nodes lack the lease', async () => {
      const token = await granted('h');
      for (const number of [1, 2, 3]) rig.redis(number).keys.delete(KEY);
      expect(await extend('h', token)).to.equal('lost');
      await rig.pass(20);
      expect(rig.values('a').slice(0, 3).filter(Boolean)).to.deep.equal([]);
    });

    it('repairs nothing if the lock has changed since the node’s vote', async () => {
      const token = await granted('h');
      rig.redis(5).keys.delete(KEY);
      rig.slowReplies(server, 5, 20);
      const asked = server.on.extend('a', 'h', token);
      await rig.pass(5);
      // Another acquire sets and deletes the lock between the vote and the repair.
      rig.redis(5).keys.set(ballotKey(KEY), String(Number(token) + 1), 600_000);
      expect(await rig.during(asked)).to.equal('renewed');
      await rig.pass(100);
      expect(rig.values('a')[4]).to.equal(undefined);
    });

    it('never repairs beyond the lease’s expiry when a vote arrives late', async () => {
      const token = await rig.during(server.on.granted('a', grantee('h', { ttlMs: 1_000 })));
      const extended = (): Promise<string> => rig.during(server.on.extend('a', 'h', token, 1_000));
      rig.redis(5).pause();
      rig.redis(5).keys.delete(KEY);
      expect(await extended()).to.equal('renewed');
      await rig.pass(700);
      rig.redis(5).resume();
      await rig.pass(20);
      expect(rig.values('a')[4], 'in its time').to.equal(value('h', token));
      expect(rig.redis(5).keys.expiresInMs(KEY)).to.be.at.most(310);
      rig.redis(5).pause();
      rig.redis(5).keys.delete(KEY);
      expect(await extended()).to.equal('renewed');
      await rig.pass(1_100);
      rig.redis(5).resume();
      await rig.pass(20);
      expect(rig.values('a')[4], 'long after it has expired').to.equal(undefined);
    });

    it('does not repair a lease that is released before its quorum arrives', async () => {
      const token = await granted('h');
      rig.redis(5).keys.delete(KEY);
      // Another acquire has already raised the ballot, so the tombstone changes nothing.
      rig.redis(5).keys.set(ballotKey(KEY), String(Number(token) + 10), 600_000);
      const extended = server.on.extend('a', 'h', token);
      const released = server.on.releaseLease('a', 'h', token);
      expect(await rig.during(extended)).to.equal('renewed');
      expect(await rig.during(released)).to.equal('released');
      await rig.pass(20);
      expect(rig.values('a')[4]).to.equal(undefined);
    });

    it('also repairs if other libraries share the keys (B7)', async () => {
      await begin(5, { keyTemplate: '{name}' });
      const token = await granted('h');
      for (const number of [2]) rig.redis(number).keys.delete('a');
      expect(await extend('h', token)).to.equal('renewed');
      await rig.pass(20);
      expect(rig.redis(2).keys.get('a')).to.include(`:${token}`);
    });

    it('survives five empty restarts one after another, with its token (C22)', async () => {
      const token = await granted('h');
      for (const number of [1, 2, 3, 4, 5]) {
        rig.redis(number).restart('empty');
        await rig.pass(300);
        expect(await extend('h', token)).to.equal('renewed');
        await rig.pass(5);
        await rig.admit();
      }
      expect(await extend('h', token)).to.equal('renewed');
      expect(new Set(rig.values('a'))).to.deep.equal(new Set([value('h', token)]));
      expect((await rig.during(server.on.acquire('a', grantee('x')))).kind).to.equal('held');
    });

    it('never shortens an expiry (S3)', async () => {
      const token = await rig.during(server.on.granted('a', grantee('h', { ttlMs: 10_000 })));
      expect(await rig.during(server.on.extend('a', 'h', token, 1_000))).to.equal('renewed');
      await rig.pass(9_000);
      expect(rig.values('a')).to.not.include(undefined);
    });
  });

  describe('adoption', () => {
    it('swaps the secret on a quorum, so the old secret’s server loses the lease (B4b)', async () => {
      const other = await rig.server();
      const token = await granted('h');
      expect(await adopt(['h'], token, 'h2', other)).to.deep.equal({ kind: 'adopted', token });
      expect(await extend('h', token)).to.equal('lost');
      expect(await handOff('h', token, 'n')).to.include({ kind: 'lost' });
      expect(await release('h', token)).to.equal('gone');
      await rig.pass(20);
      expect(new Set(rig.values('a'))).to.deep.equal(new Set([value('h2', token)]));
    });

    it('is finished by later extensions at nodes it has not reached', async () => {
      const token = await granted('h');
      for (const number of [4, 5]) rig.redis(number).pause();
      expect(await adopt(['h'], token, 'h2')).to.deep.equal({ kind: 'adopted', token });
      // The calls to the two are lost with their connections.
      for (const number of [4, 5]) rig.redis(number).stop();
      await rig.pass(20);
      for (const number of [4, 5]) {
        rig.redis(number).start('kept');
        rig.redis(number).keys.set(KEY, value('h', token), 1_000);
      }
      await rig.pass(300);
      await rig.admit();
      expect(await extend('h2', token)).to.equal('renewed');
      await rig.pass(5);
      expect(new Set(rig.values('a'))).to.deep.equal(new Set([value('h2', token)]));
    });

    it('ends with the newer secret when two servers adopt successive secrets', async () => {
      const other = await rig.server();
      const token = await granted('h');
      server.nodes.forEach((node, index) => {
        node.requestMs = () => 1 + index * 3;
      });
      other.nodes.forEach((node, index) => {
        node.requestMs = () => 13 - index * 3;
      });
      const both = Promise.all([
        server.on.adopt('a', ['h'], token, grantee('h2')),
        other.on.adopt('a', ['h', 'h2'], token, grantee('h3')),
      ]);
      await rig.during(both);
      await rig.pass(50);
      expect(await extend('h3', token, other)).to.equal('renewed');
      expect(await extend('h2', token)).to.equal('lost');
    });

    it('of a multi-resource lock is atomic per node, and is completed key by key', async () => {
      const token = await rig.during(server.onThree.granted('a', grantee('h')));
      for (const number of [4, 5]) {
        rig.redis(number).keys.delete('holdfast:default:lock:a 1');
        rig.slowReplies(server, number, 20);
      }
      const moved = grantee('h', { secret: 'h2' });
      expect((await rig.during(server.onThree.adopt('a', ['h'], token, moved))).kind).to.equal('adopted');
      expect(rig.values('a').slice(2)).to.deep.equal([value('h2', token), value('h', token), value('h', token)]);
      // A unary lock is extended only by adoption.
      await rig.pass(100);
      for (const name of ['a', 'a 1', 'a 2']) {
        expect(new Set(rig.values(name)), name).to.deep.equal(new Set([value('h2', token)]));
      }
    });
  });

  describe('hand-off', () => {
    it('swaps holder and token in one round', async () => {
      const first = await granted('h');
      const before = server.nodes[0]?.callsMade ?? 0;
      const answer = await handOff('h', first, 'n');
      expect(answer).to.include({ kind: 'granted', previous: 'released', wanted: false });
      expect((server.nodes[0]?.callsMade ?? 0) - before).to.equal(1);
      if (answer.kind !== 'granted') return;
      expect(answer.token > first).to.equal(true);
      await rig.pass(5);
      expect(new Set(rig.values('a'))).to.deep.equal(new Set([value('n', answer.token)]));
    });

    it('frees the old value where it could not be swapped', async () => {
      const first = await granted('h');
      for (const number of [1, 2]) {
        rig.redis(number).restart('empty');
        rig.redis(number).keys.set(KEY, value('h', first), 5_000);
      }
      await rig.pass(300);
      // Two nodes have lost their votes. They refuse the hand-off, but must still delete the old value.
      const answer = await handOff('h', first, 'n');
      expect(answer.kind).to.equal('granted');
      await rig.pass(20);
      expect(rig.values('a').slice(0, 2)).to.deep.equal([undefined, undefined]);
    });

    it('deletes both values everywhere if it fails', async () => {
      const first = await granted('h');
      for (const number of [1, 2, 3]) {
        rig.redis(number).restart('empty');
        rig.redis(number).keys.set(KEY, value('h', first), 5_000);
      }
      await rig.pass(300);
      expect((await handOff('h', first, 'n')).kind).to.equal('unavailable');
      await rig.pass(50);
      expect(rig.values('a')).to.deep.equal([undefined, undefined, undefined, undefined, undefined]);
    });

    it('falls back to an acquire if the ballots are ahead of its token', async () => {
      const first = await granted('h');
      const ahead = Number(first) + 3_000_000;
      for (const redis of rig.redises) redis.keys.set(ballotKey(KEY), String(ahead), 600_000);
      const answer = await handOff('h', first, 'n');
      expect(answer.kind === 'granted' && Number(answer.token)).to.equal(ahead + 1);
      await rig.pass(20);
      expect(new Set(rig.values('a'))).to.deep.equal(new Set([value('n', BigInt(ahead + 1))]));
    });

    it('fails where ballots are so far ahead that no clock explains them (E6)', async () => {
      const first = await granted('h');
      for (const number of [1, 2, 3]) {
        rig.redis(number).keys.set(ballotKey(KEY), String(Number.MAX_SAFE_INTEGER), 600_000);
      }
      expect((await handOff('h', first, 'n')).kind).to.equal('unavailable');
      await rig.pass(50);
      expect(rig.values('a')).to.deep.equal([undefined, undefined, undefined, undefined, undefined]);
    });
  });

  describe('release', () => {
    it('reaches every node, including temporarily unavailable ones', async () => {
      const token = await granted('h');
      rig.redis(4).pause();
      rig.redis(5).stop();
      await rig.pass(1);
      expect(await release('h', token)).to.equal('released');
      rig.redis(4).resume();
      rig.redis(5).start('kept');
      rig.redis(5).keys.set(KEY, value('h', token), 5_000);
      await rig.pass(1_000);
      expect(rig.values('a')).to.deep.equal([undefined, undefined, undefined, undefined, undefined]);
    });

    it('touches no other token of the same secret', async () => {
      const token = await granted('h');
      expect(await release('h', token - 1n)).to.equal('gone');
      expect(await extend('h', token)).to.equal('renewed');
      expect(await rig.during(server.on.release('a', 'h'))).to.equal('released');
    });

    it('deletes an adopted lease’s older values from nodes that missed the adoption', async () => {
      const token = await granted('h');
      const other = await rig.server();
      for (const number of [1, 2]) other.nodes[number - 1]?.cut('both');
      await rig.pass(10);
      expect((await adopt(['h'], token, 'h2', other)).kind).to.equal('adopted');
      for (const number of [1, 2]) other.nodes[number - 1]?.heal();
      for (const node of other.nodes) node.reconnect();
      await rig.pass(300);
      expect(rig.values('a').slice(0, 2)).to.deep.equal([value('h', token), value('h', token)]);
      // A hand-off that cannot be started becomes a release, and only the store knows the older secrets.
      const impossible = other.on.handOff('a', { secret: 'h2', token }, grantee('n', { ttlMs: 0 }));
      expect((await rig.during(impossible)).kind).to.equal('unavailable');
      await rig.pass(20);
      expect(rig.values('a')).to.deep.equal([undefined, undefined, undefined, undefined, undefined]);
    });

    it('keeps a delayed acquire from restoring the lease', async () => {
      const [fifth] = server.nodes.slice(4);
      if (fifth === undefined) throw new RangeError('there are five nodes');
      const usualMs = fifth.requestMs;
      fifth.requestMs = () => 500;
      const token = await granted('h');
      // The acquire reaches that node after everything that was sent later.
      fifth.requestMs = usualMs;
      fifth.reconnect();
      expect(await release('h', token)).to.equal('released');
      await rig.pass(600);
      expect(rig.values('a')).to.deep.equal([undefined, undefined, undefined, undefined, undefined]);
    });
  });

  it('retires the released key even if the hand-off to the next waiter cannot start (S4)', async () => {
    const token = await granted('h');
    const entry = handOffEntry('a', { secret: 'h', token }, grantee('next', { ttlMs: 0 }));
    const [answer] = await rig.during(server.on.batch.handOff([{ ...entry, retires: grantee('h').sessionId }]));
    expect(answer?.kind).to.equal('unavailable');
    const again = { ...adoptEntry('a', ['h'], await granted('h'), grantee('h')), unlessRetired: true };
    expect(await rig.during(server.on.batch.adopt([again]))).to.deep.equal([{ kind: 'lost', isRetired: true }]);
  });
});

describe('a release that one of three nodes does not answer', () => {
  function answerWith(members: readonly number[], stamps: object): string | undefined {
    let answer: string | undefined;
    const voters = {
      size: 3,
      nodeName: String,
      isMember: (node: number) => members.includes(node),
      settling: () => false,
    };
    const actions = { cleanUp: () => undefined, nowMs: () => 0 };
    const call = new ReleaseCall(voters as never, actions as never, {} as never, 1_000, 1_000, 0, (received) => {
      answer = received;
    });
    call.begin({ quorum: 2, size: 3, unknown: 0, inCluster: [true, true, true], stamps } as never);
    for (const node of [0, 2]) call.vote(node, { kind: 'gone' }, 0, false);
    call.absent(1, { kind: 'timed_out', message: 'timed out' }, { sent: true });
    return answer;
  }

  it('ignores a gone vote from a Redis that is not the member (S6)', () => {
    const stamps = { 0: 'a', 1: 'b', 2: 'c' };
    expect(answerWith([0, 1, 2], stamps)).to.equal('gone');
    expect(answerWith([0, 1], stamps)).to.equal('unknown');
    expect(answerWith([0, 1], { 0: 'a', 1: 'b' })).to.equal('gone');
  });
});
