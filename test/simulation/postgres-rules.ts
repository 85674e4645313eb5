import { type SqlEdit, SqlEngine } from '#support/postgres/virtual/sql-engine.js';

/**
 * A new primary allows 3 s for the old one to fall out of use. Every simulated lease would end in that time, which
 * would hide the other rules of a failover. Here the old primary stops at once, so the allowance can be short.
 */
const SHORT_DETECTION: SqlEdit = [/interval '3 s'/g, `interval '10 ms'`];

/** The edit of the SQL that disables each rule. */
const WITHOUT = {
  'check the holder': [/and l\.expires_at <= holdfast\.checked_time\(\)/g, ''],
  'flush before granting': [/'synchronous_commit', 'on'/g, `'synchronous_commit', 'off'`],
  'pause after a failover': [/ \+ ceiling_ms \* interval '1 ms'/g, ''],
  'refuse a retired key': [/r\.until > clock_timestamp\(\)/g, 'false'],
} satisfies Record<string, SqlEdit>;

/** A rule that a control run leaves out. */
export type DatabaseRule = keyof typeof WITHOUT;

const engines = new Map<string, Promise<SqlEngine>>();

/** Returns an engine whose SQL lacks these rules. It lasts as long as the process. */
export function engineWithout(rules: readonly DatabaseRule[]): Promise<SqlEngine> {
  const engine = engines.get(rules.join()) ?? SqlEngine.start([SHORT_DETECTION, ...rules.map((rule) => WITHOUT[rule])]);
  engines.set(rules.join(), engine);
  return engine;
}
