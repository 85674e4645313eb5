import type { Figures } from '../rows/row.js';

/** The latest measurement of a row. */
export interface RowResult {
  /** Of Holdfast. */
  readonly version: string;
  readonly date: string;
  readonly commit: string;
  /** By the label of each contestant. */
  readonly figures: Readonly<Record<string, Figures>>;
  readonly note?: string;
}

/** The content of `results/latest.json`. */
export interface Results {
  /** The machine and the versions of all programs, by the version of Holdfast. */
  readonly setups: Readonly<Record<string, string>>;
  readonly rows: Readonly<Record<string, RowResult>>;
}

/** Event loop utilization from which the generator may be the bottleneck. */
const SATURATED = 0.9;

export function isSaturated({ busy = 0 }: Figures): boolean {
  return busy >= SATURATED;
}

export function numberText(value: number): string {
  return value.toLocaleString('en-US', { maximumSignificantDigits: 3 });
}
