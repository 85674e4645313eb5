import type { Failure } from '../core/failure.js';

/** The size fields of a request for semaphore permits, which `LeaseService` and `LockService` share. */
interface WirePermit {
  readonly of: number;
  readonly weight?: number | undefined;
  readonly capacity?: number | undefined;
}

/**
 * Reads how many permits the semaphore has (`of`) and how many of them the request takes (`weight`). A request with a
 * weight must give the total as `capacity` and leave `of` unset.
 */
export function readPermitSize({
  capacity = 0,
  of,
  weight = 0,
}: WirePermit): { readonly of: number; readonly weight: number } | { readonly failure: Failure } {
  if (weight === 0 && capacity === 0) return { of, weight: 1 };
  if (of === 0) return { of: capacity, weight };
  const limit = 'either of, or weight and capacity';
  const message = `conflicting fields: a permit takes ${limit}`;
  return { failure: { reason: 'FIELD_INVALID', message, field: 'permit.of', value: String(of), limit } };
}
