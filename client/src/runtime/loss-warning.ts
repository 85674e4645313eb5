import { IS_NODE } from '../arguments/validation.js';
import type { LeaseLostError } from '../errors.js';

/** Warns that a lease was lost without the program noticing. No call is left that could throw. */
export function warnOfLoss({ how, leaseId, message }: LeaseLostError): void {
  const text = `lease lost unnoticed: ${message}`;
  const detail =
    `Work may have run without its lock (lease ${leaseId}, how: ${how}). ` +
    'Pass `signal` to the work, call `assertHeld()`, or use `using` or `await using`, which throw after a loss.';
  // Edge runtimes have no process warnings.
  if (IS_NODE) process.emitWarning(text, { code: 'HOLDFAST_LEASE_LOST', detail });
  else console.warn(`${text}\n${detail}`);
}
