import { connect, type RecurringOptions } from '@holdfast/client';
import type { Testbed } from '../systems/testbed.js';
import { cpuClock } from './holding.js';

const DAY_MS = 86_400_000;
const LIMIT_MS = 600_000;
const WARM_UP = 500;

type Times = (tenant: number) => RecurringOptions;

const interval: Times = () => ({ everyMs: 900_000 });
const oneExpression: Times = () => ({ cron: '*/15 * * * *', timeZone: 'Europe/Berlin' });
const ownExpressions: Times = (tenant) => {
  const [minute, hour] = [Math.floor(tenant / 60) % 60, Math.floor(tenant / 3_600) % 24];
  return { cron: `${tenant % 60} ${minute} ${hour} * * *`, timeZone: 'Europe/Berlin' };
};

/** Returns the server's CPU seconds for starting schedules: by interval, with one expression, and each with its own. */
export async function measureSchedules(testbed: Testbed, target: string, count: number): Promise<readonly number[]> {
  await runOwedTicks(target, 'warm-up', WARM_UP, ownExpressions);
  const seconds: number[] = [];
  for (const [group, times] of Object.entries({ interval, oneExpression, ownExpressions })) {
    const serverCpu = cpuClock(testbed.servers);
    await runOwedTicks(target, group, count, times);
    seconds.push(serverCpu());
  }
  return seconds;
}

/** Starts a schedule for each tenant at once, and ends each after its first run. */
async function runOwedTicks(target: string, group: string, count: number, times: Times): Promise<void> {
  const client = await connect(target);
  const limit = setTimeout(() => void client.close(), LIMIT_MS);
  const catchUp = { withinMs: DAY_MS, since: new Date(0) };
  let [runs, lastError]: [number, unknown] = [0, undefined];
  const onError = (error: unknown): void => {
    lastError = error;
  };
  const calls = Array.from({ length: count }, (_, tenant) => {
    const stop = new AbortController();
    return client.schedule(`${group}/${tenant}`, { ...times(tenant), catchUp, onError, signal: stop.signal }, () => {
      runs += 1;
      stop.abort();
    });
  });
  await Promise.all(calls);
  clearTimeout(limit);
  await client.close();
  if (runs !== count) throw new Error(`only ${runs} of ${count} schedules ran`, { cause: lastError });
}
