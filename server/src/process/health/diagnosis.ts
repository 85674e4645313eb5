import { flagOf } from '../../config/options.js';
import { unknownVariables } from '../../config/resolve.js';
import type { ServerConfig } from '../../config/server-config.js';
import { addressText, type Environment, isLoopback } from '../../config/values.js';
import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { StoreNodes } from '../../core/ports/index.js';
import type { ReloadStatus } from '../security/access.js';
import { selectStore } from '../stores/select-store.js';
import { systemClock } from '../system-clock.js';
import { storeSymptoms } from './store-symptoms.js';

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
const RENEW = 'renew the files; restart the server only if it has copies of them, as with systemd credentials';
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
  const examine = (): Promise<readonly Symptom[]> => selectStore(config).diagnose(isRunning);
  const symptoms = [
    ...(await (nodes === undefined ? examine() : storeSymptoms(config.store, nodes, examine))),
    ...ignoredVariables(environment),
    ...acceptedRisks(config),
    ...ownSymptoms(config, access),
  ];
  return symptoms.sort((one, other) => WORST_FIRST.indexOf(one.severity) - WORST_FIRST.indexOf(other.severity));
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

/** Reports the risks in the settings that the operator has accepted. The stores report those that they find. */
function acceptedRisks({ access, store }: ServerConfig): readonly Symptom[] {
  const symptoms: Symptom[] = [];
  if (access.lacksPermissions) {
    const finding =
      'not set, so every client may take any lock, read all results, revoke leases and administer the store';
    const remedy = 'write a permissions file; see docs/operations/security.md';
    symptoms.push({ severity: 'note', subject: flagOf('permissions'), finding, remedy });
  }
  if (store.kind === 'embedded' && store.isExposed && store.createsStore) {
    const finding = 'if the data directory is lost, the server starts empty, grants held locks and repeats payments';
    const remedy = 'keep the directory on a lasting volume, and remove the setting once the store exists';
    symptoms.push({ severity: 'note', subject: flagOf('createStore'), finding, remedy });
  }
  return symptoms;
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
  if (leftMs <= 0) add('error', flagOf('tlsCert'), 'the certificate has expired', RENEW);
  else if (leftMs < Math.min(EXPIRES_SOON_MS, EXPIRES_SOON_SHARE * (certificates?.lifetimeMs ?? 0))) {
    const left = leftMs < 2 * DAY_MS ? `${(leftMs / HOUR_MS).toFixed(1)} hours` : `${Math.floor(leftMs / DAY_MS)} days`;
    const finding = `the certificate expires in ${left}`;
    add('warning', flagOf('tlsCert'), finding, RENEW);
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
      'set an address, and load alerts.yml into Prometheus',
    );
  }
  if (core.longHeldMs === undefined) {
    add('note', flagOf('longHeld'), 'long-held leases are not reported', 'set it above the longest expected hold time');
  }
  return symptoms;
}
