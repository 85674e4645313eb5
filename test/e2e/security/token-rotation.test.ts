import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Channel } from '@grpc/grpc-js';
import { DeclareJobRequest, GetHoldersRequest, GetTicksRequest, type ListServersResponse } from '@holdfast/protocol';
import { expect } from 'chai';
import { PATIENCE_MS } from '#support/deadline.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { queryServer } from '../../../client/src/cli/calls/query-server.js';
import { LockClient } from '../../../client/src/fetch/index.js';
import { connect, type HoldfastError } from '../../../client/src/index.js';
import { SystemClock } from '../../../client/src/runtime/system-clock.js';
import { ConnectionCredentials } from '../../../client/src/transport/access.js';
import { GrpcLockServer } from '../../../client/src/transport/grpc-lock-server.js';
import { IntentCalls } from '../../../client/src/transport/intent-calls.js';
import { ServerConnection } from '../../../client/src/transport/server-connection.js';
import { acquireLock } from '../../../client/src/unary/acquire-lock.js';
import { ServerRotation } from '../../../client/src/unary/server-rotation.js';
import { WEB_RUNTIME } from '../../../client/src/unary/web-runtime.js';
import { makeToken } from '../../../server/src/access/tokens.js';

const [WITHDRAWN, CURRENT] = [makeToken('orders'), makeToken('orders')];

const deadline = (): number => Date.now() + PATIENCE_MS;
const errorOf = (call: Promise<unknown>): Promise<HoldfastError> =>
  call.then(
    () => expect.fail('the call has succeeded'),
    (error: HoldfastError) => error,
  );

describe('a call whose access token is refused', () => {
  const channels: Channel[] = [];
  let directory: string;
  let server: ServerProcess;
  /** What the next loads of the token return. Later ones return the current token. */
  let nextTokens: (string | Promise<string>)[];
  let loads: number;

  function token(): string | Promise<string> {
    loads += 1;
    return nextTokens.shift() ?? CURRENT.token;
  }

  /** Returns a connection as a session has it after a rotation: with the withdrawn token in its metadata. */
  async function staleConnection(): Promise<ServerConnection> {
    nextTokens.unshift(WITHDRAWN.token);
    const auth = await ConnectionCredentials.issue(server.address, { tls: undefined, token });
    const channel = new Channel(server.address, auth.credentials, {});
    channels.push(channel);
    return new ServerConnection(server.address, channel, auth);
  }

  const readHolders = (connection: ServerConnection, until = deadline()) =>
    connection.getHolders(until, GetHoldersRequest.create({ name: 'free' }));

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'holdfast-rotation-'));
    writeFileSync(join(directory, 'tokens'), CURRENT.line);
    server = await startServer({ args: ['--tokens', join(directory, 'tokens'), '--http-listen', '127.0.0.1:0'] });
  });
  beforeEach(() => {
    [nextTokens, loads] = [[], 0];
  });
  afterEach(() => {
    for (const channel of channels.splice(0)) channel.close();
  });
  after(async () => {
    await server?.stop();
    rmSync(directory, { recursive: true });
  });

  describe("on a session's connection", () => {
    it('reads a record with the reloaded token', async () => {
      const connection = await staleConnection();
      const calls = new IntentCalls(() => connection, new SystemClock());
      expect(await calls.get({ namespace: '', key: 'new' })).to.include({ intent: undefined });
    });

    it('gets ticks with the reloaded token', async () => {
      const request = GetTicksRequest.create({ cron: '0 3 * * *', timeZone: 'UTC' });
      expect(await (await staleConnection()).getTicks(deadline(), request)).to.be.an('object');
    });

    it('declares a job with the reloaded token', async () => {
      const request = DeclareJobRequest.create({ name: 'report', everyMs: 3_600_000n, sinceMs: BigInt(Date.now()) });
      const connection = await staleConnection();
      expect(await connection.declareJob(deadline(), request, new AbortController().signal)).to.equal(true);
    });

    it('leaves the reloaded token to later calls', async () => {
      const connection = await staleConnection();
      for (let calls = 0; calls < 3; calls += 1) expect((await readHolders(connection)).holders).to.deep.equal([]);
      expect(loads).to.equal(2);
    });

    it('fails at the second refusal', async () => {
      nextTokens = [WITHDRAWN.token];
      expect(await errorOf(readHolders(await staleConnection()))).to.include({ reason: 'UNAUTHENTICATED' });
      expect(loads).to.equal(2);
    });

    it('waits for the token only until its deadline', async () => {
      nextTokens = [new Promise(() => undefined)];
      const error = await errorOf(readHolders(await staleConnection(), Date.now() + 1_000));
      expect(error).to.include({ code: 'UNAVAILABLE' });
    });

    it('may be retried if the connection has been closed meanwhile', async () => {
      const connection = await staleConnection();
      const call = connection.call(deadline(), (client, metadata, options, done) =>
        client.get({ namespace: '', key: 'new' }, metadata, options, (error, response) => {
          channels.pop()?.close();
          done(error, response);
        }),
      );
      expect(await errorOf(call)).to.include({ code: 'UNAVAILABLE', retryable: true });
    });
  });

  it('connects with the reloaded token', async () => {
    nextTokens = [WITHDRAWN.token];
    await using client = await connect(server.address, { token, connectTimeoutMs: PATIENCE_MS });
    expect(client.state).to.equal('connected');
  });

  it('takes, extends, lists and releases a lock over HTTP with the reloaded token', async () => {
    const locks = new LockClient(server.httpUrl, { token });
    const refusedOnce = <T>(call: () => Promise<T>): Promise<T> => {
      nextTokens = [WITHDRAWN.token];
      return call();
    };
    const handle = await refusedOnce(() => locks.acquire('http'));
    await refusedOnce(() => handle.extend());
    expect(await refusedOnce(() => locks.holders('http'))).to.have.length(1);
    await refusedOnce(() => handle.release());
    expect(await locks.holders('http')).to.deep.equal([]);
  });

  it('fails over HTTP at the second refusal', async () => {
    nextTokens = [WITHDRAWN.token, WITHDRAWN.token];
    const error = await errorOf(new LockClient(server.httpUrl, { token }).acquire('refused'));
    expect(error).to.include({ reason: 'UNAUTHENTICATED' });
    expect(loads).to.equal(2);
  });

  it("takes the command's lock with the reloaded token", async () => {
    nextTokens = [WITHDRAWN.token];
    const only = new GrpcLockServer({ target: server.address, access: { tls: undefined, token } }, WEB_RUNTIME);
    const servers = new ServerRotation([only], WEB_RUNTIME);
    const host = { servers, runtime: WEB_RUNTIME, timeoutMs: PATIENCE_MS, clientName: '', namespace: '' };
    (await acquireLock(host, 'command')).assertHeld();
  });

  it("answers the command's query with the reloaded token", async () => {
    nextTokens = [WITHDRAWN.token];
    const destination = { target: server.address, access: { tls: undefined, token } };
    const { servers } = await queryServer<ListServersResponse>(destination, deadline(), (admin, ...rest) =>
      admin.listServers({}, ...rest),
    );
    expect(servers).to.have.length(1);
  });
});
