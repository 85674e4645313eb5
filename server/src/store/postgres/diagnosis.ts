import type { Cause, Symptom } from '../../core/diagnostics/symptom.js';
import { coverMs } from '../../core/storage/expiry-rule.js';
import { ONLY_ASYNCHRONOUS_STANDBYS, standbySymptom } from './asynchronous-standbys.js';
import type { Connection } from './connection/connection.js';
import { connectionError } from './connection/connection-error.js';
import { isPooled } from './connection/pooler-probe.js';
import { type DryRunResult, dryRun } from './dry-run.js';
import type { OpenPostgresStoreOptions } from './open-postgres-store.js';
import { OUTDATED_VIEW } from './schema/outdated-view.js';
import type { Row } from './sql-call.js';
import { findVacuumBlocker } from './vacuum-blocker.js';

const SUBJECT = 'postgres';
/** Lets the pause after a failover end once every server has confirmed its commits. Sets `options.commits`. */
const LOSSLESS = '--postgres-lossless-failover';
/** Lets that pause end without the servers that do not answer. Sets `options.trustsFailover`. */
const TRUSTED = '--postgres-trusted-failover';
const MAX_NAMED_SERVERS = 5;
const READ_SETTINGS = `select current_setting('full_page_writes'), current_setting('synchronous_standby_names'),
  current_setting('max_connections'), current_setting('is_superuser')`;
const READ_TIMEOUTS = `select (select setting from pg_settings where name = 'statement_timeout'),
  (select setting from pg_settings where name = 'lock_timeout'),
  (select setting from pg_settings where name = 'idle_session_timeout')`;
/** Returns by how many seconds the greatest token is ahead of the clock, if by more than one. Tokens count µs. */
const TOKEN_LEAD = `select ceil(seconds) from (
    select greatest((select max(token) from holdfast.leases), (select max(token) from holdfast.floors)) / 1e6
      - extract(epoch from clock_timestamp())
  ) lead(seconds) where seconds > 1`;
const PING = { text: 'select 1', values: [] };
/** Warning threshold for the round-trip time, which every grant and extension pays. */
const SLOW_MS = 100;
/** Warning threshold for the share of `max_connections` that is in use. */
const NEARLY_ALL = 0.9;
/** Remedies by SQLSTATE, for a database that refuses only new connections. */
const REFUSED_LOGINS: Readonly<Record<string, string>> = {
  '28000': 'let the role log in: check the user in --postgres-url, and pg_hba.conf',
  '28P01': "give the servers the role's current password",
  '53300': 'close other connections, or raise the connection limit',
};
const UNREACHABLE = /^E(CONNREFUSED|HOSTUNREACH|NETUNREACH|TIMEDOUT)$/;
const START = 'start the database, or repair the network';
/** A role's settings apply only to new sessions. */
const THEN_RESTART = 'then restart the servers one at a time';

/**
 * Finds the database problems that `holdfast doctor` reports, over a separate connection and without changing anything.
 * Never rejects.
 *
 * Several findings concern the pause: after a failover, nothing is granted until leases that the new primary may lack
 * have expired. The pause lasts for the TTL ceiling, the longest lease that any server may have granted.
 */
export async function diagnoseDatabase(options: Omit<OpenPostgresStoreOptions, 'events'>): Promise<readonly Symptom[]> {
  try {
    return await dryRun(options, async (connection, result) => [
      ...sequenceSymptoms(result),
      ...failoverSymptoms(result, options),
      ...longPauseSymptoms(result, options),
      ...(result.isViewOutdated ? [{ severity: 'warning', subject: SUBJECT, ...OUTDATED_VIEW } as const] : []),
      ...(result.hasSchema ? await findTokenLead(connection) : []),
      ...(await checkSettings(connection, options)),
    ]);
  } catch (error) {
    const { code = '', message } = connectionError(error);
    const remedy = REFUSED_LOGINS[code] ?? (UNREACHABLE.test(code) ? START : 'correct what the message names');
    const failedTo = code === '' ? 'grant' : 'connect';
    const finding = `cannot be used: ${message}`;
    return [{ severity: 'error', subject: SUBJECT, finding, remedy, preventsGrants: true, failedTo }];
  }
}

function sequenceSymptoms({ sequenceLag }: DryRunResult): readonly Symptom[] {
  return sequenceLag ? [{ severity: 'error', subject: SUBJECT, ...sequenceLag, preventsGrants: true }] : [];
}

async function findTokenLead(connection: Connection): Promise<readonly Symptom[]> {
  // The scan of a large table can exceed a `statement_timeout`, which has a finding of its own.
  const rows = await connection.ask({ text: TOKEN_LEAD, values: [] }).catch(() => []);
  return rows.map(([seconds]) => ({
    severity: 'warning',
    subject: SUBJECT,
    cause: 'tokens_ahead',
    finding: `fencing tokens are ${seconds} s ahead of the clock, so a restore or an asynchronous failover can lower one`,
    remedy: 'check the clock; until it has caught up, promote only a standby that has every commit',
  }));
}

/** The statement that unregisters stopped servers, and keeps the usual TTL ceiling. */
function lowerCeiling(maxTtlMs: number): string {
  return `select holdfast.lower_ceiling('${Math.ceil(maxTtlMs / 1_000)} s')`;
}

function failoverSymptoms(result: DryRunResult, options: Omit<OpenPostgresStoreOptions, 'events'>): readonly Symptom[] {
  const { split, unchecked, otherScopes, ceilingMs, runningLongestMs, lacksWalFunctions, hasLegacyServers } = result;
  const symptoms: Symptom[] = [];
  const add = (severity: Symptom['severity'], finding: string, remedy: string, cause?: Cause): void => {
    symptoms.push({ severity, subject: SUBJECT, finding, remedy, ...(cause && { cause }) });
  };
  // `split` describes several writable primaries. `unchecked` lists the hosts that this server cannot check.
  if (split !== undefined)
    add('error', split, 'stop the old primary; see HoldfastPostgresSplitBrain in docs/operations/runbook.md');
  for (const { host, problem } of unchecked) {
    add('warning', `a promotion of ${host} would go unnoticed (${problem})`, 'make it reachable');
  }
  if (otherScopes !== undefined) {
    const finding = `lock scope mismatch: this server uses ${options.scope}, others use ${otherScopes}`;
    add('error', finding, 'give all servers the same --postgres-scope and --postgres-lock-keys');
  }
  // The longest that a lease of this server can last: `--max-ttl` plus the allowance for clock error.
  const ownLongestMs = coverMs(options.maxTtlMs, options);
  if (runningLongestMs > ownLongestMs) {
    const finding = 'another server has a longer --max-ttl or clock margin, which sets the pause after a failover';
    add('warning', finding, 'give all servers the same values', 'longer_ttl');
  }
  if (ceilingMs > Math.max(ownLongestMs, runningLongestMs)) {
    const finding = `a failover pauses grants for over ${Math.floor(ceilingMs / 1_000)} s, more than --max-ttl needs`;
    add('warning', finding, 'see "The TTL ceiling" in docs/operations/postgres-failover.md');
  }
  if (lacksWalFunctions) {
    const finding = 'the WAL functions are unavailable, so every restart of the database pauses grants';
    add('note', finding, 'see "Without the WAL functions" in docs/operations/postgres-failover.md');
  }
  if (options.commits !== undefined && (lacksWalFunctions || hasLegacyServers)) {
    const cause = lacksWalFunctions ? 'without the WAL functions' : 'while a server of 0.2.0 or older is registered';
    const remedy = lacksWalFunctions
      ? 'see "A short pause" in docs/operations/postgres-failover.md'
      : `remove its registration: ${lowerCeiling(options.maxTtlMs)}`;
    add('warning', `${LOSSLESS} has no effect ${cause}`, remedy);
  }
  return symptoms;
}

/** Names the servers that keep the pause after a promotion from ending early, now or at the next failover. */
function longPauseSymptoms(
  { pauseLeftMs, ceilingMs, servers, unconfirmed }: DryRunResult,
  { commits, trustsFailover, maxTtlMs }: Omit<OpenPostgresStoreOptions, 'events'>,
): readonly Symptom[] {
  if (commits === undefined) return [];
  const warn = (ids: readonly string[], finding: string, remedy: string): readonly Symptom[] => {
    if (ids.length === 0) return [];
    const more = ids.length > MAX_NAMED_SERVERS ? ` and ${ids.length - MAX_NAMED_SERVERS} more` : '';
    const named = `${finding}: ${ids.slice(0, MAX_NAMED_SERVERS).join(', ')}${more}`;
    return [{ severity: 'warning', subject: SUBJECT, finding: named, remedy }];
  };
  if (pauseLeftMs > 0) {
    const remedy = 'wait: the pause ends when they confirm, or else when the leases that they may have granted expire';
    return warn(unconfirmed, 'the pause waits for servers that have not confirmed the promotion', remedy);
  }
  if (trustsFailover && servers.every((server) => server.trustsFailover)) return [];
  // A silent server is registered in the database, but has sent no heartbeat for 30 s. A strict one lacks `TRUSTED`.
  const silent = servers.filter(({ isSilent }) => isSilent).map(({ id }) => id);
  const strict = servers.filter((server) => trustsFailover && !server.trustsFailover && !server.isSilent);
  return [
    ...warn(
      silent,
      `a failover would pause grants for over ${Math.floor(ceilingMs / 1_000)} s, because silent servers are still registered`,
      `if they have stopped for good, run this before a switchover: ${lowerCeiling(maxTtlMs)}`,
    ),
    ...warn(
      strict.map(({ id }) => id),
      `${TRUSTED} has no effect while these servers lack it`,
      'give all servers the option',
    ),
  ];
}

async function checkSettings(
  connection: Connection,
  options: Omit<OpenPostgresStoreOptions, 'events'>,
): Promise<readonly Symptom[]> {
  const { callDeadlineMs: deadlineMs, clock, commits, direct, withoutFsync } = options;
  const symptoms: Symptom[] = [];
  const add = (severity: Symptom['severity'], finding: string, remedy: string, cause?: Cause): void => {
    symptoms.push({ severity, subject: SUBJECT, finding, remedy, ...(cause && { cause }) });
  };
  const askedAtMs = clock.nowMs();
  await connection.ask(PING);
  const tookMs = Math.round(clock.nowMs() - askedAtMs);
  if (tookMs > SLOW_MS)
    add('warning', `takes ${tookMs} ms to answer`, 'check its load and the network latency', 'slow');
  const [row = []] = await connection.ask({ text: READ_SETTINGS, values: [] });
  const [pages, synchronous, most, isSuperuser] = row;
  // Locks need no monitoring view, so one that is withheld costs only its own check.
  const readView = (text: string): Promise<readonly Row[]> =>
    connection.ask({ text, values: [] }).catch((error: unknown) => {
      const finding = `a check was skipped: ${connectionError(error).message}`;
      if (!symptoms.some((each) => each.finding === finding))
        add('note', finding, 'locks are not affected; for that check, let the role read the monitoring view');
      return [];
    });
  const [[statementMs, lockMs, idleMs] = []] = await readView(READ_TIMEOUTS);
  const asynchronous = await readView(ONLY_ASYNCHRONOUS_STANDBYS);
  const [[connections] = []] = await readView('select count(*) from pg_stat_activity');
  // A platform that makes writes durable by other means, such as Neon, has no torn pages either.
  if (pages === 'off' && !withoutFsync)
    add(
      'error',
      'has full_page_writes off: a crash may damage it',
      'turn it on, or add --postgres-without-fsync if the platform makes writes durable by other means',
    );
  if (asynchronous.length > 0) {
    const { severity, finding, remedy } = standbySymptom(SUBJECT, options);
    add(severity, `${finding}, and can give a lock two holders unless the old primary stops`, remedy);
  }
  // A standby that is required but absent has already failed the test write.
  if (commits !== undefined && synchronous === '') {
    const finding = `has no synchronous standby, although ${LOSSLESS} declares that a failover loses no commit`;
    add('warning', finding, 'set synchronous_standby_names, or remove the option');
  } else if (commits === undefined && synchronous !== '') {
    const conditions =
      'only a standby with every confirmed commit is ever promoted, and the old primary commits nothing afterwards';
    const remedy = `set ${LOSSLESS} if ${conditions}: see "A short pause" in docs/operations/postgres-failover.md`;
    add(
      'note',
      'has a synchronous standby, but every failover or switchover causes the full pause in granting',
      remedy,
    );
  }
  for (const [name, ms] of [
    ['statement_timeout', statementMs],
    ['lock_timeout', lockMs],
  ] as const) {
    if (Number(ms) > 0 && Number(ms) < deadlineMs)
      add(
        'warning',
        `has a ${name} of ${ms} ms: calls can fail before --postgres-deadline`,
        `alter role … set ${name} = 0, ${THEN_RESTART}`,
      );
  }
  if (Number(idleMs) > 0)
    add(
      'warning',
      `closes connections that are idle for ${idleMs} ms`,
      `alter role … set idle_session_timeout = 0, ${THEN_RESTART}`,
    );
  if (isSuperuser === 'on')
    add('warning', 'is used as a superuser', 'give the server a role of its own: docs/operations/postgres.md');
  if (Number(connections) > NEARLY_ALL * Number(most))
    add(
      'warning',
      `has ${connections} of ${most} connections in use`,
      'raise max_connections, or put a pooler in between',
    );
  if (direct === undefined && (await isPooled(connection))) {
    const remedy = 'add --postgres-direct-url, so that servers hear each other and detect deadlocks across servers';
    add('warning', 'is behind a pooler, so no other server can be heard or checked', remedy, 'pooler');
  }
  const blockers = await findVacuumBlocker(readView, SUBJECT);
  return [...symptoms, ...blockers];
}
