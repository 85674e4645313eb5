import { connect, type Lease } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { postgresFlags } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { PostgresServer } from '#support/postgres/postgres-server.js';
import { canGrant, type ServerProcess, startServer } from '#support/server-process.js';

describe('servers during a PostgreSQL failover', () => {
  const cleanups: (() => Promise<unknown>)[] = [];
  let old: PostgresServer;

  beforeEach(async () => {
    old = await PostgresServer.start({ settings: ['wal_keep_size=64MB'] });
    cleanups.push(() => old.stop());
    await sql(old, 'create database app', 'postgres');
  });
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
  });

  async function sql(host: PostgresServer, text: string, database = 'app'): Promise<readonly unknown[]> {
    const client = await host.client(database);
    return (await client.query(text).finally(() => client.end())).rows;
  }

  async function startStandby(): Promise<PostgresServer> {
    const standby = await old.startStandby();
    cleanups.push(() => standby.stop());
    return standby;
  }

  async function serve(hosts: readonly PostgresServer[], ttl = '2s', ...flags: readonly string[]) {
    const url = `postgres://postgres@${hosts.map(({ port }) => `127.0.0.1:${port}`).join()}/app`;
    const server = await startServer({
      args: [...postgresFlags(url), '--max-ttl', ttl, '--default-ttl', ttl, ...flags],
    });
    cleanups.push(() => server.kill());
    await server.logged(({ event }) => event === 'node_up');
    const client = await connect(server.address);
    cleanups.push(() => client.close());
    const acquire = (name: string, waitMs = PATIENCE_MS): Promise<Lease> => client.acquire(name, { waitMs });
    const refuses = (reason: string): Promise<unknown> =>
      eventually(PATIENCE_MS, `the refusal "${reason}"`, async () => {
        const answer = await client.tryAcquire('probe').then((lease) => lease?.release(), String);
        return String(answer).includes(reason) || undefined;
      });
    return { server, client, acquire, refuses };
  }

  const metrics = async ({ metricsUrl = '' }: ServerProcess): Promise<string> => (await fetch(metricsUrl)).text();
  const replicated = (standby: PostgresServer): Promise<unknown> =>
    eventually(PATIENCE_MS, 'the schema on the standby', () =>
      sql(standby, 'select from holdfast.servers').then(
        ([row]) => row,
        () => undefined,
      ),
    );

  it('leave a primary that is still running when its standby is promoted, and report it (S1, S2)', async () => {
    const standby = await startStandby();
    const a = await serve([old, standby]);
    await replicated(standby);
    await sql(standby, `alter system set primary_conninfo = ''`);
    await sql(standby, 'select pg_reload_conf()');
    await eventually(PATIENCE_MS, 'the end of replication', async () => {
      return (await sql(old, 'select from pg_stat_replication')).length === 0 || undefined;
    });
    const first = await a.acquire('job');
    const { token } = first;

    await standby.promote();
    const second = await (await serve([standby, old])).acquire('job');
    expect(first.state).to.equal('lost');
    expect(second.token > token).to.equal(true);
    expect(await a.client.tryAcquire('job')).to.equal(undefined);

    await a.server.logged(({ event }) => event === 'postgres_split_brain');
    expect(await metrics(a.server)).to.include('\nholdfast_postgres_split_brain 1\n');
    const doctor = await runHoldfast(['doctor'], { server: a.server.address });
    expect(doctor.stdout).to.include(`127.0.0.1:${old.port} (superseded)`);
    expect(doctor.code, 'the server still grants').to.equal(0);

    // A host that hangs clears the alert and does not stop grants.
    old.pause();
    cleanups.push(async () => old.resume());
    await eventually(PATIENCE_MS, 'the end of the alert', async () => {
      await (await a.acquire('other')).release();
      return (await metrics(a.server)).includes('\nholdfast_postgres_split_brain 0\n') || undefined;
    });
    second.assertHeld();
  });

  it('are ready during the pause after a promotion, and report that nothing is granted', async () => {
    const standby = await startStandby();
    const { server, acquire } = await serve([old, standby], '60s', '--http-listen', '127.0.0.1:0');
    const answers = (status: number): Promise<true> =>
      eventually(PATIENCE_MS, `status ${status} from /readyz`, async () => {
        return (await fetch(`${server.httpUrl}/readyz`)).status === status || undefined;
      });
    const lease = await acquire('job');
    await answers(200);
    await eventually(PATIENCE_MS, 'the lease on the standby', () =>
      sql(standby, 'select from holdfast.leases').then(
        ([row]) => row,
        () => undefined,
      ),
    );
    await old.halt();
    await answers(503);

    await standby.promote();
    await answers(200);
    await eventually(PATIENCE_MS, 'an extension', () =>
      lease.extend().then(
        () => true,
        () => undefined,
      ),
    );
    expect(await metrics(server)).to.include('\nholdfast_store_available 0\n');
    const doctor = await runHoldfast(['doctor'], { server: server.address });
    expect(doctor.stdout).to.include('database failover: nothing is granted for another');
    expect(server.logs.filter(({ event }) => event === 'postgres_failover')).to.have.length(1);
    expect(doctor.code).to.not.equal(0);
  });

  it('return to an old primary only when an operator accepts it (S1)', async () => {
    const standby = await startStandby();
    const [a, b] = await Promise.all([serve([old, standby]), serve([old, standby])]);
    await replicated(standby);
    await old.halt();
    await standby.promote();
    const first = await a.acquire('job');

    await old.start();
    await sql(standby, `select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'holdfast'`);
    await b.acquire('other');
    expect(await b.client.tryAcquire('job')).to.equal(undefined);

    await standby.halt();
    await b.refuses('superseded primary');
    // The client's own timer, which knows no cause, can beat the server's answer.
    await eventually(PATIENCE_MS, 'a timeout that names the cause', async () => {
      const error = await b.acquire('free', 300).then(() => expect.fail('granted'), String);
      return /^UnavailableError.*was not granted.*superseded primary/.test(error) || undefined;
    });
    expect(await runHoldfast(['doctor'], { server: b.server.address })).to.include({ code: 69 });
    expect(await sql(old, 'select from holdfast.leases')).to.deep.equal([]);

    await sql(old, 'select holdfast.accept_restore()');
    await b.refuses('nothing is granted for another');
    await b.acquire('job');
    expect(first.state).to.equal('lost');
  });

  it('pause for the longest TTL of any server when an empty database takes over (S1)', async () => {
    const a = await serve([old], '60s');
    const b = await serve([old]);
    const first = await a.acquire('job');
    a.server.signal('SIGSTOP');
    cleanups.push(async () => a.server.signal('SIGCONT'));
    await sql(old, 'drop database app with (force)', 'postgres');
    await sql(old, 'create database app', 'postgres');
    const { leftMs } = await b.server.logged(({ event }) => event === 'node_quarantined');
    expect(leftMs).to.be.above(60_000);
    expect(await b.client.tryAcquire('job').catch(String)).to.include(
      'restore or clock jump: nothing is granted for another',
    );
    expect(b.server.logs.map(({ event }) => event)).to.not.include('postgres_failover');
    expect(await b.client.holders('job'), 'the documented limit of reads during a pause').to.deep.equal([]);
    first.assertHeld();
  });

  it('never report a free lock as held during an outage, also while the client reconnects', async () => {
    const { client, server, refuses } = await serve([old]);
    await canGrant(server);
    await sql(old, 'drop database app with (force)', 'postgres');
    await refuses('does not exist');
    // The server advises the client to move, which it does at least every 3 s.
    for (const endMs = performance.now() + 4_000; performance.now() < endMs;) {
      const codes = await Promise.all([1, 2].map(() => client.tryAcquire('job').catch(({ code }) => code)));
      expect(codes).to.deep.equal(['UNAVAILABLE', 'UNAVAILABLE']);
    }
  });

  it('use neither of two standbys that were promoted to the same timeline (S1)', async () => {
    const [one, other] = [await startStandby(), await startStandby()];
    const a = await serve([old, one, other]);
    await canGrant(a.server);
    await Promise.all([replicated(one), replicated(other)]);
    await old.halt();
    await Promise.all([one.promote(), other.promote()]);
    await a.refuses('stop the wrong one');
    await sql(other, 'select holdfast.accept_restore()');
    await a.refuses('nothing is granted for another');
  });
});
