import { flagOf } from '../../config/options.js';
import type { ServerConfig } from '../../config/server-config.js';
import type { Symptom } from '../../core/diagnostics/symptom.js';

/**
 * Reports each connection string with `sslmode=verify-ca` and no CA file. That mode checks no host name, and Node.js
 * trusts the public authorities by default, so anyone can get a certificate that passes.
 */
export function unverifiedDatabases({ intents, store }: ServerConfig): readonly Symptom[] {
  const postgres = store.kind === 'postgres' ? store : undefined;
  const settings = [
    ['postgresUrl', postgres?.database],
    ['postgresDirectUrl', postgres?.direct],
    ['intentsUrl', intents.database],
  ] as const;
  return settings
    .filter(([, setting]) => setting?.tls.mode === 'verify-ca' && setting.tls.ca === undefined)
    .map(([option]) => ({
      severity: 'warning',
      subject: flagOf(option),
      finding: 'sslmode=verify-ca without sslrootcert accepts any public certificate, for any host name',
      remedy: "set sslrootcert to the database's own CA, or use sslmode=verify-full",
    }));
}
