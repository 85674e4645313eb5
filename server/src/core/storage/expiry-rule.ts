/** The clock error that a store allows for when it computes expiry times. */
export interface ExpiryRule {
  /** ρ: the maximum difference between the rates of two clocks. 0.01 is 1%. */
  readonly clockRateDrift: number;
  /** δ: a fixed safety margin. */
  readonly clockMarginMs: number;
}

/** Returns how long a store must keep a lease, by its own clock, to outlast the client's deadline. */
export function coverMs(ttlMs: number, { clockRateDrift, clockMarginMs }: ExpiryRule): number {
  return ttlMs * (1 + clockRateDrift) + clockMarginMs;
}
