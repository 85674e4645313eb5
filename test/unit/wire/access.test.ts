import { readFileSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:tls';
import { expect } from 'chai';
import { CertificateAuthority, type Issued } from '#support/certificate-authority.js';
import { ScriptedCore } from '#support/wire/scripted-core.js';
import { type Served, serve } from '#support/wire/served.js';
import { type ConnectOptions, connect, type HoldfastError } from '../../../client/src/index.js';
import {
  type Certificates,
  certificatePaths,
  readCertificates,
  secureContextOptions,
} from '../../../server/src/access/certificates.js';
import { authenticator } from '../../../server/src/access/identity.js';
import { makeToken, readTokens, type TokenNames } from '../../../server/src/access/tokens.js';

describe('A connecting client', () => {
  const invoicer = makeToken('invoicer');
  let authority: CertificateAuthority;
  let foreign: CertificateAuthority;
  let own: Issued;
  let tokens: TokenNames;
  const running: Served[] = [];

  before(() => {
    authority = new CertificateAuthority();
    foreign = new CertificateAuthority('another authority');
    own = authority.issue('holdfast');
    tokens = readTokens('tokens', Buffer.from(invoicer.line));
  });
  after(() => {
    authority.remove();
    foreign.remove();
  });
  afterEach(async () => {
    for (const served of running.splice(0)) {
      await served.stop();
      expect(served.defects).to.deep.equal([]);
    }
  });

  function certificates(clientCa?: string): Certificates {
    const files = { cert: own.cert, key: own.key, clientCa };
    return readCertificates(
      files,
      certificatePaths(files).map((path) => readFileSync(path)),
      Date.now(),
    );
  }

  async function served(access: Parameters<typeof serve>[3], core = new ScriptedCore()): Promise<string> {
    const server = await serve(core, {}, undefined, access);
    running.push(server);
    return `localhost:${server.port}`;
  }

  /** Returns the connection error without its port number. */
  async function refusal(target: string, options: ConnectOptions): Promise<HoldfastError> {
    const client = await connect(target, { connectTimeoutMs: 5_000, ...options }).catch(
      (error: HoldfastError) => error,
    );
    if (client instanceof Error) return client;
    await client.close();
    return expect.fail('let in');
  }

  const withTokens = () => ({ authenticate: authenticator({ tokens: () => tokens, certificate: false }) });

  describe('with TLS', () => {
    it('connects by name or address if it trusts the CA, without a Node.js warning', async () => {
      const warnings: string[] = [];
      const note = ({ message }: Error): void => void warnings.push(message);
      process.on('warning', note);
      const target = await served({ certificates: certificates() });
      const port = target.split(':')[1];
      const chain = `${foreign.pem}\n${authority.pem}`;
      for (const [address, ca] of [
        [target, authority.pem],
        [`127.0.0.1:${port}`, Buffer.from(authority.pem)],
        [`dns:///localhost:${port}`, [foreign.pem, authority.pem]],
        [`ipv4:127.0.0.1:${port}`, chain.replaceAll('\n', String.raw`\n`)],
      ] as const) {
        await (await connect(address, { tls: { ca } })).close();
      }
      await (await connect(target, { tls: async () => ({ ca: authority.pem }) })).close();
      process.off('warning', note);
      expect(warnings).to.deep.equal([]);
    });

    it('fails fast with the cause of a TLS mismatch (timed)', async () => {
      const target = await served({ certificates: certificates() });
      const plain = await served({});
      const cases: readonly (readonly [string, ConnectOptions, RegExp])[] = [
        [target, { tls: true }, /certificate of localhost:\d+ is not signed by a trusted CA .* as tls\.ca$/],
        [target, { tls: { ca: foreign.pem } }, /is not signed by a trusted CA/],
        [
          target,
          { tls: { ca: authority.pem, serverName: 'db.internal' } },
          /is for other names \(DNS:localhost, IP Address:127\.0\.0\.1\): .* as tls\.serverName$/,
        ],
        [target, {}, /^TLS required: connect with the client option tls/],
        [plain, { tls: { ca: authority.pem } }, /^localhost:\d+ does not use TLS: connect without the option tls/],
      ];
      for (const [address, options, message] of cases) {
        const before = performance.now();
        const error = await refusal(address, options);
        expect(error).to.include({ code: 'PROTOCOL', retryable: false });
        expect(error.message).to.match(message);
        expect(performance.now() - before).to.be.below(4_000);
      }
    });

    it('reports an expired server certificate', async () => {
      const { pem } = authority.issue('old', { days: -1 });
      const server = await new Promise<Server>((resolve) => {
        const made = createServer({ ...pem, ALPNProtocols: ['h2'] }).listen(0, '127.0.0.1', () => resolve(made));
      });
      const { port } = server.address() as { readonly port: number };
      const error = await refusal(`127.0.0.1:${port}`, { tls: { ca: authority.pem } });
      server.close();
      expect(error.message).to.match(/has expired: the server needs a new one, or the clock here is wrong$/);
    });
  });

  describe('with a token', () => {
    it('is accepted if the token is known, and otherwise gets a clear error', async () => {
      const target = await served(withTokens());
      await (await connect(target, { token: invoicer.token })).close();
      await (await connect(target, { token: () => `${invoicer.token}\n` })).close();
      const cases: readonly (readonly [ConnectOptions, RegExp])[] = [
        [{}, /^access token required/],
        [{ token: makeToken('invoicer').token }, /^invalid access token/],
        [{ token: invoicer.token.slice(0, -1) }, /^invalid access token/],
      ];
      for (const [options, message] of cases) {
        const error = await refusal(target, options);
        expect(error).to.include({ code: 'ACCESS_DENIED', reason: 'UNAUTHENTICATED' });
        expect(error.message).to.match(message).and.not.include('hf_');
      }
    });

    it('does not send it in plain text to another machine unless explicitly allowed', async () => {
      const options = { token: invoicer.token, connectTimeoutMs: 1 };
      const error = await refusal('holdfast.invalid:7420', options);
      expect(error).to.include({ code: 'INVALID_ARGUMENT', field: 'tls' });
      expect(error.message).to.not.include('hf_');
    });
  });

  describe('with a client certificate', () => {
    const wanted = () => ({
      certificates: certificates(authority.file),
      authenticate: authenticator({ tokens: () => undefined, certificate: true }),
    });

    it('is accepted if its CA is trusted, and otherwise gets a clear error', async () => {
      const target = await served(wanted());
      const tls = { ca: authority.pem };
      const { pem } = authority.issue('invoicer');
      await (await connect(target, { tls: { ...tls, ...pem } })).close();
      const cases: readonly (readonly [Partial<Issued['pem']>, RegExp])[] = [
        [{}, /^client certificate required/],
        [authority.issue('old', { days: -1 }).pem, /^the client certificate has expired: renew it$/],
        [foreign.issue('stranger').pem, /^the client certificate is not signed by a trusted CA/],
      ];
      for (const [shown, message] of cases) {
        const error = await refusal(target, { tls: { ...tls, ...shown } });
        expect(error).to.include({ code: 'ACCESS_DENIED', reason: 'UNAUTHENTICATED' });
        expect(error.message).to.match(message);
      }
    });

    it('is identified by the certificate if configured, unless a token overrides it', async () => {
      const core = new ScriptedCore();
      const demands = { tokens: () => tokens, certificate: true, certificateNames: true };
      const target = await served({ ...wanted(), authenticate: authenticator(demands) }, core);
      const { pem } = authority.issue('reports');
      const tls = { ca: authority.pem, ...pem };
      await (await connect(target, { tls })).close();
      await (await connect(target, { tls, token: invoicer.token })).close();
      const opened = core.streams.flatMap(({ received }) => received.filter((frame) => frame.kind === 'open'));
      expect(opened.map(({ identity }) => identity)).to.deep.equal(['reports', 'invoicer']);
      const error = await refusal(target, { tls: { ...tls, ...authority.issue('one/CN=two').pem } });
      expect(error.message).to.match(/^unnamed client certificate/);
    });

    it('is named by its SPIFFE ID, even if it already sends a token that the server does not check', async () => {
      const core = new ScriptedCore();
      const demands = { tokens: () => undefined, certificate: true, certificateNames: true };
      const target = await served({ ...wanted(), authenticate: authenticator(demands) }, core);
      const id = 'spiffe://shop.test/billing';
      const tlsFor = (names: string) => ({ ca: authority.pem, ...authority.issue('/O=SPIRE', { names }).pem });
      await (await connect(target, { tls: tlsFor(`DNS:billing,URI:${id}`), token: invoicer.token })).close();
      expect(core.streams[0]?.received[0]).to.include({ identity: id });
      const error = await refusal(target, { tls: tlsFor(`URI:${id},URI:${id}2`) });
      expect(error.message).to.match(/^unnamed client certificate/);
    });

    it('loses its open connection when its CA is removed, while clients of other CAs keep theirs', async () => {
      const trusting = (pem: string): Certificates => {
        writeFileSync(authority.path('bundle.pem'), pem);
        return certificates(authority.path('bundle.pem'));
      };
      const core = new ScriptedCore();
      const target = await served({ ...wanted(), certificates: trusting(authority.pem + foreign.pem) }, core);
      const trust = (pem: string): void => running[0]?.rpc.renewCertificates(secureContextOptions(trusting(pem)));
      const intermediate = authority.issue('intermediate', { isCa: true });
      const { cert, key } = authority.issue('staying', { by: intermediate }).pem;
      const tls = { ca: authority.pem, cert: cert + intermediate.pem.cert, key };
      await using staying = await connect(target, { tls });
      await using leaving = await connect(target, { tls: { ...tls, ...foreign.issue('leaving').pem } });
      const states: string[] = [];
      staying.on('state', (state) => void states.push(state));
      const dropped = new Promise((resolve) => leaving.on('state', resolve));
      trust(authority.pem);
      expect(await dropped).to.equal('reconnecting');
      await (await connect(target, { tls })).close();
      expect(states).to.deep.equal([]);
      await staying.close();
      expect(() => trust(authority.pem + foreign.pem.slice(0, 200))).to.throw(/damaged/);
      trust('');
      expect(await refusal(target, { tls })).to.include({ reason: 'UNAUTHENTICATED' });
    });

    it('may omit an optional certificate, but not present an invalid one', async () => {
      const target = await served({ ...wanted(), ...withTokens() });
      const [ca, { token }] = [authority.pem, invoicer];
      await (await connect(target, { tls: { ca }, token })).close();
      const error = await refusal(target, { tls: { ca, ...foreign.issue('stranger').pem }, token });
      expect(error.message).to.match(/^the client certificate is not signed by a trusted CA/);
    });
  });
});
