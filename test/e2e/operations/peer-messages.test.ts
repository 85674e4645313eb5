import { type Client, connect, type Lease } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment, postgresFlags } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { startPgBouncer } from '#support/postgres/pgbouncer.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { addressOn, newLeaseDatabase, openStoreOn } from '#support/postgres/postgres-stores.js';
import { canGrant, type ServerProcess, startServer } from '#support/server-process.js';
import { storeListener } from '#support/stores/store-entries.js';
import { TcpProxy } from '#support/tcp-proxy.js';

describe('messages between servers', () => {
  const cleanups: (() => Promise<unknown>)[] = [];
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  });

  function owned<Part extends { stop(): Promise<unknown> }>(part: Part): Part {
    cleanups.push(() => part.stop());
    return part;
  }
  const newDatabase = async (): Promise<TestDatabase> => owned(await newLeaseDatabase(await sharedPostgres()));
  async function servePostgres({ name }: TestDatabase, port: number): Promise<ServerProcess> {
    const server = owned(await startServer({ args: postgresFlags(`postgres://holdfast@127.0.0.1:${port}/${name}`) }));
    await canGrant(server);
    return server;
  }

  /** Waits for the log event, and checks that the metric and `doctor` agree. */
  async function expectReport(server: ServerProcess, cause: string | undefined): Promise<void> {
    const wanted = cause === undefined ? 'peer_messages_restored' : 'peer_messages_lost';
    const line = await eventually(PATIENCE_MS, wanted, () => server.logs.find(({ event }) => event === wanted));
    const metrics = await (await fetch(server.metricsUrl ?? '')).text();
    expect(metrics).to.include(`\nholdfast_peer_messages_available ${cause === undefined ? 1 : 0}\n`);
    const { stdout } = await runHoldfast(['doctor'], { server: server.address });
    expect(stdout.includes('messages from other servers do not arrive'), stdout).to.equal(cause !== undefined);
    if (cause !== undefined) expect(line['cause']).to.include(cause);
  }

  it('arrive through a proxy that keeps the backend but hides its process id', async () => {
    const database = await newDatabase();
    const { port } = owned(await startPgBouncer(database.server, 20, 'session'));
    const [here, there] = await Promise.all([servePostgres(database, port), servePostgres(database, port)]);
    await using one = await connect(here.address);
    await using other = await connect(there.address);
    const [x, y] = [await one.acquire('x'), await other.acquire('y')];
    const ask = (client: Client, name: string, under: Lease): Promise<string> =>
      client.acquire(name, { under, waitMs: PATIENCE_MS }).then(
        () => 'granted',
        (error: Error) => under.release().then(() => error.name),
      );
    expect(await Promise.all([ask(one, 'y', x), ask(other, 'x', y)])).to.have.members(['granted', 'DeadlockError']);
    expect((await runHoldfast(['doctor'], { server: here.address })).stdout).to.not.include('pooler');
  });

  it('are reported as lost behind a transaction pooler', async () => {
    const database = await newDatabase();
    const { port } = owned(await startPgBouncer(database.server, 4));
    await expectReport(await servePostgres(database, port), '--postgres-direct-url');
  });

  it('are reported as lost while NOTIFY fails, and then recover', async () => {
    const database = await newDatabase();
    const server = await servePostgres(database, database.server.port);
    await database.client.query('revoke execute on function pg_notify from public');
    await expectReport(server, 'pg_notify');
    await database.client.query('grant execute on function pg_notify to public');
    await expectReport(server, undefined);
  });

  it('recover when the listening connection goes silent', async () => {
    const database = await newDatabase();
    const proxy = owned(await TcpProxy.start(`127.0.0.1:${database.server.port}`));
    const direct = addressOn(database, Number(proxy.address.split(':')[1]));
    const [listening, speaking] = await Promise.all([openStoreOn(database, { direct }), openStoreOn(database)]);
    cleanups.push(() => Promise.all([listening.close(), speaking.close()]));
    const heard: string[] = [];
    listening.listen(storeListener({ onMessage: (message) => void heard.push(message) }));
    for (const message of ['before', 'after']) {
      await eventually(PATIENCE_MS, `the message "${message}"`, () => {
        speaking.broadcast([message]);
        return heard.includes(message) || undefined;
      });
      proxy.deafen();
    }
  });

  it('are reported as lost while a quorum of Redis nodes does not deliver them, and then recover', async () => {
    const deployment = owned(await new Deployment({ store: 'redis' }).start());
    const server = await deployment.addServer();
    const allow = (rule: string) =>
      Promise.all(deployment.redises.slice(1).map(({ client }) => client.call('ACL', 'SETUSER', 'default', rule)));
    await allow('-publish');
    await expectReport(server, 'redis-2 did not deliver a test message');
    await allow('+publish');
    await expectReport(server, undefined);
  });
});
