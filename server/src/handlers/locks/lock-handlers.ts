import {
  type AcquireRequest,
  type AcquireResponse,
  type BatchLocksRequest,
  type BatchLocksResponse,
  type EntryError,
  type ExtendRequest,
  type ExtendResponse,
  type LockServiceService,
  type MoveRequest,
  type MoveResponse,
  type ReleaseRequest,
  type ReleaseResponse,
  ReleaseResponse_Outcome,
} from '@holdfast/protocol';
import { type BoundedFields, checkName, MAX_LABEL_BYTES, MAX_WAIT_MS } from '../../core/acquire/request-check.js';
import type { Failure } from '../../core/failure.js';
import { EXCLUSIVE, type LockKind, permitOf, SHARED } from '../../core/model/lock-kind.js';
import type { Clock } from '../../core/ports/index.js';
import type { ServerCoreApi } from '../../core/session-api.js';
import { DEFAULT_NAMESPACE } from '../../core/sessions/sessions.js';
import { ASK_AGAIN, withUnaryField } from '../../core/unary/lock-failures.js';
import type { AcquireTerms, HeldLock, Outcome, UnaryLock } from '../../core/unary/unary-lock.js';
import type { Authorizer } from '../authorizer.js';
import { callerNamed } from '../caller.js';
import type { Answer, CallContext, Handlers, UnaryHandler } from '../handler.js';
import { readPermitSize } from '../wire-permit.js';
import { getHolders } from './get-holders.js';
import { checkKey, checkNewKey, lockOf } from './lock-key.js';
import { SearchBudget } from './search-budget.js';
import { WaitingCalls } from './waiting-calls.js';

/** The share of a call's remaining time that is reserved for delivering the response. */
const RESPONSE_SHARE = 0.1;
const NO_TOKEN: Failure = {
  reason: 'FIELD_INVALID',
  message: 'token is missing: set it to the fencing token that Acquire returned',
  field: 'token',
};

/** The fields that identify a lock in every request. */
type LockFields = Pick<AcquireRequest, 'names' | 'sharedNames' | 'permit' | 'namespace' | 'key'>;

export type LockHandlers = Omit<Handlers<typeof LockServiceService>, 'watch'>;

export interface LockParts {
  readonly core: ServerCoreApi;
  readonly clock: Pick<Clock, 'after' | 'nowMs' | 'wallMs'>;
  readonly authorizer: Authorizer;
  readonly maxStreamsPerConnection: number;
}

/**
 * Creates the handlers of `LockService`, which acquires, extends and releases locks by single calls, without a session.
 * The caller proves ownership with a lock key, a random text that it chooses and sends with each call. The handlers
 * have state, so all transports of a server must share one set.
 */
export function lockHandlers({ authorizer, clock, core, maxStreamsPerConnection }: LockParts): LockHandlers {
  const waitingCalls = new WaitingCalls(clock, maxStreamsPerConnection);
  const parsing = { core, searches: new SearchBudget(clock) };

  /** Returns how long the caller may rely on the lease, counted from when it sent its request, less clock drift. */
  const validMs = ({ durationMs, fromMs }: HeldLock, receivedAtMs: number): bigint => {
    // The lease lasts `durationMs` from `fromMs`. Time between the request's arrival and `fromMs`, such as a wait in
    // the queue, is added. That time is reduced by the drift rate, because the caller's clock may run slower.
    const offsetMs = fromMs - receivedAtMs;
    const exactMs = durationMs + (offsetMs > 0 ? offsetMs * (1 - core.settings.clockRateDrift) : offsetMs);
    return BigInt(Math.max(0, Math.floor(exactMs)));
  };

  const extend = async (request: ExtendRequest, context: CallContext): Promise<Answer<ExtendResponse>> => {
    const receivedAtMs = clock.nowMs();
    const ttlMs = Number(request.ttlMs) || undefined;
    const lock = parseLock(parsing, context.identity, request, { ttlMs });
    if ('failure' in lock) return lock;
    // `isNamed: false` marks the client name as a network address, not a name that the caller chose.
    const held = await core.unary.extend(lock, { clientName: context.peer, isNamed: false, ttlMs });
    if ('failure' in held) return held;
    const extension = { token: held.token, validMs: validMs(held, receivedAtMs) };
    return { response: held.isRevoked ? { ...extension, revokeRequested: true } : extension };
  };

  const move = async (request: MoveRequest, { identity, peer }: CallContext): Promise<Answer<MoveResponse>> => {
    const receivedAtMs = clock.nowMs();
    const { key, newKey, token } = request;
    const ttlMs = Number(request.ttlMs) || undefined;
    const from = parseLock(parsing, identity, request, { ttlMs });
    if ('failure' in from) return from;
    const failure = checkNewKey(newKey, key) ?? (token === 0n ? NO_TOKEN : undefined);
    const to = failure === undefined ? parseLock(parsing, identity, { ...request, key: newKey }, {}) : { failure };
    if ('failure' in to) return to;
    const held = await core.unary.move({ from, to, token }, { clientName: peer, isNamed: false, ttlMs });
    return 'failure' in held ? held : { response: { validMs: validMs(held, receivedAtMs) } };
  };

  const release = async (request: ReleaseRequest, { identity }: CallContext): Promise<Answer<ReleaseResponse>> => {
    const lock = parseLock(parsing, identity, request, {});
    if ('failure' in lock) return lock;
    const { OUTCOME_RELEASED, OUTCOME_UNKNOWN } = ReleaseResponse_Outcome;
    const isReleased = (await core.unary.release(lock, request.lost)) === 'released';
    return { response: { outcome: isReleased ? OUTCOME_RELEASED : OUTCOME_UNKNOWN } };
  };

  return {
    extend,
    move,
    release,
    batchLocks: batch(extend, release),
    getHolders: getHolders(core, authorizer),

    async acquire(request, context) {
      const receivedAtMs = clock.nowMs();
      const { identity, peer } = context;
      const options = acquireOptions(request);
      const lock = parseLock(parsing, identity, request, options);
      if ('failure' in lock) return lock;
      const clientName = request.clientName || peer;
      // A long wait takes several calls, because the server has the caller ask again. The rate limit counts it once.
      const failure =
        checkName('client_name', clientName, MAX_LABEL_BYTES) ??
        (core.unary.isWaiting(lock) ? undefined : authorizer.checkRateLimit(identity));
      if (failure !== undefined) return { failure };
      const waitedMs = Math.min(Number(request.waitedMs ?? 0n), MAX_WAIT_MS);
      const terms = { ...options, clientName, isNamed: request.clientName !== '', waitedMs, trace: traceOf(context) };
      // With `offerYield`, a waiting call can be ended early to free its HTTP/2 stream.
      const held = await core.unary.acquire(lock, terms, {
        withinMs: Math.max(1, (context.deadlineMs - clock.wallMs()) * (1 - RESPONSE_SHARE)),
        onGone: (listener) => context.onEnd(listener),
        ...(options.waitMs > 0 && { offerYield: (yieldCall) => waitingCalls.add(peer, yieldCall) }),
      });
      if ('failure' in held) return held;
      // The request is still queued when this call has to end. The wait continues in the caller's next call.
      if ('position' in held) {
        if (!request.reportWaiting) return { failure: ASK_AGAIN };
        return { response: { token: 0n, validMs: 0n, slot: 0, waiting: { position: held.position } } };
      }
      const { isRevoked, leaseId, slots, token } = held;
      const grant = { leaseId, ...grantedSlots(slots), token, validMs: validMs(held, receivedAtMs) };
      return { response: isRevoked ? { ...grant, revokeRequested: true } : grant };
    },
  };
}

function traceOf(context: CallContext): AcquireTerms['trace'] {
  const traceparent = context.header?.('traceparent');
  return traceparent ? { traceparent, tracestate: context.header?.('tracestate') ?? '' } : undefined;
}

/** Encodes the numbers (slots) of the granted semaphore permits. `slots` is sent only if there are several. */
function grantedSlots(slots: readonly number[]): Pick<AcquireResponse, 'slot' | 'slots'> {
  return { slot: slots[0] ?? 0, ...(slots.length > 1 && { slots: { indexes: [...slots] } }) };
}

function acquireOptions(request: AcquireRequest): Omit<BoundedFields, 'names'> {
  const { holdLeastMs = 0n, maxHoldMs = 0n, ttlMs, value, waitMs } = request;
  return {
    ttlMs: Number(ttlMs) || undefined,
    waitMs: Number(waitMs),
    ...(value !== '' && { value }),
    ...(holdLeastMs > 0n && { holdLeastMs: Number(holdLeastMs) }),
    ...(maxHoldMs > 0n && { maxHoldMs: Number(maxHoldMs) }),
  };
}

/** Validates a request and derives the lock from its key. */
function parseLock(
  { core, searches }: { readonly core: ServerCoreApi; readonly searches: SearchBudget },
  identity: string,
  request: LockFields,
  options: Partial<BoundedFields>,
): Outcome<UnaryLock> {
  const namespace = request.namespace || DEFAULT_NAMESPACE;
  const target = parseTarget(request);
  if ('failure' in target) return target;
  const { names, use } = target;
  const invalid = core.unary.check(namespace, {
    names,
    ttlMs: undefined,
    waitMs: 0,
    ...options,
    ...(use === SHARED && { isShared: true }),
    ...(use.kind === 'permit' && { permit: { of: use.of, weight: use.weight } }),
  });
  const failure = invalid === undefined ? checkKey(request.key) : withUnaryField(invalid, use);
  if (failure !== undefined) return { failure };
  return lockOf(callerNamed(identity), namespace, names, request.key, use, () => searches.take(identity));
}

/** Reads the names and the mode (`use`): exclusive, shared, or `weight` permits of a semaphore that has `of`. */
function parseTarget({ names, permit, sharedNames }: LockFields): Outcome<{ names: readonly string[]; use: LockKind }> {
  if ([names.length > 0, sharedNames.length > 0, permit !== undefined].filter(Boolean).length > 1) {
    const limit = 'one of names, shared_names and permit';
    const message = `conflicting fields: set only ${limit}; acquire each kind of lock with its own key`;
    const field = permit === undefined ? 'shared_names' : 'permit';
    return { failure: { reason: 'FIELD_INVALID', message, field, limit } };
  }
  if (permit !== undefined) {
    const size = readPermitSize(permit);
    return 'failure' in size ? size : { names: [permit.name], use: permitOf(size.of, permit.resizable, size.weight) };
  }
  return sharedNames.length > 0 ? { names: sharedNames, use: SHARED } : { names, use: EXCLUSIVE };
}

const MAX_BATCH_ENTRIES = 500;

/**
 * Serves `BatchLocks`, which extends and releases many locks in one call, through the handlers of `Extend` and
 * `Release`. All entries start in the same event loop turn, so that their store operations are sent as one batch.
 */
function batch(
  extend: UnaryHandler<ExtendRequest, ExtendResponse>,
  release: UnaryHandler<ReleaseRequest, ReleaseResponse>,
): UnaryHandler<BatchLocksRequest, BatchLocksResponse> {
  return async (request, context) => {
    const count = request.extensions.length + request.releases.length;
    if (count > MAX_BATCH_ENTRIES) {
      const message = `batch too large: it has ${count} entries; send at most ${MAX_BATCH_ENTRIES} in one call`;
      const details = { field: 'extensions', value: String(count), limit: String(MAX_BATCH_ENTRIES) };
      return { failure: { reason: 'FIELD_INVALID', message, ...details } };
    }
    const [extensions, releases] = await Promise.all([
      Promise.all(request.extensions.map(async (entry) => resultOf(await extend(entry, context)))),
      Promise.all(request.releases.map(async (entry) => resultOf(await release(entry, context)))),
    ]);
    return { response: { extensions, releases } };
  };
}

function resultOf<Response>(answer: Answer<Response>): {
  response: Response | undefined;
  error: EntryError | undefined;
} {
  if ('response' in answer) return { response: answer.response, error: undefined };
  return { response: undefined, error: { reason: answer.failure.reason, message: answer.failure.message } };
}
