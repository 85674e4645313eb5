/** Benchmark settings from environment variables. */
export interface BenchSettings {
  /** Length of one measurement. `BENCH_SECONDS`. */
  readonly seconds: number;
  /** Only rows whose names match. `BENCH_ROWS`. */
  readonly rows: RegExp;
  /** Only systems whose labels match. `BENCH_SYSTEMS`. */
  readonly systems: RegExp;
  /** Whether the results are comparable with the published ones, and replace them. */
  readonly publishes: boolean;
}

export const DEFAULT_SECONDS = 1.5;
const MAX_SECONDS = 3_600;

/** Throws an error that names the variable, its value and what is allowed. */
export function readSettings(environment: Readonly<Record<string, string | undefined>>): BenchSettings {
  const {
    BENCH_SECONDS: text = String(DEFAULT_SECONDS),
    BENCH_ROWS: rows = '',
    BENCH_SYSTEMS: systems = '',
  } = environment;
  const seconds = Number(text);
  if (!(seconds > 0) || seconds > MAX_SECONDS) {
    throw new Error(`BENCH_SECONDS is ${JSON.stringify(text)}; it must be a number above 0, at most ${MAX_SECONDS}`);
  }
  const isAltered = environment['BENCH_GO_PROFILES'] || environment['BENCH_PYTHON_SDK'];
  const publishes = seconds === DEFAULT_SECONDS && systems === '' && !isAltered;
  return { seconds, rows: new RegExp(rows), systems: new RegExp(systems), publishes };
}
