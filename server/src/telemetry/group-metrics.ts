import type { NameRange } from '../core/name-range.js';
import { permitsKey, type ResourceKey, resourceKey } from '../core/names.js';
import type { AcquireOutcome, GroupSizes, LeaseEnd, LockGroup, WaitProblem } from '../core/ports/index.js';
import { HOLD_BOUNDS, OUTCOMES, WAIT_BOUNDS, WAIT_PROBLEMS } from './core-metrics.js';
import { Buckets, CounterFamily } from './instruments.js';
import type { Reading } from './metric-table.js';

const LOSSES: readonly LeaseEnd[] = ['expired', 'displaced', 'revoked'];

/** The metrics of `--metric-groups`. Every series exists from startup, so their number is fixed. */
export class GroupMetrics {
  readonly #groups: readonly Group[];
  /** No pattern can have this label, because each is `*` or contains a slash. */
  readonly #other = new Group('other');
  /** Finds the first pattern that matches, several times faster than a loop over 50 of them. */
  readonly #matcher: RegExp;
  /** The position of each pattern, by the text that it matches. */
  readonly #positions: ReadonlyMap<string, number>;

  /** `patterns` has the ranges by their labels, in the order in which they are tried. */
  constructor(patterns: ReadonlyMap<string, NameRange>) {
    this.#groups = Array.from(patterns.keys(), (label) => new Group(label));
    const starts = Array.from(patterns.values(), startOf);
    this.#matcher = new RegExp(`^(?:${starts.map(escapeAll).join('|')})`);
    this.#positions = new Map(starts.map((start, position) => [start, position]));
  }

  /** Returns the group of the first pattern that matches any of a request's resources. */
  readonly groupOf = (keys: readonly ResourceKey[]): LockGroup => {
    let first = this.#groups.length;
    for (const key of keys) {
      const start = this.#matcher.exec(permitsKey(key))?.[0];
      if (start !== undefined) first = Math.min(first, this.#positions.get(start) ?? first);
    }
    return this.#groups[first] ?? this.#other;
  };

  readings(sizes: ReadonlyMap<LockGroup, GroupSizes>): readonly Reading[] {
    return [...this.#groups, this.#other].flatMap((group) => group.readings(sizes.get(group)));
  }
}

/** Returns how the `permitsKey` of each name in a range begins. That form marks the end of a name, for locks too. */
function startOf({ isPrefix, name, namespace }: NameRange): string {
  if (namespace === undefined) return '';
  return isPrefix ? resourceKey(namespace, name) : permitsKey(resourceKey(namespace, name));
}

/** Escapes every character, so that none has a meaning in a regular expression. */
function escapeAll(text: string): string {
  return text.replace(/./gs, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

class Group implements LockGroup {
  readonly #acquires = new CounterFamily('holdfast_group_acquires_total', 'outcome', OUTCOMES);
  readonly #waitProblems = new CounterFamily('holdfast_group_wait_problems_total', 'problem', WAIT_PROBLEMS);
  readonly #losses = new CounterFamily('holdfast_group_leases_lost_total', 'reason', LOSSES);
  readonly #waits = new Buckets(WAIT_BOUNDS);
  readonly #holds = new Buckets(HOLD_BOUNDS);

  constructor(private readonly label: string) {}

  acquireEnded(outcome: AcquireOutcome, waitedMs: number): void {
    this.#acquires.add(outcome);
    if (outcome === 'granted') this.#waits.record(waitedMs / 1_000);
  }

  waitProblem(problem: WaitProblem): void {
    this.#waitProblems.add(problem);
  }

  leaseEnded(end: LeaseEnd, heldMs: number): void {
    this.#holds.record(heldMs / 1_000);
    if (LOSSES.includes(end)) this.#losses.add(end);
  }

  readings(sizes: GroupSizes | undefined): readonly Reading[] {
    const labels = { group: this.label };
    const counters = [...this.#acquires.readings(), ...this.#waitProblems.readings(), ...this.#losses.readings()];
    return [
      ...counters.map((reading) => ({ ...reading, labels: { ...labels, ...reading.labels } })),
      { metric: 'holdfast_group_wait_seconds', labels, histogram: this.#waits.reading() },
      { metric: 'holdfast_group_hold_seconds', labels, histogram: this.#holds.reading() },
      { metric: 'holdfast_group_holders', labels, value: sizes?.holders ?? 0 },
      { metric: 'holdfast_group_waiters', labels, value: sizes?.waiters ?? 0 },
    ];
  }
}
