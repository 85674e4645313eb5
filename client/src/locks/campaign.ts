import { abortReason, checkSignal, checkWork, invalid } from '../arguments/validation.js';
import { ClientClosedError, LeaseLostError, UnavailableError, WaitTimeoutError } from '../errors.js';
import { whenAborted } from '../runtime/abort-watch.js';
import type { Clock } from '../session/ports.js';
import type { Lease } from './lease.js';
import { runWithLease } from './leases-in-use.js';
import { unlessLostAtRelease } from './under-lease.js';

/** Prevents a busy loop if a guard refuses every term, or every term fails. */
const REJOIN_DELAY_MS = 1_000;
/** Each error doubles the delay up to this time. An error after a term of this length resets the delay. */
const MAX_REJOIN_DELAY_MS = 30_000;

/** Works as the leader until it is done or `term.signal` aborts. */
export type Lead<T> = (term: Lease) => T | PromiseLike<T>;

/** What a campaign needs from its client. */
interface CampaignHost {
  readonly clock: Clock;
  readonly closing: AbortSignal;
  warn(code: string, message: string): void;
  pause(delayMs: number, signal: AbortSignal): Promise<void>;
}

/** Waits in the queue for the leader's lease. */
export type AcquireTerm = (signal: AbortSignal) => Promise<Lease>;

/**
 * Implements `client.campaign`, a leader election in which the leader is whoever holds one lock. Calls `lead` with that
 * lease, the term, and waits for it after a loss too, so that no two calls overlap.
 *
 * @internal
 */
export async function leadTerms<T>(
  acquire: AcquireTerm,
  lead: Lead<T> | undefined,
  { clock, closing, pause, warn }: CampaignHost,
  signal: AbortSignal | undefined,
  onError: ((error: unknown) => unknown) | undefined,
): Promise<T | undefined> {
  if (onError !== undefined && typeof onError !== 'function') throw invalid('onError', onError, 'a function');
  checkWork('lead', lead, 'a function to run as the leader');
  checkSignal(signal);
  if (closing.aborted) throw abortReason(closing);
  if (signal?.aborted) return undefined;
  const stop = new AbortController();
  let term: Lease | undefined;
  const leave = (reason: unknown): void => {
    stop.abort(reason);
    // The lease stays held, so that no other leader starts while this one winds down.
    term?.abortSignal(stop.signal.reason);
  };
  const cleanups = [closing, signal].map((each) => each && whenAborted(each, () => leave(abortReason(each))));
  let delayMs = REJOIN_DELAY_MS;
  /** Reports the error of a term and pauses, or throws an error that ends the campaign. */
  const awaitRejoin = async ({ name }: Lease, error: unknown, termMs: number): Promise<void> => {
    // The guard may have refused the term's fencing token, or its release may have shown its loss.
    if (error instanceof LeaseLostError && error.resource === name) {
      warn('HOLDFAST_LEASE_LOST', `term lost: the leader of ${name} rejoins the election: ${error.message}`);
      return await pause(REJOIN_DELAY_MS, stop.signal);
    }
    if (onError === undefined || isCausedBy(stop.signal, error)) throw error;
    if (termMs >= MAX_REJOIN_DELAY_MS) delayMs = REJOIN_DELAY_MS;
    await onError(error);
    await pause(delayMs, stop.signal);
    delayMs = Math.min(2 * delayMs, MAX_REJOIN_DELAY_MS);
  };
  try {
    for (;;) {
      const held = await elect(acquire, stop.signal);
      term = held;
      held.abortOnRelease();
      if (stop.signal.aborted) break;
      const sinceMs = clock.nowMs();
      try {
        const run = runWithLease(held, () => lead(held));
        const result = await unlessLostAtRelease(held, run);
        if (held.loss === undefined) return result;
      } catch (error) {
        const isLost = held.loss !== undefined;
        await held.finish();
        if (!isLost) await awaitRejoin(held, error, clock.nowMs() - sinceMs);
      }
    }
  } catch (error) {
    if (!isCausedBy(stop.signal, error)) throw error;
  } finally {
    for (const cleanup of cleanups) cleanup?.();
    await term?.finish();
  }
  return undefined;
}

/** Whether an error only reports that the campaign was stopped. Node.js wraps a signal's reason in an `AbortError`. */
function isCausedBy({ aborted, reason }: AbortSignal, error: unknown): boolean {
  return aborted && (error === reason || error instanceof ClientClosedError || (error as Error)?.name === 'AbortError');
}

/** Acquires the lock, repeating the request after every timeout and outage until `signal` aborts. */
export async function elect(acquire: AcquireTerm, signal: AbortSignal): Promise<Lease> {
  for (;;) {
    signal.throwIfAborted();
    try {
      return await acquire(signal);
    } catch (error) {
      if (!(error instanceof WaitTimeoutError || error instanceof UnavailableError)) throw error;
    }
  }
}
