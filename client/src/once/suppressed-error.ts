import { FinalError, LeaseLostError, NothingDoneError } from '../errors.js';

/**
 * Undoes the `SuppressedError` of an `await using` block that both threw and lost its lease. As in `using`, the loss
 * wins and has the block's error as its cause, unless that error states the outcome of the work.
 */
export function unwrapLoss(thrown: unknown): unknown {
  const { error: loss, name, suppressed } = Object(thrown);
  if (name !== 'SuppressedError' || !(loss instanceof LeaseLostError)) return thrown;
  const cause = unwrapLoss(suppressed);
  if (cause instanceof FinalError || cause instanceof NothingDoneError || cause instanceof LeaseLostError) return cause;
  return new LeaseLostError(loss.message, loss.resource, loss.leaseId, loss.how, { cause });
}
