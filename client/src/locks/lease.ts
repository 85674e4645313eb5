import { inspect } from 'node:util';
import { formatSequencer } from '../arguments/sequencer.js';
import { checkEvent, internalConstructorError, refuseTtl } from '../arguments/validation.js';
import { LeaseLostError } from '../errors.js';
import { inCallersContext } from '../runtime/async-context.js';
import { withCallerStack } from '../runtime/caller-stack.js';
import { Listeners } from '../runtime/listeners.js';
import type { Leases } from '../session/leases.js';
import { HeldLease, type LeaseListener, type LeaseState, type ReleaseResult } from '../session/request-state.js';

/** The JSON form of a lease, for logging. */
export interface LeaseJson {
  readonly name: string;
  readonly id: string;
  readonly state: LeaseState;
  /** The fencing token, even after the lease has ended. It is a string because JSON parsers round large numbers. */
  readonly token: string;
  readonly ttlMs: number;
  /** The remaining validity in whole milliseconds. */
  readonly remainingMs: number;
}

/**
 * A time-limited lock on one or more resources. The client extends it automatically while connected.
 *
 * Timers report a loss promptly, but cannot fire while the process is stalled or suspended. Call `assertHeld` or read
 * `token` right before each protected action, and pass the fencing token to the protected system.
 *
 * `await using` throws a loss that its block has not noticed. Otherwise such a loss causes the process warning
 * `HOLDFAST_LEASE_LOST`.
 */
export class Lease implements AsyncDisposable {
  readonly #lease: HeldLease;
  readonly #leases: Leases;
  #listeners: Listeners<Parameters<LeaseListener>> | undefined;
  #controller: AbortController | undefined;
  /** Aborts the signal in the async context in which `signal` was first read. */
  #abort: ((reason: unknown) => void) | undefined;
  /** Why the signal is aborted, once it is. */
  #aborted: { readonly reason: unknown } | undefined;
  #abortsOnRelease = false;
  #tokens: ReadonlyMap<string, bigint> | undefined;
  readonly #names: readonly string[];
  /**
   * All `Lease` objects, or users, that share this lease through the `join` option and have not released it;
   * `undefined` if the lease was never joined.
   */
  #users: Set<Lease> | undefined;
  /** Set if this user released the lease while it was valid and had other users. */
  #hasLeft = false;
  #ignoresLoss = false;
  /** Whether a function or an `await using` block is running under this user. */
  #isWorking = false;
  #finished: Promise<ReleaseResult> | undefined;

  /** Leases come from `Client.acquire`. @internal */
  constructor(lease: HeldLease, leases: Leases, names?: readonly string[]) {
    if (!(lease instanceof HeldLease)) throw internalConstructorError('Lease', 'client.acquire(name)');
    this.#lease = lease;
    this.#leases = leases;
    this.#names = names ?? lease.request.spec.names;
    // The first `Lease` object receives the session's state changes, and passes them to all users.
    lease.listener ??= (state, error) => {
      if (this.#users === undefined) this.#notify(state, error);
      else for (const user of [...this.#users]) user.#notify(state, error);
    };
  }

  /** The resource name, or all names separated by commas. */
  get name(): string {
    const { spec } = this.#lease.request;
    return this.#names === spec.names ? spec.name : this.#names.join(', ');
  }

  /** The resource names in request order. */
  get names(): readonly string[] {
    return this.#names;
  }

  /** The namespace of the names. */
  get namespace(): string {
    return this.#leases.namespace;
  }

  /** The UUID that identifies the lease in listings and logs. */
  get id(): string {
    return this.#lease.leaseId;
  }

  /** The granted time to live in milliseconds. */
  get ttlMs(): number {
    return this.#lease.ttlMs;
  }

  /**
   * The state, checked against the clock: `held`, `atRisk` (still held, but revoked, overdue for extension or in the
   * last third of its TTL), `lost` or `released`. The last two are final.
   */
  get state(): LeaseState {
    if (this.#hasLeft) return 'released';
    this.#check();
    return this.#lease.state;
  }

  /**
   * Whether an operator has revoked the lease. Its state becomes `atRisk` and it is no longer extended, so finish the
   * work and release it.
   */
  get revoked(): boolean {
    if (this.#lease.isRevoked) this.noteStop();
    return this.#lease.isRevoked;
  }

  /** Notes that the work under this lease has seen a request to stop. @internal */
  noteStop(): void {
    this.#lease.hasSeenStop = true;
  }

  /** @internal */
  get hasSeenStop(): boolean {
    return this.#lease.hasSeenStop;
  }

  /**
   * Aborts with a `LeaseLostError` when the lease is lost: `abortMarginMs` before its validity ends, or when the server
   * says so, or when the client is closed. It does not abort on release, except for a term of `campaign`, whose signal
   * also aborts when the campaign's signal does.
   */
  get signal(): AbortSignal {
    const loss = this.#peekLoss();
    this.#lease.isLossObserved = true;
    const controller = this.#controller ?? new AbortController();
    if (this.#controller === undefined) {
      this.#controller = controller;
      this.#abort = inCallersContext((reason) => controller.abort(reason));
    }
    if (this.#aborted !== undefined) controller.abort(this.#aborted.reason);
    else if (loss !== undefined) controller.abort(loss);
    return controller.signal;
  }

  /** Aborts the signals of all users without ending the lease. @internal */
  abortSignal(reason: unknown): void {
    for (const user of [this, ...(this.#users ?? [])]) user.#abortOwnSignal(reason);
  }

  /** Whether this user may rely on the lease. Unlike `state`, this does not count as observing a loss. @internal */
  get isLive(): boolean {
    return !this.#hasLeft && this.#leases.check(this.#lease);
  }

  /** @internal */
  get endedAtMaxHold(): boolean {
    return this.#lease.endedAtMaxHold;
  }

  /** Whether the lease locks this name, even if this user did not ask for it. @internal */
  covers(name: string): boolean {
    return this.#lease.request.spec.names.includes(name);
  }

  /** Whether the lease belongs to this session. @internal */
  belongsTo(leases: Leases): boolean {
    return this.#leases === leases;
  }

  /** Adds a user of some of the lease's names. The lease is released with its last user. @internal */
  join(names: readonly string[]): Lease {
    const user = new Lease(this.#lease, this.#leases, names);
    this.#users ??= new Set([this]);
    user.#users = this.#users.add(user);
    user.#aborted = this.#aborted;
    return user;
  }

  /** Suppresses the warning of an unobserved loss, for a lease whose loss has no consequence. @internal */
  ignoreLoss(): void {
    this.#ignoresLoss = true;
    this.#lease.isLossObserved = true;
  }

  /** Notes that an error has told the holder of the loss. @internal */
  noteLoss(): void {
    this.#lease.isLossObserved = this.#lease.isLossNoticed = true;
  }

  /** Runs a function, before whose end a close of the client does not free the lock. @internal */
  async runWork<T>(fn: () => T | PromiseLike<T>): Promise<T> {
    this.#setWorking(true);
    try {
      return await fn();
    } finally {
      this.#setWorking(false);
    }
  }

  #setWorking(isWorking: boolean): void {
    if (isWorking === this.#isWorking) return;
    this.#isWorking = isWorking;
    this.#lease.workCount += isWorking ? 1 : -1;
    if (this.#lease.workCount === 0) this.#leases.onWorkEnded?.(this.#lease);
  }

  /** Makes a release abort the signal too. @internal */
  abortOnRelease(): void {
    this.#abortsOnRelease = true;
  }

  /** Makes the release report a loss, because the work was stopped ahead of the lease's end. @internal */
  countAsLost(): void {
    this.#lease.request.isLost = true;
  }

  /** The error for a lost lease; `undefined` if it is held or its holder released it. @internal */
  get loss(): LeaseLostError | undefined {
    const loss = this.#peekLoss();
    if (loss !== undefined) this.noteLoss();
    return loss;
  }

  /** Like `loss`, but does not count as noticing it. */
  #peekLoss(): LeaseLostError | undefined {
    if (this.#hasLeft || this.isLive) return undefined;
    // `how` is the reason why the lease ended, and `undefined` while the lease is live.
    const { how } = this.#lease;
    return how === undefined || how === 'released' ? undefined : this.#lease.error;
  }

  /**
   * The fencing token: greater than every token granted before for any of its resources.
   *
   * @throws LeaseLostError if the lease is no longer valid.
   */
  get token(): bigint {
    this.assertHeld();
    return this.#lease.tokens[0] as bigint;
  }

  /**
   * The fencing tokens by resource.
   *
   * @throws LeaseLostError if the lease is no longer valid.
   */
  get tokens(): ReadonlyMap<string, bigint> {
    this.#tokens ??= new Map(this.names.map((name) => [name, this.token]));
    this.assertHeld();
    return this.#tokens;
  }

  /**
   * The text to send to a service that writes for this lease. That service passes it to `fence`, `fencedTransaction` or
   * `checkSequencer`. It is neither a secret nor a credential.
   *
   * @throws LeaseLostError if the lease is no longer valid.
   */
  get sequencer(): string {
    return formatSequencer(this);
  }

  /** The lock mode. Other readers can hold the resource of a `shared` lease. */
  get mode(): 'exclusive' | 'shared' {
    return this.#lease.request.spec.isShared ? 'shared' : 'exclusive';
  }

  /** The semaphore slot, starting at 0; `undefined` for locks. Each slot has its own token sequence. */
  get slot(): number | undefined {
    return this.slots[0];
  }

  /** All semaphore slots of a weighted lease, in ascending order, starting with `slot`; none for locks. */
  get slots(): readonly number[] {
    return [...(this.#lease.request.slots ?? [])];
  }

  /** Returns the remaining validity in milliseconds, or 0 if the lease is lost or released. */
  remainingMs(): number {
    return this.#hasLeft || !this.#check() ? 0 : this.#leases.remainingMs(this.#lease);
  }

  /**
   * Checks the lease against the clock, so the result is correct even when timers are late.
   *
   * @throws LeaseLostError if the lease is no longer valid.
   */
  assertHeld(): void {
    if (this.#hasLeft || !this.#check()) throw withCallerStack(this.loss ?? this.#error());
  }

  /**
   * Extends the lease by its TTL. Needed only with `autoExtend: false`. If the client is disconnected, waits for a
   * connection while the lease is valid.
   *
   * @throws LeaseLostError if the lease is lost, UnavailableError if the store did not confirm.
   */
  extend(): Promise<void>;
  extend(...ignored: unknown[]): Promise<void> {
    const extended = new Promise<void>((done, failed) => {
      refuseTtl(ignored);
      if (this.#hasLeft) failed(this.#error());
      else this.#leases.extend(this.#lease, { done, failed });
    });
    return extended.catch((error: unknown) => {
      if (error === this.#peekLoss()) this.noteLoss();
      throw withCallerStack(error, this.name);
    });
  }

  /**
   * Releases the lease. Idempotent, never rejects, and settles by the lease's deadline at the latest. After reentry, the
   * lock stays held until its last user has released it.
   */
  release(): Promise<ReleaseResult> {
    this.#setWorking(false);
    return this.#release();
  }

  #release(): Promise<ReleaseResult> {
    const users = this.#users;
    if (users === undefined) return this.#leases.release(this.#lease);
    const isValid = this.#leases.check(this.#lease);
    if (users.size === 1 && users.has(this)) return this.#leases.release(this.#lease);
    // Other users remain, so only this one leaves. If the lease was already lost, this user keeps seeing the loss.
    if (users.delete(this) && isValid) {
      this.#hasLeft = true;
      this.#notify('released', undefined);
    }
    return Promise.resolve({ outcome: this.#hasLeft ? 'released' : 'expired' });
  }

  /** Like `release`, for work that has ended: does not wait out an outage. @internal */
  finish(): Promise<ReleaseResult> {
    this.#finished ??= this.#leases.releaseWaits.wait(this.#release()).then((result) => {
      // Only a warning can now report a loss that the answer shows, even if the work has watched its signal.
      if (result === undefined) this.#lease.isLossObserved = this.#ignoresLoss;
      return result ?? { outcome: 'unknown' };
    });
    return this.#finished;
  }

  /** Releases the lease, and returns an error if it had ended before, which only the answer may show. @internal */
  async lossAtRelease(): Promise<LeaseLostError | undefined> {
    return (await this.finish()).outcome === 'expired' ? this.#lease.lossAtRelease : undefined;
  }

  /**
   * Releases the lease at the end of an `await using` block. Without a server, settles within about two seconds, and the
   * client keeps trying.
   *
   * @throws LeaseLostError after a loss that the block has not noticed.
   */
  get [Symbol.asyncDispose](): () => Promise<void> {
    // The declaration reads this property, which is how the client learns that the block has begun.
    this.#setWorking(this.isLive || this.#isWorking);
    return async () => {
      this.#setWorking(false);
      const wasNoticed = this.#lease.isLossNoticed;
      const known = this.loss;
      const found = await this.lossAtRelease();
      const loss = known ?? found;
      if (loss !== undefined && !wasNoticed) throw withCallerStack(loss);
    };
  }

  /** Returns a snapshot for logging. Never throws, so do not use it to check that the lease is held. */
  toJSON(): LeaseJson {
    const { id, name, state, ttlMs } = this;
    return {
      name,
      id,
      state,
      token: String(this.#lease.tokens[0]),
      ttlMs,
      remainingMs: Math.floor(this.remainingMs()),
    };
  }

  /** Formats the lease for `console.log`. */
  [inspect.custom](): string {
    return `Lease ${inspect(this.toJSON(), { breakLength: Number.POSITIVE_INFINITY })}`;
  }

  /** Adds a listener for changes of `state`. It receives the error if the lease is lost. */
  on(event: 'state', listener: (state: LeaseState, error: LeaseLostError | undefined) => void): this {
    checkEvent(event);
    this.#listeners ??= new Listeners();
    this.#listeners.add(listener);
    return this;
  }

  /** Removes a listener. */
  off(_event: 'state', listener: (state: LeaseState, error: LeaseLostError | undefined) => void): this {
    this.#listeners?.remove(listener);
    return this;
  }

  /** Returns whether the lease is valid. Marks a loss as observed, because the caller reports it to the program. */
  #check(): boolean {
    if (this.#leases.check(this.#lease)) return true;
    this.#lease.isLossObserved ||= this.#lease.how !== 'released';
    return false;
  }

  #notify(state: LeaseState, error: LeaseLostError | undefined): void {
    if (error !== undefined && this.#listeners?.size) this.#lease.isLossObserved = true;
    if (error !== undefined) this.#abortOwnSignal(error);
    else if (state === 'released' && this.#abortsOnRelease) this.abortSignal(this.#error());
    this.#listeners?.emit(state, error);
  }

  #abortOwnSignal(reason: unknown): void {
    this.#aborted ??= { reason };
    this.#abort?.(reason);
  }

  /** Returns why this user may no longer rely on the lease. */
  #error(): LeaseLostError | undefined {
    if (!this.#hasLeft) return this.#lease.error;
    const { id, name } = this;
    return new LeaseLostError(`the lease on ${JSON.stringify(name)} has been released`, name, id, 'released');
  }
}
