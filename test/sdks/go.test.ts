import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect } from '@holdfast/client';
import { installGuard } from '@holdfast/client/postgres';
import { expect } from 'chai';
import pg from 'pg';
import { Deployment } from '../support/deployment.js';
import { V0_3 } from '../support/releases.js';
import { startSecuredServer } from '../support/secured-server.js';
import type { ServerProcess } from '../support/server-process.js';
import { run } from '../support/snippets.js';

describe('the Go SDK', function () {
  this.timeout(600_000);
  const cleanups: (() => unknown)[] = [];
  /** How many of the cleanups belong to the whole suite. */
  let sharedCount = 0;
  let program: string;
  let databaseUrl: string;
  let released: ServerProcess;
  let first: ServerProcess;
  let second: ServerProcess;
  const balancers = { current: '', mixed: '' };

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
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-go-'));
    cleanups.push(() => rmSync(folder, { recursive: true }));
    program = join(folder, 'tests');
    await run('sh', '-ec', 'cd test/sdks/go; go vet -race .; go test -race -c -o "$0"', program);
    const deployment = started(
      await new Deployment({ store: 'postgres', args: ['--http-listen', '127.0.0.1:0'] }).start(),
    );
    databaseUrl = deployment.database.url;
    released = await deployment.addServer({ program: V0_3.program });
    first = await deployment.addServer();
    second = await deployment.addServer();
    balancers.current = (await deployment.balance([first, second])).httpUrl;
    balancers.mixed = (await deployment.balance([first, released, second])).httpUrl;
    sharedCount = cleanups.length;
  });
  afterEach(() => cleanUp(sharedCount));
  after(() => cleanUp(0));

  for (const [where, url] of [
    ['behind a balancer', () => balancers.current],
    ['at a 0.3.0 server', () => released.httpUrl],
    ['behind a balancer with both versions', () => balancers.mixed],
  ] as const) {
    describe(where, () => {
      it('keeps many locks while others wait, and frees them at Close', () => passes('TestManyLocks', url()));
      it("reports a held lock at a context's deadline", () => passes('TestDeadline', url()));
      it('names the end of a maximum hold', () => passes('TestMaximumHold', url()));
      it('watches locks, readers and permits', () => passes('TestWatch', url()));
    });
  }

  it('takes weighted permits', () => passes('TestWeightedPermits', balancers.current));

  it('gives notice of a revocation by lease id', () => passes('TestRevocation', balancers.current));

  it('runs each tick once, and agrees on ticks with the TypeScript client', async () => {
    await using client = await connect(first.address);
    const at = new Date();
    expect(await client.runScheduled('job', { at }, () => undefined)).to.include({ ran: true });
    await passes('TestScheduled', balancers.current, String(at.getTime()));
  });

  it('recognizes a gRPC port, with and without TLS', async () => {
    const { address, folder } = started(await startSecuredServer());
    await passes('TestGRPCPort', first.address, address, join(folder, 'ca.pem'), first.httpUrl);
  });

  it('guards a PostgreSQL transaction in the rows that the other clients use', async () => {
    const database = new pg.Client(databaseUrl);
    await database.connect();
    cleanups.push(() => database.end());
    await installGuard(database);
    await passes('TestGuard', first.httpUrl, await serve((statement) => database.query(statement)));
    const { rows } = await database.query('select namespace, name from holdfast_guard.tokens order by name');
    expect(rows).to.deep.equal(
      ['b', "o'; -- \\ $1 ? é😀", 'pool (permit 0)'].map((name) => ({ namespace: 'shop', name })),
    );
  });

  it('continues a watch at the next server when one freezes', async () => {
    try {
      await passes('TestWatchFailover', first.httpUrl, second.httpUrl, await serve(() => first.signal('SIGSTOP')));
    } finally {
      first.signal('SIGCONT');
    }
  });
});
