import type { Acquire, Denied, Denied_Reason, Granted, LeaseIds, Limits, LockMode, Queued } from '@holdfast/protocol';
import { IdTable } from '@holdfast/protocol/internal';
import { InvalidArgumentError, ProtocolError, UnavailableError } from '../errors.js';
import { Alarm } from './alarms.js';
import type { SessionContext } from './context.js';
import { errorFromFailure, retryDelayMs } from './failures.js';
import type { Leases } from './leases.js';
import { permitSize } from './permit-size.js';
import type { Failure } from './ports.js';
import type { Releases } from './releases.js';
import type { AcquireSink, AcquireSpec, Acquisition, QueueView, SentRequest } from './request-state.js';
import { SecretHistory } from './secrets.js';
import { Timeout } from './timeout.js';

/** How long after the end of a wait the client still listens for the server's denial, which names the holder. */
const GRACE_MS = 100;
/** The initial backoff after a grant that arrived too late. */
const FIRST_PAUSE_MS = 25;
const MAX_PAUSE_MS = 1_000;
/** The pause before an undecided request is repeated. */
const UNDECIDED_PAUSE_MS = 250;
/** The maximum fraction added to a retry delay, so that clients do not all retry at once. */
const RETRY_JITTER = 0.25;
const LEASE_ID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;
const SHARED: LockMode.LOCK_MODE_SHARED = 2;
const WAIT_EXPIRED: Denied_Reason.REASON_WAIT_EXPIRED = 2;
const UNDECIDED = 'the server neither decided in time nor named a holder';
const NO_QUEUE_STATUS: QueueView = { holder: undefined, position: 0, receivedAtMs: 0 };

/**
 * Runs the pending `acquire` calls of a session. Sends each call as an Acquire frame, repeats it after a transient
 * failure and times it out. `Receiver` passes in the server's replies, and the outcome goes to the call's sink.
 *
 * Every request carries a new secret, the random proof of owning its lease. A retry also lists the earlier secrets, so
 * that the server can find a grant whose reply was lost.
 *
 * A call has two end times. `waitEndsMs` ends the caller's wait, and each request asks the server to wait only until
 * then. The local `timeout` ends a call that no reply has settled: `GRACE_MS` after the wait, or after
 * `answerTimeoutMs` if the call does not wait. With `decideWithinMs`, the timeout lasts at least that long, and each
 * request restarts the wait.
 */
export class Acquisitions {
  /** Keyed by `Acquisition.number`. */
  readonly #pending = new IdTable<Acquisition>();
  #started = 0;

  constructor(
    private readonly ctx: SessionContext,
    private readonly leases: Leases,
    private readonly releases: Releases,
    private readonly requestDue: (request: SentRequest) => void,
  ) {}

  /** Starts an acquire. The sink is called synchronously only if the server does not support the request. */
  start(spec: AcquireSpec, waitMs: number, sink: AcquireSink): Acquisition {
    const { alarms, clock, options, outbox } = this.ctx;
    const nowMs = clock.nowMs();
    this.#started += 1;
    const acquisition: Acquisition = {
      number: this.#started,
      spec,
      waitMs,
      waitEndsMs: nowMs + waitMs,
      sink,
      timeout: new Timeout(alarms, clock, () => this.#expire(acquisition)),
      retry: undefined,
      request: undefined,
      secrets: undefined,
      view: NO_QUEUE_STATUS,
      refusals: 0,
      retriedAfterStall: false,
      lastError: undefined,
    };
    // Keeps the process alive until the call settles.
    this.ctx.engage();
    this.#pending.set(acquisition.number, acquisition);
    const timeoutMs = waitMs > 0 ? waitMs + GRACE_MS : options.answerTimeoutMs;
    acquisition.timeout.start(Math.max(timeoutMs, spec.decideWithinMs ?? 0), nowMs);
    if (outbox.open) this.#send(acquisition, nowMs);
    return acquisition;
  }

  /** Cancels an acquire if it is still pending. */
  cancel(acquisition: Acquisition, error: unknown): void {
    if (this.#pending.has(acquisition.number)) this.#giveUp(acquisition, error);
  }

  /** Sends the acquires that were waiting for a stream. */
  opened(): void {
    const nowMs = this.ctx.clock.nowMs();
    for (const acquisition of this.#pending.values()) {
      if (acquisition.request === undefined && !isPending(acquisition.retry)) this.#send(acquisition, nowMs);
    }
  }

  /** Fails non-waiting acquires after a long disconnection. */
  failNonWaiting(makeError: () => Error): void {
    for (const acquisition of this.#pending.values()) {
      if (acquisition.waitMs === 0 && !needsDecision(acquisition)) this.#giveUp(acquisition, makeError());
    }
  }

  /** Fails the acquires that would start new work, when a graceful close begins. */
  failNewWork(makeError: () => Error): void {
    for (const acquisition of this.#pending.values()) {
      if (!acquisition.spec.continuesWork) this.#giveUp(acquisition, makeError());
    }
  }

  /** Fails every pending acquire when the session closes or fails. */
  failAll(makeError: () => Error): void {
    for (const acquisition of this.#pending.values()) this.#giveUp(acquisition, makeError());
  }

  queued(acquisition: Acquisition, { holder, position }: Queued): void {
    acquisition.view = { holder, position, receivedAtMs: this.ctx.clock.nowMs() };
  }

  granted(acquisition: Acquisition, request: SentRequest, granted: Granted): void {
    if (granted.tokens.length !== request.spec.names.length || !LEASE_ID.test(granted.leaseId)) {
      this.releases.release(request, granted.ttlMs);
      this.#fail(acquisition, new ProtocolError('the server granted a lease without an id and a token'));
      return;
    }
    const lease = this.leases.begin(request, granted);
    if (lease !== undefined) {
      // No `disengage` here: the lease now keeps the process alive in place of the acquire.
      this.#remove(acquisition);
      acquisition.sink.granted(lease);
      return;
    }
    // The grant arrived with too little validity left, and `begin` has released it. Start over with new secrets.
    acquisition.secrets = undefined;
    const error = new UnavailableError(`the grant of ${JSON.stringify(request.spec.name)} took too long to arrive`);
    const pauseMs = acquisition.refusals === 0 ? 0 : FIRST_PAUSE_MS * 2 ** acquisition.refusals;
    this.#retry(acquisition, Math.min(pauseMs, MAX_PAUSE_MS), error);
  }

  denied(acquisition: Acquisition, request: SentRequest, denied: Denied): void {
    const { holder, position, reason, suspectedDeadlock, storeProblem } = denied;
    this.releases.forget(request, 'released');
    const { timeout, view, waitMs } = acquisition;
    // A server gives a resumed request a short wait, which also ends like this if the store fails or was not asked.
    if (waitMs === 0 && reason === WAIT_EXPIRED) {
      this.#retry(acquisition, 0, new UnavailableError('the connection was replaced before the server answered'), true);
      return;
    }
    // A denial without a holder, or with a store problem, does not prove that the lock is held.
    if (needsDecision(acquisition) && waitMs > 0 && (holder === undefined || storeProblem !== undefined)) {
      const why = storeProblem ?? 'the server named no holder';
      this.#retry(acquisition, UNDECIDED_PAUSE_MS, new UnavailableError(`store unavailable: ${why}`));
      return;
    }
    if (holder === undefined && timeout.busyMs > 0 && !acquisition.retriedAfterStall) {
      // This process stalled, and servers skip a silent waiter. The resource may be free, so ask once more.
      acquisition.retriedAfterStall = true;
      this.#retry(acquisition, 0, new UnavailableError('this process was too busy to read the reply'));
      return;
    }
    const receivedAtMs = this.ctx.clock.nowMs();
    this.#settle(acquisition);
    // If the denial has no details, report the last queue status instead.
    const last = holder === undefined && position === 0 && !storeProblem ? view : { holder, position, receivedAtMs };
    acquisition.sink.denied({ ...last, suspectedDeadlock, storeProblem });
  }

  failed(acquisition: Acquisition, request: SentRequest, failure: Failure): void {
    this.releases.forget(request, 'released');
    const error = errorFromFailure(failure);
    const delayMs = retryDelayMs(failure);
    if (delayMs === undefined) {
      this.#fail(acquisition, error);
      return;
    }
    // A non-waiting acquire fails on a store outage, but is retried when a server drains.
    const isMove = failure.reason === 'DRAINING';
    // Failover usually takes milliseconds, and the advised delay could outlast a short wait.
    const pauseMs = isMove ? Math.min(delayMs, FIRST_PAUSE_MS * 2 ** acquisition.refusals) : delayMs;
    this.#retry(acquisition, pauseMs * (1 + RETRY_JITTER * this.ctx.random.unit()), error, isMove);
  }

  /** Builds the Acquire message with the remaining wait, for the first send and again after each reconnection. */
  message(acquisition: Acquisition, secrets: SecretHistory, nowMs = this.ctx.clock.nowMs()): Acquire {
    if (needsDecision(acquisition)) acquisition.waitEndsMs = nowMs + acquisition.waitMs;
    const { spec, waitEndsMs } = acquisition;
    // Clamp, because rounding up could exceed the server's maximum wait.
    const waitMs = Math.min(acquisition.waitMs, Math.max(0, Math.ceil(waitEndsMs - nowMs)));
    return acquireMessage(spec, spec.ttlMs, waitMs, secrets);
  }

  #send(acquisition: Acquisition, nowMs: number): void {
    const refusal = tooManyNames(acquisition.spec, this.ctx.limits);
    if (refusal !== undefined) {
      this.#fail(acquisition, refusal);
      return;
    }
    const { requests, outbox, secrets: source } = this.ctx;
    const secret = source.next();
    if (acquisition.secrets === undefined) acquisition.secrets = new SecretHistory(secret);
    else acquisition.secrets.add(secret, nowMs);
    const { secrets, spec } = acquisition;
    const id = outbox.send({ $case: 'acquire', value: this.message(acquisition, secrets, nowMs) });
    const request: SentRequest = {
      id,
      spec,
      secrets,
      alarm: new Alarm(() => this.requestDue(request)),
      stage: { kind: 'open', acquisition },
      releaseId: 0,
    };
    acquisition.request = request;
    requests.set(id, request);
  }

  /**
   * Retries after a delay, or fails if the caller's wait would end first. The local timeout, which ends later, is the
   * limit instead if the session changes servers (`isMove`), this process has stalled, or the call needs a decision.
   */
  #retry(acquisition: Acquisition, delayMs: number, error: Error, isMove = false): void {
    const { clock, outbox } = this.ctx;
    const { timeout, waitEndsMs } = acquisition;
    acquisition.request = undefined;
    acquisition.refusals += 1;
    acquisition.lastError = error;
    const nowMs = clock.nowMs();
    const retryUntilMs = isMove || timeout.busyMs > 0 || needsDecision(acquisition) ? timeout.endsMs : waitEndsMs;
    if (nowMs + delayMs >= retryUntilMs) {
      this.#fail(acquisition, error);
      return;
    }
    if (delayMs === 0) {
      if (outbox.open) this.#send(acquisition, nowMs);
      return;
    }
    acquisition.retry ??= new Alarm(() => {
      if (outbox.open) this.#send(acquisition, clock.nowMs());
    });
    this.ctx.alarms.set(acquisition.retry, nowMs + delayMs);
  }

  /** Ends a call at its local timeout: as denied if it was waiting at a server, otherwise as unavailable. */
  #expire(acquisition: Acquisition): void {
    const { request, spec, timeout, view, waitMs } = acquisition;
    // Without a queue status, the call counts as waiting only if no failure or process stall explains the silence.
    const isUnexplained = acquisition.lastError === undefined && timeout.busyMs === 0;
    const wasWaiting = waitMs > 0 && !needsDecision(acquisition) && (view !== NO_QUEUE_STATUS || isUnexplained);
    if (request !== undefined && this.ctx.outbox.open && wasWaiting) {
      this.#settle(acquisition);
      this.releases.cancel(request);
      // A server does not end a wait while its store call hangs. Without a holder, nothing shows that the lock is busy.
      acquisition.sink.denied(view.holder === undefined ? { ...view, storeProblem: UNDECIDED } : view);
      return;
    }
    const withinMs = Math.max(waitMs > 0 ? waitMs : this.ctx.options.answerTimeoutMs, spec.decideWithinMs ?? 0);
    const cause = acquisition.lastError ?? this.ctx.linkError;
    const busy = timeout.busyMs > 0 ? ': this process was too busy to read the reply' : '';
    const why = cause === undefined ? busy : `: ${cause.message}`;
    const what = `acquire timed out: no server decided on ${JSON.stringify(spec.name)} within ${withinMs} ms${why}`;
    this.#giveUp(acquisition, new UnavailableError(what, { cause }));
  }

  /** Fails an acquire and cancels its request on the server. */
  #giveUp(acquisition: Acquisition, error: unknown): void {
    if (acquisition.request !== undefined) this.releases.cancel(acquisition.request);
    this.#fail(acquisition, error);
  }

  #fail(acquisition: Acquisition, error: unknown): void {
    this.#settle(acquisition);
    acquisition.sink.failed(error);
  }

  #settle(acquisition: Acquisition): void {
    this.#remove(acquisition);
    this.ctx.disengage();
  }

  #remove(acquisition: Acquisition): void {
    this.#pending.delete(acquisition.number);
    acquisition.timeout.stop();
    if (acquisition.retry !== undefined) this.ctx.alarms.clear(acquisition.retry);
  }
}

/** Whether the call is repeated until a server grants it or names a holder, as the locks of a scheduled job are. */
function needsDecision({ spec }: Acquisition): boolean {
  return spec.decideWithinMs !== undefined;
}

/** Whether the alarm is scheduled. */
function isPending(alarm: Alarm | undefined): boolean {
  return alarm !== undefined && alarm.index >= 0;
}

function tooManyNames({ names: { length } }: AcquireSpec, limits: Limits | undefined): Error | undefined {
  const limit = limits?.maxNamesPerLease;
  if (limit === undefined || length <= limit) return undefined;
  const details = { field: 'name', limit: String(limit) };
  return new InvalidArgumentError(`${length} names were given; a lease has at most ${limit}`, details);
}

/** Builds the Acquire for a new request or for a Resume entry. `slots` are the numbers of the granted permits. */
export function acquireMessage(
  spec: AcquireSpec,
  ttlMs: number | undefined,
  waitMs: number,
  secrets: SecretHistory,
  slots?: readonly number[],
): Acquire {
  return {
    resources: spec.names.map((name) => ({ name })),
    ttlMs: ttlMs === undefined ? undefined : BigInt(ttlMs),
    waitMs: BigInt(waitMs),
    secret: secrets.current,
    earlierSecrets: secrets.earlier,
    manualExtension: spec.manualExtension,
    traceparent: spec.traceparent,
    tracestate: spec.tracestate,
    under: leaseIds(spec.under),
    perhapsUnder: leaseIds(spec.perhapsUnder),
    maxHoldMs: spec.maxHoldMs === undefined ? undefined : BigInt(spec.maxHoldMs),
    holdLeastMs: spec.holdLeastMs === undefined ? undefined : BigInt(spec.holdLeastMs),
    mode: spec.isShared ? SHARED : undefined,
    permit: permitMessage(spec, slots),
    value: spec.value,
  };
}

function permitMessage(
  { isResizable, permitsOf, weight = 1 }: AcquireSpec,
  slots?: readonly number[],
): Acquire['permit'] {
  if (permitsOf === undefined) return undefined;
  const granted = weight === 1 ? { slot: slots?.[0] } : { slots: slots && { indexes: [...slots] } };
  return { ...permitSize(permitsOf, weight), ...granted, resizable: isResizable || undefined };
}

function leaseIds(ids: readonly string[] = []): LeaseIds | undefined {
  return ids.length === 0 ? undefined : { leaseIds: [...ids] };
}
