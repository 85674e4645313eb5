import { checkOptions, type OptionKeys } from '../arguments/option-keys.js';
import { checkBoolean, checkSignal, checkWait, MAX_WAIT_MS } from '../arguments/validation.js';
import { HoldfastError, ProtocolError } from '../errors.js';
import { type AcquireHost, acquireLock, DEFAULT_WAIT_MS } from './acquire-lock.js';
import { type HandleState, namesOf, parseHandle } from './handle-text.js';
import { LockHandle, releaseLock } from './lock-handle.js';
import type { LockMover, LockServer } from './ports.js';
import type { ServerRotation } from './server-rotation.js';

/** Options of `LockClient.restore`. */
export interface RestoreOptions {
  /**
   * Whether the first `extend` or `using` takes the lock over, after which the text holds nothing. With `false`, the
   * text stays usable, and all processes that restore it hold the lock together, with one token. Default `true`.
   */
  readonly takeOver?: boolean | undefined;
  /**
   * If the lock has ended or was taken over before this handle first confirms it, acquires the same names again under a
   * new key, and sets `reacquired`. Others may have held the lock in between. Default `false`.
   */
  readonly reacquire?: boolean | undefined;
  /**
   * How long `reacquire` waits for the lock, in milliseconds, at most a day; 0 does not wait. The default outlasts the
   * lock of a worker that has crashed: 30,000 more than the lock's TTL or minimum hold.
   */
  readonly waitMs?: number | undefined;
  /** Cancels that wait, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** @internal */
export interface RestoreHost extends AcquireHost {
  readonly servers: ServerRotation<LockServer & LockMover>;
}

const RESTORE_OPTIONS: OptionKeys<RestoreOptions> = { takeOver: true, reacquire: true, waitMs: true, signal: true };
/** The default of `--default-ttl`, for a text from before 0.18.0 that states neither a TTL nor a validity. */
const USUAL_TTL_MS = 30_000;

/**
 * Implements `LockClient.restore`: turns the text from `LockHandle.handOff`, usually made by another process, back into
 * a handle. The handle is not valid until its `extend` has confirmed that the lock is still held.
 *
 * @internal
 */
export function restoreLock(host: RestoreHost, text: string, options?: RestoreOptions): LockHandle {
  const { takeOver = true, reacquire = false, ...wait } = checkOptions('restore', options, RESTORE_OPTIONS);
  if (wait.waitMs !== undefined) checkWait(wait.waitMs);
  checkSignal(wait.signal);
  const state = parseHandle(text);
  const handle = new LockHandle(state, host);
  handle.confirmWith({
    move: checkBoolean('takeOver', takeOver) ? () => moveLock(host, state) : undefined,
    acquireAgain: checkBoolean('reacquire', reacquire) ? () => acquireAgain(host, state, wait) : undefined,
  });
  return handle;
}

/** Moves the lock to a new key. After a failure, that key is released, in case it has got the lock or a part of it. */
async function moveLock(host: RestoreHost, state: HandleState): Promise<LockHandle> {
  const { runtime, servers, timeoutMs } = host;
  const { token, ttlMs } = state;
  const lock = { ...state.lock, key: runtime.newKey() };
  const request = { ...state.lock, newKey: lock.key, token, ttlMs };
  // A restored handle has at most its TTL left.
  const plan = { withinMs: timeoutMs, callMs: timeoutMs, remainingMs: (): number => ttlMs || Infinity };
  try {
    const { result, sentAt } = await servers.overlap(plan, (server, limits) => server.move(request, limits));
    return new LockHandle({ ...state, lock }, host, { sentAt, validMs: result.validMs, revokeRequested: false });
  } catch (error) {
    await releaseLock(host, lock, 0);
    if (!(error instanceof HoldfastError && error.reason === 'UNKNOWN_FRAME')) throw error;
    const remedy = 'upgrade all servers to 0.18.0 or later, or restore the handle with takeOver: false';
    throw new ProtocolError(`server too old: it cannot take over a lock handle; ${remedy}`, { cause: error });
  }
}

function acquireAgain(host: AcquireHost, state: HandleState, { signal, waitMs }: RestoreOptions): Promise<LockHandle> {
  const { lock, terms, ttlMs, validMs } = state;
  const lastsMs = Math.max(ttlMs || validMs || USUAL_TTL_MS, terms?.holdLeastMs ?? 0);
  const wait = { signal, waitMs: waitMs ?? Math.min(lastsMs + DEFAULT_WAIT_MS, MAX_WAIT_MS) };
  const mode = lock.sharedNames === undefined ? 'exclusive' : 'shared';
  const options = { ...terms, ...wait, mode, ttlMs: ttlMs || undefined } as const;
  const { permit } = lock;
  // A request for several permits (`weight`) has the semaphore's limit in `capacity` instead of `of`.
  const permits = permit && { name: permit.name, permits: permit.weight, of: permit.capacity ?? permit.of };
  const wanted = permits ? { ...permits, resizable: permit.resizable } : namesOf(lock);
  return acquireLock({ ...host, namespace: lock.namespace }, wanted, options);
}
