import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { pageText } from '#support/markdown-blocks.js';
import { sharedPostgres } from '#support/postgres/postgres-server.js';
import { postgresPrograms } from '#support/postgres/provide-postgres.js';
import { ROOT } from '#support/project-root.js';
import { type ServerOptions, type ServerProcess, startServer } from '#support/server-process.js';

/** Returns the shell block of a page that contains the words. The block may be indented, as part of a list. */
function recipe(page: string, words: string): string {
  const blocks = pageText(`docs/operations/${page}.md`).match(/(?<=```sh\n).*?(?=```)/gs);
  return blocks?.find((block) => block.includes(words)) ?? expect.fail(`${page}.md has no block with ${words}`);
}

describe('the recipes for operators, repeated and with a failing step', () => {
  const servers: ServerProcess[] = [];
  let folder: string;

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-recipes-'));
  });
  afterEach(async () => {
    await Promise.all(servers.splice(0).map((server) => server.stop()));
    rmSync(folder, { recursive: true });
  });

  /** Runs a script as if it were pasted into a shell, which continues after an error. */
  async function succeeds(script: string, variables: Record<string, string> = {}): Promise<boolean> {
    const PATH = [join(ROOT, 'node_modules/.bin'), postgresPrograms(), process.env['PATH']].join(':');
    const shell = spawn('sh', ['-c', script], { cwd: folder, env: { PATH, ...variables }, stdio: 'ignore' });
    return (await once(shell, 'exit'))[0] === 0;
  }

  async function serve(options?: ServerOptions): Promise<ServerProcess> {
    const server = await startServer(options);
    servers.push(server);
    return server;
  }

  async function pay({ address }: ServerProcess, key: string): Promise<'paid' | 'replayed'> {
    await using client = await connect(address);
    return (await client.once(key, {}, () => true)).replayed ? 'replayed' : 'paid';
  }

  it('back up the embedded store, and keep the earlier backups', async () => {
    const script = `sleep() { :; }\n${recipe('embedded', 'back_up').replace('/var/lib/holdfast', '"$DATA"')}`;
    const backups = (): string[] => readdirSync(join(folder, 'backups'));
    const server = await serve();
    const made = new Set<string>();
    for (const key of ['first', 'second']) {
      await pay(server, key);
      expect(await succeeds(script, { DATA: server.dataDir })).to.equal(true);
      for (const name of backups()) made.add(name);
    }
    mkdirSync(join(folder, 'damaged'));
    const start = readFileSync(join(server.dataDir, 'leases.mdb')).subarray(0, 9_000);
    writeFileSync(join(folder, 'damaged/leases.mdb'), start);
    for (const DATA of ['missing', 'damaged']) expect(await succeeds(script, { DATA }), DATA).to.equal(false);
    expect(backups()).to.have.members([...made]);

    const results: string[] = [];
    for (const name of made) {
      // A copy grants nothing for --max-ttl.
      const args = ['--max-ttl', '2s', '--default-ttl', '2s'];
      const restored = await serve({ dataDir: join(folder, 'backups', name), args });
      results.push(`${await pay(restored, 'first')} ${await pay(restored, 'second')}`);
    }
    expect(results).to.deep.equal(['replayed paid', 'replayed replayed']);
  });

  it('copy idempotency records, and fail while work is in progress', async () => {
    const [old, fresh] = await Promise.all([serve(), serve()]);
    const copy = () => succeeds(recipe('stores', 'intents export'), { OLD: old.address, NEW: fresh.address });
    await using client = await connect(old.address);
    expect(await client.once('payment', {}, copy)).to.include({ result: false });
    expect([await copy(), await copy()]).to.deep.equal([true, true]);
    expect(await pay(fresh, 'payment')).to.equal('replayed');
  });

  it('migrate the schema with psql, and fail if a statement does', async () => {
    const database = await (await sharedPostgres()).newDatabase();
    const variables = { OWNER_URL: database.url, HOLDFAST_POSTGRES_WITHOUT_FSYNC: 'true' };
    const migrate = () => succeeds(recipe('postgres', 'psql'), variables);
    try {
      await database.client.query('create schema holdfast; create table holdfast.locks ()');
      expect(await migrate()).to.equal(false);
      await database.client.query('drop table holdfast.locks');
      expect([await migrate(), await migrate()]).to.deep.equal([true, true]);
      await database.client.query('select from holdfast.leases');
    } finally {
      await database.stop();
    }
  });

  it('renew the certificate for Kubernetes, and keep the CA, the tokens and the permissions', async () => {
    const script = `NAMESPACE=locks\n${recipe('kubernetes', 'openssl')}${recipe('kubernetes', '>>tokens')}`;
    const read = (name: string): string => readFileSync(join(folder, name), 'utf8');
    const kept = ['ca.crt', 'ca.key', 'tokens', 'admin.token', 'metrics-token', 'invoicer.token', 'permissions'];
    // The first run finds no holdfast-server.
    await succeeds(script.replaceAll('holdfast-server', './missing'));
    await succeeds(`${script}echo 'reports acquire *' >>permissions`);
    const [before, certificate] = [kept.map(read), read('tls.crt')];
    expect(await succeeds(`${script}openssl verify -CAfile ca.crt tls.crt`)).to.equal(true);
    expect(kept.map(read)).to.deep.equal(before);
    expect(read('tls.crt')).not.to.equal(certificate);
    expect(read('tokens').match(/^\w+/gm)).to.deep.equal(['admin', 'prometheus', 'invoicer']);
  });
});
