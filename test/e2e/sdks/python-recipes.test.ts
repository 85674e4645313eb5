import { join } from 'node:path';
import { type Client, connect } from '@holdfast/client';
import { installGuard } from '@holdfast/client/postgres';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { ROOT } from '#support/project-root.js';
import { PythonProgram } from '#support/sdks/python-program.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

const BLOCKS = blocksOf('', pageText('docs/guides/python-production.md'));

describe("the manual's Python recipe", () => {
  let server: ServerProcess;
  let client: Client;
  let database: TestDatabase;

  /** Serves an application from ./apps, which runs the blocks with this tag. */
  async function serve(tag: string, application: string, settings: NodeJS.ProcessEnv) {
    const RECIPE = BLOCKS.flatMap(({ text, words }) => (words.includes(tag) ? [text] : [])).join('');
    const env = { ...process.env, ...settings, RECIPE, HOLDFAST_URL: server.httpUrl };
    const args = ['-m', 'uvicorn', '--port', '0', '--no-access-log', application];
    const program = new PythonProgram(args, { cwd: join(ROOT, 'test/e2e/sdks/apps'), env });
    const [url] = await program.prints(/(?<=running on )\S+(?= )/);
    const get = (path: string): Promise<string> => fetch(`${url}/${path}`).then((response) => response.text());
    return { program, url, get };
  }

  const permitsAreFree = (): Promise<true> =>
    eventually(PATIENCE_MS, 'free permits', async () => (await client.holders('exports')).length === 0 || undefined);

  const paymentsOf = async (order: number) =>
    (await database.client.query('select id as payment from payments where order_id = $1', [order])).rows;
  const countOf = async (order: number) =>
    (await database.client.query('select count from orders where id = $1', [order])).rows[0].count;

  before(async () => {
    server = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
    client = await connect(server.address);
    database = await (await sharedPostgres()).newDatabase();
    await installGuard(database.client);
    await database.client.query(`create table orders as select generate_series(42, 45) as id, 0 as count;
      create table payments (id serial primary key, order_id int)`);
  });
  afterEach(() => PythonProgram.killAll());
  after(async () => {
    await client.close();
    await Promise.all([server.stop(), database.stop()]);
  });

  describe('for Django', () => {
    function serveDjango(settings: object = { ATOMIC_REQUESTS: true }) {
      const { database: NAME, host: HOST, password: PASSWORD, port: PORT, user: USER } = database.client;
      const DATABASE = JSON.stringify({ HOST, PORT, NAME, USER, PASSWORD, ...settings });
      return serve('django', 'orders:site', { DATABASE });
    }

    it('commits under the lock, with ATOMIC_REQUESTS and after a cancellation', async () => {
      const { get, program } = await serveDjango();
      for (const body of await Promise.all([1, 2, 3, 4].flatMap(() => [get('add_one/42'), get('add_one_async/42')])))
        expect(body, program.output).to.contain('count');
      await get('cancel/42');
      await program.prints(/saved 9.*\n/);
      const expected = Array.from({ length: 9 }, (_, index) => `saved ${index + 1}, holders: 1`);
      expect(program.output.match(/saved .*/g)).to.deep.equal(expected);
      expect(await countOf(42)).to.equal(9);
    });

    it('loses no update and pays once with the default settings, and refuses a lock inside a transaction', async () => {
      const { get, url } = await serveDjango({});
      const paths = [1, 2, 3, 4].flatMap(() => ['lock_around_atomic/43', 'add_one/43', 'once_around_atomic/43']);
      for (const { status } of await Promise.all(paths.map((path) => fetch(`${url}/${path}`))))
        expect(status).to.equal(200);
      expect(await get('lock_inside_atomic/43')).to.contain('lock inside atomic()');
      expect(await get('nested_lock/43')).to.contain('take several locks before it');
      expect([await countOf(43), (await paymentsOf(43)).length]).to.deep.equal([8, 1]);
    });

    it('refuses a lock and client.once under ATOMIC_REQUESTS, before the work', async () => {
      const { get } = await serveDjango();
      expect(await get('lock_around_atomic/44')).to.contain('lock inside atomic()');
      expect(await get('once_around_atomic/44')).to.contain('client.once inside atomic()');
      expect([await countOf(44), await paymentsOf(44)]).to.deep.equal([0, []]);
    });

    const FAULTS = { 'caught-error': 0, 'caught-disconnect': 0, 'crash-after-commit': 1, 'crash-after-once': 1 };
    for (const [order, [fault, committed]] of Object.entries(FAULTS).entries()) {
      it(`reports no success after the fault ${fault}, and has one payment after the retries`, async () => {
        const { program, url } = await serveDjango();
        const pay = (query = '') => fetch(`${url}/pay/${order}${query}`, { headers: { 'Idempotency-Key': fault } });
        expect((await pay(`?fault=${fault}`)).status).to.equal(500);
        expect(await paymentsOf(order), program.output).to.have.lengthOf(committed);
        for (const _ of [1, 2]) expect([await (await pay()).json()]).to.deep.equal(await paymentsOf(order));
        await program.prints(/receipt sent\n/);
        expect(program.output.match(/^receipt sent$/gm)).to.have.lengthOf(1);
      });
    }
  });

  it('for FastAPI reports only a payment that has committed, and gives a late commit ten minutes', async () => {
    const { program, url } = await serve('payments', 'payments:app', { DATABASE_URL: database.url });
    // After an exception, uvicorn closes the connection without saying so in its response.
    const headers = { 'Idempotency-Key': 'a', Connection: 'close' };
    const post = (path: string) => fetch(`${url}/${path}`, { method: 'POST', headers });
    expect((await post('pay-and-ignore-an-error/50')).status).to.equal(500);
    expect(await paymentsOf(50)).to.deep.equal([]);
    for (const _ of [1, 2]) expect([await (await post('pay/50')).json()]).to.deep.equal(await paymentsOf(50));
    await post('pay-before-a-task');
    expect((await program.prints(/(?<=^limit )\w+\n/m))[0]).to.equal('600001ms\n');
  });

  it('for FastAPI charges once and loses no update under a lock whose block ends before the commit', async () => {
    const { program, url } = await serve('payments', 'payments:app', { DATABASE_URL: database.url });
    const postTwelve = (path: string) =>
      Promise.all(Array.from({ length: 12 }, async () => (await fetch(`${url}/${path}`, { method: 'POST' })).text()));
    expect((await postTwelve('charge/51')).sort(), program.output).to.deep.equal([...Array(11).fill('false'), 'true']);
    expect(await paymentsOf(51)).to.have.lengthOf(1);
    expect(await postTwelve('add-one/45'), program.output).to.deep.equal(Array(12).fill('null'));
    // With the default scope, the last commit follows its response.
    expect(await client.using('orders/45', { waitMs: PATIENCE_MS }, () => countOf(45))).to.equal(12);
  });

  it('for FastAPI streams under a permit, with more requests than threads', async () => {
    const { get, program } = await serve('exports', 'exports:app', { ROWS: '2' });
    for (const body of await Promise.all(Array.from({ length: 45 }, () => get('export'))))
      expect(body, program.output).to.match(/^([12]\n){2}$/);
    await permitsAreFree();
  });

  it('for FastAPI frees the permit of a caller that disconnects', async () => {
    const { url } = await serve('exports', 'exports:app', { ROWS: '1000000' });
    const reader = (await fetch(`${url}/export`)).body?.getReader();
    await reader?.read();
    expect(await client.holders('exports')).to.have.lengthOf(1);
    await reader?.cancel();
    await permitsAreFree();
  });
});
