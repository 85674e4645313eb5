import type { Intent } from '../../../idempotency/intent.js';
import type { JobStore } from '../../../idempotency/intent-store.js';
import { LAST_TICK_MS, MAX_JOBS, MAX_JOBS_PER_IDENTITY, pastJob } from '../../../idempotency/job-entry.js';
import { callOf, type Row, type SqlCall } from '../sql-call.js';
import { intentOf, stateOf } from './intent-rows.js';

const NOW: SqlCall = { text: 'select extract(epoch from clock_timestamp()) * 1000', values: [] };

/** Keeps the entries of jobs in `holdfast.jobs`. */
export function postgresJobs(ask: (call: SqlCall) => Promise<readonly Row[]>, keepMs: () => number): JobStore {
  const call = (name: string, values: readonly (string | number)[]): Promise<readonly Row[]> =>
    ask(callOf(name, values.map(String)));
  return {
    declare: async ({ cron, everyMs, identity, key, namespace, sinceMs, timeZone }, lifeMs, fromMs = LAST_TICK_MS) => {
      const entry = [namespace, key, cron, timeZone, everyMs, sinceMs, identity];
      return (await call('store_job', [...entry, lifeMs, MAX_JOBS, MAX_JOBS_PER_IDENTITY, fromMs]))[0]?.[0] === 't';
    },
    retire: async ({ key, namespace }) => (await call('retire_job', [namespace, key]))[0]?.[0] === 't',
    list: async ({ after, keyPrefix, limit, namespace: only }) => {
      const rows = await call('list_jobs', [only, keyPrefix, after?.namespace ?? '', after?.key ?? '', limit]);
      return rows.map((row) => {
        const [namespace = '', key = '', cron = '', timeZone = '', identity = '', ...times] = row.map(String);
        const [everyMs = 0, sinceMs = 0, firstDeclaredAtMs = 0] = times.map(Number);
        return { namespace, key, cron, timeZone, identity, everyMs, sinceMs, firstDeclaredAtMs };
      });
    },
    newestRecords: async ({ after, keyPrefix, limit, namespace: only }) => {
      const values = [keepMs(), only, keyPrefix, after?.namespace ?? '', after?.key ?? '', limit];
      const found: { readonly namespace: string; readonly key: string; readonly records: Intent[] }[] = [];
      for (const row of await call('list_newest_ticks', values)) {
        const record = intentOf(row);
        if (found.length < Number(row[0]))
          found.push({ namespace: record.namespace, key: pastJob(record.key), records: [] });
        if (stateOf(row) !== 'expired') found.at(-1)?.records.push(record);
      }
      return found;
    },
    now: async () => Number((await ask(NOW))[0]?.[0]),
  };
}
