import { AsyncLocalStorage } from 'node:async_hooks';
import type { Lease } from './lease.js';

/** Bounds the tracked nesting depth, so that chains of unawaited work cannot accumulate leases. */
const MAX_DEPTH = 64;
const NONE: readonly Lease[] = [];

/** The leases of the enclosing `using` calls, innermost first. */
const inUse = new AsyncLocalStorage<readonly Lease[]>();

/** Runs a function as the work of a lease, with that lease added to the async context. */
export function runWithLease<T>(lease: Lease, fn: () => T | PromiseLike<T>): Promise<T> {
  const outer = leasesInUse();
  // A re-entered lease has one `Lease` object per level. Keep only the innermost and outermost, so that recursion does
  // not push other leases beyond `MAX_DEPTH`.
  const outermost = outer.findLast(({ id }) => id === lease.id);
  const kept = outer.filter((each) => each === outermost || each.id !== lease.id);
  return inUse.run([lease, ...kept].slice(0, MAX_DEPTH), () => lease.runWork(fn));
}

/** Runs a function that is not part of its caller's work. */
export function runWithoutLeases(fn: () => void): void {
  inUse.run(NONE, fn);
}

/**
 * Returns the live leases of the `using` calls that enclose the caller, for deadlock detection and for a graceful
 * close. They are only a hint: work that was started but not awaited inherits the context, although the lease's release
 * does not wait for that work.
 */
export function leasesInUse(): readonly Lease[] {
  const leases = inUse.getStore();
  return leases === undefined ? NONE : leases.filter(({ isLive }) => isLive);
}
