import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ClientState, connect, type HoldfastError } from '@holdfast/client';
import { expect } from 'chai';
import { runServer, type ServerProcess, startServer } from '#support/server-process.js';
import { AUDIENCE, ISSUER, TokenIssuer } from '#support/token-issuer.js';

/** Servers accept tokens this long after expiry, to allow for clock skew. */
const TOLERANCE_S = 30;

describe('JWTs from an external issuer', () => {
  const issuer = new TokenIssuer();
  const shown: string[] = [];
  let keys: URL;
  let directory: string;
  let permissions: string;
  let server: ServerProcess;

  before(async () => {
    await issuer.makeKey('first');
    keys = await issuer.listen();
    directory = mkdtempSync(join(tmpdir(), 'holdfast-jwt-'));
    permissions = join(directory, 'permissions');
    writeFileSync(permissions, 'shop:invoicer acquire default/orders/*\n');
    server = await startServer({
      args: [...settings(String(keys)), '--permissions', permissions, '--log-level', 'debug'],
    });
  });
  after(async () => {
    await server?.stop();
    issuer.close();
    rmSync(directory, { recursive: true });
  });

  const settings = (from: string): string[] => [
    ...['--jwt-keys', from, '--jwt-issuer', ISSUER, '--jwt-audience', AUDIENCE],
  ];
  const tokenFor = async (...given: Parameters<TokenIssuer['sign']>): Promise<string> => {
    const token = await issuer.sign(...given);
    shown.push(token, ...token.split('.').slice(1));
    return token;
  };

  it('are accepted until expiry, and a client with a fresh token keeps its leases', async () => {
    // The first token is about to expire; the second is long-lived.
    const lifetimes = [4 - TOLERANCE_S, 300];
    const states: (readonly [ClientState, string | undefined])[] = [];
    const token = () => tokenFor('shop:invoicer', { expiresInS: lifetimes.shift() ?? 300 });
    const client = await connect(server.address, { token });
    const back = new Promise<void>((resolve) => {
      client.on('state', (state, error) => {
        states.push([state, error?.message]);
        if (state === 'connected') resolve();
      });
    });
    const lease = await client.acquire('orders/42');
    const { token: fence } = lease;
    expect(await client.acquire('payments/1').catch(({ reason }: HoldfastError) => reason)).to.equal('NOT_PERMITTED');
    await back;
    expect(states[0]).to.deep.equal(['reconnecting', 'the access token has expired: connect with a fresh one']);
    lease.assertHeld();
    expect(lease.token).to.equal(fence);
    expect((await lease.release()).outcome).to.equal('released');
    await client.close();
  });

  it('are accepted without aud under --jwt-audience-claim', async () => {
    const keys = join(directory, 'keys.json');
    writeFileSync(keys, JSON.stringify(issuer.keySet));
    const other = await startServer({ args: [...settings(keys), '--jwt-audience-claim', 'client_id'] });
    try {
      const token = await tokenFor('shop:invoicer', { aud: undefined, client_id: AUDIENCE });
      await using client = await connect(other.address, { token });
      expect(client.state).to.equal('connected');
    } finally {
      await other.stop();
    }
  });

  it('are refused with a reason, which is logged without any part of the token', async () => {
    const token = await tokenFor('shop:invoicer', { aud: 'payments' });
    const error = await connect(server.address, { token }).catch((caught: HoldfastError) => caught);
    expect(error).to.include({ code: 'ACCESS_DENIED', reason: 'UNAUTHENTICATED' });
    const cause = 'JWT audience mismatch: get an access token for "holdfast"';
    expect(String(error)).to.include(cause);
    await server.logged((line) => line.event === 'caller_refused' && line['cause'] === cause);
    const read = async (bearer: string): Promise<number> =>
      (await fetch(server.metricsUrl ?? '', { headers: { authorization: `Bearer ${bearer}` } })).status;
    expect([await read(token), await read(await tokenFor('prometheus'))]).to.deep.equal([401, 200]);
    for (const part of shown) expect(JSON.stringify(server.logs)).to.not.include(part);
  });

  it('have their configuration and keys validated by --check', async () => {
    const args = (from: string): string[] => [
      '--check',
      '--without-permissions',
      '--listen',
      '127.0.0.1:0',
      '--metrics-listen',
      'off',
      ...settings(from),
    ];
    // Read the keys from a file: an HTTP connection would keep the process alive for seconds.
    const file = join(directory, 'keys');
    writeFileSync(file, JSON.stringify(issuer.keySet));
    const { stdout } = await runServer({ args: args(file) });
    expect(stdout).to.match(/^JWT signing keys: 1$/m);
  });
});
