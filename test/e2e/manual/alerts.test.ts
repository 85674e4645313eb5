import { spawnSync } from 'node:child_process';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { requireTools } from '#support/tools.js';
import { CoreMetrics, sizeReadings } from '../../../server/src/telemetry/core-metrics.js';
import { GroupMetrics } from '../../../server/src/telemetry/group-metrics.js';
import { serveMetrics } from '../../../server/src/telemetry/metrics-endpoint.js';
import { EventLoopMonitor, processReadings } from '../../../server/src/telemetry/process-metrics.js';

const SIZES = {
  sessionsAttached: 0,
  sessionsDetached: 0,
  leases: 0,
  longHeld: 0,
  unaryLocks: 0,
  waiters: 0,
  resources: 0,
  timers: 0,
};

const RULES = join(ROOT, 'ops/prometheus/alerts.yml');
const SCRAPES_PER_MINUTE = 4;
const FAULT_STARTS = 10;
const END = 40;

/** For each alert on a rate: the series that a fault raises, and a series of the healthy requests. */
const RATES: Readonly<Record<string, readonly [faulty: string, healthy?: string]>> = {
  HoldfastStoreSlow: ['store_call_seconds_bucket{le="+Inf",', 'store_call_seconds_bucket{le="1",'],
  HoldfastAcquiresFail: ['acquires_total{outcome="failed",', 'acquires_total{outcome="granted",'],
  HoldfastAccessDenied: ['failures_total{reason="NOT_PERMITTED",'],
  HoldfastOverloaded: ['queue_delay_seconds{queue="acquire",'],
  HoldfastWaitsTooLong: ['wait_problems_total{problem="slow",', 'acquires_total{outcome="granted",'],
  HoldfastGroupWaitsTooLong: ['group_wait_problems_total{group="g",', 'group_acquires_total{group="g",'],
};
/** These fire for a single event. */
const NO_RATES = ['PostgresCommitsLost', 'LeasesLost', 'Deadlocks', 'LimitNear'];

/** Returns the series of a server named `name`, which has `faultsAt(minute)` faults and 10 other calls in each scrape. */
function seriesOf(alert: string, name: string, faultsAt: (minute: number) => number): readonly object[] {
  const [faulty = '', healthy] = RATES[alert] ?? [];
  const faults = Array.from({ length: END * SCRAPES_PER_MINUTE + 1 }, (_, at) => faultsAt(at / SCRAPES_PER_MINUTE));
  // The top bucket of a histogram also counts the healthy calls.
  const others = faulty.includes('_bucket') ? 10 : 0;
  let total = 0;
  const totals = faults.map((each) => {
    total += each + others;
    return total;
  });
  const labels = `job="${name}",instance="${name}"}`;
  const values = (alert === 'HoldfastOverloaded' ? faults : totals).join(' ');
  const good = healthy && { series: `holdfast_${healthy}${labels}`, values: `10+10x${END * SCRAPES_PER_MINUTE}` };
  // Without a lower bucket, the quantile of the healthy calls would be near the bound of theirs.
  const fast = others > 0 && good && { ...good, series: good.series.replace('le="1"', 'le="0.01"') };
  return [{ series: `holdfast_${faulty}${labels}`, values }, good, fast].filter((each) => typeof each === 'object');
}

describe('Prometheus', () => {
  let folder: string;

  before(() => {
    requireTools('promtool');
    folder = mkdtempSync(join(tmpdir(), 'holdfast-alerts-'));
    copyFileSync(RULES, join(folder, 'alerts.yml'));
  });
  after(() => rmSync(folder, { recursive: true }));

  function promtool(args: readonly string[], input = ''): { readonly code: number | null; readonly text: string } {
    const run = spawnSync('promtool', args, { cwd: join(ROOT, 'ops/prometheus'), input, encoding: 'utf8' });
    return { code: run.status, text: run.stdout + run.stderr };
  }

  it('fires each alert when expected, and none for a healthy server', () => {
    const { code, text } = promtool(['test', 'rules', 'alerts.test.yml']);
    expect(code, text).to.equal(0);
  });

  it('checks the timing of every alert on a rate', () => {
    const rules = readFileSync(RULES, 'utf8').split('- alert: ').slice(1);
    const onRates = rules.filter((rule) => /\b(rate|increase|avg_over_time)\(/.test(rule));
    expect(onRates.map((rule) => rule.split('\n')[0])).to.have.members([
      ...Object.keys(RATES),
      ...NO_RATES.map((name) => `Holdfast${name}`),
    ]);
  });

  for (const [alert, [, healthy]] of Object.entries(RATES)) {
    it(`fires ${alert} while its fault lasts, and not for a fault of two minutes`, () => {
      const label = /Denied|Group/.test(alert) ? 'job' : 'instance';
      const firing = (name: string, more = ''): string =>
        `count(ALERTS{alertname="${alert}",alertstate="firing",${label}="${name}"}${more})`;
      const never = (expr: string, minutes: number) => ({
        expr: `count_over_time((${expr})[${minutes * 60 - 1}s:15s])`,
        eval_time: `${END}m`,
        exp_samples: [],
      });
      const always = (name: string) => never(`absent(${firing(name)})`, 15);
      const lengths = [2, 2.5, 3, 4, 7, 9, END];
      const input = lengths.flatMap((length) =>
        seriesOf(alert, `lasts-${length}`, (minute) => {
          if (minute > FAULT_STARTS && minute <= FAULT_STARTS + length) return 1_000;
          // A harmless share of faults must not count as a continuation.
          return healthy !== undefined && minute % 1 === 0 ? 0.1 : 0;
        }),
      );
      const checks = [
        never(firing('lasts-2'), END),
        ...lengths.slice(1, -1).map((length) => {
          const begins = `${firing(`lasts-${length}`)} unless ${firing(`lasts-${length}`, ' offset 15s')}`;
          return never(begins, END - FAULT_STARTS - length - 2);
        }),
        always(`lasts-${END}`),
      ];
      if (healthy !== undefined) {
        input.push(...seriesOf(alert, 'sparse', (minute) => (minute % 4.5 === 0 ? 20 : 0)));
        checks.push(always('sparse'));
      }
      const tests = [{ interval: '15s', input_series: input, promql_expr_test: checks }];
      const file = join(folder, 'timing.yml');
      writeFileSync(file, JSON.stringify({ rule_files: ['alerts.yml'], evaluation_interval: '15s', tests }));
      const { code, text } = promtool(['test', 'rules', file]);
      expect(code, text).to.equal(0);
    });
  }

  it('accepts the metrics format', async () => {
    const metrics = new CoreMetrics();
    const watch = new EventLoopMonitor({ nowMs: () => 0 }, () => undefined);
    const groups = new GroupMetrics(new Map([['a/"},x="\\', { namespace: 'a', name: 'b', isPrefix: false }]]));
    const sources = [
      () => groups.readings(new Map()),
      () => metrics.readings(),
      () => sizeReadings(SIZES, 0, 1),
      processReadings,
      () => watch.readings(),
    ];
    const endpoint = await serveMetrics(sources, { host: '127.0.0.1', port: 0 });
    const text = await (await fetch(`http://127.0.0.1:${endpoint.port}/metrics`)).text();
    watch.stop();
    await endpoint.close();
    expect(text).to.include('holdfast_event_loop_lag_seconds{rank="longest"}');
    expect(promtool(['check', 'metrics'], text).text).to.equal('');
    const wrong = '# HELP x_total A gauge.\n# TYPE x_total gauge\nx_total 1\n';
    expect(promtool(['check', 'metrics'], wrong).text).to.include('x_total');
  });
});
