import type { CallerWorkload } from './lock-caller.js';
import type { Workload } from './sim-client.js';

/** The clock faults of a run. All but the first two may make holds overlap, as documented. Tokens stay ordered. */
export type ClockFaults = 'none' | 'walls' | 'small steps' | 'steps' | 'leaps' | 'rates';

/** The store-independent configuration that a seed selects. */
export interface Scenario {
  readonly profile: string;
  readonly servers: number;
  readonly resources: readonly string[];
  /** One workload per client. */
  readonly clients: readonly Workload[];
  readonly clockFaults: ClockFaults;
  readonly meanFaultEveryMs: number;
  /** Weight multipliers by fault name. */
  readonly faultWeights: Readonly<Record<string, number>>;
  readonly minTtlMs: number;
  readonly maxTtlMs: number;
  /** The workload of unary callers. */
  readonly calls?: CallerWorkload['calls'];
  /** How long servers remember a session without a stream. */
  readonly graceMs: number;
  /** Faults continue until this many grants were made. */
  readonly grants: number;
  /** How long clients keep working after the faults end. Default: 0. */
  readonly calmMs?: number;
  /** The fraction of an embedded server's starts with `--defer-flush`. Default: 0. */
  readonly deferringShare?: number;
}

/** What a control run breaks on purpose. */
export interface Sabotage<Rule = string, C extends Scenario = Scenario> {
  /** Treats a broken stream as a Close, which frees leases that their holder has not released. */
  readonly closesOnBreak?: boolean;
  /** Rules to disable in the store's Lua or SQL. */
  readonly without?: readonly Rule[];
  /** Resources ignore fencing tokens. */
  readonly unfenced?: boolean;
  /** Restricts the run to these fault kinds. */
  readonly kinds?: readonly string[];
  /** Overrides parts of the scenario. */
  readonly scenario?: Partial<C>;
}

/** Options for running one seed. */
export interface RunOptions {
  /** Records a verbose trace. */
  readonly isReplay?: boolean;
  /** Injects only the faults with these numbers. Default: all. */
  readonly faults?: ReadonlySet<number>;
  /** A violation does not end the run. */
  readonly goesOn?: boolean;
}
