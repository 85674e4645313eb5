/** The fields with which both protocols size a request for permits. */
export interface PermitSize {
  readonly of: number;
  readonly weight?: number;
  readonly capacity?: number;
}

/** Encodes a limit and a weight. A weight leaves `of` at 0, which a server before 0.4.0 refuses. */
export function permitSize(of: number, weight = 1): PermitSize {
  return weight === 1 ? { of } : { of: 0, weight, capacity: of };
}
