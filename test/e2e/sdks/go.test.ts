import { once } from 'node:events';
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect } from '@holdfast/client';
import { installGuard } from '@holdfast/client/postgres';
import { expect } from 'chai';
import pg from 'pg';
import { Deployment } from '#support/deployment.js';
import { sharedPostgres } from '#support/postgres/postgres-server.js';
import { ROOT } from '#support/project-root.js';
import { PREVIOUS_RELEASE } from '#support/releases.js';
import { startSecuredServer } from '#support/secured-server.js';
import { runServer, type ServerProcess, startServer } from '#support/server-process.js';
import { run } from '#support/snippets.js';

describe('the Go SDK', function () {
  this.timeout(600_000);
  const cleanups: (() => unknown)[] = [];
  /** How many of the cleanups belong to the whole suite. */
  let sharedCount = 0;
  let folder: string;
  let program: string;
  let databaseUrl: string;
  let released: ServerProcess;
  let first: ServerProcess;
  let second: ServerProcess;
  const balancers = { current: '', mixed: '', grpc: '' };

  /** Runs one test of the package in ./go. */
  async function passes(test: string, ...args: readonly string[]): Promise<void> {
    const output = await run(program, '-test.v', '-test.timeout=2m', `-test.run=^${test}$`, ...args);
    expect(output).to.contain(`--- PASS: ${test} `);
  }

  async function cleanUp(keep: number): Promise<void> {
    for (const cleanup of cleanups.splice(keep).reverse()) await cleanup();
  }

  function started<Part extends { stop(): unknown }>(part: Part): Part {
    cleanups.push(() => part.stop());
    return part;
  }

  /** Returns a URL at which the Go test can call `action`. */
  async function serve(action: (body: string) => unknown): Promise<string> {
    const server = createServer((request, response) => {
      void text(request)
        .then(action)
        .then(
          () => response.end(),
          (error: Error) => response.writeHead(500).end(error.message),
        );
    });
    cleanups.push(() => once(server.close(), 'close'));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-go-'));
    cleanups.push(() => rmSync(folder, { recursive: true }));
    program = join(folder, 'tests');
    await run('sh', '-ec', 'cd test/e2e/sdks/go; go test -race -c -o "$0"', program);
    const deployment = started(
      await new Deployment({ store: 'postgres', args: ['--http-listen', '127.0.0.1:0'] }).start(),
    );
    databaseUrl = deployment.database.url;
    released = await deployment.addServer({ program: PREVIOUS_RELEASE.program });
    first = await deployment.addServer();
    second = await deployment.addServer();
    ({ httpUrl: balancers.current, address: balancers.grpc } = await deployment.balance([first, second]));
    balancers.mixed = (await deployment.balance([first, released, second])).httpUrl;
    sharedCount = cleanups.length;
  });
  afterEach(() => cleanUp(sharedCount));
  after(() => cleanUp(0));

  for (const [where, url] of [
    ['behind a balancer', () => balancers.current],
    ['at a server of the previous release', () => released.httpUrl],
    ['behind a balancer with both versions', () => balancers.mixed],
    ['over gRPC, behind a balancer', () => balancers.grpc],
  ] as const) {
    describe(where, () => {
      it('keeps many locks while others wait, and frees them at Close', () => passes('TestManyLocks', url()));
      it("reports a held lock at a context's deadline", () => passes('TestDeadline', url()));
      it('names the end of a maximum hold', () => passes('TestMaximumHold', url()));
      it('watches locks, readers and permits', () => passes('TestWatch', url()));
    });
  }

  it('names a tolerance that the server does not allow', () => passes('TestTickTolerance', balancers.current));

  it('finishes the work of Once after a cancellation, and keeps nested failures apart', () =>
    passes('TestOnce', balancers.mixed));

  describe('with the gRPC driver', () => {
    it('keeps every kind of lock, and the minimum and the maximum hold, at another replica', () =>
      passes('TestMove', first.address, second.address));

    it('keeps its connection when a watch ends', () => passes('TestEndedWatchesKeepTheConnection', first.address));

    it('leaves no goroutine after Close', () => passes('TestCloseLeavesNoGoroutine', first.address));

    it('names mistakes in its configuration', async () => {
      await passes('TestDriverMistakes', first.address, started(await startSecuredServer()).address, first.httpUrl);
    });

    it('keeps its lease and its wait while its token is replaced', async () => {
      const secured = started(await startSecuredServer());
      const { stdout, stderr } = await runServer({ args: ['token', 'invoicer'] });
      const rotate = await serve(() => {
        writeFileSync(join(secured.folder, 'invoicer.token'), stderr);
        writeFileSync(join(secured.folder, 'tokens'), stdout);
      });
      await passes('TestRotatedToken', secured.address, secured.folder, rotate);
    });
  });

  it('reloads a refused token once, over gRPC and HTTP', async () => {
    const { stdout, stderr } = await runServer({ args: ['token', 'invoicer'] });
    writeFileSync(join(folder, 'tokens'), stdout);
    const server = started(
      await startServer({ args: ['--tokens', join(folder, 'tokens'), '--http-listen', '127.0.0.1:0'] }),
    );
    for (const address of [server.address, server.httpUrl]) await passes('TestRefusedToken', address, stderr);
  });

  it('recognizes a gRPC port, with and without TLS', async () => {
    const secured = started(await startSecuredServer());
    await passes('TestGRPCPort', first.address, secured.address, join(secured.folder, 'ca.pem'), first.httpUrl);
  });

  it('guards transactions of pgx, database/sql and GORM in the rows that the other clients use', async () => {
    const database = new pg.Client(databaseUrl);
    await database.connect();
    cleanups.push(() => database.end());
    await installGuard(database);
    await passes('TestGuard', first.httpUrl, databaseUrl);
    const { rows } = await database.query('select namespace, name from holdfast_guard.tokens order by name');
    expect(rows).to.deep.equal(
      ['b', "o'; -- \\ $1 ? é😀", 'pool (permit 0)'].map((name) => ({ namespace: 'shop', name })),
    );
  });

  it('limits fenced transactions, and outwaits a frozen holder', async () => {
    const database = started(await (await sharedPostgres()).newDatabase());
    await installGuard(database.client);
    await passes('TestFence', first.httpUrl, database.url);
  });

  it('keeps a transaction from committing after the fence has refused its lease', async () => {
    const database = started(await (await sharedPostgres()).newDatabase());
    await installGuard(database.client);
    await passes('TestRefusal', '-test.parallel=10', first.httpUrl, database.url);
  });

  it('moves the money once in the transfer example', async () => {
    await run('sh', '-ec', 'cd examples/transfer; go vet -race .; go build -race -o "$0/transfer"', folder);
    const script = 'cd "$0"; export HOLDFAST_HTTP_SERVER="$1"; ./transfer $2 2>&1 || echo "exit $?"';
    const transfer = (args: string): Promise<string> => run('sh', '-c', script, folder, balancers.current, args);
    const outputs = await Promise.all([1, 2, 3].map(() => transfer('rent ada bob 6000')));
    expect(outputs).to.have.members([false, true, true].map((replayed) => `entry 1, replayed: ${replayed}\n`));
    expect(await transfer('rent ada bob 1')).to.match(/^key reused: .*\nexit 1\n$/);
    expect(await transfer('car ada bob 6000')).to.equal('declined: ada has only 4000 cents\nexit 1\n');

    // This attempt fails between the payment and its record.
    await using client = await connect(first.address);
    const gift = { key: 'gift', from: 'bob', to: 'ada', cents: 500 };
    const crash = (): never => {
      appendFileSync(join(folder, 'ledger.jsonl'), `${JSON.stringify(gift)}\n`);
      throw new Error('crash');
    };
    await client.once('transfers/gift', { fingerprint: gift }, crash).catch(() => undefined);
    expect(await transfer('gift bob ada 500')).to.equal('entry 2, replayed: true\n');
    expect(readFileSync(join(folder, 'ledger.jsonl'), 'utf8').trim().split('\n')).to.have.lengthOf(2);
  });

  it('has the version of the packages in its User-Agent', () => {
    const { version } = JSON.parse(readFileSync(join(ROOT, 'client/package.json'), 'utf8'));
    expect(readFileSync(join(ROOT, 'sdks/go/internal/unary/transport.go'), 'utf8')).to.contain(
      `"holdfast-go/${version}"`,
    );
  });

  it('continues a watch at the next server when one freezes', async () => {
    const freeze = await serve(() => first.signal('SIGSTOP'));
    for (const port of ['httpUrl', 'address'] as const) {
      await passes('TestWatchFailover', first[port], second[port], freeze).finally(() => first.signal('SIGCONT'));
    }
  });
});
