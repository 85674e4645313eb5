import type { HistogramReading, MetricName, Reading } from './metric-table.js';

/**
 * Counters and histograms of plain numbers, with one label at most. Recording takes some 30 ns, against the 700 ns of
 * an OpenTelemetry instrument; a lease makes half a dozen recordings.
 */

/** A label never has more values than this; further ones count as `other`. */
const MAX_LABEL_VALUES = 64;

function seriesOf<T>(series: Map<string, T>, label: string, create: () => T): T {
  const known = series.get(label);
  if (known !== undefined) return known;
  const key = series.size < MAX_LABEL_VALUES ? label : 'other';
  return series.getOrInsertComputed(key, create);
}

/** A counter for each value of a label. */
export class CounterFamily {
  readonly #series = new Map<string, { count: number }>();

  constructor(
    private readonly metric: MetricName,
    private readonly label: string,
    /** Label values to export at 0 from startup. Otherwise `rate()` would miss the first event of a series. */
    known: readonly string[] = [],
  ) {
    for (const value of known) this.#series.set(value, { count: 0 });
  }

  add(labelValue: string, count = 1): void {
    seriesOf(this.#series, labelValue, () => ({ count: 0 })).count += count;
  }

  readings(): readonly Reading[] {
    return [...this.#series].map(([value, { count }]) => ({
      metric: this.metric,
      labels: { [this.label]: value },
      value: count,
    }));
  }
}

/** One histogram. */
export class Buckets {
  readonly #counts: Float64Array;
  #sum = 0;
  #count = 0;

  constructor(private readonly bounds: readonly number[]) {
    this.#counts = new Float64Array(bounds.length + 1);
  }

  record(value: number): void {
    // Binary search for the first bound that is not below the value. The extra last bucket takes larger values.
    let low = 0;
    let high = this.bounds.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (value <= (this.bounds[middle] ?? Number.POSITIVE_INFINITY)) high = middle;
      else low = middle + 1;
    }
    this.#counts[low] = (this.#counts[low] ?? 0) + 1;
    this.#sum += value;
    this.#count += 1;
  }

  reading(): HistogramReading {
    return { bounds: this.bounds, counts: [...this.#counts], sum: this.#sum, count: this.#count };
  }
}

/** A histogram for each value of a label. */
export class HistogramFamily {
  readonly #series = new Map<string, Buckets>();

  constructor(
    private readonly metric: MetricName,
    private readonly label: string,
    /** Inclusive upper bounds of the buckets, in ascending order. */
    private readonly bounds: readonly number[],
    known: readonly string[] = [],
  ) {
    for (const value of known) this.#series.set(value, new Buckets(bounds));
  }

  record(labelValue: string, value: number): void {
    seriesOf(this.#series, labelValue, () => new Buckets(this.bounds)).record(value);
  }

  readings(): readonly Reading[] {
    return [...this.#series].map(([value, buckets]) => ({
      metric: this.metric,
      labels: { [this.label]: value },
      histogram: buckets.reading(),
    }));
  }
}
