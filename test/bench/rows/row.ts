import type { Contestant } from './contestants.js';

/** Measurements per contestant. Contestants take turns, and a row reports the medians. */
export const ROUNDS = 3;

/** What a row can report about a contestant. CPU times are per operation. */
export interface Figures {
  readonly perSecond?: number;
  /** Half the range of the rounds' rates, relative to their median. */
  readonly spread?: number;
  /** The share of the time for which a wanted name was held. */
  readonly heldShare?: number;
  /** The total of all rounds. */
  readonly leasesLost?: number;
  readonly p50Ms?: number;
  readonly p99Ms?: number;
  readonly serverMicros?: number;
  readonly storeMicros?: number;
  readonly generatorMicros?: number;
  /** The share of the time in which the generator's event loop was busy. */
  readonly busy?: number;
  readonly leaseBytes?: number;
  readonly firstGrantMs?: number;
  readonly idleMegabytes?: number;
}

/** One workload and the systems that run it. */
export interface Row {
  readonly name: string;
  readonly description: string;
  readonly contestants: readonly Contestant[];
  /** Measures the given contestants for `seconds` at a time. Returns their figures by label. */
  measure(contestants: readonly Contestant[], seconds: number): Promise<Record<string, Figures>>;
}
