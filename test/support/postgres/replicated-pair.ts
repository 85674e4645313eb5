import { connect } from '@holdfast/client';
import { CommitCounter } from '../../../server/src/store/postgres/failover/commit-counter.js';
import { eventually, PATIENCE_MS } from '../deadline.js';
import { postgresFlags } from '../deployment.js';
import { canGrant, startServer } from '../server-process.js';
import { StoreOperations } from '../stores/store-operations.js';
import { PostgresServer, type TestDatabase } from './postgres-server.js';
import { addressOn, newLeaseDatabase, openStoreOn, type StoreChanges } from './postgres-stores.js';

export const LOSSLESS = '--postgres-lossless-failover';
/** The whole pause outlasts every test, so a grant after a promotion proves that it has ended early. */
const MAX_TTL_MS = 600_000;

interface Pair {
  readonly old: PostgresServer;
  readonly standby: PostgresServer;
  readonly database: TestDatabase;
}

/** Gives each test of a suite a primary with a synchronous standby, and returns the steps that use them. */
export function useReplicatedPair() {
  const cleanups: (() => unknown)[] = [];
  const pair = {} as Pair;

  beforeEach(async () => {
    const old = await PostgresServer.start({ settings: ['wal_keep_size=64MB'] });
    cleanups.push(() => old.stop());
    const database = await newLeaseDatabase(old);
    cleanups.push(() => database.client.end());
    const standby = await old.startStandby();
    cleanups.push(() => standby.stop());
    Object.assign(pair, { old, standby, database });
    await configure(old, 'synchronous_standby_names', '*');
    await until(old, `select from pg_stat_replication where sync_state = 'sync'`);
  });
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  });

  async function sql(host: PostgresServer, text: string) {
    const client = await host.client(pair.database.name);
    return (await client.query(text).finally(() => client.end())).rows;
  }

  const until = (host: PostgresServer, query: string) =>
    eventually(PATIENCE_MS, query, async () => (await sql(host, query))[0]);

  async function configure(host: PostgresServer, name: string, value: string): Promise<void> {
    await sql(host, `alter system set ${name} = '${value}'`);
    await sql(host, 'select pg_reload_conf()');
  }

  async function cutReplication(): Promise<void> {
    await configure(pair.standby, 'primary_conninfo', '');
    await until(pair.old, 'select where not exists (select from pg_stat_replication)');
  }

  function flags(): readonly string[] {
    const url = `postgres://holdfast@127.0.0.1:${pair.old.port},127.0.0.1:${pair.standby.port}/${pair.database.name}`;
    return [...postgresFlags(url), '--max-ttl', `${MAX_TTL_MS}ms`, '--default-ttl', '2m'];
  }

  async function serve(start = startServer, args = [LOSSLESS]) {
    const server = await start({ args: [...flags(), ...args] });
    cleanups.push(() => server.kill());
    await canGrant(server);
    const client = await connect(server.address);
    cleanups.push(() => client.close());
    return { server, client };
  }

  async function openStore(changes: StoreChanges = {}): Promise<StoreOperations> {
    const hosts = [pair.old, pair.standby].map(({ port }) => ({ host: '127.0.0.1', port }));
    const own = { serverId: 'a', commits: new CommitCounter('a'), address: { ...addressOn(pair.database), hosts } };
    const store = await openStoreOn(pair.database, { ...own, maxTtlMs: MAX_TTL_MS, ...changes });
    cleanups.push(() => store.close());
    return new StoreOperations(() => store);
  }

  /** Waits until the promotion has been struck from the record, after which nothing ends the pause early. */
  async function expectWholePause(): Promise<void> {
    const whole = `resumes_at > now() + interval '5 min' and not exists (select from holdfast.promotion)`;
    await until(pair.standby, `select from holdfast.state where ${whole}`);
  }

  return { pair, cleanups, sql, until, configure, cutReplication, flags, serve, openStore, expectWholePause };
}
