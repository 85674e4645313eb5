import { isInRange, type NameRange } from '../core/name-range.js';
import { type ResourceKey, resourceParts } from '../core/names.js';
import type { AcquireOutcome, GroupSizes, LeaseEnd, LockGroup } from '../core/ports/index.js';
import { HOLD_BOUNDS, OUTCOMES, WAIT_BOUNDS } from './core-metrics.js';
import { Buckets, CounterFamily } from './instruments.js';
import type { Reading } from './metric-table.js';

const LOSSES: readonly LeaseEnd[] = ['expired', 'displaced', 'revoked'];

/** The metrics of `--metric-groups`. Every series exists from startup, so their number is fixed. */
export class GroupMetrics {
  readonly #ranges: readonly NameRange[];
  readonly #groups: readonly Group[];
  /** No pattern can have this label, because each is `*` or contains a slash. */
  readonly #other = new Group('other');

  /** `patterns` has the ranges by their labels, in the order in which they are tried. */
  constructor(patterns: ReadonlyMap<string, NameRange>) {
    this.#ranges = [...patterns.values()];
    this.#groups = Array.from(patterns.keys(), (label) => new Group(label));
  }

  /** Returns the group of the first pattern that matches any of a request's resources. */
  readonly groupOf = (keys: readonly ResourceKey[]): LockGroup => {
    let first = this.#ranges.length;
    for (const key of keys) {
      const { name, namespace } = resourceParts(key);
      const index = this.#ranges.findIndex((range) => isInRange(range, namespace, name));
      if (index >= 0) first = Math.min(first, index);
    }
    return this.#groups[first] ?? this.#other;
  };

  readings(sizes: ReadonlyMap<LockGroup, GroupSizes>): readonly Reading[] {
    return [...this.#groups, this.#other].flatMap((group) => group.readings(sizes.get(group)));
  }
}

class Group implements LockGroup {
  readonly #acquires = new CounterFamily('holdfast_group_acquires_total', 'outcome', OUTCOMES);
  readonly #losses = new CounterFamily('holdfast_group_leases_lost_total', 'reason', LOSSES);
  readonly #waits = new Buckets(WAIT_BOUNDS);
  readonly #holds = new Buckets(HOLD_BOUNDS);

  constructor(private readonly label: string) {}

  acquireEnded(outcome: AcquireOutcome, waitedMs: number): void {
    this.#acquires.add(outcome);
    if (outcome === 'granted') this.#waits.record(waitedMs / 1_000);
  }

  leaseEnded(end: LeaseEnd, heldMs: number): void {
    this.#holds.record(heldMs / 1_000);
    if (LOSSES.includes(end)) this.#losses.add(end);
  }

  readings(sizes: GroupSizes | undefined): readonly Reading[] {
    const labels = { group: this.label };
    const counters = [...this.#acquires.readings(), ...this.#losses.readings()];
    return [
      ...counters.map((reading) => ({ ...reading, labels: { ...labels, ...reading.labels } })),
      { metric: 'holdfast_group_wait_seconds', labels, histogram: this.#waits.reading() },
      { metric: 'holdfast_group_hold_seconds', labels, histogram: this.#holds.reading() },
      { metric: 'holdfast_group_holders', labels, value: sizes?.holders ?? 0 },
      { metric: 'holdfast_group_waiters', labels, value: sizes?.waiters ?? 0 },
    ];
  }
}
