import { spawnSync } from 'node:child_process';
import { copyFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './project-root.js';

const SAMPLE = /^(holdfast_\w+)(?:\{(.*)\})? (\S+)$/gm;
const ALERT = /alertname="(\w+)"/g;
const MINUTES = 20;

interface Series {
  readonly series: string;
  readonly values: string;
}

function samplesOf(metrics: string, target: string): readonly { name: string; series: string; value: number }[] {
  return [...metrics.matchAll(SAMPLE)].map(([, name = '', labels = '', value]) => ({
    name,
    series: `${name}{${[labels, target].filter(Boolean).join(',')}}`,
    // The promtool test clock starts at 0.
    value: Number(value) - (name.endsWith('_timestamp_seconds') ? Date.now() / 1_000 : 0),
  }));
}

/** Makes 20 minutes of input for promtool from one scrape, with counters growing by their current value each minute. */
export function seriesOf(metrics: string, target: string): readonly Series[] {
  return samplesOf(metrics, target).map(({ name, series, value }) => {
    const step = /_(total|bucket|sum|count)$/.test(name) ? value : 0;
    return { series, values: `${value}+${step}x${MINUTES}` };
  });
}

/**
 * Returns the alerts that would fire after 20 minutes of these metrics. Empty metrics mean that the server is down.
 * `others` are further targets that are up.
 */
export function firingAlerts(folder: string, metrics: string, others: readonly string[]): readonly string[] {
  const input = [{ series: 'up{job="holdfast",instance="a"}', values: `${metrics === '' ? 0 : 1}x${MINUTES}` }];
  for (const other of others) input.push({ series: `up{job="holdfast",instance="${other}"}`, values: `1x${MINUTES}` });
  return evaluate(folder, [...input, ...seriesOf(metrics, 'instance="a"')], 'ALERTS{alertstate="firing"}', MINUTES);
}

/** Returns the alerts that would fire at any time, if each round of scrapes, with one of each server, lasted 20 minutes. */
export function alertsDuring(folder: string, rounds: readonly (readonly string[])[]): readonly string[] {
  const bySeries = new Map<string, string[]>();
  for (const [round, scrapes] of rounds.entries()) {
    for (const [index, metrics] of scrapes.entries()) {
      const target = `job="holdfast",instance="${index}"`;
      for (const { series, value } of [{ series: `up{${target}}`, value: 1 }, ...samplesOf(metrics, target)]) {
        const values = bySeries.get(series) ?? rounds.map(() => `stale _x${MINUTES - 1}`);
        bySeries.set(series, values.with(round, `${value}x${MINUTES - 1}`));
      }
    }
  }
  const input = [...bySeries].map(([series, values]) => ({ series, values: values.join(' ') }));
  const minutes = rounds.length * MINUTES - 1;
  return evaluate(folder, input, `last_over_time(ALERTS{alertstate="firing"}[${minutes}m])`, minutes);
}

function evaluate(folder: string, input: readonly Series[], expr: string, atMinute: number): readonly string[] {
  copyFileSync(join(ROOT, 'ops/prometheus/alerts.yml'), join(folder, 'alerts.yml'));
  // Expect no alerts, so that promtool lists the firing ones as a failure.
  const expected = { expr, eval_time: `${atMinute}m`, exp_samples: [] };
  const test = { interval: '1m', input_series: input, promql_expr_test: [expected] };
  const file = join(folder, 'alerts.test.yml');
  writeFileSync(file, JSON.stringify({ rule_files: ['alerts.yml'], evaluation_interval: '1m', tests: [test] }));
  const { error, status, stderr, stdout } = spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' });
  if (error !== undefined) throw error;
  const alerts = [...new Set([...(stdout + stderr).matchAll(ALERT)].map((match) => match[1] ?? ''))].sort();
  if (status !== 0 && alerts.length === 0) throw new Error(`promtool failed: ${stdout}${stderr}`);
  return alerts;
}
