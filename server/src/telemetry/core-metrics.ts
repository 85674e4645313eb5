import type { QueueStatus } from '../core/admission.js';
import type { AcquireOutcome, CoreSizes, LeaseEnd, StoreOperation, WaitProblem } from '../core/ports/index.js';
import { CounterFamily, HistogramFamily } from './instruments.js';
import type { Reading } from './metric-table.js';

export const OUTCOMES: readonly AcquireOutcome[] = ['granted', 'held', 'wait_expired', 'cancelled', 'failed'];
export const WAIT_PROBLEMS: readonly WaitProblem[] = ['timed_out', 'gave_up', 'slow'];
/** `displaced`: the store no longer had the lease. `moved`: the lease continues at another server. */
const ENDS: readonly LeaseEnd[] = ['released', 'expired', 'displaced', 'revoked', 'closed', 'moved'];
const OPERATIONS: readonly StoreOperation[] = ['acquire', 'extend', 'hand_off', 'adopt', 'release'];
/** Failure reasons that operators alert on. Their series exist from startup. */
const ALERTED_FAILURES = ['DEADLOCK', 'LIMIT_REACHED', 'NOT_PERMITTED', 'STORE_UNAVAILABLE', 'UNAUTHENTICATED'];
/** What became of a lease that a reconnecting client presented. `adopted`: this server took the lease over. */
const RESUMES = ['adopted', 'lost', 'unknown'] as const;

/** From an uncontended grant (a disk commit) to a long wait. Seconds. */
export const WAIT_BOUNDS = [
  0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300,
];
/** From a short critical section to a leader's term. Seconds. */
export const HOLD_BOUNDS = [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10, 30, 60, 300, 1_800, 3_600, 14_400, 86_400];
/** The margin is the validity that a lease had left when it ended, so 0 for an expired lease. Seconds. */
const MARGIN_BOUNDS = [0, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 20, 30, 60, 300];
const CALL_BOUNDS = [0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 5];
const BATCH_BOUNDS = [0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024, 4_096];

/** The counters and histograms for acquires, leases and store calls. metric-table.ts describes each metric. */
export class CoreMetrics {
  readonly #acquires = new CounterFamily('holdfast_acquires_total', 'outcome', OUTCOMES);
  readonly #waits = new HistogramFamily('holdfast_acquire_wait_seconds', 'outcome', WAIT_BOUNDS, OUTCOMES);
  readonly #waitProblems = new CounterFamily('holdfast_wait_problems_total', 'problem', WAIT_PROBLEMS);
  readonly #ends = new CounterFamily('holdfast_leases_ended_total', 'end', ENDS);
  readonly #holds = new HistogramFamily('holdfast_lease_hold_seconds', 'end', HOLD_BOUNDS, ENDS);
  readonly #margins = new HistogramFamily('holdfast_lease_end_margin_seconds', 'end', MARGIN_BOUNDS, ENDS);
  readonly #resumes = new CounterFamily('holdfast_resumes_total', 'outcome', RESUMES);
  readonly #failures = new CounterFamily('holdfast_failures_total', 'reason', ALERTED_FAILURES);
  readonly #calls = new HistogramFamily('holdfast_store_call_seconds', 'verb', CALL_BOUNDS, OPERATIONS);
  readonly #batches = new HistogramFamily('holdfast_store_batch_entries', 'verb', BATCH_BOUNDS, OPERATIONS);
  readonly #commits = new HistogramFamily('holdfast_store_commit_seconds', 'store', CALL_BOUNDS);
  readonly #commitGrants = new HistogramFamily('holdfast_store_commit_grants', 'store', BATCH_BOUNDS);
  #extensions = 0;
  #suspectedDeadlocks = 0;
  #longHeld = 0;
  #storeAvailable = true;
  #storeFault: (() => string | undefined) | undefined;

  acquireEnded(outcome: AcquireOutcome, waitedMs: number): void {
    this.#acquires.add(outcome);
    this.#waits.record(outcome, waitedMs / 1_000);
  }

  waitProblem(problem: WaitProblem): void {
    this.#waitProblems.add(problem);
  }

  leaseEnded(end: LeaseEnd, heldMs: number, marginMs: number): void {
    this.#ends.add(end);
    this.#holds.record(end, heldMs / 1_000);
    this.#margins.record(end, marginMs / 1_000);
  }

  extended(leases: number): void {
    this.#extensions += leases;
  }

  resumed(outcome: 'adopted' | 'lost' | 'unknown'): void {
    this.#resumes.add(outcome);
  }

  storeCalled(operation: StoreOperation, entries: number, tookMs: number): void {
    this.#calls.record(operation, tookMs / 1_000);
    this.#batches.record(operation, entries);
  }

  /** Records a disk commit. */
  committed(store: string, grants: number, tookMs: number): void {
    this.#commits.record(store, tookMs / 1_000);
    this.#commitGrants.record(store, grants);
  }

  storeIsAvailable(available: boolean): void {
    this.#storeAvailable = available;
  }

  /** Also counts the store as unavailable while `fault` returns a cause. A call that hangs reports no failure. */
  watchStore(fault: () => string | undefined): void {
    this.#storeFault = fault;
  }

  deadlockSuspected(): void {
    this.#suspectedDeadlocks += 1;
  }

  longHeld(): void {
    this.#longHeld += 1;
  }

  failed(reason: string): void {
    this.#failures.add(reason);
  }

  readings(): readonly Reading[] {
    const isAvailable = this.#storeAvailable && this.#storeFault?.() === undefined;
    return [
      ...this.#acquires.readings(),
      ...this.#waits.readings(),
      ...this.#waitProblems.readings(),
      ...this.#ends.readings(),
      ...this.#holds.readings(),
      ...this.#margins.readings(),
      { metric: 'holdfast_extensions_total', labels: {}, value: this.#extensions },
      ...this.#resumes.readings(),
      ...this.#failures.readings(),
      { metric: 'holdfast_deadlocks_suspected_total', labels: {}, value: this.#suspectedDeadlocks },
      { metric: 'holdfast_long_holds_total', labels: {}, value: this.#longHeld },
      ...this.#calls.readings(),
      ...this.#batches.readings(),
      ...this.#commits.readings(),
      ...this.#commitGrants.readings(),
      { metric: 'holdfast_store_available', labels: {}, value: isAvailable ? 1 : 0 },
    ];
  }
}

/** The sizes of the core's tables. */
export function sizeReadings(sizes: CoreSizes, openStreams: number, maxSessions: number): readonly Reading[] {
  return [
    { metric: 'holdfast_sessions', labels: { state: 'attached' }, value: sizes.sessionsAttached },
    { metric: 'holdfast_sessions', labels: { state: 'detached' }, value: sizes.sessionsDetached },
    { metric: 'holdfast_sessions_limit', labels: {}, value: maxSessions },
    { metric: 'holdfast_streams', labels: {}, value: openStreams },
    { metric: 'holdfast_leases', labels: {}, value: sizes.leases },
    { metric: 'holdfast_leases_long_held', labels: {}, value: sizes.longHeld },
    { metric: 'holdfast_waiters', labels: {}, value: sizes.waiters },
    { metric: 'holdfast_resources', labels: {}, value: sizes.resources },
    { metric: 'holdfast_timers', labels: {}, value: sizes.timers },
  ];
}

/** Reports the length and delay of the admission queues, in which unary calls wait to start on a busy server. */
export function admissionReadings(queues: readonly QueueStatus[]): readonly Reading[] {
  return queues.flatMap(({ calls, delayMs, queue }): readonly Reading[] => [
    { metric: 'holdfast_queued_calls', labels: { queue }, value: calls },
    { metric: 'holdfast_queue_delay_seconds', labels: { queue }, value: delayMs / 1_000 },
  ]);
}
