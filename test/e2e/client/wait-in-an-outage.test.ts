import { type Client, connect } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { postgresFlags } from '#support/deployment.js';
import { freePort } from '#support/free-port.js';
import { runHoldfast, startHoldfast } from '#support/holdfast-command.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { canGrant, type ServerProcess, startServer } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { problemOf } from '../../../client/src/middleware/problem.js';

const reason = 'STORE_UNAVAILABLE';
const waitMs = 1_000;

describe('a wait for a free name while the store grants nothing', () => {
  let database: TestDatabase;
  let server: ServerProcess;
  let client: Client;

  before(async () => {
    database = await (await sharedPostgres()).newDatabase();
    const args = [...postgresFlags(database.url), '--max-ttl', '10m', '--http-listen', '127.0.0.1:0'];
    server = await startServer({ args });
    await canGrant(server);
    client = await connect(server.address);
    await database.client.query('select holdfast.accept_restore()');
    await eventually(PATIENCE_MS, 'the pause', () =>
      client.using('probe', { waitMs: 0 }, () => undefined).catch(() => true),
    );
  });
  after(async () => {
    await client.close();
    await server.stop();
    await database.stop();
  });

  it("has the store's reason, which the middleware answers with 503", async () => {
    const calls = [
      client.acquire('a', { waitMs }),
      client.acquire(['b', 'c'], { waitMs }),
      client.acquire('d', { waitMs, mode: 'shared' }),
      client.acquire({ name: 'e', of: 2 }, { waitMs }),
      client.once('f', { waitMs, ifUnknown: 'fail' }, () => 1),
      new LockClient(server.httpUrl).acquire('g', { waitMs }),
    ];
    const errors = await Promise.all(calls.map((call) => call.catch((error: unknown) => error)));
    expect(errors.map((error) => Object(error).name)).to.deep.equal([
      ...Array(4).fill('UnavailableError'),
      'InProgressError',
      'UnavailableError',
    ]);
    for (const error of errors) {
      expect(error).to.include({ reason, retryable: true });
      expect(problemOf(error)).to.include({ status: 503 });
    }
  });

  it('ends holdfast run and holdfast once with 69', async () => {
    const runs = ['run', 'once'].map((command) =>
      runHoldfast([command, 'h', '--wait', '1s', '--', 'true'], { server: server.address }),
    );
    for (const { code, stderr } of await Promise.all(runs)) {
      expect(code, stderr).to.equal(69);
      expect(stderr)
        .to.match(/store unavailable.*; try again later\n$/)
        .and.not.to.include('is in progress');
    }
  });
});

describe('a command with --wait while no server is running', () => {
  const COMMANDS = [
    ['run', 'a', '--', 'echo', 'ran'],
    ['once', 'b', '--', 'echo', 'ran'],
    ['leader', 'c'],
    ['acquire', 'c', '--ttl', '1m', '--value', 'ran'],
  ];
  const start = (server: string, wait: string) =>
    COMMANDS.map(([verb = '', ...rest]) =>
      startHoldfast([verb, '--connect-timeout', '200ms', '--wait', wait, ...rest], { server }),
    );

  it('keeps connecting, and continues when a server appears', async () => {
    const server = await startServer();
    const proxy = await TcpProxy.start(server.address);
    proxy.cut(true);
    const commands = start(proxy.address, '1m');
    await Promise.all(commands.slice(0, 3).map((command) => command.wrote('trying for another')));
    proxy.cut(false);
    const runs = await Promise.all(commands.map(({ ended }) => ended));
    await proxy.stop();
    await server.stop();
    for (const { code, stderr } of runs) expect(code, stderr).to.equal(0);
    for (const { stdout } of runs.slice(0, 3)) expect(stdout).to.equal('ran\n');
  });

  it('exits with 69 when the wait is over', async () => {
    for (const { ended } of start(`127.0.0.1:${await freePort()}`, '1s')) {
      const { code, stderr } = await ended;
      expect(code, stderr).to.equal(69);
      expect(stderr).to.include('no server at');
    }
  });
});
