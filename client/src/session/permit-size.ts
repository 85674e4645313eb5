/** The fields that size a semaphore request, in the session protocol and in `LockService` alike. */
export interface PermitSize {
  readonly of: number;
  readonly weight?: number;
  readonly capacity?: number;
}

/**
 * Encodes a semaphore's limit and a weight, the number of permits to take. With a weight above 1, the limit goes into
 * `capacity` and `of` is 0. The protocol does not allow `weight` together with `of`.
 */
export function permitSize(of: number, weight = 1): PermitSize {
  return weight === 1 ? { of } : { of: 0, weight, capacity: of };
}
