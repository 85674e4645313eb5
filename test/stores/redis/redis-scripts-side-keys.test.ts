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
import { NodeRig } from '#support/redis-node-rig.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import {
  type LockValue,
  lockValue,
  sharedValue,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

const KEY = 'holdfast:default:lock:orders/42';

describe('the keys beside a lock on a Redis node', () => {
  let redis: RedisServer;
  let rig: NodeRig;

  before(async () => {
    redis = await startRedis();
    rig = await NodeRig.verified(redis.url);
  });
  after(async () => {
    await rig?.node.close();
    await redis?.stop();
  });
  beforeEach(async () => {
    await redis.client.config('SET', 'maxmemory', 0);
    await redis.client.flushall();
    await rig.declare();
  });

  /** Returns each text of metadata with its expiry in TTLs. */
  async function metadata(): Promise<string[]> {
    const keys = await redis.client.keys(`${KEY}\0m*`);
    return Promise.all(
      keys.map(async (key) => `${await redis.client.get(key)} ${Math.ceil((await redis.client.pttl(key)) / TTL_MS)}`),
    );
  }

  for (const isShared of [false, true]) {
    it(`keep the metadata of a ${isShared ? 'reader' : 'writer'} exactly as long as its lease`, async () => {
      const old = nextValue();
      const value = lockValue(hashOf('b2'), tokenOf(old));
      const adopt = { key: KEY, presented: [old], value, isShared };
      await rig.vote('acquire', nodeEntry(KEY, isShared ? sharedValue(old) : old, { metadata: 'first' }));
      expect(await metadata()).to.deep.equal(['first 1']);
      await rig.vote('extend', { key: KEY, value: old, expiryMs: 2 * TTL_MS, isShared });
      expect(await metadata()).to.deep.equal(['first 2']);
      await rig.vote('adopt', { ...adopt, expiryMs: 3 * TTL_MS });
      expect(await metadata()).to.deep.equal(['first 3']);
      await rig.vote('adopt', { ...adopt, expiryMs: TTL_MS, metadata: 'second' });
      expect(await metadata()).to.deep.equal(['second 3']);
      const [lease] = (await rig.vote('read', { key: KEY })).leases;
      expect(lease).to.include({ value: isShared ? sharedValue(value) : value, metadata: 'second' });
      await rig.vote('release', { key: KEY, values: [value], tombstone: 0 });
      expect(await metadata()).to.deep.equal([]);
      expect(await rig.vote('read', { key: KEY })).to.deep.equal({ kind: 'ok', leases: [] });
    });
  }

  it('have only the next holder’s metadata after a hand-off', async () => {
    const value = nextValue();
    await rig.vote('acquire', nodeEntry(KEY, value, { metadata: 'first' }));
    await rig.vote('hand_off', { ...passing(KEY, [value], nextValue()), metadata: 'next' });
    expect(await metadata()).to.deep.equal(['next 1']);
  });

  it('are left out of a scan', async () => {
    await rig.vote('acquire', nodeEntry(KEY, sharedValue(nextValue()), { metadata: 'reader' }));
    expect(await rig.vote('scan', { key: 'holdfast:default:lock:', cursor: '0' })).to.deep.include({ keys: [KEY] });
  });

  it('refuse the adoption of a key that a release or a hand-off has retired', async () => {
    const value = nextValue();
    const adopt = (keyId: string) => rig.vote('adopt', { key: KEY, presented: [], value, expiryMs: TTL_MS, keyId });
    await rig.vote('release', { key: KEY, values: [value], tombstone: 0, retires: 'released' });
    await rig.vote('hand_off', { ...passing(KEY, [], value), retires: 'passed' });
    for (const keyId of ['released', 'passed']) expect(await adopt(keyId)).to.include({ isRetired: true });
    expect(await adopt('another')).to.deep.equal({ kind: 'ok' });
  });

  it('report a reader that a failed acquire with the same secret has left', async () => {
    const left = nextValue();
    await rig.vote('acquire', nodeEntry(KEY, sharedValue(left)));
    expect(await rig.vote('acquire', nodeEntry(KEY, sharedValue(nextValue())))).to.include({
      kind: 'held',
      value: left,
    });
  });

  it('index each reader once, give a blank line to one new reader, and expire with the lock', async () => {
    const [first, second, third, fourth] = ['a1', 'b2', 'c3', 'd4'].map((digits) => nextValue(hashOf(digits)));
    const moved = lockValue(hashOf('e5'), tokenOf(second));
    const share = (value) => rig.vote('acquire', nodeEntry(KEY, sharedValue(value)));
    const release = (value) => rig.vote('release', { key: KEY, values: [value], tombstone: 0 });
    await share(first);
    await share(second);
    await release(first);
    await share(third);
    await share(fourth);
    await rig.vote('adopt', { key: KEY, presented: [second], value: moved, expiryMs: TTL_MS, isShared: true });
    expect(await release(second)).to.deep.equal({ kind: 'gone' });
    expect((await redis.client.get(KEY))?.match(/\w+:\d+/g)).to.deep.equal([third, moved, fourth]);
    expect(await redis.client.pttl(`${KEY}\0r`)).to.be.within(1, TTL_MS);
  });

  it('do not bring back a reader whose lock is gone', async () => {
    const value = nextValue();
    await rig.vote('acquire', nodeEntry(KEY, sharedValue(value)));
    await redis.client.del(KEY);
    await rig.vote('acquire', nodeEntry(KEY, sharedValue(nextValue(hashOf('b2')))));
    expect(await rig.vote('extend', { key: KEY, value, expiryMs: TTL_MS, isShared: true })).to.include({
      kind: 'missing',
    });
  });

  describe('with a reader that has expired', () => {
    const share = (value, expiryMs) => rig.vote('acquire', nodeEntry(KEY, sharedValue(value), { expiryMs }));
    const extend = (value) => rig.vote('extend', { key: KEY, value, expiryMs: TTL_MS, isShared: true });
    const lines = async () => (await redis.client.get(KEY))?.match(/\w+:\d+/g);
    let expired: LockValue;
    let live: LockValue;
    let nowUs: number;

    beforeEach(async () => {
      [expired, live] = ['a1', 'b2'].map((digits) => nextValue(hashOf(digits)));
      await share(expired, TTL_MS);
      await share(live, 4 * TTL_MS);
      // The node's time never falls below that of its last grant.
      nowUs = nextToken(2 * TTL_MS);
      await redis.client.set(bookkeeping('now'), nowUs);
    });

    it('do not let it extend, although the index still lists it', async () => {
      expect(await extend(expired)).to.include({ kind: 'missing' });
    });

    it('leave it out of a read', async () => {
      const { leases } = await rig.vote('read', { key: KEY });
      expect(leases.map(({ value }) => value)).to.deep.equal([sharedValue(live)]);
    });

    it('drop it at the next change', async () => {
      await extend(live);
      expect(await lines()).to.deep.equal([live]);
    });

    it('leave it out of a rebuilt index, which expires with the lock', async () => {
      await redis.client.del(`${KEY}\0r`);
      await extend(expired);
      expect(await lines()).to.deep.equal([live]);
      for (const key of [KEY, `${KEY}\0r`]) expect(await redis.client.pttl(key)).to.be.within(2 * TTL_MS, 4 * TTL_MS);
    });

    it('leave it out of the count that limits the readers', async () => {
      const others = Array.from({ length: 24_998 }, (_, number) => `e${nowUs + TTL_MS * 1_000} c3:${number} 0`);
      await redis.client.zadd(`${KEY}\0r`, ...others.flatMap((entry) => [0, entry]));
      expect(await share(nextValue(hashOf('d4')), TTL_MS)).to.include({ kind: 'ok' });
      expect(await share(nextValue(hashOf('e5')), TTL_MS)).to.include({ kind: 'held' });
    });

    it('trust no old index of a lock that has no other reader', async () => {
      await redis.client.set(KEY, `~\n${expired} ${nowUs - 1}\n`, 'KEEPTTL');
      expect(await extend(live)).to.include({ kind: 'missing' });
    });

    it('tell the waiters when the last other reader leaves', async () => {
      await redis.client.mset(bookkeeping('want'), '1', wantKey(KEY), `server-2 1 ${nowUs}\n`);
      const vote = await rig.vote('release', { key: KEY, values: [live], tombstone: 0 });
      expect(vote).to.deep.equal({ kind: 'released', wanted: true });
      expect(await redis.client.exists(KEY, `${KEY}\0r`)).to.equal(0);
    });
  });

  it('count a waiter only while its marker is recent and not from the future', async () => {
    const nowUs = nextToken(TTL_MS);
    for (const [ageUs, wanted] of [
      [-1, false],
      [399_999, true],
      [400_000, false],
    ] as const) {
      const value = nextValue();
      await redis.client.mset(KEY, value, wantKey(KEY), `server-2 1 ${nowUs - ageUs}\n`);
      await redis.client.mset(bookkeeping('now'), nowUs, bookkeeping('want'), '1');
      expect(await rig.vote('release', { key: KEY, values: [value], tombstone: 0 }), `${ageUs}`).to.include({ wanted });
    }
  });

  it('let forget tell the waiters', async () => {
    const [nowUs, from] = [nextToken(TTL_MS), rig.events.length];
    const key = `${KEY}/stuck`;
    await redis.client.mset(key, 'somebody', wantKey(key), `server-2 1 ${nowUs}\n`);
    await redis.client.mset(bookkeeping('now'), nowUs, bookkeeping('want'), '1');
    await rig.vote('forget', { key, longerThanMs: -1 });
    await rig.waitForEvent((event) => event.kind === 'released' && event.key === key, from);
  });

  it('mark a waiter at each slot of a semaphore only if none is free', async () => {
    const slots = [0, 1].map((slot) => `${KEY}\u0001${slot}`);
    for (const [taken, free, markers] of [
      [0, '01', 0],
      [1, '00', 2],
    ] as const) {
      await redis.client.set(slots[taken], nextValue());
      // The markers last only a second, so the node counts its writes of them.
      await redis.client.config('RESETSTAT');
      expect(await rig.vote('free_slots', { key: `${KEY}\u0001`, of: 2, waits: true })).to.include({ free });
      const writes = /cmdstat_set:calls=(\d+)/.exec(await redis.client.info('commandstats'))?.[1] ?? 0;
      // One more write renews the flag that any lock has waiters.
      expect(Number(writes)).to.equal(markers && markers + 1);
    }
  });

  it('lose a ballot of another type to forget', async () => {
    await redis.client.lpush(ballotKey(KEY), 'x');
    await rig.vote('forget', { key: KEY, longerThanMs: TTL_MS });
    expect(await rig.vote('acquire', nodeEntry(KEY, nextValue()))).to.deep.equal({ kind: 'ok' });
  });

  it('make a full node refuse a repair that needs no new ballot', async () => {
    const token = nextToken();
    const value = lockValue(hashOf('a1'), token);
    await redis.client.set(ballotKey(KEY), token);
    await redis.client.config('SET', 'maxmemory', 1);
    for (const each of [value, sharedValue(value)]) {
      const entry = { key: KEY, value: each, token, ballot: token, notAfterUs: nextToken(TTL_MS) };
      expect(await rig.vote('repair', entry)).to.include({ code: 'out_of_memory' });
    }
  });
});
