import { LeaseLostError } from '../errors.js';
import type { Clock, Timer } from '../session/ports.js';
import type { Lease } from './lease.js';

/**
 * Runs the function of `client.using` while its lease is held. If the lease is lost, rejects with `LeaseLostError` once
 * the function settles, or `gracePeriodMs` after the loss at the latest. The caller releases the lease.
 */
export async function runUnderLease<T>(
  lease: Lease,
  fn: (lease: Lease) => T | PromiseLike<T>,
  clock: Clock,
  gracePeriodMs: number,
): Promise<T> {
  // A close that has just come between the grant and this call has freed the lock.
  if (lease.loss?.how === 'closed') throw lease.loss;
  const running = (async () => fn(lease))();
  const overdue = afterLoss(lease, clock, gracePeriodMs);
  try {
    const result = await Promise.race([running, overdue.promise]);
    const { loss } = lease;
    if (loss !== undefined) throw loss;
    return result;
  } catch (error) {
    const { loss } = lease;
    if (loss === undefined || error === loss) throw error;
    throw withCause(loss, error);
  } finally {
    overdue.cancel();
  }
}

/** Settles as `run` does, unless the answer to the lease's release is the first news of its loss. */
export async function unlessLostAtRelease<T>(lease: Lease, run: Promise<T>): Promise<T> {
  let result: T;
  try {
    result = await run;
  } catch (error) {
    const loss = error instanceof LeaseLostError ? undefined : await lease.lossAtRelease();
    throw loss === undefined ? error : withCause(loss, error);
  }
  const loss = await lease.lossAtRelease();
  if (loss !== undefined) throw loss;
  return result;
}

function withCause({ how, leaseId, message, resource }: LeaseLostError, cause: unknown): LeaseLostError {
  return new LeaseLostError(message, resource, leaseId, how, { cause });
}

/** Returns a cancellable promise that rejects `gracePeriodMs` after the lease is lost. */
export function afterLoss(
  lease: Lease,
  clock: Clock,
  gracePeriodMs: number,
): { readonly promise: Promise<never>; readonly cancel: () => void } {
  let timer: Timer | undefined;
  let onStateChange: () => void = () => undefined;
  const promise = new Promise<never>((_, reject) => {
    onStateChange = () => {
      const { loss } = lease;
      if (loss !== undefined) timer ??= clock.after(gracePeriodMs, () => reject(loss));
    };
  });
  onStateChange();
  // Avoid `lease.signal`: creating an AbortSignal costs more than the rest of an acquire.
  lease.on('state', onStateChange);
  return {
    promise,
    cancel: () => {
      lease.off('state', onStateChange);
      timer?.cancel();
    },
  };
}
