import type { Job, Load, LockLoad, Window } from '../generator/job.js';
import { GeneratorProcess } from '../generator-process.js';
import { DEFAULT_SECONDS } from '../settings.js';
import { median, rounded } from '../statistics.js';
import { cpuSecondsOfAll } from '../systems/process-usage.js';
import { Testbed } from '../systems/testbed.js';
import type { Contestant } from './contestants.js';
import { type Figures, ROUNDS, type Row } from './row.js';

export interface LoadRowSpec extends Omit<Row, 'measure'> {
  readonly load: Load;
  /** Default: `WARM_UP_OPERATIONS`. With 0, every round measures new servers from their first request on. */
  readonly warmUpOperations?: number;
  /** Measures this many operations instead of a time. */
  readonly measureOperations?: number;
  /** The delay to add to every flush of a lock server. */
  readonly flushDelayMs?: number;
}

/** V8 has optimised the path of a request after this many. */
const WARM_UP_OPERATIONS = 10_000;
/** Lets the queues fill again at the start of a round. */
const SETTLE_MS = 200;

/** A contestant that is ready for jobs. */
interface Running {
  readonly label: string;
  readonly testbed: Testbed;
  readonly generator: GeneratorProcess;
  readonly job: Omit<Job, 'window'>;
}

/** A row that reports rate, latency and CPU time under a load. */
export function loadRow(spec: LoadRowSpec): Row {
  const { description, warmUpOperations } = spec;
  const warmUp = warmUpOperations ? ` The warm-up is ${warmUpOperations.toLocaleString('en')} operations.` : '';
  return {
    ...spec,
    description: description + warmUp,
    measure: (contestants, seconds) => measure(spec, contestants, seconds),
  };
}

async function measure(spec: LoadRowSpec, contestants: readonly Contestant[], seconds: number) {
  // Shorter measurements also have fewer operations, so that every row can be tried quickly.
  const scaled = (operations: number): number => Math.ceil(operations * Math.min(1, seconds / DEFAULT_SECONDS));
  const warmUpOperations = scaled(spec.warmUpOperations ?? WARM_UP_OPERATIONS);
  const measureOperations = scaled(spec.measureOperations ?? 0);
  // A window outlasts a stall, because it waits for at least one operation.
  const length =
    measureOperations > 0 ? { measureMs: 0, measureOperations } : { measureMs: seconds * 1_000, measureOperations: 1 };
  const windows = Array.from({ length: ROUNDS }, (_, round) => ({
    warmUpOperations: round === 0 ? warmUpOperations : 0,
    warmUpMs: warmUpOperations > 0 ? SETTLE_MS : 0,
    ...length,
  }));
  const rounds: Figures[][] = [];
  for (const series of warmUpOperations > 0 ? [windows] : windows.map((window) => [window])) {
    rounds.push(...(await measureSeries(spec, contestants, series)));
  }
  return Object.fromEntries(
    contestants.map(({ label }, index) => [label, summarize(rounds.flatMap((round) => round[index] ?? []))]),
  );
}

/** Starts the contestants, and lets them take turns in each window. Returns their figures for each window. */
async function measureSeries(spec: LoadRowSpec, contestants: readonly Contestant[], windows: readonly Window[]) {
  const testbeds: Testbed[] = [];
  try {
    const all: Running[] = [];
    for (const { label, driver, system, load = spec.load } of contestants) {
      const testbed = new Testbed(spec.flushDelayMs);
      testbeds.push(testbed);
      const job = { target: await system(testbed), load };
      const generator = await GeneratorProcess.start(driver);
      testbed.onStop(() => generator.stop());
      all.push({ label, testbed, generator, job });
    }
    const rounds: Figures[][] = [];
    for (const window of windows) {
      const round: Figures[] = [];
      // New connections would make V8 discard optimised code.
      for (const running of all) round.push(await measureRound(running, window, window !== windows.at(-1)));
      rounds.push(round);
    }
    return rounds;
  } finally {
    await Promise.all(testbeds.map((testbed) => testbed.stop()));
  }
}

async function measureRound(
  { label, testbed, generator, job }: Running,
  { warmUpOperations = 0, ...window }: Window,
  keepsClients: boolean,
): Promise<Figures> {
  if (warmUpOperations > 0) {
    const load = job.load.kind === 'locks' ? warmUpLoad(job.load) : job.load;
    await generator.run({ ...job, load, window: { warmUpOperations, warmUpMs: 0, measureMs: 0 }, keepsClients: true });
  }
  let groups: readonly (readonly number[])[] | undefined;
  const readings: { readonly atMs: number; readonly seconds: readonly (number | undefined)[] }[] = [];
  const measurement = await generator.run({ ...job, window, keepsClients }, () => {
    groups ??= [testbed.servers, testbed.stores(), [generator.pid]];
    const seconds = groups.map((pids) => (pids.length === 0 ? undefined : cpuSecondsOfAll(pids)));
    readings.push({ atMs: performance.now(), seconds });
  });
  const [opened, closed] = readings;
  if (opened === undefined || closed === undefined || measurement.perSecond === 0) {
    throw new Error(`${label} finished nothing within ${window.measureMs} ms`);
  }
  const operations = (measurement.perSecond * (closed.atMs - opened.atMs)) / 1_000;
  const cpu = (['serverMicros', 'storeMicros', 'generatorMicros'] as const).flatMap((figure, group) => {
    const [before, after] = [opened.seconds[group], closed.seconds[group]];
    return before === undefined || after === undefined ? [] : [[figure, ((after - before) * 1e6) / operations]];
  });
  return { ...measurement, ...Object.fromEntries(cpu) };
}

/** Returns the load for a warm-up: at full speed, and without holders, whose losses it would not report. */
function warmUpLoad({ perSecond: _rate, holders: _holders, weighedLeases: _leases, ...load }: LockLoad): LockLoad {
  return load;
}

/** Returns the median of each figure, the spread of the rates and the total of the lost leases. */
function summarize(rounds: readonly Figures[]): Figures {
  const valuesOf = (figure: string): number[] => rounds.flatMap((round) => round[figure as keyof Figures] ?? []);
  const medians = rounds.flatMap(Object.keys).map((figure) => [figure, rounded(median(valuesOf(figure)))]);
  const rates = valuesOf('perSecond');
  const spread = rounded((Math.max(...rates) - Math.min(...rates)) / 2 / median(rates));
  const losses = valuesOf('leasesLost');
  const total = losses.length > 0 && { leasesLost: losses.reduce((sum, lost) => sum + lost) };
  return { ...Object.fromEntries(medians), spread, ...total };
}
