import type { Row, SqlCall } from '../../../../server/src/store/postgres/sql-call.js';

const WITHOUT_EFFECT =
  /pg_stat_activity|idle_session_timeout|listen holdfast|count_commit\(\$1, 0|^(begin|rollback|select 1)$/;

/** Answers the probe of commits, and statements about the connection itself, which a `SqlEngine` cannot run. */
export function fixedAnswerTo({ text }: SqlCall, backendId: string): readonly Row[] | undefined {
  if (text === 'select pg_backend_pid()') return [[backendId]];
  return WITHOUT_EFFECT.test(text) ? [] : undefined;
}

/** Returns the payloads of a call that sends notifications. */
export function notificationsOf({ text, values }: SqlCall): readonly string[] | undefined {
  if (!text.startsWith('select pg_notify')) return undefined;
  const quoted = values[0]?.match(/"([^"\\]|\\.)*"/g) ?? [];
  return quoted.map((payload) => payload.slice(1, -1).replace(/\\(.)/g, '$1'));
}
