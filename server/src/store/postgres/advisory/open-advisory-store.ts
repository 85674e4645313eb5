import { coverMs } from '../../../core/storage/expiry-rule.js';
import { refusePooler } from '../connection/pooler-probe.js';
import { checkRequirements, UnusableDatabaseError } from '../connection/requirements.js';
import { type OpenPostgresStoreOptions, openPostgresStore } from '../open-postgres-store.js';
import { AdvisoryStore } from './advisory-store.js';
import type { LockKeyKind } from './lock-key.js';
import { SessionLocks } from './session-locks.js';

export interface OpenAdvisoryStoreOptions extends OpenPostgresStoreOptions {
  readonly lockKeys: LockKeyKind;
}

/**
 * Opens a store that keeps each lease as a row (`rows`) and also holds a PostgreSQL advisory lock for it (`locks`).
 * Returns immediately and connects in the background.
 *
 * Advisory locks belong to one database session, so `locks` has its own connection, which must reach the current
 * primary without a transaction pooler. Only `registry` lock keys include the namespace. The other kinds hash the name
 * alone, so the store then serves only the namespace `default`.
 */
export function openAdvisoryStore(options: OpenAdvisoryStoreOptions): AdvisoryStore {
  const { direct, lockKeys: keys, callDeadlineMs: deadlineMs, clock, random } = options;
  const address = direct ?? options.address;
  const lockFault = (): string | undefined =>
    locks.isConnected ? undefined : `advisory locks unavailable: ${locks.fault?.message ?? 'connecting'}`;
  const rows = openPostgresStore({ ...options, lockFault });
  const locks = new SessionLocks({
    address,
    deadlineMs,
    clock,
    random,
    keys,
    primaries: rows.primaries,
    longestMs: coverMs(options.maxTtlMs, options),
    verify: async (connection) => {
      const facts = await checkRequirements(connection, options);
      await refusePooler(connection, { ...connection.options }).catch((error: unknown) => {
        // Other errors, such as an outage or too many connections, are transient and retried.
        if (error instanceof UnusableDatabaseError) options.events.unfit(error.message);
        throw error;
      });
      await rows.primaries.admit(connection);
      connection.usesPreparedStatements = true;
      return facts;
    },
    lost: (resources) => store.lost(resources),
  });
  const onlyNamespace = keys === 'registry' ? undefined : 'default';
  const store = new AdvisoryStore(rows, locks, { ...options, onlyNamespace });
  return store;
}
