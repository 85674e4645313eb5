import type { NodeId } from '../nodes/redis-node.js';
import { type ClusterRecord, memberEntries } from './cluster-record.js';

interface Wait {
  /** Nodes known to store a record with this quarantine. */
  readonly holders: Set<NodeId>;
  /** The longest remaining lease that any of those nodes reported. */
  longestMs: number;
  endMs: number | undefined;
}

/**
 * Times the waits that a cluster record (the Redis nodes' agreed membership) can impose: a quarantine, in which a node
 * that may have lost data has no vote, and a suspension of all grants after a change of the key template.
 *
 * A wait starts when this server has seen the record on a quorum, because from then on no lease can be granted or
 * extended under the old record. It outlasts all earlier leases.
 */
export class QuarantineTimers {
  readonly #waits = new Map<string, Wait>();

  /** `waitMs` returns the length of a wait, given the longest lease that may remain. */
  constructor(private readonly waitMs: (longestMs: number) => number) {}

  /** Notes that a node stores the record, and that its leases expire within `longestLeaseMs`. */
  held(record: ClusterRecord, id: NodeId, longestLeaseMs: number, receivedMs: number): void {
    for (const key of keysOf(record)) {
      const wait = this.#waits.getOrInsertComputed(key, () => ({ holders: new Set(), longestMs: 0, endMs: undefined }));
      if (wait.endMs !== undefined) continue;
      wait.holders.add(id);
      wait.longestMs = Math.max(wait.longestMs, longestLeaseMs);
      if (wait.holders.size >= record.quorum) wait.endMs = receivedMs + this.waitMs(wait.longestMs);
    }
  }

  /** Drops waits that the record no longer contains. */
  keepOnly(record: ClusterRecord): void {
    const keys = new Set(keysOf(record));
    for (const key of this.#waits.keys()) if (!keys.has(key)) this.#waits.delete(key);
  }

  /** Returns when the node may vote again, or `undefined` if that is not yet known. */
  quarantineEndMs(id: NodeId, since: number): number | undefined {
    return this.#waits.get(quarantineKey(id, since))?.endMs;
  }

  /** When leases may be granted again. */
  suspensionEndMs(since: number): number | undefined {
    return this.#waits.get(suspensionKey(since))?.endMs;
  }
}

/**
 * Returns a key for each wait in the record. A member without a tag is quarantined, and `closedSince` marks a
 * suspension. `since` and `closedSince` are the generation (version number) of the record that began the wait.
 */
function keysOf(record: ClusterRecord): readonly string[] {
  const { closedSince } = record;
  const quarantinedIds = memberEntries(record).flatMap(([id, entry]) =>
    entry.tag === undefined ? [quarantineKey(id, entry.since)] : [],
  );
  return closedSince === undefined ? quarantinedIds : [...quarantinedIds, suspensionKey(closedSince)];
}

function quarantineKey(id: NodeId, since: number): string {
  return `${id} ${since}`;
}

function suspensionKey(since: number): string {
  return ` ${since}`;
}
