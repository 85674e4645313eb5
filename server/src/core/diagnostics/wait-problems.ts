import type { LeaseRequest, Owner } from '../model/lease-request.js';
import { isPeerAddress, jobOfTickLock, keyParts, type ResourceKey } from '../names.js';
import type { AcquireOutcome, CorePorts, LockGroup, WaitProblem } from '../ports/index.js';
import { RECENT_MS, type RecentProblems } from './recent-problems.js';

/** A caller that cancels sooner has not been kept waiting. */
const REAL_WAIT_MS = 100;
const SLOW_GRANT_MS = 30_000;
/** Standby leaders ask for a longer wait than this. So do callers that leave the limit to a deadline of their own. */
const ENDLESS_WAIT_MS = 23 * 3_600_000;
/** An endless wait that is cancelled after a longer time is taken for a standby leader's. */
const LONGEST_DEADLINE_MS = 60_000;
/** How long before its `Close` frame a client may have begun a graceful close, and so cancelled its waits. */
const LONGEST_CLOSE_MS = 300_000;
const MAX_CANCELLATIONS = 10_000;
const MAX_JOBS = 20_000;
/** How the lock of a tick's record is named; see docs/internals/jobs.md. */
const RECORD_LOCK_PREFIX = 'intent:holdfast-job/';

/** A cancelled wait whose client may have been closing. */
interface Cancellation {
  readonly atMs: number;
  readonly group: LockGroup | undefined;
  /** Takes the wait out of `holdfast doctor` again; `undefined` if it is not shown there yet. */
  readonly retract: (() => void) | undefined;
}

/**
 * Picks the waits that should alarm an operator, for the alerts and `holdfast doctor`: those that time out, that their
 * caller gives up, or that are granted late. Leaves out the waits of a healthy service, which no request declares:
 *
 * - The replicas of a job wait for each other. A job is recognised by the names of its tick locks.
 * - A standby leader waits without end.
 * - A closing client cancels its waits like a caller whose deadline has passed. So the metrics count a cancellation
 *   only once its client has made another request. For an endless wait, that request must be for the same lock.
 *
 * A wait that timed out or was granted late is counted at once. A cancelled wait is first *pending*, and ends up:
 *
 * - *confirmed*, and counted, when its client makes another request that starts new work;
 * - *retracted*, and taken out of `holdfast doctor`, when its session closes;
 * - *forgotten*, and never counted, when it is too old or too many are pending.
 */
export class WaitProblems {
  /** The run locks of jobs, the least recently seen first. */
  readonly #jobs = new Set<ResourceKey>();
  /** By `callerOf`, oldest first. */
  readonly #cancellations = new Map<string, Cancellation[]>();
  #cancellationCount = 0;

  constructor(
    private readonly ports: Pick<CorePorts, 'clock' | 'telemetry'>,
    private readonly recent: Pick<RecentProblems, 'timedOut'>,
  ) {}

  /** Records the problem of an answered request, if it had one. */
  record(request: LeaseRequest, outcome: AcquireOutcome, nowMs: number): void {
    if (waitsElsewhere(request, outcome)) return;
    const { resource } = request;
    const job = jobOfTickLock(resource.key);
    if (job !== undefined) {
      this.#rememberJob(job);
      return;
    }
    const problem = problemOf(request, outcome, nowMs);
    if (this.#cancellationCount > 0 && !this.#mayFinishWork(request, problem)) this.#confirm(request, nowMs);
    // `doctor` shows the timeouts of a job too, because it can name the run that hangs.
    if (problem === 'timed_out') this.recent.timedOut(request);
    if (problem === undefined || this.#belongsToJob(resource.key)) return;
    if (problem === 'gave_up') this.#gaveUp(request, nowMs);
    else this.count(problem, request.group);
  }

  /** Drops the cancellations with which a session's close began. */
  closed(session: Owner): void {
    const sinceMs = this.ports.clock.nowMs() - LONGEST_CLOSE_MS;
    for (const { atMs, retract } of this.#take(session.id)) if (atMs >= sinceMs) retract?.();
  }

  /** Adds a wait to the metrics. */
  count(problem: WaitProblem, group: LockGroup | undefined): void {
    this.ports.telemetry.waitProblem(problem);
    group?.waitProblem(problem);
  }

  #gaveUp(request: LeaseRequest, atMs: number): void {
    const { group, owner } = request;
    const retract = isEndless(request) ? undefined : this.recent.timedOut(request);
    // A caller without a name, such as curl, has no close, and cannot be recognised when it returns.
    if (retract !== undefined && owner.rules.isUnary && isPeerAddress(owner.clientName)) {
      this.count('gave_up', group);
      return;
    }
    if (this.#cancellationCount >= MAX_CANCELLATIONS) this.#take(this.#cancellations.keys().next().value ?? '');
    const caller = callerOf(request);
    this.#cancellations.getOrInsert(caller, []).push({ atMs, group, retract });
    this.#cancellationCount += 1;
  }

  /**
   * Whether a closing client could have sent the request, to run a tick that it has won or to finish nested work. A
   * nested wait that is given up is the exception, or a leader whose nested calls all give up would never be counted.
   */
  #mayFinishWork(request: LeaseRequest, problem: WaitProblem | undefined): boolean {
    return this.#belongsToJob(request.resource.key) || (request.isNested && problem !== 'gave_up');
  }

  /** Counts the cancellations that the request's client made before it sent the request. */
  #confirm(request: LeaseRequest, nowMs: number): void {
    for (const { atMs, group, retract } of this.#take(callerOf(request), request.arrivedAtMs)) {
      if (nowMs - atMs > RECENT_MS) continue;
      this.count('gave_up', group);
      if (retract === undefined) this.recent.timedOut(request);
    }
  }

  #take(caller: string, untilMs = Infinity): readonly Cancellation[] {
    const all = this.#cancellations.get(caller);
    if (all === undefined) return [];
    const later = all.findIndex(({ atMs }) => atMs > untilMs);
    if (later < 0) this.#cancellations.delete(caller);
    const taken = later < 0 ? all : all.splice(0, later);
    this.#cancellationCount -= taken.length;
    return taken;
  }

  #belongsToJob(key: ResourceKey): boolean {
    return this.#jobs.has(key) || keyParts(key).name.startsWith(RECORD_LOCK_PREFIX);
  }

  #rememberJob(job: ResourceKey): void {
    this.#jobs.delete(job);
    this.#jobs.add(job);
    if (this.#jobs.size > MAX_JOBS) this.#jobs.delete(this.#jobs.values().next().value ?? job);
  }
}

/** Returns the outcome under which the metrics of acquires count a request. */
export function countedOutcome(request: LeaseRequest, outcome: AcquireOutcome): AcquireOutcome {
  if (waitsElsewhere(request, outcome)) return 'cancelled';
  // At each tick of a job, all replicas but one wait in vain.
  return outcome === 'wait_expired' && jobOfTickLock(request.resource.key) !== undefined ? 'held' : outcome;
}

/** Whether a wait has expired only here, because its client has moved to another server, which counts it. */
function waitsElsewhere(request: LeaseRequest, outcome: AcquireOutcome): boolean {
  return outcome === 'wait_expired' && request.owner.recipient === undefined && request.hasMoved;
}

function problemOf(request: LeaseRequest, outcome: AcquireOutcome, nowMs: number): WaitProblem | undefined {
  const { gaveUpAtMs, queuedSinceMs, waitMs } = request;
  if (waitMs === 0) return undefined;
  if (outcome === 'cancelled' && gaveUpAtMs !== undefined) {
    const waitedMs = gaveUpAtMs - queuedSinceMs;
    return waitedMs < REAL_WAIT_MS || (isEndless(request) && waitedMs > LONGEST_DEADLINE_MS) ? undefined : 'gave_up';
  }
  if (isEndless(request)) return undefined;
  if (outcome === 'wait_expired') return 'timed_out';
  return outcome === 'granted' && nowMs - queuedSinceMs > SLOW_GRANT_MS ? 'slow' : undefined;
}

function isEndless({ queuedSinceMs, waitUntilMs }: LeaseRequest): boolean {
  return waitUntilMs - queuedSinceMs > ENDLESS_WAIT_MS;
}

/** Identifies a request's client, and for an endless wait also its lock. Unary locks share only their client's name. */
function callerOf(request: LeaseRequest): string {
  const { clientName, id, identity, rules } = request.owner;
  const client = rules.isUnary ? `${identity}\n${clientName}` : id;
  return isEndless(request) ? `${client}\n${request.resource.key}` : client;
}
