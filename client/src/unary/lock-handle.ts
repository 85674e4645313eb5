import { formatSequencer } from '../arguments/sequencer.js';
import { checkWork, internalConstructorError, refuseTtl } from '../arguments/validation.js';
import { HoldfastError, LeaseLostError, type LossCause } from '../errors.js';
import { warnOfLoss } from '../runtime/loss-warning.js';
import { Deadline } from '../session/deadline.js';
import type { Timer } from '../session/ports.js';
import type { SentAt } from '../session/send-times.js';
import { Stalls } from '../session/stalls.js';
import { abortMarginMs, extensionDelayMs, MIN_CALL_MS, OUTAGE_WAIT_MS } from '../timeline.js';
import { formatHandle, type HandleState, namesOf } from './handle-text.js';
import type { Extension, LockServer, ReleaseFields, Runtime } from './ports.js';
import { ServerRotation } from './server-rotation.js';

/** What the handles of one client share. @internal */
export interface HandleHost {
  readonly servers: ServerRotation<LockServer>;
  readonly runtime: Runtime;
  readonly timeoutMs: number;
}

/** How the first `extend` of a restored handle gets a lock. Each resolves with a handle to continue as. @internal */
export interface Confirmation {
  /** Moves the lock to a new key. Without it, the lock is extended under the key of the text. */
  readonly move?: (() => Promise<LockHandle>) | undefined;
  /** Acquires the names again if the lock has ended. */
  readonly acquireAgain?: (() => Promise<LockHandle>) | undefined;
}

/** A validity, and when the call that it counts from was sent. */
type Validity = Omit<Extension, 'token'> & { readonly sentAt: SentAt };

/** Timers stand still while the machine is suspended, so the wall clock is checked this often. */
const CHECK_INTERVAL_MS = 250;
/** The same timer detects synchronous steps. With a short TTL it must run more often, or a step could fit between. */
const CHECKS_PER_TTL = 25;
const REVOKED = 'it was revoked by an operator';
const ENDED = 'it expired, was released or revoked, or belongs to another identity';
const NOT_MOVED =
  `another restored handle has taken it over, grants are paused after a failover, or ${ENDED}; ` +
  'to pass a lock on, use the new text from handOff(), and to retry after a crash, restore with reacquire: true';

/**
 * A lock that needs no connection, and that can be handed to another process. Only `using` extends it automatically.
 * Read `token` or call `assertHeld` right before each protected action.
 */
export class LockHandle implements AsyncDisposable {
  #state: HandleState;
  readonly #host: HandleHost;
  readonly #lost = new AbortController();
  /** `undefined` for a restored handle that has not been extended. */
  #deadline: Deadline | undefined;
  /** Why the handle is no longer valid: a loss, a release or a hand-off. */
  #end: LeaseLostError | undefined;
  #isHandedOff = false;
  /** Whether a release could end what is not this handle's: the key's next lease, or one that it failed to take over. */
  #isSuperseded = false;
  /** Whether a timer watches the deadline, which starts when `signal` is read or `keepAlive` is called. */
  #isWatched = false;
  /** Whether the program has been told of a loss. */
  #isLossObserved = false;
  /** Whether it was told by an error. Anything else may only have been logged. */
  #isLossNoticed = false;
  #revokeRequested = false;
  #timer: Timer | undefined;
  /** Set once the lock is extended in the background. */
  #stalls: Stalls | undefined;
  /** The latest validity, which stands in for the TTL if that is the server's default. */
  #validMs = 0;
  /** The most validity that was left when an answer arrived. Unlike `#validMs`, it excludes the wait for a grant. */
  #longestMs = 0;
  #confirmation: Confirmation | undefined;
  /** The first `extend` of a restored handle. Concurrent calls share it, so that only one of them moves or acquires. */
  #confirming: Promise<void> | undefined;
  #isReacquired = false;

  /** Handles come from `LockClient.acquire` and `LockClient.restore`. @internal */
  constructor(state: HandleState, host: HandleHost, grant?: Validity) {
    if (!(host?.servers instanceof ServerRotation)) throw internalConstructorError('LockHandle', 'locks.acquire(name)');
    this.#state = state;
    this.#host = host;
    if (grant !== undefined) this.#confirm(grant);
  }

  /** The resource name, or all names separated by commas. */
  get name(): string {
    return namesOf(this.#state.lock).join(', ');
  }

  /** The namespace of the names. */
  get namespace(): string {
    return this.#state.lock.namespace || 'default';
  }

  /** The lock mode. Other readers can hold the resource of a `shared` lock. */
  get mode(): 'exclusive' | 'shared' {
    return this.#state.lock.sharedNames === undefined ? 'exclusive' : 'shared';
  }

  /** The UUID that identifies the lease in listings and logs. */
  get id(): string {
    return this.#state.leaseId;
  }

  /** The TTL, for the guard. Servers do not report their default, so the longest validity stands in. @internal */
  get ttlMs(): number {
    return this.#state.ttlMs || this.#longestMs;
  }

  /** The semaphore slot, starting at 0; `undefined` for locks. */
  get slot(): number | undefined {
    return this.#state.slot;
  }

  /** All semaphore slots of a weighted lock, in ascending order, starting with `slot`; none for locks. */
  get slots(): readonly number[] {
    const { slot, slots } = this.#state;
    return slot === undefined ? [] : [...(slots ?? [slot])];
  }

  /** Whether the restored lock was gone and was acquired again, with a new token. See `RestoreOptions.reacquire`. */
  get reacquired(): boolean {
    return this.#isReacquired;
  }

  /**
   * The fencing token.
   *
   * @throws LeaseLostError if the handle is not valid.
   */
  get token(): bigint {
    this.assertHeld();
    return BigInt(this.#state.token);
  }

  /**
   * The fencing tokens by resource, as the guard takes them.
   *
   * @throws LeaseLostError if the handle is not valid.
   */
  get tokens(): ReadonlyMap<string, bigint> {
    const { token } = this;
    return new Map(namesOf(this.#state.lock).map((name) => [name, token]));
  }

  /**
   * The text to send to a service that writes for this lock. That service passes it to `fence`, `fencedTransaction` or
   * `checkSequencer`. It is neither a secret nor a credential.
   *
   * @throws LeaseLostError if the lock is no longer valid.
   */
  get sequencer(): string {
    return formatSequencer(this);
  }

  /**
   * Aborts with a `LeaseLostError` when the validity ends or a server reports the loss, but not on release.
   *
   * @throws LeaseLostError if the handle was restored and has not been extended.
   */
  get signal(): AbortSignal {
    if (this.#deadline === undefined && this.#end === undefined) this.assertHeld();
    if (this.#isWatched) this.#enforceDeadline();
    else this.#watchDeadline();
    return this.#lost.signal;
  }

  /** Whether `extend` has learned that an operator revoked the lock. It then ends with its current validity. */
  get revokeRequested(): boolean {
    return this.#revokeRequested;
  }

  /** Returns the remaining validity in milliseconds: 0 if the lock has ended, or was restored and not yet extended. */
  remainingMs(): number {
    const leftMs = this.#enforceDeadline();
    this.#isLossObserved ||= this.#end !== undefined;
    return leftMs;
  }

  /** Ends the handle and aborts its signal if the deadline has passed. Returns the validity that is left. */
  #enforceDeadline(): number {
    if (this.#end !== undefined || this.#deadline === undefined) return 0;
    const leftMs = this.#deadline.remainingMs(this.#host.runtime);
    if (leftMs <= 0) this.#finish('deadline', this.#revokeRequested ? REVOKED : this.#whyNotExtended());
    return Math.max(0, leftMs);
  }

  #whyNotExtended(): string {
    if (this.#stalls === undefined) return 'it was not extended in time; call extend(), or run the work in using()';
    const stall = this.#stalls.explainLoss(this.#state.ttlMs || this.#validMs);
    return `it was not extended in time: ${stall ?? 'no server confirmed an extension, or it reached its maximum hold'}`;
  }

  /**
   * Checks the handle against the clock, so the result is correct even when timers are late.
   *
   * @throws LeaseLostError if the handle is not valid.
   */
  assertHeld(): void {
    if (this.remainingMs() > 0) return;
    if (this.#end !== undefined) this.noteLoss();
    const message = `lock not confirmed: the restored handle of ${this.name} is not valid until extend() succeeds`;
    throw this.#end ?? new LeaseLostError(message, this.name, this.id, 'deadline');
  }

  /**
   * Restarts the TTL, retrying at other servers if necessary. A restored handle first takes the lock over.
   *
   * @throws LeaseLostError if the lock is lost.
   * @throws UnavailableError if no server confirmed it. The handle keeps the validity that it had.
   */
  extend(): Promise<void>;
  async extend(...ignored: unknown[]): Promise<void> {
    refuseTtl(ignored);
    if (this.#deadline !== undefined || this.#confirmation === undefined) return await this.#extend();
    this.#confirming ??= this.#extend(this.#confirmation).finally(() => {
      this.#confirming = undefined;
    });
    await this.#confirming;
  }

  /** Sets what the first `extend` of a restored handle does. @internal */
  confirmWith(confirmation: Confirmation): void {
    this.#confirmation = confirmation;
  }

  /** Extends the lock in the background until `done` aborts or the validity ends. @internal */
  keepAlive(done: AbortSignal): void {
    this.#stalls = new Stalls(this.#host.runtime);
    this.#watchDeadline();
    void this.#keepAlive(done, this.#stalls);
  }

  async #extend({ acquireAgain, move }: Confirmation = {}): Promise<void> {
    if (this.#deadline !== undefined || this.#end !== undefined) this.assertHeld();
    try {
      if (move === undefined) await this.#extendKey();
      else await this.#continueAs(await move());
    } catch (error) {
      if (!(error instanceof HoldfastError && error.code === 'LEASE_LOST')) throw error;
      this.#isSuperseded ||= move !== undefined;
      if (acquireAgain !== undefined && this.#end === undefined) {
        await this.#continueAs(await acquireAgain());
        this.#isReacquired = this.#end === undefined;
      } else this.#finish('expired', move === undefined ? ENDED : NOT_MOVED);
    }
    this.assertHeld();
  }

  async #extendKey(): Promise<void> {
    const { servers, timeoutMs } = this.#host;
    const leftMs = this.#deadline === undefined ? Infinity : this.remainingMs();
    const withinMs = Math.min(timeoutMs, leftMs);
    // A restored handle has at most its TTL left.
    const remainingMs = (): number => (leftMs === Infinity ? this.#state.ttlMs || Infinity : this.#enforceDeadline());
    const request = { ...this.#state.lock, ttlMs: this.#state.ttlMs };
    const plan = { withinMs, callMs: Math.min(timeoutMs, Math.max(MIN_CALL_MS, leftMs)), remainingMs };
    // If a server is slow, `overlap` also sends the request to the next one. `callMs` limits each of those calls.
    const { result, sentAt } = await servers.overlap(plan, (server, limits) => server.extend(request, limits));
    // A late copy of the `Acquire` can get the key a new lease after this one has ended.
    this.#isSuperseded ||= result.token !== BigInt(this.#state.token);
    if (this.#isSuperseded) throw new HoldfastError('LEASE_LOST', 'the key holds another lease', false);
    this.#confirm({ ...result, sentAt });
  }

  /** Continues with a new key or lock, or releases it if this handle was released or handed off during the call. */
  async #continueAs(replacement: LockHandle): Promise<void> {
    if (this.#end !== undefined) return void (await replacement.release());
    this.#state = replacement.#state;
    this.#deadline = replacement.#deadline;
    this.#validMs = replacement.#validMs;
    this.#longestMs = replacement.#longestMs;
    this.#revokeRequested = replacement.#revokeRequested;
    this.#isSuperseded = false;
  }

  /**
   * Ends this handle without releasing the lock, and returns the text that `LockClient.restore` accepts. **The text is
   * a secret**: every caller with the same identity can use it to take over or release the lock.
   *
   * @throws LeaseLostError if the lock has ended.
   */
  handOff(): string {
    // A restored handle that was never extended can be handed on without being valid.
    if (this.#deadline !== undefined || this.#end !== undefined) this.assertHeld();
    this.#isHandedOff = true;
    this.#finish('released', 'it was handed off, and only the restored handle may use it');
    const validMs = Math.max(this.#longestMs, this.#state.validMs ?? 0);
    return formatHandle(this.#state.ttlMs === 0 && validMs > 0 ? { ...this.#state, validMs } : this.#state);
  }

  /**
   * Confirms the lock, runs a function while extending it, and releases it unless the function handed it off.
   *
   * @throws LeaseLostError if the lock is lost before the function settles. `signal` aborts at that moment, and an
   * error of the function becomes the `cause`.
   */
  async using<T>(fn: (lock: LockHandle) => T | PromiseLike<T>): Promise<T> {
    checkWork('fn', fn, 'a function to run under the lock');
    await this.extend();
    const done = new AbortController();
    this.keepAlive(done.signal);
    try {
      const [outcome] = await Promise.allSettled([(async () => fn(this))()]);
      this.#enforceDeadline();
      const loss: LeaseLostError | undefined = this.#lost.signal.reason;
      if (outcome.status === 'fulfilled' && loss === undefined) return outcome.value;
      this.noteLoss();
      const cause: unknown = outcome.status === 'rejected' ? outcome.reason : undefined;
      throw loss === undefined ? cause : new LeaseLostError(loss.message, this.name, this.id, loss.how, { cause });
    } finally {
      done.abort();
      await this.#releaseAfterWork();
    }
  }

  /**
   * Releases the lock, even if this handle is no longer valid. Idempotent, and never rejects. Does nothing after
   * `handOff`, or if another handle has taken the lock over. Resolves with `unknown` if no server confirmed the release;
   * the lock then expires.
   */
  release(): Promise<'released' | 'unknown' | 'handedOff'> {
    return this.#release();
  }

  /** Releases the lock, but waits only for `OUTAGE_WAIT_MS` if a call fails. The release itself goes on. */
  #releaseAfterWork(): Promise<unknown> {
    const { runtime } = this.#host;
    const untilMs = runtime.nowMs() + OUTAGE_WAIT_MS;
    return new Promise((resolve) => {
      const onFailure = (): Timer => runtime.after(Math.max(0, untilMs - runtime.nowMs()), () => resolve('unknown'));
      void this.#release(onFailure).then(resolve);
    });
  }

  async #release(onFailure?: () => void): Promise<'released' | 'unknown' | 'handedOff'> {
    if (this.#isHandedOff) return 'handedOff';
    this.#enforceDeadline();
    const loss: LeaseLostError | undefined = this.#lost.signal.reason;
    if (loss !== undefined && !this.#isWatched && !this.#isLossObserved) warnOfLoss(loss);
    this.#isLossObserved = true;
    this.#finish('released', 'it was released');
    if (this.#isSuperseded) return 'released';
    const lock: ReleaseFields = { ...this.#state.lock, ...(loss && { lost: true }) };
    return await releaseLock(this.#host, lock, this.#host.timeoutMs, onFailure);
  }

  /** Notes that an error has told the program of the loss. @internal */
  noteLoss(): void {
    this.#isLossObserved = this.#isLossNoticed = true;
  }

  /**
   * Releases the lock at the end of an `await using` block, unless it was handed off.
   *
   * @throws LeaseLostError after a loss that the block has not noticed.
   */
  async [Symbol.asyncDispose](): Promise<void> {
    const wasNoticed = this.#isLossNoticed;
    this.noteLoss();
    await this.#releaseAfterWork();
    if (!wasNoticed) this.#lost.signal.throwIfAborted();
  }

  /** Returns a snapshot for logging, without the secret. Use `handOff` to serialise the handle. */
  toJSON(): { readonly name: string; readonly id: string; readonly token: string; readonly remainingMs: number } {
    return { name: this.name, id: this.id, token: this.#state.token, remainingMs: Math.floor(this.remainingMs()) };
  }

  #confirm({ revokeRequested, sentAt, validMs }: Validity): void {
    this.#revokeRequested ||= revokeRequested;
    // An answer that arrives after the deadline must not revive a handle whose work may have been aborted.
    this.#enforceDeadline();
    const durationMs = validMs - abortMarginMs(validMs);
    this.#validMs = validMs;
    this.#deadline ??= new Deadline(sentAt, durationMs);
    this.#deadline.raise(sentAt, durationMs);
    const leftMs = this.#deadline.remainingMs(this.#host.runtime) + abortMarginMs(validMs);
    this.#longestMs = Math.max(this.#longestMs, Math.ceil(leftMs));
  }

  #watchDeadline(): void {
    this.#isWatched = true;
    this.#stalls?.onTimer();
    this.#timer?.cancel();
    const leftMs = this.remainingMs();
    if (leftMs === 0) return;
    const { runtime } = this.#host;
    const delayMs = Math.min(leftMs, CHECK_INTERVAL_MS, this.#longestMs / CHECKS_PER_TTL);
    if (this.#stalls !== undefined) this.#stalls.dueMs = runtime.nowMs() + delayMs;
    this.#timer = runtime.after(delayMs, () => this.#watchDeadline());
  }

  async #keepAlive(done: AbortSignal, stalls: Stalls): Promise<void> {
    const { runtime } = this.#host;
    for (let startMs = runtime.nowMs(), sentMs = startMs; this.remainingMs() > 0;) {
      // In a process that works in synchronous steps, both the timer and the answer will be late, so extend sooner.
      const isBusy = stalls.longestMs(startMs, this.#validMs) > 0;
      startMs = runtime.nowMs();
      const delayMs = isBusy ? sentMs + MIN_CALL_MS - startMs : extensionDelayMs(this.remainingMs());
      // Even the shortest timer would cost a whole step.
      if (delayMs > 0) await runtime.sleep(delayMs, done);
      if (done.aborted) return;
      sentMs = runtime.nowMs();
      // A failed extension is repeated until the validity ends, which aborts the signal.
      await this.extend().catch(() => undefined);
    }
  }

  #finish(how: LossCause, why: string): void {
    if (this.#end !== undefined) return;
    this.#end = new LeaseLostError(`lock not held: ${this.name}: ${why}`, this.name, this.id, how);
    this.#timer?.cancel();
    if (how !== 'released') this.#lost.abort(this.#end);
  }
}

/** Releases a lock or cancels the wait for it, retrying for `withinMs`. @internal */
export async function releaseLock(
  { servers, timeoutMs }: HandleHost,
  lock: ReleaseFields,
  withinMs: number,
  onFailure?: () => void,
): Promise<'released' | 'unknown'> {
  const released = servers.call({ withinMs, callMs: timeoutMs }, async (server, limits) => {
    const answer = server.release(lock, limits);
    if (onFailure !== undefined) answer.catch(onFailure);
    if (!(await answer)) throw new HoldfastError('UNAVAILABLE', 'release not confirmed', true);
  });
  return await released.then(
    () => 'released',
    () => 'unknown',
  );
}
