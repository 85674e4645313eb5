import type { Failure } from '../core/failure.js';

/** The fields with which both protocols size a request for permits. */
interface WirePermit {
  readonly of: number;
  readonly weight?: number | undefined;
  readonly capacity?: number | undefined;
}

/**
 * Reads the limit and weight of a request. A weight must come without `of`, because a server before 0.4.0 would ignore
 * the weight and grant one permit.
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
