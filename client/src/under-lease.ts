import { LeaseLostError } from './errors.js';
import type { Lease } from './lease.js';
import type { Clock, Timer } from './session/ports.js';

/**
 * Runs a function under a lease. Rejects with a `LeaseLostError` when the lease was lost: as soon as the function has settled, or after
 * `patienceMs` if it does not.
 */
export async function runUnderLease<T>(
  lease: Lease,
  fn: (lease: Lease) => T | PromiseLike<T>,
  clock: Clock,
  patienceMs: number,
): Promise<T> {
  const running = (async () => fn(lease))();
  const overdue = afterLoss(lease, clock, patienceMs);
  try {
    const result = await Promise.race([running, overdue.promise]);
    const { loss } = lease;
    if (loss !== undefined) throw loss;
    return result;
  } catch (error) {
    const { loss } = lease;
    if (loss === undefined || error === loss) throw error;
    throw new LeaseLostError(loss.message, loss.resource, loss.leaseId, loss.how, { cause: error });
  } finally {
    overdue.cancel();
  }
}

/** Rejects once a lease has been lost for as long as a holder may take to wind down. */
export function afterLoss(
  lease: Lease,
  clock: Clock,
  patienceMs: number,
): { readonly promise: Promise<never>; readonly cancel: () => void } {
  let timer: Timer | undefined;
  let look: () => void = () => undefined;
  const promise = new Promise<never>((_, reject) => {
    look = () => {
      const { loss } = lease;
      if (loss !== undefined) timer ??= clock.after(patienceMs, () => reject(loss));
    };
  });
  look();
  // Not by its signal: Node.js takes longer to make one than the client to take a lease.
  lease.on('state', look);
  return {
    promise,
    cancel: () => {
      lease.off('state', look);
      timer?.cancel();
    },
  };
}
