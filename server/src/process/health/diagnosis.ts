import { flagOf } from '../../config/options.js';
import { unknownVariables } from '../../config/resolve.js';
import type { ServerConfig } from '../../config/server-config.js';
import { addressText, type Environment, isLoopback } from '../../config/values.js';
import { grantProblem } from '../../core/diagnostics/grant-problem.js';
import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { StoreNodes } from '../../core/ports/index.js';
import type { CommitStall } from '../../core/ports/nodes.js';
import type { ReloadStatus } from '../security/access.js';
import { selectStore } from '../stores/select-store.js';
import { systemClock } from '../system-clock.js';
import { unverifiedDatabases } from './unverified-databases.js';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const EXPIRES_SOON_MS = 14 * DAY_MS;
/** A short-lived certificate is overdue for renewal when less than this share of its lifetime remains. */
const EXPIRES_SOON_SHARE = 0.2;
const LONG_TTL_MS = 5 * 60_000;
/** How a long `--max-ttl` can stop all grants, by store. */
const LONG_TTL_PAUSES: Readonly<Record<ServerConfig['store']['kind'], string>> = {
  embedded: '',
  postgres: ', and a failover or restore can pause all grants for as long',
  redlock: ', and all grants pause for as long if most nodes lose their data',
};
/** A clock offset above this share of `--redis-window` triggers a warning. */
const CLOCK_WARNING_SHARE = 0.2;
const WORST_FIRST: readonly Symptom['severity'][] = ['error', 'warning', 'note'];

/** The state of the certificate, token and permission files. */
interface AccessFacts {
  readonly certificates: { readonly notAfterMs: number; readonly lifetimeMs: number } | undefined;
  readonly reloads: readonly ReloadStatus[];
  /** Identities in the permissions file that no token has. */
  readonly unknownNames: readonly string[];
}

/**
 * Checks the store and this server's settings for `holdfast doctor` and `--check`. Returns the findings (symptoms), the
 * most severe first.
 */
export async function diagnose(
  config: ServerConfig,
  access: AccessFacts,
  nodes: StoreNodes | undefined,
  { isRunning = true, environment = {} }: { readonly isRunning?: boolean; readonly environment?: Environment } = {},
): Promise<readonly Symptom[]> {
  const slowness = slownessSymptoms(nodes);
  // The store's own diagnosis makes a commit and many round trips, so it would not finish in time.
  const isTooSlow = slowness.length > 0 || commitStallOf(nodes) !== undefined;
  const symptoms = [
    ...(isTooSlow ? slowness : await selectStore(config).diagnose(isRunning)),
    ...nodeSymptoms(config, nodes),
    ...ignoredVariables(environment),
    ...missingPermissions(config),
    ...unverifiedDatabases(config),
    ...ownSymptoms(config, access),
  ];
  return symptoms.sort((one, other) => WORST_FIRST.indexOf(one.severity) - WORST_FIRST.indexOf(other.severity));
}

function slownessSymptoms(nodes: StoreNodes | undefined): readonly Symptom[] {
  return (nodes?.report() ?? []).flatMap(({ id, slowCommitMs }) => {
    if (slowCommitMs === undefined) return [];
    const finding = `takes ${slowCommitMs} ms to answer, which is too slow for its other checks`;
    return { severity: 'warning', subject: id, finding, remedy: 'check its load, the pooler and the network' };
  });
}

/** Returns the stall of a node that is connected but completes no commit in time, if there is such a node. */
function commitStallOf(nodes: StoreNodes | undefined): CommitStall | undefined {
  return nodes?.report().find(({ commitStall }) => commitStall !== undefined)?.commitStall;
}

function remedyFor(stall: CommitStall | undefined): string {
  if (stall === undefined) return 'see holdfast ls --nodes';
  return stall.waitsFor?.includes('standby')
    ? 'restore the standby, or let the failover tool choose another; the database itself is running'
    : 'the database is running: check its disk, its locks and its synchronous standbys';
}

function quarantineAdvice(store: ServerConfig['store']): string {
  if (store.kind === 'postgres') return 'wait; see docs/operations/postgres-failover.md';
  const isGroup = store.kind === 'redlock' && store.group !== undefined;
  return isGroup
    ? 'wait; see docs/operations/redis-sentinel.md'
    : 'see docs/operations/runbook.md#holdfastnodequarantined';
}

/** Reports node problems that the running store has observed. */
function nodeSymptoms({ store }: ServerConfig, nodes: StoreNodes | undefined): readonly Symptom[] {
  if (nodes === undefined) return [];
  const blockingReason = grantProblem(nodes);
  const remedy = remedyFor(commitStallOf(nodes));
  // Only Redis nodes have a limit on their clock offset, `--redis-window`.
  const windowMs = store.kind === 'redlock' ? store.windowMs : Number.POSITIVE_INFINITY;
  return [
    ...(blockingReason === undefined
      ? []
      : [
          {
            severity: 'error',
            subject: 'store',
            finding: `grants nothing: ${blockingReason}`,
            remedy,
            preventsGrants: true,
          } as const,
        ]),
    ...nodes.report().flatMap(({ id, state, detail, clockOffsetMs = 0 }): readonly Symptom[] => {
      const symptoms: Symptom[] = [];
      // A quarantined node may have lost data, and does not vote until the leases that it had have expired.
      if (state === 'quarantined') {
        symptoms.push({ severity: 'warning', subject: id, finding: detail, remedy: quarantineAdvice(store) });
      }
      if (Math.abs(clockOffsetMs) > CLOCK_WARNING_SHARE * windowMs) {
        const finding = `its clock is ${Math.round(clockOffsetMs)} ms away from the others`;
        symptoms.push({ severity: 'warning', subject: id, finding, remedy: 'synchronise it' });
      }
      return symptoms;
    }),
  ];
}

/** Reports misspelt variables. The server ignores them, which can leave a protection turned off. */
function ignoredVariables(environment: Environment): readonly Symptom[] {
  return unknownVariables(environment).map((subject) => ({
    severity: 'warning',
    subject,
    finding: 'unknown variable, which the server ignores',
    remedy: 'correct or remove it; holdfast-server --help lists the variables',
  }));
}

/** Reports a server that tells its clients apart, but allows each of them everything. */
function missingPermissions({ access: { jwt, permissions, tls, tokens } }: ServerConfig): readonly Symptom[] {
  const hasIdentities = tokens !== undefined || jwt !== undefined || tls?.clientNames === true;
  if (!hasIdentities || permissions !== undefined) return [];
  const finding = 'not set, so every identity may take any lock, revoke leases and administer the store';
  const remedy = 'write a permissions file; see docs/operations/security.md';
  return [{ severity: 'warning', subject: flagOf('permissions'), finding, remedy }];
}

/** Reports expiring certificates, failed reloads, and settings that are valid but probably unintended. */
function ownSymptoms(
  { access: { missing }, core, listen, metricsListen, store }: ServerConfig,
  { certificates, reloads, unknownNames }: AccessFacts,
): readonly Symptom[] {
  const symptoms: Symptom[] = [];
  const add = (severity: Symptom['severity'], subject: string, finding: string, remedy: string): void => {
    symptoms.push({ severity, subject, finding, remedy });
  };
  // `missing` lists the protections that are not configured: encryption, identity or both.
  if (!isLoopback(listen) && missing.length > 0) {
    const finding = `anyone who can reach ${addressText(listen)} has full access, because there is no ${missing.join(' and no ')}`;
    add('warning', flagOf('listen'), finding, 'see docs/operations/security.md');
  }
  const leftMs = certificates === undefined ? Number.POSITIVE_INFINITY : certificates.notAfterMs - systemClock.wallMs();
  if (leftMs <= 0)
    add('error', flagOf('tlsCert'), 'the certificate has expired', 'renew the files; no restart is needed');
  else if (leftMs < Math.min(EXPIRES_SOON_MS, EXPIRES_SOON_SHARE * (certificates?.lifetimeMs ?? 0))) {
    const left = leftMs < 2 * DAY_MS ? `${(leftMs / HOUR_MS).toFixed(1)} hours` : `${Math.floor(leftMs / DAY_MS)} days`;
    const finding = `the certificate expires in ${left}`;
    add('warning', flagOf('tlsCert'), finding, 'renew the files; no restart is needed');
  }
  for (const { flag, problem } of reloads) {
    if (problem === undefined) continue;
    add('error', flag, `reload failed: ${problem}`, 'fix it; until then the last valid version stays in force');
  }
  for (const name of unknownNames) {
    add(
      'warning',
      flagOf('permissions'),
      `no access token has the name ${name}`,
      'correct it there, or in the token file',
    );
  }
  const { maxTtlMs } = core.limits;
  if (maxTtlMs > LONG_TTL_MS) {
    const minutes = Math.round(maxTtlMs / 60_000);
    const finding = `a crashed client can block a resource for ${minutes} minutes${LONG_TTL_PAUSES[store.kind]}`;
    add('note', flagOf('maxTtl'), finding, 'lower it: leases are extended for as long as they are held');
  }
  if (metricsListen === undefined) {
    add(
      'note',
      flagOf('metricsListen'),
      'without metrics no alert can fire',
      'turn them on: ops/prometheus/alerts.yml',
    );
  }
  if (core.longHeldMs === undefined) {
    add('note', flagOf('longHeld'), 'long-held leases are not reported', 'set it above the longest expected hold time');
  }
  return symptoms;
}
