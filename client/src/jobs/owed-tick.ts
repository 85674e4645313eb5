import { abortReason, invalid, MAX_WAIT_MS } from '../arguments/validation.js';
import {
  FinalError,
  HoldfastError,
  InProgressError,
  LeaseLostError,
  OutcomeUnknownError,
  UnavailableError,
  WaitTimeoutError,
} from '../errors.js';
import type { Lease } from '../locks/lease.js';
import { hasWaitedOut } from '../locks/wait-timeout.js';
import { leaseName } from '../once/once.js';
import { outcomeWait } from '../once/outcome-wait.js';
import type { IntentAttempt, IntentKey, IntentRecord } from '../once/records.js';
import { encodeFailure } from '../once/result.js';
import { whenAborted } from '../runtime/abort-watch.js';
import { type JobHost, pause, type Terms } from './host.js';
import {
  type CatchUp,
  DEFAULT_TOLERANCE_MS,
  type JobOptions,
  type TickOptions,
  type TickOutcome,
} from './schedule-options.js';
import { Tick } from './tick.js';
import { EXTRA_RUN, tickKey } from './tick-key.js';

const NO_OUTCOME = 'was begun, but recorded no outcome';
const RETRY_MS = 500;
const MAX_BACKOFF_MS = 30_000;
/** How often a call reads the record while it waits for an earlier function of its own client. */
const RECORD_CHECK_MS = 5_000;
/** A call that was shorter than this, and met no obstacle, simply came too late. */
const MIN_OUTAGE_MS = 1_000;
/** How long a refusal that may pass is retried. After as long without one, the next refusal is a new fault. */
const REFUSAL_MS = 30_000;

/** @internal */
export interface RunTickOptions extends JobOptions, Pick<TickOptions, 'signal'> {
  /** Set by `holdfast tick`, whose scheduler should learn of a refused token at once. */
  readonly failsOnRefusedToken?: boolean;
  /** Set by `holdfast tick --at now`. */
  readonly isExtraRun?: boolean;
}

/** Thrown by `holdfast tick` if its command could not start. The tick gets no outcome, and stays owed. @internal */
export class NotStartedError extends Error {}

/** Refuses a window in which a finished tick's record could expire, because that tick would run again. @internal */
export function checkRetention(options: JobOptions, keepMs: number | undefined): void {
  const { catchUp, toleranceMs = DEFAULT_TOLERANCE_MS } = options;
  if (!catchUp || keepMs === undefined || catchUp.withinMs + toleranceMs <= keepMs) return;
  const limit = `at most ${keepMs - toleranceMs}, the server's --intents-keep less toleranceMs`;
  throw invalid('catchUp.withinMs', catchUp.withinMs, limit);
}

/**
 * One call for a tick of a job with `catchUp`. The tick is owed until it has a finished record, its window has passed
 * or a newer tick is due. Until then the call waits for the run lock, so that it can step in for a replica that fails.
 *
 * @internal
 */
export class OwedTick<T> {
  readonly #at: Date;
  readonly #key: IntentKey;
  /** Ends the waits when the call is cancelled, the client is closing or a call for a newer tick takes its place. */
  readonly #waiting = new AbortController();
  readonly #tick: Tick;
  /** The attempts of this call that were withdrawn, by id. A tick can be owed for longer than a withdrawal lasts. */
  readonly #withdrawn = new Map<string, IntentAttempt>();
  /** Whether the current attempt has created the record. */
  #mayDelete = false;
  /** That of the record, if there is one, because a takeover must repeat it. */
  #fingerprint = '';
  #hasAskedForTickLock = false;
  /** The last failure that the call has waited out. */
  #obstacle: HoldfastError | undefined;
  /** Set from the start of the function. The call then ends with the run, unless the run is to be repeated. */
  #hasStarted = false;
  #backoffMs = RETRY_MS;
  #firstRefusalMs = -Infinity;
  #lastRefusalMs = -Infinity;

  constructor(
    private readonly host: JobHost,
    private readonly name: string,
    private readonly atMs: number,
    private readonly options: TickOptions & RunTickOptions & { readonly catchUp: CatchUp },
    private readonly fn: (lease: Lease, at: Date) => T | PromiseLike<T>,
  ) {
    this.#at = new Date(atMs);
    this.#key = { namespace: host.namespace, key: tickKey(name, atMs) };
    this.#tick = new Tick(host, name, atMs, { ...options, signal: this.#waiting.signal });
  }

  async run(): Promise<TickOutcome<T>> {
    const { atMs, host, options } = this;
    await new Tick(host, this.name, atMs, options).waitUntilDue();
    const job = host.jobs.of(this.name);
    if (atMs < job.dueMs || this.#leftMs() <= 0) return this.#skip('late');
    if (atMs === job.dueMs && job.waiter !== undefined) return this.#skip('claimed');
    job.waiter?.abort();
    job.waiter = this.#waiting;
    job.dueMs = atMs;
    const stop = (): void => this.#waiting.abort();
    const cleanups = [host.engage(), ...[options.signal, host.closing].map((each) => each && whenAborted(each, stop))];
    let isReported = true;
    try {
      return await this.#runWhileOwed();
    } catch (error) {
      // The next call of a loop must look at this tick again.
      isReported = !(error instanceof LeaseLostError || options.signal?.aborted);
      throw error;
    } finally {
      for (const cleanup of cleanups) cleanup?.();
      if (job.waiter === this.#waiting) job.waiter = undefined;
      if (isReported) job.reportedMs = Math.max(job.reportedMs, atMs);
    }
  }

  /** Returns for how long the tick is still owed, unless it gets a record. */
  #leftMs(): number {
    const { catchUp, everyMs = Infinity } = this.options;
    if (this.#waiting.signal.aborted) return 0;
    return this.atMs + Math.min(catchUp.withinMs, everyMs) - this.host.clock.wallMs();
  }

  #skip(reason: 'claimed' | 'overlap' | 'late'): TickOutcome<T> {
    return { ran: false, at: this.#at, reason };
  }

  async #runWhileOwed(): Promise<TickOutcome<T>> {
    const { host, options } = this;
    const startedMs = host.clock.nowMs();
    for (;;) {
      for (const each of [options.signal, host.closing]) if (each?.aborted) throw abortReason(each);
      const refusal = host.refusal();
      if (refusal !== undefined) throw refusal;
      const isOver = this.#leftMs() <= 0;
      try {
        const outcome = await this.#try(isOver);
        if (outcome !== undefined) return outcome;
      } catch (error) {
        if (this.#hasStarted) throw error;
        await this.#waitOut(error);
      }
      if (isOver) return await this.#giveUp(host.clock.nowMs() - startedMs);
    }
  }

  async #waitOut(error: unknown): Promise<void> {
    const { signal } = this.#waiting;
    if (signal.aborted && error === signal.reason) return;
    if (this.options.signal?.aborted || this.host.closing.aborted) return;
    if (!(error instanceof HoldfastError)) throw error;
    if (this.#mayPass(error)) {
      const nowMs = this.host.clock.nowMs();
      if (nowMs - this.#lastRefusalMs > REFUSAL_MS) this.#firstRefusalMs = nowMs;
      this.#lastRefusalMs = nowMs;
      if (nowMs - this.#firstRefusalMs >= REFUSAL_MS) throw error;
    } else if (!error.retryable && error.code !== 'LEASE_LOST') throw error;
    this.#obstacle = error;
    await pause(this.host, Math.min(RETRY_MS, this.#leftMs()), signal);
  }

  /** Whether a refusal may come from a token's rotation or a proxy's missing route. A proxy gives no reason. */
  #mayPass({ code, reason }: HoldfastError): boolean {
    if (reason !== undefined && reason !== 'UNAUTHENTICATED') return false;
    return code === 'REFUSED' || (code === 'ACCESS_DENIED' && !this.options.failsOnRefusedToken);
  }

  /** A wait also runs out while a store grants nothing, so only the refusal of a request without one shows an overlap. */
  async #giveUp(waitedMs: number): Promise<TickOutcome<T>> {
    let cause = hasWaitedOut(this.#obstacle) ? undefined : this.#obstacle;
    if (cause !== undefined && this.#mayPass(cause)) throw cause;
    if (cause === undefined) {
      if (this.host.jobs.running.has(this.name)) return this.#skip('overlap');
      try {
        await (await this.#acquire(this.name, { signal: this.options.signal })).release();
        if (waitedMs < MIN_OUTAGE_MS) return this.#skip('late');
      } catch (error) {
        if (error instanceof WaitTimeoutError) return this.#skip('overlap');
        if (!(error instanceof UnavailableError)) throw error;
        cause = error;
      }
    }
    const why = cause?.message ?? 'its locks were not granted in time';
    throw new UnavailableError(`tick missed: ${why}`, { cause, resource: this.name });
  }

  #mayRetry(): boolean {
    return this.options.catchUp.ifUnknown === 'retry' && this.host.jobs.of(this.name).overrunMs !== this.atMs;
  }

  /** Returns `undefined` if the tick was not decided. Once the window is over, only reads the record. */
  async #try(isOver: boolean): Promise<TickOutcome<T> | undefined> {
    const { intent, keepMs } = await this.host.records().read(this.#key);
    checkRetention(this.options, keepMs);
    this.#fingerprint = intent?.fingerprint ?? (this.options.isExtraRun ? EXTRA_RUN : '');
    if (intent?.finishedAt !== undefined) return this.#skip('claimed');
    const running = this.host.jobs.running.get(this.name);
    if (intent?.state === 'unknown' && (isOver || (running && !this.#mayRetry())))
      throw this.#unknown(NO_OUTCOME, intent.begunAt);
    if (isOver) return intent?.state === 'in_progress' ? this.#skip('claimed') : undefined;
    await this.#takeTickLock();
    if (running !== undefined) {
      // Holds no lock meanwhile, so that another replica can run the tick if that function has lost its lease.
      await pause(this.host, Math.min(RECORD_CHECK_MS, this.#leftMs()), running, this.#waiting.signal);
      return undefined;
    }
    const leases: Lease[] = [];
    try {
      const lease = await this.#acquire(this.name, { maxHoldMs: this.options.maxHoldMs });
      leases.push(lease);
      const keyLease = await this.#acquire(leaseName(this.#key.key), {});
      leases.push(keyLease);
      return await this.#attempt(lease, keyLease);
    } finally {
      await Promise.all(leases.map((each) => each.finish()));
    }
  }

  /** Keeps clients without `catchUp` from a timely tick. Among the others, only the record decides. */
  async #takeTickLock(): Promise<void> {
    const { toleranceMs = DEFAULT_TOLERANCE_MS } = this.options;
    if (this.#hasAskedForTickLock || this.host.clock.wallMs() > this.atMs + toleranceMs) return;
    this.#hasAskedForTickLock = true;
    // A server that refuses this lock, for example for its TTL, refuses it to those clients too.
    await this.#tick.claim().catch(() => false);
  }

  async #acquire(name: string, terms: Terms): Promise<Lease> {
    const waitMs = Math.min(Math.max(0, Math.ceil(this.#leftMs())), MAX_WAIT_MS);
    const all = { ttlMs: this.options.ttlMs, waitMs, signal: this.#waiting.signal, ...terms };
    const lease = await this.host.acquire(name, all, { continuesWork: false });
    lease.ignoreLoss();
    return lease;
  }

  async #attempt(lease: Lease, keyLease: Lease): Promise<TickOutcome<T> | undefined> {
    const id: IntentAttempt = { ...this.#key, attemptId: keyLease.id, token: keyLease.token };
    if (this.#leftMs() <= 0) return undefined;
    let record = await this.#beginOrWithdraw(id);
    // A record that is taken over must stay: it is the only trace of a run that may have had an effect.
    if (record.state === 'unknown' && this.#withdrawn.has(id.attemptId)) return undefined;
    this.#mayDelete = record.state === 'new';
    if (record.state === 'unknown' && this.#mayRetry()) record = await this.#begin(id, true);
    if (record.state === 'done' || record.state === 'failed') return this.#skip('claimed');
    if (record.state === 'unknown') throw this.#unknown(NO_OUTCOME, record.begunAt);
    if (record.state === 'in_progress') throw new InProgressError(`a later attempt at ${id.key} has taken over`);
    if (this.#leftMs() <= 0 || !lease.isLive) {
      if (this.#mayDelete && !(await this.#withdraw(id))) await this.host.records().fail(id, undefined);
      return undefined;
    }
    return await this.#runAndRecord(lease, keyLease, id);
  }

  /** Begins without a takeover, after deleting a record that this client has left behind. */
  async #beginOrWithdraw(id: IntentAttempt): Promise<IntentRecord> {
    // A close can end before the answer arrives.
    const stopWatching = whenAborted(this.host.closing, () => void this.#withdraw(id));
    try {
      const record = await this.#begin(id, false);
      const abandoned = this.#withdrawn.get(record.attemptId) ?? this.host.withdrawals.find(record.attemptId);
      if (abandoned === undefined || abandoned === id) return record;
      await this.host.records().fail(abandoned, undefined);
      return await this.#begin(id, false);
    } catch (error) {
      void this.#withdraw(id);
      throw error;
    } finally {
      stopWatching();
    }
  }

  #begin(id: IntentAttempt, takeOver: boolean): Promise<IntentRecord> {
    return this.host
      .records()
      .begin(id, { fingerprint: this.#fingerprint, clientName: this.host.clientName, takeOver });
  }

  #withdraw(id: IntentAttempt): Promise<boolean> {
    this.#withdrawn.set(id.attemptId, id);
    return this.host.withdrawals.add(this.host.records(), id);
  }

  /** Calls the function, which can outlast both its lease and this call. */
  async #call(lease: Lease): Promise<T> {
    const ended = new AbortController();
    this.host.jobs.running.set(this.name, ended.signal);
    try {
      return await this.fn(lease, this.#at);
    } finally {
      this.host.jobs.running.delete(this.name);
      ended.abort();
    }
  }

  /** Returns `undefined` if the run is to be repeated. */
  async #runAndRecord(lease: Lease, keyLease: Lease, id: IntentAttempt): Promise<TickOutcome<T> | undefined> {
    const { host } = this;
    const records = host.records();
    let result: T;
    let [hasSeenStop, isStopped] = [false, false];
    // Called when the function ends. What happens during the release of its lease cannot have caused its error.
    const checkStop = (): void => {
      // This comes first, because the next line sees the stop too.
      hasSeenStop = lease.hasSeenStop;
      isStopped = hasSeenStop || lease.revoked || host.closing.aborted || this.options.signal?.aborted === true;
    };
    this.#hasStarted = true;
    try {
      result = await host.runUnder(lease, (held) => keyLease.runWork(() => this.#call(held).finally(checkStop)));
      if (hasSeenStop) throw this.#unknown('returned after it had seen a request to stop');
    } catch (error) {
      if (error instanceof NotStartedError) {
        if (this.#mayDelete) await records.fail(id, undefined).catch(() => false);
        throw error;
      }
      const message = messageOf(error);
      const isLost = error instanceof LeaseLostError && error.resource === this.name;
      if (isLost || isStopped) {
        // An interrupted run gets no outcome.
        if (lease.endedAtMaxHold) host.jobs.of(this.name).overrunMs = this.atMs;
        if (!this.#mayRetry() || this.#leftMs() <= 0) throw error;
        host.warn('HOLDFAST_LEASE_LOST', `run interrupted, and to be repeated: ${message}`);
        this.#hasStarted = false;
        await keyLease.finish();
        await pause(host, Math.min(this.#backoffMs, this.#leftMs()), this.#waiting.signal);
        this.#backoffMs = Math.min(2 * this.#backoffMs, MAX_BACKOFF_MS);
        return undefined;
      }
      const failure = encodeFailure(id.key, new FinalError(message), records.maxResultBytes);
      // If this fails, the outcome stays unknown. The function's error tells the caller more.
      await records.fail(id, failure, outcomeWait(host, keyLease)).catch(() => false);
      throw error;
    }
    const problem = await records.complete(id, { json: undefined }, outcomeWait(host, keyLease)).then(
      (isRecorded) => (isRecorded ? undefined : 'its record was taken over or deleted'),
      (error: unknown) => `could not be recorded: ${String(error)}`,
    );
    if (problem !== undefined) throw this.#unknown(`has run, but ${problem}`);
    return { ran: true, at: this.#at, result };
  }

  #unknown(what: string, begunAt?: Date): OutcomeUnknownError {
    const text = `outcome unknown: the tick of ${this.name} at ${this.#at.toISOString()} ${what}`;
    const remedy = `Check whether its work was done, and settle the key ${this.#key.key}`;
    return new OutcomeUnknownError(text, begunAt, { resource: this.#key.key }, remedy);
  }
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
