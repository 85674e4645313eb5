import { expect } from 'chai';
import { ModelRedis } from '#support/redlock/model-redis.js';
import { redlockSettings } from '#support/redlock/model-settings.js';
import { hashOf } from '#support/stores/store-entries.js';
import { type ResourceKey, resourceKey } from '../../../server/src/core/names.js';
import {
  lockValue,
  type NodeAcquireEntry,
  type NodeToken,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { LeftoverChecker } from '../redlock/leftover-checker.js';

const KEY = 'holdfast:default:lock:r1';
const RESOURCE: ResourceKey = resourceKey('default', 'r1');
const HASH = hashOf('h');
const TOKEN: NodeToken = 1_000;
const VALUE = lockValue(HASH, TOKEN);
/** Longer than every grace period of the checker. */
const LATER_MS = 2_000;

describe('Redis leftover checker', () => {
  let nowMs: number;
  let redis: ModelRedis;
  let watch: LeftoverChecker;
  let found: string[];
  let isRepaired: boolean;

  beforeEach(() => {
    nowMs = 10_000;
    found = [];
    isRepaired = false;
    redis = new ModelRedis({ nowMs: () => nowMs, after: () => ({ cancel: () => undefined }) }, 'redis-1');
    const settings = redlockSettings({ keyTemplate: 'holdfast:{ns}:lock:{name}', maxTtlMs: 10_000 });
    const violated = (what: string): void => void found.push(what);
    const hasQuorumWithout = (slow: readonly string[]): boolean => new Set(slow).size < 3;
    watch = new LeftoverChecker(settings, {
      nowMs: () => nowMs,
      isRepaired: () => isRepaired,
      hasQuorumWithout,
      violated,
    });
  });

  const asked = (): NodeAcquireEntry => {
    const entry = { key: KEY, value: VALUE, expiryMs: 60_000, earlierHashes: [], waits: false };
    watch.asked([entry]);
    redis.keys.set(KEY, VALUE, 60_000);
    return entry;
  };

  /** The node answers calls for a while, each at once. */
  const answers = (forMs: number): void => {
    for (const endMs = nowMs + forMs; nowMs < endMs; nowMs += 10) watch.answered(redis, nowMs);
  };

  it('reports the key of a failed acquire', () => {
    asked();
    answers(LATER_MS);
    expect(found[0]).to.equal(`redis-1 still has ${VALUE}, which was aborted or released`);
  });

  it('reports the key of a released lease', () => {
    asked();
    watch.granted(KEY, VALUE);
    answers(LATER_MS);
    expect(found, 'while it is held').to.deep.equal([]);
    watch.released({ resource: RESOURCE, hashes: [HASH], token: BigInt(TOKEN) });
    answers(LATER_MS);
    expect(found).to.not.deep.equal([]);
  });

  it('allows time for the deletion', () => {
    asked();
    answers(200);
    redis.keys.delete(KEY);
    answers(LATER_MS);
    expect(found).to.deep.equal([]);
  });

  it('allows leftovers on an unreachable node', () => {
    asked();
    for (let times = 0; times < 20; times += 1) {
      watch.lost(redis);
      watch.failed(redis);
      answers(100);
    }
    expect(found).to.deep.equal([]);
    answers(LATER_MS);
    expect(found, 'when it can').to.not.deep.equal([]);
  });

  for (const [title, silent, hasTtl, isExcused] of [
    ['reports a leftover while only a minority leaves a read unanswered', [4, 5], false, false],
    ['reports a leftover while a majority leaves only calls with a TTL unanswered', [3, 4, 5], true, false],
    ['allows a leftover for one node deadline while a majority leaves a read unanswered', [3, 4, 5], false, true],
  ] as const) {
    it(title, () => {
      asked();
      nowMs += LATER_MS;
      for (const node of silent) watch.sent(`redis-${node}`, hasTtl);
      nowMs += 60;
      answers(200);
      expect(found.length === 0).to.equal(isExcused);
      answers(LATER_MS);
      expect(found, 'after the deadline').to.not.deep.equal([]);
    });
  }

  it('ignores keys set by a late duplicate', () => {
    watch.copied([asked()]);
    answers(LATER_MS);
    expect(found).to.deep.equal([]);
  });

  it('ignores keys repaired by another server', () => {
    asked();
    isRepaired = true;
    answers(LATER_MS);
    expect(found).to.deep.equal([]);
  });

  it('ignores values old enough to have expired', () => {
    asked();
    redis.keys.delete(KEY);
    nowMs += 31_000;
    redis.keys.set(KEY, VALUE, 60_000);
    answers(LATER_MS);
    expect(found).to.deep.equal([]);
  });
});
