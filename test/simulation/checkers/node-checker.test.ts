import { expect } from 'chai';
import { ModelRedis } from '#support/redlock/model-redis.js';
import type { MembershipStamp } from '../../../server/src/store/redlock/coordinator/members/cluster-record.js';
import type {
  BatchOperation,
  BatchOperations,
  BatchReply,
  LockValue,
  NodeBatch,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { NodeChecker } from '../redlock/node-checker.js';

const KEY = 'holdfast:default:lock:r1';

/** A node whose scripts answer one thing and do another. */
describe('Redis node checker', () => {
  let redis: ModelRedis;
  let watch: NodeChecker;
  let found: string[];
  let value: LockValue;

  beforeEach(() => {
    found = [];
    redis = new ModelRedis({ nowMs: () => 10_000, after: () => ({ cancel: () => undefined }) }, 'redis-1');
    value = `a1b2:${redis.clockUs}` as LockValue;
    watch = new NodeChecker(redis, {
      ...{ nowMs: () => 10_000, windowMs: 200, leases: { longestMs: 0, proposals: new Map() } },
      ...{ stands: () => undefined, voted: () => undefined, repaired: () => undefined, unadmitted: () => undefined },
      violated: (guarantee, what) => void found.push(`${guarantee} ${what}`),
    });
  });

  function play<V extends BatchOperation>(
    batch: NodeBatch<V>,
    votes: readonly BatchOperations[V]['vote'][],
    act?: () => void,
  ): void {
    const status = { nowUs: 0, clockUs: 0, stamp: 'record tag' as MembershipStamp };
    watch.batch(batch, (): BatchReply<V> => {
      act?.();
      return { kind: 'votes', status, votes };
    });
  }

  const acquire = (): NodeBatch<'acquire'> => ({
    operation: 'acquire',
    entries: [{ key: KEY, value, expiryMs: 500, earlierHashes: [], waits: false }],
  });

  const release = (...values: LockValue[]): NodeBatch<'release'> => ({
    operation: 'release',
    entries: values.map((one) => ({ key: KEY, values: [one], tombstone: 0 })),
  });

  const sets = (): void => redis.keys.set(KEY, value, 500);

  it('reports an accepting vote without a stored lock', () => {
    play(acquire(), [{ kind: 'ok' }], sets);
    expect(found).to.deep.equal([]);
    redis.keys.delete(KEY);
    value = `c3d4:${redis.clockUs + 1}` as LockValue;
    play(acquire(), [{ kind: 'ok' }]);
    expect(found).to.deep.equal([`S1 redis-1 confirmed ${value}, but stores undefined`]);
  });

  it('reports a released lock that remains, and an unreleased lock that disappears', () => {
    sets();
    play(release(value), [{ kind: 'released', wanted: false }]);
    expect(found[0]).to.match(/^S4 redis-1 answered that .* is released, and still has/);
    play(release('e5f6:1' as LockValue), [{ kind: 'gone' }], () => redis.keys.delete(KEY));
    expect(found[1]).to.match(/^S1 redis-1 deleted .* where e5f6:1 was released/);
  });

  it('checks all releases of one key in a batch together', () => {
    sets();
    const [released, gone] = [{ kind: 'released', wanted: false }, { kind: 'gone' }] as const;
    play(release('e5f6:1' as LockValue, value), [gone, released], () => redis.keys.delete(KEY));
    expect(found).to.deep.equal([]);
    sets();
    play(release('e5f6:1' as LockValue, value), [gone, released]);
    expect(found).to.not.deep.equal([]);
  });

  it('reports an accept soon after data loss, unless the last copy was complete and came after that loss', () => {
    const status = { nowUs: 0, clockUs: 0, stamp: ' tag' as MembershipStamp };
    const copy = (last: object) => (): unknown =>
      watch.command({ kind: 'copy', stamp: status.stamp, input: { step: 'write', copier: 'a', ...last } }, () => ({
        kind: 'done',
        status,
        outcome: { kind: 'copy' },
      }));
    const lose = (): void => watch.forgot();
    const counts = [lose, lose, copy({}), copy({ floorUs: 1 }), lose].map((step, index) => {
      step();
      redis.keys.delete(KEY);
      value = `a1b2:${redis.clockUs + index}` as LockValue;
      play(acquire(), [{ kind: 'ok' }], sets);
      return found.splice(0).length;
    });
    expect(counts).to.deep.equal([0, 1, 1, 0, 1]);
  });

  it('reports a change made by a rejected batch', () => {
    const status = { nowUs: 0, clockUs: 0, stamp: 'record tag' as MembershipStamp };
    watch.batch(acquire(), () => {
      sets();
      return { kind: 'not_member', status };
    });
    expect(found).to.deep.equal(['S1 redis-1 changed a lock, though it refused to acquire']);
  });
});
