/**
 * Work inside `Client.once` throws `NothingDoneError` to say that it had no effect, and `once` then deletes the record
 * that it has created. The same error from a nested `once` says nothing about the outer work, which may be partly
 * done. This file lets the outer call tell the two cases apart.
 */
import { NothingDoneError } from '../errors.js';
import { SystemClock } from '../runtime/system-clock.js';

/** When `once` last threw the error, in any copy of this library. Not a flag, because applications may reuse errors. */
const LEFT_AT = Symbol.for('@holdfast/client.left-once-at');
const CLOCK = new SystemClock();

/** Marks an error that leaves `once`, so that an enclosing call does not apply it to its own key. */
export function markLeaving(error: unknown): unknown {
  if (error instanceof NothingDoneError)
    Reflect.defineProperty(error, LEFT_AT, { value: CLOCK.nowMs(), writable: true });
  return error;
}

/** Returns a test for whether another `once` has thrown an error since now. A frozen error always counts as such. */
export function watchNestedCalls(): (error: NothingDoneError) => boolean {
  const startMs = CLOCK.nowMs();
  return (error) => !Object.isExtensible(error) || Reflect.get(error, LEFT_AT) >= startMs;
}
