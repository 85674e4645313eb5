import { checkOptions, type OptionKeys } from '../arguments/option-keys.js';
import {
  checkInteger,
  checkName,
  checkSignal,
  checkTtl,
  checkWait,
  MAX_VALUE_BYTES,
  MAX_WAIT_MS,
} from '../arguments/validation.js';
import { checkCompatible, checkMode, checkWanted, type Wanted } from '../arguments/wanted.js';
import { HoldfastError } from '../errors.js';
import { errorFromUnaryFailure } from '../session/failures.js';
import { permitSize } from '../session/permit-size.js';
import { type HandleHost, LockHandle, releaseLock } from './lock-handle.js';
import type { LockFields } from './ports.js';

/** Options of `LockClient.acquire`. They mean the same as those of `Client.acquire`. */
export interface LockOptions {
  /** The time to live in milliseconds. Default: the server's, 30 s unless changed. */
  readonly ttlMs?: number | undefined;
  /** How long to wait for the lock, in milliseconds, at most a day; 0 does not wait. Default 30,000. */
  readonly waitMs?: number | undefined;
  /** Cancels the call, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** The maximum hold time in milliseconds, including all extensions. Default: unlimited. */
  readonly maxHoldMs?: number | undefined;
  /** The minimum hold time in milliseconds. Default 0. */
  readonly holdLeastMs?: number | undefined;
  /** `shared` takes a read lock. Default `exclusive`. */
  readonly mode?: 'exclusive' | 'shared' | undefined;
  /** Text to publish with the lock, such as the holder's address. Default: none. */
  readonly value?: string | undefined;
}

/** @internal */
export interface AcquireHost extends HandleHost {
  readonly namespace: string;
  readonly clientName: string;
}

const LOCK_OPTIONS: OptionKeys<LockOptions> = {
  ttlMs: true,
  waitMs: true,
  signal: true,
  maxHoldMs: true,
  holdLeastMs: true,
  mode: true,
  value: true,
};
/** The failure that makes `servers.call` ask the same server again, because the request is still queued there. */
const STILL_WAITING = {
  reason: 'ASK_AGAIN',
  message: 'still waiting for the lock',
  statusCode: 14,
  field: undefined,
  value: undefined,
  limit: undefined,
  retryAfterMs: 0,
};
/** @internal */
export const DEFAULT_WAIT_MS = 30_000;
/** The most that `--max-name-bytes` allows. The server applies its own limit. */
export const LONGEST_NAME_BYTES = 1_024;

/**
 * Acquires a lock by single `LockService` calls, without a session, for `LockClient` and `holdfast acquire`. A new
 * random key proves ownership, and makes it safe to repeat the call at any server until the wait ends. After a failure,
 * the key is released in case one of the calls was granted or is still queued.
 *
 * @internal
 */
export async function acquireLock(host: AcquireHost, name: Wanted, options?: LockOptions): Promise<LockHandle> {
  const { clientName, runtime, servers, timeoutMs } = host;
  const settings = checkOptions('acquire', options, LOCK_OPTIONS);
  const lock = { namespace: host.namespace, key: runtime.newKey(), ...targetOf(name, settings) };
  if (settings.ttlMs !== undefined) checkTtl(settings.ttlMs, undefined);
  const { ttlMs = 0, waitMs = DEFAULT_WAIT_MS, holdLeastMs = 0, maxHoldMs, value } = settings;
  const startMs = runtime.nowMs();
  const untilMs = startMs + checkWait(waitMs);
  const terms = {
    ...lock,
    ttlMs,
    clientName,
    holdLeastMs: checkInteger('holdLeastMs', holdLeastMs, 0, MAX_WAIT_MS),
    maxHoldMs: maxHoldMs === undefined ? 0 : checkInteger('maxHoldMs', maxHoldMs, 1, Number.MAX_SAFE_INTEGER),
    value: value === undefined ? '' : checkName('value', value, MAX_VALUE_BYTES),
  };
  const plan = { withinMs: waitMs, callMs: timeoutMs, signal: checkSignal(settings.signal) };
  // A call that no server refused may have been granted, or may still be queued.
  let unrefusedCalls = 0;
  try {
    const { result, sentAt } = await servers.call(plan, async (server, limits) => {
      const nowMs = runtime.nowMs();
      const times = { waitMs: Math.max(0, Math.ceil(untilMs - nowMs)), waitedMs: Math.floor(nowMs - startMs) };
      unrefusedCalls += 1;
      const grant = await server.acquire({ ...terms, ...times }, limits).catch((error: unknown) => {
        if (isRefusal(error)) unrefusedCalls -= 1;
        throw error;
      });
      if (grant === undefined) throw errorFromUnaryFailure(STILL_WAITING);
      return grant;
    });
    const { leaseId, slot, slots, token } = result;
    // The handle keeps these options, so that a restored handle can acquire the lock again.
    const kept = { holdLeastMs: settings.holdLeastMs, maxHoldMs, value };
    const permits = lock.permit && { slot, ...(slots.length > 0 && { slots }) };
    const state = { lock, leaseId, token: String(token), ttlMs, terms: kept, ...permits };
    const handle = new LockHandle(state, host, { sentAt, ...result });
    handle.assertHeld();
    return handle;
  } catch (error) {
    if (unrefusedCalls > 0) await releaseLock(host, lock, 0);
    throw error;
  }
}

/** Whether the error proves that the call was neither granted nor queued. */
function isRefusal(error: unknown): boolean {
  return error instanceof HoldfastError && error.code !== 'UNAVAILABLE' && error.code !== 'SERVER';
}

function targetOf(name: Wanted, options: LockOptions): Pick<LockFields, 'names' | 'sharedNames' | 'permit'> {
  const { isResizable = false, names, permitsOf, weight } = checkWanted(name, LONGEST_NAME_BYTES);
  checkCompatible(permitsOf, options);
  const isShared = checkMode(options.mode) === 'shared';
  if (permitsOf !== undefined)
    return { permit: { name: names.join(), ...permitSize(permitsOf, weight), resizable: isResizable } };
  return isShared ? { sharedNames: names } : { names };
}
