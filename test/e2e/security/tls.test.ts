import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { get } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { Client, credentials, Metadata, type ServiceError, status } from '@grpc/grpc-js';
import { expect } from 'chai';
import { CertificateAuthority, type Issued } from '#support/certificate-authority.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { runServer, type ServerProcess, startServer } from '#support/server-process.js';
import { type ClientState, connect, type HoldfastError } from '../../../client/src/index.js';
import { makeToken } from '../../../server/src/access/tokens.js';

describe('enabling token authentication', () => {
  it('preserves the leases of clients that already send a token', async () => {
    const [{ token, line }, stranger] = [makeToken('billing'), makeToken('reports')];
    const first = await startServer();
    const { address, dataDir } = first;
    const client = await connect(address, { token });
    const lease = await client.acquire('orders/42');
    const { token: fence } = lease;
    const back = new Promise<void>((resolve) => {
      client.on('state', (state) => state === 'connected' && resolve());
    });
    await first.kill();
    const tokens = `${dataDir}.tokens`;
    writeFileSync(tokens, `${line}\n${stranger.line}\n`);
    const second = await startServer({ dataDir, args: ['--listen', address, '--tokens', tokens] });
    try {
      await back;
      lease.assertHeld();
      expect(lease.token).to.equal(fence);
      const other = await connect(address, { token: stranger.token });
      expect(await other.tryAcquire('orders/42')).to.equal(undefined);
      await other.close();
      expect((await lease.release()).outcome).to.equal('released');
    } finally {
      await client.close();
      await second.stop();
      await first.stop();
      rmSync(tokens);
    }
  });
});

describe('a server with certificates and tokens', () => {
  const [first, second, other] = ['billing', 'billing', 'reports'].map(makeToken) as [Made, Made, Made];
  type Made = ReturnType<typeof makeToken>;
  let authority: CertificateAuthority;
  let next: CertificateAuthority;
  let files: { readonly cert: string; readonly key: string; readonly tokens: string };
  let server: ServerProcess;
  let collector: Server;
  let target: string;
  /** Values that must never appear in output. */
  const secrets: string[] = [first.token, second.token, other.token];
  /** All output collected so far. */
  const said: string[] = [];

  const install = ({ pem }: Issued): void => {
    writeFileSync(files.cert, pem.cert);
    writeFileSync(files.key, pem.key);
    secrets.push(...pem.key.split('\n').filter((line) => /^[\w+/=]{16,}$/.test(line)));
  };
  const allow = (...made: readonly Made[]): void =>
    writeFileSync(files.tokens, made.map(({ line }) => `${line}\n`).join(''));
  const event = (name: string) => server.logged((line) => line.event === name);

  beforeEach(async () => {
    authority = new CertificateAuthority();
    next = new CertificateAuthority('next authority');
    const [cert, key, tokens] = ['tls.crt', 'tls.key', 'tokens'].map((name) => authority.path(name)) as [
      string,
      string,
      string,
    ];
    files = { cert, key, tokens };
    install(authority.issue('holdfast'));
    allow(first, other);
    said.length = 0;
    const args = ['--tls-cert', cert, '--tls-key', key, '--tokens', tokens, '--log-level', 'debug'];
    collector = createServer(async (request, response) => {
      said.push(await text(request));
      response.end('{}');
    }).listen(0, '127.0.0.1');
    await once(collector, 'listening');
    const { port } = collector.address() as AddressInfo;
    server = await startServer({ args, env: { OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${port}` } });
    target = server.address.replace('127.0.0.1', 'localhost');
  });

  /** Stops the server, which sends its last traces, and returns all output. */
  async function collectOutput(): Promise<string> {
    await server?.stop();
    return JSON.stringify(server?.logs) + said.join('\n');
  }

  afterEach('reveals no secret', async () => {
    const output = await collectOutput();
    collector?.closeAllConnections();
    collector?.close();
    authority?.remove();
    next?.remove();
    for (const secret of secrets) expect(output).to.not.include(secret);
  });

  it('reloads a renewed certificate while leases are held, without closing streams', async () => {
    const states: ClientState[] = [];
    const client = await connect(target, { tls: { ca: authority.pem }, token: first.token });
    client.on('state', (state) => void states.push(state));
    const lease = await client.acquire('orders/42');
    install(next.issue('holdfast'));
    await event('certificate_renewed');
    const later = await connect(target, { tls: { ca: next.pem }, token: other.token });
    expect(await later.tryAcquire('orders/42')).to.equal(undefined);
    await later.close();
    lease.assertHeld();
    expect((await lease.release()).outcome).to.equal('released');
    expect(states).to.deep.equal([]);
    await client.close();
  });

  it('closes streams whose token is revoked, and a client with the new token keeps its leases', async () => {
    let token = first.token;
    const tls = { ca: authority.pem };
    const client = await connect(target, { name: 'invoicer', tls, token: async () => token });
    const lease = await client.acquire('orders/43');
    const fence = lease.token;
    const left = await connect(target, { tls, token: first.token });
    const refused = new Promise<HoldfastError | undefined>((resolve) => {
      left.on('state', (state, error) => state === 'reconnecting' && resolve(error));
    });
    const back = new Promise<void>((resolve) => {
      client.on('state', (state) => state === 'connected' && resolve());
    });
    token = second.token;
    allow(second, other);
    await back;
    lease.assertHeld();
    expect(lease.token).to.equal(fence);
    const error = await refused;
    expect(error).to.include({ code: 'ACCESS_DENIED', reason: 'UNAUTHENTICATED' });
    said.push(String(error));
    // That error ended the stream. The server logs a refusal only when the client tries again.
    await event('caller_refused');
    await left.close();

    const run = await runHoldfast(['ls', 'orders/', '--ca', authority.file], {
      env: { HOLDFAST_SERVER: target, HOLDFAST_ACCESS_TOKEN: other.token },
    });
    expect(run).to.include({ code: 0, stderr: '' });
    expect(run.stdout).to.match(/^RESOURCE +HOLDER +IDENTITY +TOKEN .*\norders\/43 +invoicer +billing /);
    said.push(run.stdout);
    await client.close();
    const output = await collectOutput();
    for (const part of ['billing', 'session_opened', 'caller_refused', 'holdfast.acquire'])
      expect(output).to.include(part);
  });

  it('reports certificate expiry or the startup error with --check', async () => {
    const access = ['--tokens', files.tokens, '--without-permissions'];
    const args = ['--check', '--listen', '127.0.0.1:0', '--metrics-listen', 'off', ...access];
    const good = await runServer({ args: [...args, '--tls-cert', files.cert, '--tls-key', files.key] });
    expect(good).to.include({ code: 0, stderr: '' });
    expect(good.stdout).to.match(/^certificate valid until 20\d\d-.*\naccess tokens: 2$/m);
    const { key } = authority.issue('another');
    const bad = await runServer({ args: [...args, '--tls-cert', files.cert, '--tls-key', key] });
    expect(bad.code).to.equal(2);
    expect(bad.stderr).to.match(/^holdfast-server: .*\.key is not the key of the first certificate in .*\n$/);
    said.push(good.stdout, bad.stderr);
  });

  for (const [what, flags, code, message] of [
    [
      'an unknown token',
      () => ['--access-token', second.token, '--ca', authority.file],
      77,
      /^holdfast: invalid access token/,
    ],
    ['an unknown authority', () => ['--access-token', other.token, '--tls'], 69, /pass the CA certificate as --ca\n$/],
    ['plain text', () => ['--access-token', other.token], 69, /^holdfast: TLS required: .* --tls\n$/],
  ] as const) {
    it(`makes the CLI suggest its own flags to fix ${what}`, async () => {
      const run = await runHoldfast(['ls', ...flags()], { server: target });
      expect(run.stderr).to.match(message);
      expect(run.code).to.equal(code);
      said.push(run.stderr);
    });
  }

  it('answers only health checks without authentication', async () => {
    const client = new Client(target, credentials.createSsl(Buffer.from(authority.pem)));
    const ask = (path: string, metadata = new Metadata()): Promise<number> =>
      new Promise((resolve) => {
        const raw = (bytes: Buffer): Buffer => bytes;
        client.makeUnaryRequest(path, raw, raw, Buffer.alloc(0), metadata, {}, (error: ServiceError | null) =>
          resolve(error?.code ?? status.OK),
        );
      });
    expect(await ask('/grpc.health.v1.Health/Check')).to.equal(status.OK);
    const known = new Metadata();
    known.set('authorization', `Bearer ${other.token}`);
    for (const path of ['/holdfast.v1.AdminService/ListLeases', '/holdfast.v1.AdminService/ForgetResource']) {
      expect(await ask(path), path).to.equal(status.UNAUTHENTICATED);
      expect(await ask(path, known), path).to.not.equal(status.UNAUTHENTICATED);
    }
    expect(await ask('/grpc.reflection.v1.ServerReflection/ServerReflectionInfo')).to.equal(status.UNAUTHENTICATED);
    client.close();
  });

  it('protects its metrics in the same way', async () => {
    const url = server.metricsUrl ?? '';
    expect(url).to.match(/^https:/);
    const read = (
      headers: Record<string, string>,
    ): Promise<{ readonly code: number | undefined; readonly body: string }> =>
      new Promise((resolve, reject) => {
        get(url, { ca: authority.pem, headers }, async (answer) =>
          resolve({ code: answer.statusCode, body: await text(answer) }),
        ).once('error', reject);
      });
    expect(await read({})).to.have.property('code', 401);
    const { code, body } = await read({ authorization: `Bearer ${other.token}` });
    expect(code).to.equal(200);
    expect(body).to.match(/^holdfast_certificate_expiry_timestamp_seconds 1\d{9}$/m);
    expect(body).to.include('holdfast_leases');
    said.push(body);
  });
});
