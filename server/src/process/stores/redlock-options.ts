import { readFileSync } from 'node:fs';
import { flagOf, type OptionName } from '../../config/options.js';
import type { RedlockConfig, ServerConfig } from '../../config/server-config.js';
import { errorCode } from '../../core/error-code.js';
import type { RedlockOptions } from '../../store/redlock/open-redlock-store.js';
import { EXIT, StartRefused } from '../exit-codes.js';
import { systemClock } from '../system-clock.js';
import { systemRandom } from '../system-random.js';

type TlsFiles = RedlockConfig['tls'];

/** Builds the options of the redlock store. Rejects with `StartRefused` when a TLS file cannot be read. */
export async function redlockOptions(
  store: RedlockConfig,
  { core }: ServerConfig,
  serverId: string,
): Promise<RedlockOptions> {
  const { nodes, group, clusterId, keyTemplate, windowMs, nodeDeadlineMs, foreignMaxTtlMs } = store;
  return {
    nodes,
    group: group && { ...group, tls: watchTls('redisSentinel', group.tls, store.tls) },
    clusterId,
    // The Redis key of a lock, with placeholders for its name and namespace.
    keyTemplate,
    // How far a fencing token's timestamp may be from the clock of a node that accepts the token.
    windowMs,
    nodeDeadlineMs,
    // The longest TTL of other lock libraries that share the keys.
    foreignMaxTtlMs,
    serverId,
    tls: watchTls('redis', store.tls),
    maxTtlMs: core.limits.maxTtlMs,
    clockRateDrift: core.clockRateDrift,
    clockMarginMs: core.clockMarginMs,
    clock: systemClock,
    random: systemRandom(),
  };
}

/** Reads the TLS files now, and again for each connection. `defaults` replace a missing CA or client certificate. */
function watchTls(prefix: 'redis' | 'redisSentinel', files: TlsFiles, defaults?: TlsFiles): RedlockOptions['tls'] {
  const read = (part: keyof TlsFiles, suffix: 'Ca' | 'Cert' | 'Key'): string | undefined =>
    readPem(`${prefix}${suffix}`, files[part]) ?? readPem(`redis${suffix}`, defaults?.[part]);
  const readAll = (): RedlockOptions['tls'] => ({
    ca: read('ca', 'Ca'),
    cert: read('cert', 'Cert'),
    key: read('key', 'Key'),
  });
  let tls = readAll();
  const reread = (): RedlockOptions['tls'] => {
    try {
      tls = readAll();
    } catch {
      // A file may be missing during rotation. The last contents stay in use, and `doctor` reports the file.
    }
    return tls;
  };
  return { ...tls, reread };
}

function readPem(name: OptionName, path: string | undefined): string | undefined {
  if (path === undefined) return undefined;
  let text: string;
  try {
    text = readFileSync(path, 'utf8');
  } catch (error) {
    throw refused(name, path, `cannot be read (${errorCode(error) ?? String(error)})`);
  }
  if (!text.includes('-----BEGIN ')) throw refused(name, path, 'is not PEM');
  return text;
}

function refused(name: OptionName, path: string, problem: string): StartRefused {
  return new StartRefused(`the file ${path} of ${flagOf(name)} ${problem}`, EXIT.configuration);
}
