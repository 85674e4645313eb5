import type { Job, Load, Window } from '../generator/job.js';
import { GeneratorProcess } from '../generator-process.js';
import { median, rounded } from '../statistics.js';
import { cpuSecondsOfAll } from '../systems/process-usage.js';
import { Testbed } from '../systems/testbed.js';
import type { Contestant } from './contestants.js';
import { type Figures, ROUNDS, type Row } from './row.js';

export interface LoadRowSpec extends Omit<Row, 'measure'> {
  readonly load: Load;
  /** `none` measures once, from the first request on. `long` suits low rates, at which V8 optimises code late. */
  readonly warmUp?: 'none' | 'long';
  /** The delay to add to every link. */
  readonly roundTripMs?: number;
  /** The delay to add to every flush of a lock server. */
  readonly flushDelayMs?: number;
}

/** A contestant that is ready for jobs. */
interface Running {
  readonly label: string;
  readonly testbed: Testbed;
  readonly generator: GeneratorProcess;
  readonly job: Omit<Job, 'window'>;
  readonly rounds: Figures[];
}

/** A row that reports rate, latency and CPU time under a load. */
export function loadRow(spec: LoadRowSpec): Row {
  return { ...spec, measure: (contestants, seconds) => measure(spec, contestants, seconds) };
}

async function measure(spec: LoadRowSpec, contestants: readonly Contestant[], seconds: number) {
  const testbeds: Testbed[] = [];
  try {
    const all: Running[] = [];
    for (const { label, driver, system, load = spec.load } of contestants) {
      const testbed = new Testbed(spec.roundTripMs, spec.flushDelayMs);
      testbeds.push(testbed);
      const job = { target: await system(testbed), load };
      const generator = await GeneratorProcess.start(driver);
      testbed.onStop(() => generator.stop());
      all.push({ label, testbed, generator, job, rounds: [] });
    }
    for (const window of windows(seconds * 1_000, spec.warmUp)) {
      for (const running of all) running.rounds.push(await measureRound(running, window));
    }
    return Object.fromEntries(all.map(({ label, rounds }) => [label, summarize(rounds)]));
  } finally {
    await Promise.all(testbeds.map((testbed) => testbed.stop()));
  }
}

/** Each round opens new connections. At low rates, that makes a warm server slower for some seconds. */
function windows(measureMs: number, warmUp: LoadRowSpec['warmUp']): readonly Window[] {
  if (warmUp === 'none') return [{ warmUpMs: 0, measureMs: 5 * measureMs }];
  const later = warmUp === 'long' ? 3 : 0.1;
  const first = warmUp === 'long' ? 3 : 2;
  return Array.from({ length: ROUNDS }, (_, round) => ({
    warmUpMs: measureMs * (round === 0 ? first : later),
    measureMs,
  }));
}

async function measureRound({ label, testbed, generator, job }: Running, window: Window): Promise<Figures> {
  let groups: readonly (readonly number[])[] | undefined;
  const readings: { readonly atMs: number; readonly seconds: readonly (number | undefined)[] }[] = [];
  const measurement = await generator.run({ ...job, window }, () => {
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

/** Returns the median of each figure, and the spread of the rates. */
function summarize(rounds: readonly Figures[]): Figures {
  const valuesOf = (figure: string): number[] => rounds.flatMap((round) => round[figure as keyof Figures] ?? []);
  const medians = rounds.flatMap(Object.keys).map((figure) => [figure, rounded(median(valuesOf(figure)))]);
  const rates = valuesOf('perSecond');
  const spread = rounded((Math.max(...rates) - Math.min(...rates)) / 2 / median(rates));
  return { ...Object.fromEntries(medians), ...(rounds.length > 1 && { spread }) };
}
