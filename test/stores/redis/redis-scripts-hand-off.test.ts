import { expect } from 'chai';
import {
  ballotKey,
  bookkeeping,
  hashOf,
  nextToken,
  nextValue,
  nodeEntry,
  passing,
  TTL_MS,
  tokenOf,
  wantKey,
} from '#support/redis-entries.js';
import { listeners, NodeRig } from '#support/redis-node-rig.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import type { MembershipStamp } from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import { lockValue } from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

const KEY = 'holdfast:default:lock:orders/42';

describe('hand-offs and waiters on a Redis node', () => {
  let redis: RedisServer;
  let rig: NodeRig;
  let other: NodeRig;
  let sharing: NodeRig;

  before(async () => {
    redis = await startRedis();
    rig = await NodeRig.verified(redis.url);
    other = await NodeRig.verified(redis.url, { serverId: 'server-2' });
    sharing = await NodeRig.verified(redis.url, { settings: { keyTemplate: '{name}' } });
    await listeners(redis, 3);
  });
  after(async () => {
    for (const each of [rig, other, sharing]) await each?.node.close();
    await redis?.stop();
  });
  beforeEach(async () => {
    await redis.client.flushall();
    const expectedStamps = await rig.declare();
    for (const each of [other, sharing]) each.expectedStamps = expectedStamps;
  });

  describe('hand-off', () => {
    it('swaps any of the old values for the next, with its own token and expiry', async () => {
      const [old, next] = [nextValue(), nextValue(hashOf('b2'))];
      await redis.client.set(KEY, old, 'PX', 4 * TTL_MS);
      const vote = await rig.vote('hand_off', passing(KEY, [nextValue(hashOf('c3')), old], next));
      expect(vote).to.deep.equal({ kind: 'ok', how: 'swapped', wanted: false });
      expect(await redis.client.get(KEY)).to.equal(next);
      expect(await redis.client.pttl(KEY)).to.be.within(TTL_MS - 5_000, TTL_MS);
      expect(await redis.client.get(ballotKey(KEY))).to.equal(String(tokenOf(next)));
      expect(await redis.client.exists(bookkeeping('now'))).to.equal(1);
    });

    it('acquires the lock if it is free', async () => {
      const next = nextValue();
      const vote = await rig.vote('hand_off', passing(KEY, [nextValue(hashOf('b2'))], next));
      expect(vote).to.deep.equal({ kind: 'ok', how: 'fresh', wanted: false });
      expect(await redis.client.get(KEY)).to.equal(next);
    });

    it('is refused if another value is stored, whatever the token', async () => {
      await redis.client.set(KEY, nextValue(hashOf('c3')));
      for (const offsetMs of [-120_000, 0, 120_000]) {
        const next = lockValue(hashOf('b2'), nextToken(offsetMs));
        expect(await rig.vote('hand_off', passing(KEY, [nextValue()], next))).to.deep.equal({ kind: 'held' });
      }
    });

    it('checks the token like an acquire, and keeps the old holder on refusal', async () => {
      const old = nextValue();
      await redis.client.set(KEY, old);
      const ballot = nextToken(10_000);
      await redis.client.set(ballotKey(KEY), String(ballot));
      for (const [token, vote] of [
        [nextToken(120_000), { kind: 'ahead' }],
        [nextToken(-120_000), { kind: 'behind' }],
        [ballot, { kind: 'low', ballot }],
        [ballot - 1, { kind: 'low', ballot }],
      ] as const) {
        expect(await rig.vote('hand_off', passing(KEY, [old], lockValue(hashOf('b2'), token)))).to.deep.equal(vote);
        expect(await redis.client.get(KEY)).to.equal(old);
        expect(await redis.client.get(ballotKey(KEY))).to.equal(String(ballot));
      }
    });
  });

  describe('waiters', () => {
    it('are registered on refusal, and reported in other servers’ hand-offs', async () => {
      const [held, next, last] = [nextValue(), nextValue(hashOf('b2')), nextValue(hashOf('c3'))];
      await rig.vote('acquire', nodeEntry(KEY, held));
      await other.vote('acquire', nodeEntry(KEY, nextValue(hashOf('d4'))));
      expect(await redis.client.exists(wantKey(KEY), bookkeeping('want'))).to.equal(0);
      await other.vote('acquire', nodeEntry(KEY, nextValue(hashOf('d4')), { waits: true }));
      expect(await redis.client.get(wantKey(KEY))).to.match(/^server-2 9007199254740991 \d+\n$/);
      expect(await redis.client.pttl(bookkeeping('want'))).to.be.at.least(await redis.client.pttl(wantKey(KEY)));
      const handed = await rig.vote('hand_off', passing(KEY, [held], next));
      expect(handed).to.deep.equal({ kind: 'ok', how: 'swapped', wanted: true });
      const own = await other.vote('hand_off', passing(KEY, [next], last));
      expect(own).to.deep.equal({ kind: 'ok', how: 'swapped', wanted: false });
      expect(await redis.client.get(wantKey(KEY))).to.match(/^server-2 /);
    });

    it('cause a release to be published to all subscribers', async () => {
      const held = nextValue();
      await rig.vote('acquire', nodeEntry(KEY, held));
      await other.vote('acquire', nodeEntry(KEY, nextValue(hashOf('d4')), { waits: true }));
      const vote = await rig.vote('release', { key: KEY, values: [held], tombstone: tokenOf(held) });
      expect(vote).to.deep.equal({ kind: 'released', wanted: true });
      for (const each of [rig, other])
        await each.waitForEvent((event) => event.kind === 'released' && event.key === KEY);
    });

    it('do not include the releasing server itself', async () => {
      const held = nextValue();
      await other.vote('acquire', nodeEntry(KEY, held));
      await other.vote('acquire', nodeEntry(KEY, nextValue(hashOf('d4')), { waits: true }));
      const vote = await other.vote('release', { key: KEY, values: [held], tombstone: 0 });
      expect(vote).to.deep.equal({ kind: 'released', wanted: false });
      expect(await redis.client.exists(wantKey(KEY))).to.equal(0);
    });

    it('stay visible while refreshed, which also renews the any-waiters flag', async () => {
      await rig.vote('acquire', nodeEntry(KEY, nextValue()));
      const wanting = nodeEntry(KEY, nextValue(hashOf('d4')), { waits: true });
      await other.vote('acquire', wanting);
      await redis.client.pexpire(bookkeeping('want'), 500);
      await other.vote('acquire', wanting);
      expect(await redis.client.pttl(bookkeeping('want'))).to.be.at.least(await redis.client.pttl(wantKey(KEY)));
    });

    it('are not read while the any-waiters flag is unset', async () => {
      const held = nextValue();
      await rig.vote('acquire', nodeEntry(KEY, held));
      await redis.client.set(wantKey(KEY), `server-2 1 ${nextToken()}\n`);
      const next = nextValue(hashOf('b2'));
      expect(await rig.vote('hand_off', passing(KEY, [held], next))).to.deep.include({ wanted: false });
      const vote = await rig.vote('release', { key: KEY, values: [next], tombstone: 0 });
      expect(vote).to.deep.equal({ kind: 'released', wanted: false });
    });

    it('are stored separately for each server', async () => {
      const held = nextValue();
      await rig.vote('acquire', nodeEntry(KEY, held));
      await rig.vote('acquire', nodeEntry(KEY, nextValue(hashOf('d4')), { waits: true }));
      await other.vote('acquire', nodeEntry(KEY, nextValue(hashOf('d5')), { waits: true }));
      const handed = await rig.vote('hand_off', passing(KEY, [held], nextValue(hashOf('b2'))));
      expect(handed).to.deep.include({ wanted: true });
    });

    it('get the holder’s metadata with a refusal', async () => {
      await rig.vote('acquire', nodeEntry(KEY, nextValue(), { metadata: 'invoicer' }));
      const wanting = nodeEntry(KEY, nextValue(hashOf('d4')), { waits: true });
      expect(await other.vote('acquire', wanting)).to.include({ kind: 'held', metadata: 'invoicer' });
    });
  });

  describe('keys that are shared with other libraries', () => {
    it('always count as having waiters, and are repaired only while absent', async () => {
      const [held, next] = [nextValue(), nextValue(hashOf('b2'))];
      await sharing.vote('acquire', nodeEntry(KEY, held));
      const handed = await sharing.vote('hand_off', passing(KEY, [held], next));
      expect(handed).to.deep.equal({ kind: 'ok', how: 'swapped', wanted: true });
      const entry = { key: KEY, value: next, token: tokenOf(next), ballot: tokenOf(next) };
      const repair = async () => (await sharing.vote('repair', { ...entry, notAfterUs: nextToken(10_000) })).kind;
      for (const foreign of ['theirs', '', '~like a read lock', 'long'.repeat(100)]) {
        await redis.client.set(KEY, foreign);
        expect(await repair()).to.equal('refused');
        expect([await redis.client.get(KEY), await redis.client.pttl(KEY)]).to.deep.equal([foreign, -1]);
      }
      await redis.client.multi().del(KEY).hset(KEY, 'holder', '1').exec();
      expect(await repair()).to.equal('fault');
      expect(await redis.client.hgetall(KEY)).to.deep.equal({ holder: '1' });
      await redis.client.del(KEY);
      expect([await repair(), await redis.client.get(KEY)]).to.deep.equal(['ok', next]);
    });
  });

  describe('a node with an unexpected stamp', () => {
    it('refuses grants and extensions under another record or tag, but runs releases', async () => {
      const value = nextValue();
      await rig.vote('acquire', nodeEntry(KEY, value));
      const [stamp = ''] = Object.values(rig.expectedStamps);
      const swapped = lockValue(hashOf('b2'), tokenOf(value));
      const repair = { key: KEY, value, token: tokenOf(value), ballot: tokenOf(value), notAfterUs: nextToken(10_000) };
      for (const other of [stamp.replace('of-a-test', 'of-another'), stamp.replace('test//', 'another//'), '']) {
        rig.expectedStamps = { 'redis-1': other as MembershipStamp };
        for (const reply of [
          await rig.batch('acquire', nodeEntry('free', nextValue())),
          await rig.batch('hand_off', passing(KEY, [value], nextValue(hashOf('b2')))),
          await rig.batch('extend', { key: KEY, value, expiryMs: 2 * TTL_MS }),
          await rig.batch('adopt', { key: KEY, presented: [value], value: swapped, expiryMs: 2 * TTL_MS }),
          await rig.batch('repair', repair),
        ]) {
          expect(reply).to.deep.nested.include({ kind: 'not_member' });
          expect(reply.kind !== 'fault' && reply.status.stamp).to.equal(stamp);
        }
      }
      expect(await redis.client.exists('free')).to.equal(0);
      expect(await redis.client.pttl(KEY)).to.be.at.most(TTL_MS);
      const release = { key: KEY, values: [value], tombstone: 0 };
      expect((await rig.vote('release', release)).kind).to.equal('released');
    });
  });
});
