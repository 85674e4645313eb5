import { expect } from 'chai';
import {
  ballotKey,
  bookkeeping,
  hashOf,
  nextToken,
  nextValue,
  nodeEntry,
  TTL_MS,
  tokenOf,
} from '#support/redis-entries.js';
import { NodeRig, SETTINGS } from '#support/redis-node-rig.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { lockValue } from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';

const KEY = 'holdfast:default:lock:orders/42';

describe('acquiring at a Redis node', () => {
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
    await redis.client.flushall();
    await rig.declare();
  });

  describe('acquire', () => {
    it('sets the lock and its ballot with their expiries, and records the grant time', async () => {
      const value = nextValue();
      const reply = await rig.batch('acquire', nodeEntry(KEY, value));
      expect(reply.kind === 'votes' && reply.votes).to.deep.equal([{ kind: 'ok' }]);
      expect(await redis.client.get(KEY)).to.equal(value);
      expect(await redis.client.get(ballotKey(KEY))).to.equal(String(tokenOf(value)));
      expect(await redis.client.pttl(KEY)).to.be.within(TTL_MS - 5_000, TTL_MS);
      expect(await redis.client.pttl(ballotKey(KEY))).to.be.within(SETTINGS.ballotMs - 5_000, SETTINGS.ballotMs);
      const seen = Number(await redis.client.get(bookkeeping('now')));
      expect(reply.kind === 'votes' && reply.status.nowUs).to.equal(seen);
    });

    it('is refused while the lock is held, even with the same value', async () => {
      const value = nextValue();
      await rig.vote('acquire', nodeEntry(KEY, value));
      for (const again of [value, nextValue(hashOf('b2'))]) {
        const vote = await rig.vote('acquire', nodeEntry(KEY, again));
        expect(vote).to.deep.include({ kind: 'held', value });
        expect(vote.kind === 'held' && vote.expiresInMs).to.be.within(TTL_MS - 5_000, TTL_MS);
      }
      expect(await redis.client.get(ballotKey(KEY))).to.equal(String(tokenOf(value)));
    });

    it('reports a lock that has no expiry', async () => {
      await redis.client.set(KEY, 'somebody else');
      const vote = await rig.vote('acquire', nodeEntry(KEY, nextValue()));
      expect(vote).to.deep.equal({ kind: 'held', value: 'somebody else', expiresInMs: -1 });
    });

    it('answers HELD before checking the token', async () => {
      const value = nextValue();
      await rig.vote('acquire', nodeEntry(KEY, value));
      for (const offsetMs of [-120_000, 120_000]) {
        const vote = await rig.vote('acquire', nodeEntry(KEY, lockValue(hashOf('b2'), nextToken(offsetMs))));
        expect(vote).to.deep.include({ kind: 'held', value });
      }
      const low = await rig.vote('acquire', nodeEntry(KEY, lockValue(hashOf('b2'), tokenOf(value) - 1)));
      expect(low.kind).to.equal('held');
    });

    it('accepts only tokens within the window, and stores nothing for others', async () => {
      const inside = SETTINGS.windowMs - 5_000;
      const outside = SETTINGS.windowMs + 5_000;
      for (const [offsetMs, kind] of [
        [-inside, 'ok'],
        [inside, 'ok'],
        [-outside, 'behind'],
        [outside, 'ahead'],
      ] as const) {
        const key = `${KEY}${offsetMs}`;
        expect(await rig.vote('acquire', nodeEntry(key, lockValue(hashOf('a1'), nextToken(offsetMs))))).to.deep.equal({
          kind,
        });
        expect(await redis.client.exists(key, ballotKey(key))).to.equal(kind === 'ok' ? 2 : 0);
      }
    });

    it('uses the last grant time when the node’s clock has gone back', async () => {
      const aheadUs = (Date.now() + 10 * SETTINGS.windowMs) * 1_000;
      await redis.client.set(bookkeeping('now'), String(aheadUs));
      const reply = await rig.batch('acquire', nodeEntry(KEY, nextValue()));
      expect(reply).to.deep.nested.include({ 'votes[0].kind': 'behind' });
      expect(reply.kind !== 'fault' && reply.status.nowUs).to.equal(aheadUs);
      expect(reply.kind === 'votes' && reply.status.clockUs).to.be.lessThan(aheadUs);
      expect(await rig.vote('acquire', nodeEntry(KEY, lockValue(hashOf('a1'), aheadUs + 1)))).to.deep.equal({
        kind: 'ok',
      });
      expect(await redis.client.get(bookkeeping('now'))).to.equal(String(aheadUs));
    });

    it('keeps a ballot longer by as much as the node’s clock has gone back (S2)', async () => {
      const backMs = 3_600_000;
      await redis.client.set(bookkeeping('now'), String(nextToken(backMs)));
      await rig.vote('acquire', nodeEntry(KEY, lockValue(hashOf('a1'), nextToken(backMs))));
      expect(await redis.client.pttl(ballotKey(KEY))).to.be.closeTo(SETTINGS.ballotMs + backMs, 60_000);
    });

    it('answers LOW up to the ballot, which stays, and OK above it', async () => {
      const ballot = nextToken();
      await redis.client.set(ballotKey(KEY), String(ballot));
      for (const token of [ballot - 1, ballot]) {
        const vote = await rig.vote('acquire', nodeEntry(KEY, lockValue(hashOf('a1'), token)));
        expect(vote).to.deep.equal({ kind: 'low', ballot });
        expect(await redis.client.exists(KEY)).to.equal(0);
        expect(await redis.client.get(ballotKey(KEY))).to.equal(String(ballot));
        expect(await redis.client.pttl(ballotKey(KEY))).to.be.greaterThan(0);
      }
      expect(await rig.vote('acquire', nodeEntry(KEY, lockValue(hashOf('a1'), ballot + 1)))).to.deep.equal({
        kind: 'ok',
      });
    });

    it('treats a corrupt ballot as far ahead, and still answers the other entries', async () => {
      for (const strange of ['1e300', '99999999999999999999', 'inf', `${nextToken(1_000)}.5`]) {
        await redis.client.set(ballotKey(KEY), strange);
        expect(
          await rig.votes('acquire', nodeEntry(KEY, nextValue()), nodeEntry(`next to ${strange}`, nextValue())),
        ).to.deep.equal([{ kind: 'low', ballot: Number.MAX_SAFE_INTEGER }, { kind: 'ok' }]);
      }
    });

    it('answers MINE for the value of an earlier secret, and changes nothing', async () => {
      const value = nextValue(hashOf('a1'));
      await rig.vote('acquire', nodeEntry(KEY, value));
      const before = await redis.client.pttl(KEY);
      const earlierHashes = [hashOf('c3'), hashOf('a1')];
      const vote = await rig.vote('acquire', nodeEntry(KEY, nextValue(hashOf('b2')), { earlierHashes, waits: true }));
      expect(vote).to.deep.equal({ kind: 'mine', hash: hashOf('a1'), token: tokenOf(value) });
      expect(await redis.client.get(KEY)).to.equal(value);
      expect(await redis.client.pttl(KEY)).to.be.at.most(before);
      const other = await rig.vote(
        'acquire',
        nodeEntry(KEY, nextValue(hashOf('b2')), { earlierHashes: [hashOf('c3')] }),
      );
      expect(other.kind).to.equal('held');
    });

    it('answers each batch entry separately, including duplicate keys', async () => {
      const [first, second] = [nextValue(), nextValue(hashOf('b2'))];
      await redis.client.lpush('list', 'x');
      await redis.client.lpush(ballotKey('listed'), 'x');
      const votes = await rig.votes(
        'acquire',
        nodeEntry(KEY, first),
        nodeEntry(KEY, second),
        nodeEntry('list', nextValue()),
        nodeEntry('listed', nextValue()),
        nodeEntry('free', nextValue()),
      );
      expect(votes.map(({ kind }) => kind)).to.deep.equal(['ok', 'held', 'fault', 'fault', 'ok']);
      expect(votes[2]).to.deep.include({ code: 'wrong_type' });
      expect(votes[3]).to.deep.include({ code: 'wrong_type' });
      expect(await redis.client.exists('listed')).to.equal(0);
    });

    it('sets all keys of a lease or none, and reports which one is held', async () => {
      const others = [`${KEY} 1`, `${KEY} 2`];
      const [first, last] = [nextValue(), nextValue(hashOf('b2'))];
      await rig.vote('acquire', nodeEntry(others[0] ?? '', first));
      const held = await rig.vote('acquire', nodeEntry(KEY, last, { others }));
      expect(held).to.deep.include({ kind: 'held', value: first, at: 1 });
      expect(await redis.client.exists(KEY, ...others)).to.equal(1);
      await redis.client.del(...others);
      expect(await rig.vote('acquire', nodeEntry(KEY, nextValue(), { others }))).to.deep.equal({ kind: 'ok' });
      expect(new Set(await redis.client.mget(KEY, ...others))).to.have.property('size', 1);
    });

    it('reports the highest ballot among the refused key and those after it', async () => {
      const others = [`${KEY} 1`, `${KEY} 2`];
      const ballot = nextToken(10_000);
      await redis.client.mset(ballotKey(`${KEY} 1`), String(ballot - 1), ballotKey(`${KEY} 2`), String(ballot));
      expect(await rig.vote('acquire', nodeEntry(KEY, nextValue(), { others }))).to.deep.equal({ kind: 'low', ballot });
      expect(await redis.client.exists(KEY, ...others)).to.equal(0);
    });

    it('answers MINE for a full or partial multi-resource lock', async () => {
      const others = [`${KEY} 1`];
      const value = nextValue();
      await rig.vote('acquire', nodeEntry(KEY, value, { others }));
      const again = nodeEntry(KEY, nextValue(hashOf('b2')), { others, earlierHashes: [hashOf('a1')] });
      const mine = { kind: 'mine', hash: hashOf('a1'), token: tokenOf(value) };
      expect(await rig.vote('acquire', again)).to.deep.equal(mine);
      await redis.client.del(KEY);
      expect(await rig.vote('acquire', again)).to.deep.equal({ ...mine, isPart: true });
      expect(await redis.client.mget(KEY, ...others)).to.deep.equal([null, value]);
    });

    it('compares tokens without losing precision', async () => {
      const greatest = 2 ** 53 - 1;
      await redis.client.set(bookkeeping('now'), String(greatest - 1_000));
      const reply = await rig.batch('acquire', nodeEntry(KEY, lockValue(hashOf('a1'), greatest)));
      expect(reply).to.deep.nested.include({ 'votes[0].kind': 'ok' });
      expect(reply.kind !== 'fault' && reply.status.nowUs).to.equal(greatest - 1_000);
      expect(await redis.client.get(ballotKey(KEY))).to.equal('9007199254740991');
      await redis.client.del(KEY);
      const low = await rig.vote('acquire', nodeEntry(KEY, lockValue(hashOf('a1'), greatest)));
      expect(low).to.deep.equal({ kind: 'low', ballot: greatest });
    });

    it('keeps names of any length and alphabet apart', async () => {
      const keys = ['ключ', '🔒'.repeat(200), 'a'.repeat(40), 'a'.repeat(300), 'a b\nc'];
      const votes = await rig.votes('acquire', ...keys.map((key) => nodeEntry(key, nextValue())));
      expect(votes.map(({ kind }) => kind)).to.deep.equal(keys.map(() => 'ok'));
      for (const key of keys) expect(await redis.client.exists(key, ballotKey(key)), key).to.equal(2);
    });

    it('takes 256 entries, and no more', async () => {
      const entries = Array.from({ length: 257 }, (_, index) => nodeEntry(`many/${index}`, nextValue()));
      expect((await rig.votes('acquire', ...entries.slice(1))).every(({ kind }) => kind === 'ok')).to.equal(true);
      expect(await rig.batch('acquire', ...entries)).to.deep.nested.include({
        kind: 'fault',
        'fault.message': 'was given 257 entries at once; at most 256',
      });
    });
  });
});
