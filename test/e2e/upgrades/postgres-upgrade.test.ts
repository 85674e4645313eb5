import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { postgresPrograms } from '#support/postgres/provide-postgres.js';
import { ROOT } from '#support/project-root.js';
import { PREVIOUS_RELEASE, RELEASES } from '#support/releases.js';
import { ANY_PORTS, runServer } from '#support/server-process.js';
import { MIGRATIONS } from '../../../server/src/store/postgres/schema/migrations.js';

describe('a database with a released schema', () => {
  let deployment: Deployment;
  afterEach(() => deployment.stop());

  for (const release of RELEASES) {
    const runsAlongside = release === PREVIOUS_RELEASE;
    it(`is migrated ${runsAlongside ? 'under a busy' : 'after the last'} server of ${release.version}, with its leases, intents and TTL ceiling (S1, S2, S7)`, async () => {
      deployment = await new Deployment({ store: 'postgres' }).start();
      const { database } = deployment;
      const version = async (): Promise<number> =>
        (await database.client.query('select max(version) from holdfast.migrations')).rows[0].max;
      const old = await deployment.addServer({ program: release.program, args: ['--max-ttl', '1h'] });
      await using before = await release.client().connect(old.address);
      const lease = await before.acquire('job', { ttlMs: 120_000 });
      await before.once('invoice', {}, () => 'sent');
      let isBusy = runsAlongside;
      const traffic = (['exclusive', 'shared', 'shared'] as const).map(async (mode, worker) => {
        while (isBusy) await (await before.acquire(`busy/${worker}`, { mode, waitMs: 10_000 })).release();
      });

      const check = await runServer({ args: [...deployment.flags(), '--check', ...ANY_PORTS] });
      expect(check.code, check.stderr).to.equal(0);
      expect(await version()).to.equal(release.schema);
      if (!runsAlongside) await old.kill();
      const current = await deployment.addServer(
        runsAlongside ? {} : { args: ['--listen', old.address, '--max-ttl', '2m'] },
      );
      isBusy = false;
      await Promise.all(traffic);
      expect(await version()).to.equal(MIGRATIONS.at(-1)?.version);
      expect(old.logs.filter(({ event }) => event === 'store_unavailable')).to.deep.equal([]);

      await using after = await connect(current.address);
      expect(await after.once('invoice', {}, () => 'sent again')).to.include({ result: 'sent', replayed: true });
      expect(await after.tryAcquire('job')).to.equal(undefined);
      const { token } = lease;
      expect(await lease.release()).to.include({ outcome: 'released' });
      expect((await after.acquire('job')).token > token).to.equal(true);
      expect(await before.tryAcquire('job')).to.equal(undefined);

      await database.client.query('select holdfast.accept_restore()');
      for (const server of deployment.running) {
        const { leftMs } = await server.logged(({ event }) => event === 'node_quarantined');
        expect(leftMs).to.be.above(3_600_000);
      }
    });
  }
});

for (const { program, version } of RELEASES.filter((release) => release.isAtLeast('0.6.0')))
  describe(`a database that an application shares with ${version}`, () => {
    const PAGE = pageText('docs/operations/postgres.md');
    const NOTES = pageText('docs/operations/upgrading.md');
    const COLUMNS = `select table_name, column_name from information_schema.columns
      where table_schema = 'holdfast' order by 1, 2`;
    let deployment: Deployment;

    async function sql(database: string, text: string) {
      const client = await deployment.postgres.client(database);
      return (await client.query(text).finally(() => client.end())).rows;
    }

    async function shell(script: string, variables: Readonly<Record<string, string>> = {}): Promise<void> {
      const { postgres } = deployment;
      const server = `holdfast-server() { '${process.execPath}' '${ROOT}/server/dist/main.js' "$@" --postgres-without-fsync; }`;
      const urls = { OWNER_URL: postgres.url(), SUBSCRIBER_URL: postgres.url('other') };
      const env = { PATH: `${postgresPrograms()}:${process.env['PATH']}`, ...urls, ...variables };
      // Without SHLVL and with a socket as its input, Bash would read the user's .bashrc.
      await promisify(execFile)('bash', ['--norc', '-ec', `${server}\n${script}`], { cwd: postgres.directory, env });
    }

    const snippet = (page: string, part: string): string =>
      blocksOf('', page).find(({ text }) => text.includes(part))?.text ?? expect.fail(`no snippet with ${part}`);

    async function pay(address: string): Promise<boolean> {
      await using client = await connect(address);
      await (await client.acquire('free', { waitMs: PATIENCE_MS })).release();
      return (await client.once('invoice', {}, () => 'sent')).replayed;
    }

    beforeEach(async () => {
      const postgres = { settings: ['wal_level=logical', 'wal_retrieve_retry_interval=100'] };
      const args = ['--max-ttl', '3s', '--default-ttl', '3s'];
      deployment = await new Deployment({ store: 'postgres', postgres, args }).start();
      await pay((await deployment.addServer({ program })).address);
      await sql('postgres', 'create table orders (id integer primary key)');
      await sql('postgres', 'create database other');
      await shell('pg_dump --format custom --file backup.dump "$OWNER_URL"');
    });
    afterEach(() => deployment.stop());

    it('works again after the restore of a dump from before the upgrade, over the schema or in an empty database', async () => {
      await deployment.server().stop();
      await shell('holdfast-server migrate --postgres-url "$OWNER_URL"');
      const steps = snippet(pageText('docs/operations/postgres-failover.md'), 'pg_restore');
      const restore = async (database: string, script: string): Promise<void> => {
        const url = deployment.postgres.url(database);
        await shell(script, { OWNER_URL: url });
        expect(await sql(database, 'select from holdfast.state')).to.have.length(1);
        expect(await sql(database, `select from pg_proc where proname = 'track_promotion'`)).to.have.length(1);
        expect(await pay((await deployment.launch({ urls: [url] })).address)).to.equal(true);
      };
      const cleaning = steps.replace(/pg_restore(.*)/, 'pg_restore --clean --if-exists$1 || true');
      await Promise.all([restore('other', steps), restore('postgres', cleaning)]);
    });

    for (const when of ['before', 'after'])
      it(`keeps its subscriber and its backup role, if the notes are followed ${when} the upgrade`, async () => {
        await shell('pg_restore --schema-only --dbname "$SUBSCRIBER_URL" backup.dump');
        await sql(
          'postgres',
          `create publication everything for all tables; create role backup login;
          grant usage on schema holdfast to backup; grant select on all tables in schema holdfast, public to backup;
          grant select on all sequences in schema holdfast to backup`,
        );
        await sql('postgres', `select pg_create_logical_replication_slot('reports', 'pgoutput')`);
        await sql(
          'other',
          `create subscription reports connection '${deployment.postgres.url()}' publication everything
          with (create_slot = false)`,
        );
        const until = (query: string) => eventually(PATIENCE_MS, query, async () => (await sql('other', query))[0]);
        const isCopied = `select from pg_subscription_rel having bool_and(srsubstate in ('s', 'r'))`;
        await until(isCopied);
        const oldColumns = await sql('postgres', COLUMNS);

        const prepare = async (): Promise<void> => {
          await shell(snippet(PAGE, 'SUBSCRIBER_URL'));
          await sql('postgres', snippet(PAGE, 'to backup'));
        };
        if (when === 'before') await prepare();
        if (version !== PREVIOUS_RELEASE.version) await deployment.server().stop();
        await pay((await deployment.addServer()).address);
        if (when === 'after') await prepare();
        await sql('other', /`(alter subscription .*?)`/.exec(PAGE)?.[1]?.replace('NAME', 'reports') ?? 'missing');

        await sql('postgres', 'insert into orders values (1)');
        await until('select from orders');
        await until(isCopied);
        await until('select from holdfast.retentions');
        await shell(`pg_dump --file plain.sql ${deployment.postgres.url('postgres', 'backup')}`);
        const columns = await sql('postgres', COLUMNS);
        expect(await sql('other', COLUMNS)).to.deep.equal(columns);
        for (const { table_name: table, column_name: column } of columns) {
          const old = oldColumns.filter(({ table_name }) => table_name === table).map(({ column_name }) => column_name);
          if (table !== 'locks' && !old.includes(column))
            expect(NOTES).to.include(old.length === 0 ? `\`${table}\`` : `\`${table}.${column}\``);
        }
      });
  });
