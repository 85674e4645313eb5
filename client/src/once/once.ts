import { createHash } from 'node:crypto';
import { checkOptions, type OptionKeys } from '../arguments/option-keys.js';
import { abortReason, checkSignal, checkWait, checkWork, invalid, MAX_NAME_BYTES } from '../arguments/validation.js';
import {
  AfterCommitError,
  FinalError,
  HoldfastError,
  InProgressError,
  KeyReusedError,
  LeaseLostError,
  NothingDoneError,
  OutcomeUnknownError,
  UnavailableError,
} from '../errors.js';
import type { Lease } from '../locks/lease.js';
import { runWithLease } from '../locks/leases-in-use.js';
import { afterLoss } from '../locks/under-lease.js';
import { hasWaitedOut } from '../locks/wait-timeout.js';
import { unlessAborted } from '../runtime/abort-watch.js';
import type { Clock } from '../session/ports.js';
import { isOutage } from '../sql/sql-error.js';
import { Attempt } from './attempt.js';
import { COMPLETION_MISSING, type FinishedRecord, Intent, isFinished } from './intent.js';
import { markLeaving, watchNestedCalls } from './nothing-done.js';
import {
  checkKeep,
  checkKindOfWork,
  type KeyLeaseOptions,
  type OnceAnswer,
  type OnceOptions,
  type Verdict,
} from './options.js';
import { DEFAULT_WAIT_MS, OutageWait } from './outage-wait.js';
import { outcomeWait } from './outcome-wait.js';
import type { IntentAttempt, IntentFailure, IntentRecord, IntentRecords, IntentResult } from './records.js';
import type { ReleaseBatcher } from './release-batcher.js';
import { encodeFailure, encodeResult, type ResultFormat, resultFormatOf } from './result.js';
import { unwrapLoss } from './suppressed-error.js';
import type { Withdrawals } from './withdrawals.js';

/** The parts of a client that `once` needs. */
export interface OnceHost {
  readonly client: {
    readonly name: string;
    acquire(
      name: string,
      options: KeyLeaseOptions & { waitMs: number | undefined; value: string | undefined },
    ): Promise<Lease>;
  };
  /** The default record store; `undefined` if the server cannot keep records. */
  readonly records: IntentRecords | undefined;
  readonly namespace: string;
  readonly clock: Clock;
  readonly releases: ReleaseBatcher;
  readonly withdrawals: Withdrawals;
  /** How long the holder of a lost lease may take to stop. */
  readonly gracePeriodMs: (ttlMs: number) => number;
  /** Returns the error with which a client that is closing or has failed would refuse the key's lease. */
  readonly refusal?: () => Error | undefined;
  readonly isClosed?: () => boolean;
}

const ONCE_OPTIONS: OptionKeys<OnceOptions<unknown>> = {
  records: true,
  fingerprint: true,
  ifUnknown: true,
  requireCompletion: true,
  keepMs: true,
  waitMs: true,
  ttlMs: true,
  maxHoldMs: true,
  signal: true,
  under: true,
};

const COMPLETE = 'Call attempt.complete(tx, result) before every success, and throw after a rollback';

/**
 * Implements `Client.once`: runs `work` for an idempotency key and records the outcome, which later calls replay. Each
 * attempt holds the key's lease and writes an unfinished record before the work starts. If an earlier attempt left such
 * a record, its outcome is unknown, and the options decide whether this attempt takes the record over.
 */
export async function once<Result>(
  host: OnceHost,
  key: string,
  options: OnceOptions<Result>,
  work: (attempt: Attempt) => Result | PromiseLike<Result>,
): Promise<OnceAnswer<Result>> {
  const { ifUnknown, records = host.records } = checkOptions('once', options, ONCE_OPTIONS);
  if (typeof records?.begin !== 'function') throw invalid('records', records, 'a record store: postgresRecords(pool)');
  if (ifUnknown !== undefined && typeof ifUnknown !== 'function' && ifUnknown !== 'fail' && ifUnknown !== 'retry')
    throw invalid('ifUnknown', ifUnknown, "'fail', 'retry' or a function");
  checkKindOfWork({ ...options, records });
  checkWork('fn', work, 'a function that does the work');
  const keepMs = checkKeep(options);
  try {
    return await new OnceCall(host, key, { ...options, keepMs, records }, work).run();
  } catch (error) {
    throw error instanceof LeaseLostError ? retryableLoss(error) : markLeaving(error);
  }
}

/** One call of `once`, from the first lookup to the answer. */
class OnceCall<Result> {
  readonly #records: IntentRecords;
  readonly #intent: Intent;
  readonly #format: ResultFormat | undefined;
  /** Whether all effects commit in the same transaction as the completion, which is the write of the result. */
  readonly #isTransactional: boolean;
  readonly #isFromNestedCall = watchNestedCalls();
  readonly #waitMs: number;
  readonly #wait: OutageWait;
  /** Whether the work or `ifUnknown` has been called. Until then, the call can start over. */
  #hasStarted = false;
  /** Whether no earlier attempt can have had an effect. Otherwise the record is the only trace of that attempt. */
  #mayDelete = false;

  constructor(
    private readonly host: OnceHost,
    private readonly givenKey: string,
    private readonly options: OnceOptions<Result> & { readonly records: IntentRecords },
    private readonly work: (attempt: Attempt) => Result | PromiseLike<Result>,
  ) {
    this.#records = options.records;
    this.#intent = new Intent(options.records, host.namespace, givenKey, options);
    this.#format = resultFormatOf(options);
    this.#isTransactional = options.requireCompletion === true;
    this.#waitMs = checkWait(options.waitMs ?? DEFAULT_WAIT_MS);
    this.#wait = new OutageWait(host.clock, this.#waitMs, checkSignal(options.signal), host.refusal);
  }

  get #key(): string {
    return this.#intent.key;
  }

  /** Whether the work may run again after an attempt whose outcome is unknown. */
  get #isRepeatable(): boolean {
    return this.#isTransactional || this.options.ifUnknown === 'retry';
  }

  /** Starts over after an outage that precedes the work, even if that outage has cost the key's lease. */
  run(): Promise<OnceAnswer<Result>> {
    return this.#wait.retry(
      () => this.#replayOrAttempt(),
      (error) => !this.#hasStarted && (isOutage(error) || isExpiry(error)),
    );
  }

  async #replayOrAttempt(): Promise<OnceAnswer<Result>> {
    // Replays need no lease, so they do not wait for each other.
    const known = await unlessAborted(this.#intent.find(this.#wait), this.options.signal);
    if (isFinished(known)) return this.#intent.replay(known);
    const lease = await this.#acquire();
    // Losing the lease does not fail the call at once, because the record decides whether the work counts.
    lease.ignoreLoss();
    // Rejects if the work is still running one grace period after the lease was lost.
    const overdue = afterLoss(lease, this.host.clock, this.host.gracePeriodMs(lease.ttlMs));
    let answer: OnceAnswer<Result> | undefined;
    try {
      answer = await Promise.race([runWithLease(lease, () => this.#underLease(lease)), overdue.promise]);
      return answer;
    } finally {
      overdue.cancel();
      // After a failure, an immediate retry must find the lease free.
      if (answer !== undefined) this.host.releases.add(lease);
      else await lease.finish();
    }
  }

  async #acquire(): Promise<Lease> {
    const { maxHoldMs, signal, ttlMs, under } = this.options;
    // Rounding up makes a timeout quote the caller's own `waitMs`, unless an outage has used a part of it.
    const waitMs = Math.min(this.#waitMs, Math.ceil(this.#wait.remainingMs / 100) * 100);
    const name = leaseName(this.#key);
    // The server needs the key behind a hashed name to check permissions.
    const value = name.endsWith(this.#key) ? undefined : this.#key;
    this.host.releases.flush();
    try {
      return await this.host.client.acquire(name, { maxHoldMs, signal, ttlMs, under, value, waitMs });
    } catch (error) {
      if (!hasWaitedOut(error)) throw error;
      const { message, reason } = error as HoldfastError;
      const what = reason === 'STORE_UNAVAILABLE' ? 'could not be started' : 'is in progress';
      throw new InProgressError(`${this.#key} ${what}: ${message}`, { reason, resource: this.#key, cause: error });
    }
  }

  async #underLease(lease: Lease): Promise<OnceAnswer<Result>> {
    const { namespace } = this.host;
    const id: IntentAttempt = { namespace, key: this.#key, attemptId: lease.id, token: lease.token };
    const attempt = new Attempt(this.givenKey, lease, id, this.#records, this.#format, this.#isTransactional);
    const { ifUnknown } = this.options;
    // Begin without a takeover first: the answer to a takeover does not tell whether an earlier attempt had begun.
    let record = await this.#beginOrWithdraw(lease, id);
    // `new`: this attempt's record. `unknown`: an earlier attempt's, unfinished. `in_progress`: a later attempt's.
    const isFirstAttempt = record.state === 'new';
    if (record.state === 'unknown' && (this.#isRepeatable || typeof ifUnknown === 'function')) {
      this.#throwIfCancelled();
      lease.assertHeld();
      if (typeof ifUnknown === 'function') this.#hasStarted = true;
      const verdict = typeof ifUnknown === 'function' ? checkVerdict(await ifUnknown(attempt)) : undefined;
      record = await this.#begin(id, true);
      // `ifUnknown` found that the earlier attempt did the work, so record its result instead of running the work.
      if (record.state === 'new' && verdict?.done) return this.#complete(lease, id, verdict.result, true);
    }
    if (isFinished(record)) return this.#intent.replay(record);
    if (record.state === 'unknown') throw this.#unknown(record);
    if (record.state === 'in_progress') throw this.#overtaken(record);
    try {
      this.#throwIfCancelled();
      // The process may have stalled since the grant.
      lease.assertHeld();
    } catch (error) {
      // A record that was taken over must stay: it is the only trace of work that may have been done.
      if (isFirstAttempt && !(await this.host.withdrawals.add(this.#records, id, { isAwaited: true })))
        await this.#records.fail(id, undefined).catch(() => undefined);
      throw error;
    }
    this.#hasStarted = true;
    this.#mayDelete = isFirstAttempt || (this.#isTransactional && record.transactional === true);
    return this.#work(attempt, id);
  }

  /** Begins without a takeover. If that fails, the record may exist all the same, so the attempt is withdrawn. */
  async #beginOrWithdraw(lease: Lease, id: IntentAttempt): Promise<IntentRecord> {
    const { withdrawals } = this.host;
    const begin = async (): Promise<IntentRecord> => {
      const record = await this.#begin(id, false);
      // A retry must not depend on whether it comes before the withdrawal of this client's earlier attempt.
      const abandoned = record.state === 'unknown' ? withdrawals.find(record.attemptId) : undefined;
      if (abandoned === undefined) return record;
      await this.#records.fail(abandoned, undefined);
      return await this.#begin(id, false);
    };
    const withdraw = (): void => void withdrawals.add(this.#records, id);
    // After a loss, the call can start over before this `begin` ends. Until then the call waits for it, because the
    // application may close its pool next, and an adapter has no withdrawal in the background.
    const lost = afterLoss(lease, this.host.clock, 0);
    lost.promise.catch(withdraw);
    try {
      // The same attempt repeats a `begin` whose reply was lost. A new attempt would find an unknown outcome.
      return await this.#wait.retry(begin, (error) => lease.isLive && isOutage(error));
    } catch (error) {
      if (!(error instanceof KeyReusedError)) withdraw();
      throw error;
    } finally {
      lost.cancel();
    }
  }

  #throwIfCancelled(): void {
    const { signal } = this.options;
    if (signal?.aborted) throw abortReason(signal);
  }

  async #begin(id: IntentAttempt, takeOver: boolean): Promise<IntentRecord> {
    const { fingerprint } = this.#intent;
    const record = await this.#records.begin(id, {
      fingerprint,
      clientName: this.host.client.name,
      takeOver,
      keepMs: this.options.keepMs,
      repeatable: this.#isRepeatable,
      transactional: this.#isTransactional,
    });
    this.#intent.checkFingerprint(record);
    // An older client may have stored this request's fingerprint in another format, which `checkFingerprint` has now
    // adopted. The store compares fingerprints as text, so begin again with the stored one.
    return record.fingerprint === fingerprint ? record : this.#begin(id, takeOver);
  }

  async #work(attempt: Attempt, id: IntentAttempt): Promise<OnceAnswer<Result>> {
    let result: Result;
    try {
      result = await this.work(attempt);
      // The work may have caught this error, and must not record its response in another way.
      if (attempt.rollback !== undefined && attempt.completions.length === 0) throw attempt.rollback;
    } catch (error) {
      if (attempt.isCancellation(error)) throw error;
      return await this.#handleError(unwrapLoss(error), attempt, id);
    }
    // A completion is a call of `attempt.complete`, which writes the result in the work's own transaction.
    const [completion, another] = attempt.completions;
    if (completion === undefined) return this.#finishWithoutCompletion(attempt, id, result);
    // Unless the only completion is known to have committed, only the record can tell what happened.
    if (another === undefined && completion.isCommitted())
      return this.#intent.answer(completion.recorded, completion.result);
    const record = await this.#intent.find();
    if (isFinished(record)) return this.#answer(record, attempt);
    throw record?.attemptId === id.attemptId ? this.#notCommitted() : this.#overtaken(record);
  }

  /** Transactional work that returns without a completion may have committed, rolled back or done nothing. */
  async #finishWithoutCompletion(attempt: Attempt, id: IntentAttempt, result: Result): Promise<OnceAnswer<Result>> {
    const { lease } = attempt;
    const format = this.#format;
    if (!this.#isTransactional || format?.isSuccess(result) === false) return this.#complete(lease, id, result, false);
    const failure = { message: COMPLETION_MISSING, json: undefined };
    // The error of an outage would invite a retry, and hide the mistake.
    const isOwner = await this.#records.fail(id, failure, outcomeWait(this.host, lease)).catch(() => true);
    if (!isOwner) return this.#replayWinner();
    const state = 'may have committed or rolled back, so every retry fails';
    throw new TypeError(`completion missing: the work of ${this.#key} ${state}. ${COMPLETE}`);
  }

  /** An error alone does not tell what happened: the connection may have broken during a commit. */
  async #handleError(error: unknown, attempt: Attempt, id: IntentAttempt): Promise<OnceAnswer<Result>> {
    if (attempt.completions.some(({ isCommitted }) => isCommitted())) throw this.#afterCommit(error);
    // A `postgresOnce` call, which needs no lease, may have finished the key, and its effect may have caused the error.
    if (attempt.completions.length > 0 || this.#isTransactional) {
      const record = await this.#intent.find().catch(() => undefined);
      if (isFinished(record)) {
        if (record.attemptId === id.attemptId && !attempt.isLostCommitReply(error)) throw this.#afterCommit(error);
        return this.#answer(record, attempt);
      }
    }
    const fail = (failure?: IntentFailure): Promise<boolean> =>
      this.#records.fail(id, failure, outcomeWait(this.host, attempt.lease));
    if (error instanceof FinalError) {
      const isRecorded = await fail(encodeFailure(this.#key, error, this.#records.maxResultBytes));
      if (!isRecorded) return this.#replayWinner();
    } else if (error instanceof NothingDoneError) {
      // The error says nothing about earlier attempts, nor about this work if it comes from a nested `once`.
      if (this.#isFromNestedCall(error)) throw this.#nestedFailure(error);
      if (this.#mayDelete) await fail().catch(() => undefined);
    }
    throw error;
  }

  async #complete(lease: Lease, id: IntentAttempt, result: Result, replayed: boolean): Promise<OnceAnswer<Result>> {
    const encoded = (this.#format?.encode ?? encodeResult)(result, this.#records.maxResultBytes);
    const writing = this.#records.complete(id, encoded, outcomeWait(this.host, lease));
    const isRecorded = await writing.catch((cause: unknown) => {
      const text = `outcome unknown: the work of ${this.#key} is done but could not be recorded: ${String(cause)}`;
      throw new OutcomeUnknownError(text, undefined, { resource: this.#key, cause });
    });
    return isRecorded ? this.#intent.answer(encoded, result, replayed) : this.#replayWinner();
  }

  /** Answers with the outcome of the attempt that overtook this one. */
  async #replayWinner(): Promise<OnceAnswer<Result>> {
    const record = await this.#intent.find();
    if (isFinished(record)) return this.#intent.replay(record);
    throw this.#overtaken(record);
  }

  /** Answers from a record that either this attempt or a faster one has finished. */
  #answer(record: FinishedRecord, attempt: Attempt): OnceAnswer<Result> {
    if (record.attemptId !== attempt.lease.id || record.state !== 'done') return this.#intent.replay(record);
    // One transaction of this attempt committed, and the record refused another.
    if (attempt.refusal !== undefined) throw this.#afterCommit(attempt.refusal);
    const jsonOf = (result: IntentResult): string | undefined | null => ('json' in result ? result.json : null);
    const committed = attempt.completions.findLast(({ recorded }) => jsonOf(recorded) === jsonOf(record.result));
    return this.#intent.answer(committed?.recorded ?? record.result, committed?.result);
  }

  /** Wraps Holdfast's own errors, which would otherwise tell the caller that the work was not done. */
  #afterCommit(cause: unknown): unknown {
    if (!(cause instanceof HoldfastError)) return cause;
    const text = `error after commit: ${this.#key} committed one transaction, whose result a retry replays`;
    return new AfterCommitError(`${text}; then: ${cause.message}`, { resource: this.#key, cause });
  }

  #nestedFailure(cause: NothingDoneError): HoldfastError {
    if (this.#isTransactional) return cause;
    const { ifUnknown = 'fail' } = this.options;
    const text = `nested once failed: ${this.#key} may be partly done (${cause.message})`;
    const details = { resource: this.#key, cause };
    return ifUnknown === 'fail'
      ? new OutcomeUnknownError(text, undefined, details)
      : new UnavailableError(text, details);
  }

  #unknown({ begunAt }: IntentRecord): HoldfastError {
    const text = `outcome unknown: an attempt at ${this.#key}, first begun at ${begunAt.toISOString()}, recorded no outcome`;
    const remedy =
      "Check whether its work was done and settle the key, or set `ifUnknown` to 'retry' or to a function that checks";
    return new OutcomeUnknownError(text, begunAt, { resource: this.#key }, remedy);
  }

  #overtaken(record: IntentRecord | undefined): HoldfastError {
    const details = { resource: this.#key };
    if (record !== undefined) return new InProgressError(`a later attempt at ${this.#key} has taken over`, details);
    const text = `outcome unknown: the record of ${this.#key} expired or was deleted during the attempt`;
    return new OutcomeUnknownError(text, undefined, details);
  }

  #notCommitted(): HoldfastError {
    const text = `the transaction that completes ${this.#key} was not committed when the function returned; try again`;
    return new NothingDoneError(text, { resource: this.#key });
  }
}

/** Only an unambiguous `{ done: false }` may run the work again. */
function checkVerdict<Result>(verdict: Verdict<Result>): Verdict<Result> {
  const { done, ...rest } = Object(verdict) as Record<string, unknown>;
  const isBare = Object.values(rest).every((value) => value === undefined || value === null);
  if (done === true || (done === false && isBare)) return verdict;
  throw invalid('ifUnknown', verdict, '{ done: false } or { done: true, result }', 'the verdict of ifUnknown');
}

function isExpiry(error: unknown): boolean {
  return error instanceof LeaseLostError && (error.how === 'deadline' || error.how === 'expired');
}

/** Work can still commit after its lease is lost, so the caller must retry with the same key to learn the outcome. */
function retryableLoss(cause: LeaseLostError): LeaseLostError {
  const { message, resource, leaseId, how } = cause;
  return Object.assign(new LeaseLostError(message, resource, leaseId, how, { cause }), { retryable: true });
}

/** Returns the lease name of a stored key, hashing the key if the prefix makes it too long. */
export function leaseName(key: string): string {
  const name = `intent:${key}`;
  return Buffer.byteLength(name) <= MAX_NAME_BYTES ? name : `intent:${createHash('sha256').update(key).digest('hex')}`;
}
