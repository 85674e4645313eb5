import { execFile } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import type { PostgresServer } from '#support/postgres/postgres-server.js';
import { postgresPrograms } from '#support/postgres/provide-postgres.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

const HOUR = 3_600_000;
const HTTP = ['--http-listen', '127.0.0.1:0'];
const catchUp = { withinMs: 24 * HOUR, since: new Date(0) };

async function holdfast({ address }: ServerProcess, ...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runHoldfast(args, { server: address });
  expect(code, stderr).to.equal(0);
  return stdout;
}

/** Returns the name and the state from each row of `holdfast jobs`. */
async function statesAt(server: ServerProcess): Promise<readonly string[]> {
  const rows = (await holdfast(server, 'jobs')).trim().split('\n').slice(1);
  return rows.map((row) => row.split(/ +/, 2).join(' '));
}

async function declare({ httpUrl }: ServerProcess, name: string): Promise<void> {
  const answer = await fetch(`${httpUrl}/holdfast.v1.ScheduleService/DeclareJob`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ name, everyMs: HOUR }),
  });
  expect(await answer.json()).to.deep.equal({ watched: true });
}

async function runTick({ address }: ServerProcess, name: string, agoMs = 0, work: () => unknown = String) {
  await using client = await connect(address);
  expect(await client.runScheduled(name, { at: new Date(Date.now() - agoMs), catchUp }, work)).to.include({
    ran: true,
  });
}

async function sql(host: PostgresServer, text: string, database?: string): Promise<readonly unknown[]> {
  const client = await host.client(database);
  return (await client.query(text).finally(() => client.end())).rows;
}

describe('the states of jobs', () => {
  let deployment: Deployment;
  let primary: PostgresServer;

  beforeEach(async () => {
    const postgres = { settings: ['wal_keep_size=64MB'] };
    deployment = await new Deployment({ store: 'postgres', postgres, args: HTTP }).start();
    primary = deployment.postgres;
  });
  afterEach(() => deployment.stop());

  /** Declares jobs as if that had happened a day ago, and runs a tick of each so many hours back. */
  async function haveRun(server: ServerProcess, hoursAgo: Readonly<Record<string, number>>): Promise<void> {
    for (const [name, hours] of Object.entries(hoursAgo)) {
      await declare(server, name);
      await runTick(server, name, hours * HOUR);
    }
    await sql(primary, `update holdfast.jobs set first_declared_at = now() - interval '1 day'`);
  }

  it('are those of the backup after a restore, until the jobs run and declare themselves again', async () => {
    const args = ['--max-ttl', '2s', '--default-ttl', '2s'];
    const run = (program: string, ...rest: readonly string[]): Promise<unknown> =>
      promisify(execFile)(join(postgresPrograms(), program), rest, { cwd: primary.directory });
    const before = await deployment.addServer({ args });
    await haveRun(before, { behind: 3, healthy: 0, removed: 3 });
    await run('pg_dump', '--format', 'custom', '--file', 'backup.dump', primary.url());
    await runTick(before, 'behind');
    await holdfast(before, 'jobs', 'removed', '--retire');
    await declare(before, 'added');
    expect(await statesAt(before)).to.deep.equal(['added ok', 'behind ok', 'healthy ok', 'removed retired']);
    await before.stop();

    await sql(primary, 'create database restored');
    await run('pg_restore', '--dbname', primary.url('restored'), 'backup.dump');
    await sql(primary, 'select holdfast.accept_restore()', 'restored');
    const after = await deployment.addServer({ args, urls: [primary.url('restored')] });
    expect(await statesAt(after)).to.deep.equal(['behind overdue', 'healthy ok', 'removed overdue']);
    await runTick(after, 'behind');
    await declare(after, 'added');
    expect(await statesAt(after)).to.deep.equal(['added ok', 'behind ok', 'healthy ok', 'removed overdue']);
  });

  it('are unwatched after a change of stores, and start afresh with the next declaration', async () => {
    const old = await deployment.addServer();
    await haveRun(old, { dead: 3, healthy: 0 });
    expect(await statesAt(old)).to.deep.equal(['dead overdue', 'healthy ok']);
    const file = join(primary.directory, 'intents.jsonl');
    await writeFile(file, await holdfast(old, 'intents', 'export'));

    const next = deployment.own(await startServer({ args: HTTP }));
    await holdfast(next, 'intents', 'import', file);
    expect(await statesAt(next)).to.deep.equal(['dead unwatched', 'healthy unwatched']);
    await declare(next, 'dead');
    expect(await statesAt(next)).to.deep.equal(['dead ok', 'healthy unwatched']);
  });

  it("stay the same in a failover's pause, while the server tells the alert that no tick can run", async () => {
    const standby = deployment.own(await primary.startStandby());
    const url = `postgres://postgres@127.0.0.1:${primary.port},127.0.0.1:${standby.port}/postgres`;
    const args = ['--max-ttl', '10m', '--default-ttl', '10m'];
    const server = await deployment.addServer({ args, urls: [url] });
    await haveRun(server, { dead: 3, healthy: 0, stuck: 4 });

    await runTick(server, 'stuck', 3 * HOUR, async () => {
      const age = `update holdfast.intents set begun_at = begun_at - interval '3 h' where key like '%/stuck@%';
        update holdfast.leases set granted_at = granted_at - interval '3 h' where name like '%/stuck@%'`;
      await sql(primary, age);
      const states = ['dead overdue', 'healthy ok', 'stuck hung'];
      expect(await statesAt(server)).to.deep.equal(states);
      await sql(primary, 'create table replicated ()');
      await eventually(PATIENCE_MS, 'the standby', async () => {
        return (await sql(standby, `select from pg_tables where tablename = 'replicated'`))[0];
      });
      await primary.halt();
      await standby.promote();
      await server.logged(({ event }) => event === 'postgres_failover');

      const fresh = await deployment.launch({ args, urls: [url] });
      const metrics = await eventually(PATIENCE_MS, 'a scan', async () => {
        const text = await (await fetch(fresh.metricsUrl ?? '')).text();
        return text.includes('\nholdfast_jobs_in_trouble{') ? text : undefined;
      });
      expect(metrics).to.include('\nholdfast_store_available 0\n');
      expect(metrics.match(/(?<=job_name=")\w+/g)).to.deep.equal(['dead', 'stuck']);
      expect(await statesAt(server)).to.deep.equal(states);
      await declare(server, 'added');
      expect(await statesAt(fresh)).to.deep.equal(['added ok', ...states]);
    });
  });
});
