import { randomUUID } from 'node:crypto';
import { uptime } from 'node:os';
import { systemClock } from '../../../server/src/process/system-clock.js';
import { systemRandom } from '../../../server/src/process/system-random.js';
import type { AdvisoryStore } from '../../../server/src/store/postgres/advisory/advisory-store.js';
import {
  type OpenAdvisoryStoreOptions,
  openAdvisoryStore,
} from '../../../server/src/store/postgres/advisory/open-advisory-store.js';
import type { PostgresAddress } from '../../../server/src/store/postgres/connection/address.js';
import {
  type OpenPostgresIntentsOptions,
  openPostgresIntents,
} from '../../../server/src/store/postgres/intents/open-postgres-intents.js';
import type { PostgresIntents } from '../../../server/src/store/postgres/intents/postgres-intents.js';
import {
  type OpenPostgresStoreOptions,
  openPostgresStore,
} from '../../../server/src/store/postgres/open-postgres-store.js';
import type { PostgresStore } from '../../../server/src/store/postgres/postgres-store.js';
import { MIGRATIONS, sqlOf } from '../../../server/src/store/postgres/schema/migrations.js';
import { eventually, PATIENCE_MS } from '../deadline.js';
import { blocksOf, pageText } from '../markdown-blocks.js';
import { type PostgresServer, TestDatabase } from './postgres-server.js';

export type StoreChanges = Partial<OpenPostgresStoreOptions> & {
  /** Port of a pooler in front of the database. */
  readonly port?: number;
};

/** Creates a database with the store schema and a role that has only the documented privileges. */
export async function newLeaseDatabase(server: PostgresServer): Promise<TestDatabase> {
  const { name, client } = await server.newDatabase();
  await client.query(sqlOf(MIGRATIONS));
  const privileges = blocksOf('', pageText('docs/operations/postgres.md')).find(({ text }) =>
    text.includes('create role'),
  );
  const { rowCount } = await client.query(`select from pg_roles where rolname = 'holdfast'`);
  await client.query((privileges?.text ?? '').replace(/^create role.*$/m, (role) => (rowCount === 0 ? role : '')));
  return new TestDatabase(server, name, client, 'holdfast');
}

/** Opens a store on a test database and waits until it is connected. */
export async function openStoreOn(database: TestDatabase, changes: StoreChanges = {}): Promise<PostgresStore> {
  const { port, ...others } = changes;
  const store = openPostgresStore({ ...defaults(database.url), address: addressOn(database, port), ...others });
  await eventually(PATIENCE_MS, 'a connection', () => (store.nodes.report()[0]?.version === '' ? undefined : true));
  return store;
}

export type AdvisoryChanges = StoreChanges & Partial<Pick<OpenAdvisoryStoreOptions, 'lockKeys'>>;

/** Starts a store that takes an advisory lock for every lease. */
export function startAdvisoryOn(database: TestDatabase, changes: AdvisoryChanges = {}): AdvisoryStore {
  const { port, ...others } = changes;
  const address = addressOn(database, port);
  return openAdvisoryStore({
    ...defaults(database.url),
    scope: 'advisory/registry',
    lockKeys: 'registry',
    address,
    ...others,
  });
}

export async function openAdvisoryOn(database: TestDatabase, changes: AdvisoryChanges = {}): Promise<AdvisoryStore> {
  const store = startAdvisoryOn(database, changes);
  await eventually(PATIENCE_MS, 'a connection', () => (store.isReady ? true : undefined));
  return store;
}

/** Opens an intent store on a test database. */
export function openIntentsOn(
  database: TestDatabase,
  changes: Partial<OpenPostgresIntentsOptions> = {},
): PostgresIntents {
  return openPostgresIntents({
    ...defaults(database.url),
    address: addressOn(database),
    keepMs: 3_600_000,
    ...changes,
  });
}

/** Returns the address that servers use for a test database. */
export function addressOn({ server, name, user }: TestDatabase, port = server.port): PostgresAddress {
  const tls = { mode: 'disable', ca: undefined, cert: undefined, key: undefined } as const;
  return { hosts: [{ host: '127.0.0.1', port }], user, password: undefined, database: name, tls };
}

/** Default store options for tests, without the address. */
export function defaults(shown: string): Omit<OpenPostgresStoreOptions, 'address'> {
  return {
    shown,
    scope: 'row',
    direct: undefined,
    connections: 4,
    callDeadlineMs: 5_000,
    maxTtlMs: 60_000,
    clockRateDrift: 0.01,
    clockMarginMs: 5,
    serverId: randomUUID(),
    clock: systemClock,
    random: systemRandom(),
    sinceBootMs: () => uptime() * 1_000,
    // Most test databases run with fsync off.
    withoutFsync: true,
    migrates: false,
    events: { up: () => undefined, down: () => undefined, paused: () => undefined, unfit: unexpected },
  };
}

function unexpected(reason: string): never {
  throw new Error(reason);
}
