import { checkOptions, type OptionKeys } from '../arguments/option-keys.js';
import { checkBoolean, checkSignal, checkWait } from '../arguments/validation.js';
import { type AcquireHost, acquireLock } from './acquire-lock.js';
import { type HandleState, namesOf, parseHandle } from './handle-text.js';
import { LockHandle } from './lock-handle.js';

/** Options of `LockClient.restore`. */
export interface RestoreOptions {
  /**
   * If the lock has ended before this handle first confirms it, acquires the same names again under a new key, and sets
   * `reacquired`. Others may have held the lock in between. Default `false`.
   */
  readonly reacquire?: boolean | undefined;
  /** How long `reacquire` waits for the lock, in milliseconds, at most a day; 0 does not wait. Default 30,000. */
  readonly waitMs?: number | undefined;
  /** Cancels that wait, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

const RESTORE_OPTIONS: OptionKeys<RestoreOptions> = { reacquire: true, waitMs: true, signal: true };

/**
 * Implements `LockClient.restore`: turns the text from `LockHandle.handOff`, usually made by another process, back into
 * a handle. The handle is not valid until its `extend` has confirmed that the lock is still held.
 *
 * @internal
 */
export function restoreLock(host: AcquireHost, text: string, options?: RestoreOptions): LockHandle {
  const { reacquire = false, ...wait } = checkOptions('restore', options, RESTORE_OPTIONS);
  if (wait.waitMs !== undefined) checkWait(wait.waitMs);
  checkSignal(wait.signal);
  const state = parseHandle(text);
  const handle = new LockHandle(state, host);
  if (checkBoolean('reacquire', reacquire)) handle.reacquireWith(() => acquireAgain(host, state, wait));
  return handle;
}

function acquireAgain(host: AcquireHost, state: HandleState, wait: RestoreOptions): Promise<LockHandle> {
  const { lock, terms, ttlMs } = state;
  const mode = lock.sharedNames === undefined ? 'exclusive' : 'shared';
  const options = { ...terms, ...wait, mode, ttlMs: ttlMs || undefined } as const;
  const { permit } = lock;
  // A request for several permits (`weight`) has the semaphore's limit in `capacity` instead of `of`.
  const permits = permit && { name: permit.name, permits: permit.weight, of: permit.capacity ?? permit.of };
  const wanted = permits ? { ...permits, resizable: permit.resizable } : namesOf(lock);
  return acquireLock({ ...host, namespace: lock.namespace }, wanted, options);
}
