import type { JobStore } from '../../../idempotency/intent-store.js';
import { MAX_JOBS, MAX_JOBS_PER_IDENTITY } from '../../../jobs/job-entry.js';
import { callOf, type Row, type SqlCall } from '../sql-call.js';

const NOW: SqlCall = { text: 'select extract(epoch from clock_timestamp()) * 1000', values: [] };

/** Keeps the entries of jobs in `holdfast.jobs`. */
export function postgresJobs(ask: (call: SqlCall) => Promise<readonly Row[]>): JobStore {
  const call = (name: string, values: readonly (string | number)[]): Promise<readonly Row[]> =>
    ask(callOf(name, values.map(String)));
  return {
    declare: async ({ cron, everyMs, identity, key, namespace, sinceMs, timeZone }, lifeMs) => {
      const entry = [namespace, key, cron, timeZone, everyMs, sinceMs, identity];
      return (await call('declare_job', [...entry, lifeMs, MAX_JOBS, MAX_JOBS_PER_IDENTITY]))[0]?.[0] === 't';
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
    now: async () => Number((await ask(NOW))[0]?.[0]),
  };
}
