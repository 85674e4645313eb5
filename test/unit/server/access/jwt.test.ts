import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect } from 'chai';
import { base64url, SignJWT } from 'jose';
import { AUDIENCE, ISSUER, TokenIssuer } from '#support/token-issuer.js';
import { VirtualClock } from '#support/virtual-clock.js';
import { type Authentication, authenticator } from '../../../../server/src/access/identity.js';
import { type JwtSettings, JwtVerifier } from '../../../../server/src/access/jwt.js';
import { FetchedKeys, JwtKeys, readJwtKeys } from '../../../../server/src/access/jwt-keys.js';
import { makeToken, readTokens } from '../../../../server/src/access/tokens.js';
import { AuthenticatedStreams } from '../../../../server/src/rpc/connections/authenticated-streams.js';

const SETTINGS = { issuer: ISSUER, audience: AUDIENCE, identityClaim: 'sub' };

describe('JSON Web Tokens', () => {
  const issuer = new TokenIssuer();
  const clock = new VirtualClock();
  const sign = (subject: string, claims: Parameters<TokenIssuer['sign']>[1] = {}): Promise<string> =>
    issuer.sign(subject, { nowMs: clock.wallMs(), ...claims });
  const keys: { current: JwtKeys | undefined } = { current: undefined };
  before(async () => {
    await issuer.makeKey('one');
    keys.current = new JwtKeys(issuer.keySet);
  });

  const checkBy = (settings: JwtSettings = SETTINGS) => new JwtVerifier(settings, keys, clock);
  const answer = async (token: string, check = checkBy()): Promise<string> => {
    const caller = await check.callerOf(token);
    return 'refusal' in caller ? caller.refusal : `is ${caller.identity.name}`;
  };

  it('identify the caller by the configured claim', async () => {
    expect(await answer(await sign('invoicer'))).to.equal('is invoicer');
    for (const subject of [
      'system:serviceaccount:shop:invoicer',
      '-Zk3_entraPairwiseSubject',
      'ann_example.com#EXT#@shop.onmicrosoft.com',
      `repo:shop/api:environment:Live West:job_workflow_ref:${'x'.repeat(200)}@refs/heads/main`,
    ]) {
      expect(await answer(await sign(subject))).to.equal(`is ${subject}`);
    }
    const byClient = checkBy({ ...SETTINGS, identityClaim: 'azp' });
    expect(await answer(await sign('user 7', { azp: 'reports' }), byClient)).to.equal('is reports');
  });

  it('may name their audience in another configured claim', async () => {
    for (const [audienceClaim, claims, isAccepted] of [
      ['aud', { aud: ['payments', AUDIENCE] }, true],
      ['aud', { client_id: AUDIENCE }, false],
      ['client_id', { client_id: AUDIENCE }, true],
      ['client_id', { client_id: `${AUDIENCE} 2` }, false],
      ['client_id', { client_id: AUDIENCE, aud: 'payments' }, false],
      ['client_id', { aud: AUDIENCE }, false],
      ['client_id', {}, false],
      ['scope', { scope: `openid ${AUDIENCE}` }, true],
      ['scope', { scope: `openid ${AUDIENCE}-test` }, false],
    ] as const) {
      const token = await sign('invoicer', { aud: undefined, ...claims });
      expect(await answer(token, checkBy({ ...SETTINGS, audienceClaim })), JSON.stringify(claims)).to.match(
        isAccepted ? /^is invoicer$/ : /^JWT audience mismatch/,
      );
    }
  });

  it('are rejected with the cause and remedy', async () => {
    const stranger = new TokenIssuer();
    await stranger.makeKey('other');
    const forger = new TokenIssuer();
    await forger.makeKey('one');
    const good = await sign('invoicer');
    const [header = '', payload = '', signature = ''] = good.split('.');
    const withHeader = (fields: object, signed = signature): string =>
      [base64url.encode(JSON.stringify(fields)), payload, signed].join('.');
    const nowMs = clock.wallMs();
    const claims = { iss: ISSUER, aud: AUDIENCE, sub: 'invoicer', exp: nowMs / 1_000 + 60 };
    // Algorithm confusion: a server that accepted HMAC would use the public key as the secret.
    const shared = new TextEncoder().encode(JSON.stringify(issuer.keySet.keys[0]));
    const byPublicKey = await new SignJWT(claims).setProtectedHeader({ alg: 'HS256', kid: 'one' }).sign(shared);
    const cases: readonly (readonly [string, RegExp])[] = [
      [await sign('invoicer', { expiresInS: -61 }), /^the access token has expired on 20\d\d-.*Z: get a fresh one$/],
      [await sign('invoicer', { exp: -1e18 }), /^the access token has expired on an impossible date/],
      [await sign('invoicer', { nbf: 1e18 }), /^the access token is not valid yet/],
      [await sign('invoicer', { iat: 'now' }), /^the access token has no claim iat, or a wrong one/],
      [await sign('invoicer', { aud: 'payments' }), /^JWT audience mismatch: get an access token for "holdfast"$/],
      [
        await sign('invoicer', { iss: 'https://other.test' }),
        /^JWT issuer mismatch: get an access token from "https:\/\/issuer.test"$/,
      ],
      [await sign('invoicer', { nbf: nowMs / 1_000 + 120 }), /^the access token is not valid yet/],
      [await sign('invoicer', { exp: undefined }), /^the access token has no claim exp/],
      [await sign('two\nlines'), /^the claim sub of the access token is not a name of 1 to/],
      [await stranger.sign('invoicer', { nowMs }), /^unknown JWT signing key/],
      [await forger.sign('invoicer', { nowMs }), /^invalid access token: its signature is wrong/],
      [[header, payload, signature.slice(1)].join('.'), /^invalid access token/],
      [withHeader({ alg: 'none' }, ''), /^the access token has an unsupported signature algorithm; use one of RS256, /],
      [byPublicKey, /^the access token has an unsupported signature algorithm/],
    ];
    for (const [token, refusal] of cases) expect(await answer(token)).to.match(refusal);
    const waiting = new JwtVerifier(SETTINGS, { current: undefined }, clock);
    expect(await answer(good, waiting)).to.match(/^signing keys unavailable/);
  });

  it('are cached until they expire or their key is withdrawn', async () => {
    const check = checkBy();
    const token = await sign('invoicer', { expiresInS: 60 });
    await check.callerOf(token);
    const known = check.callerOf(token) as Exclude<Authentication, { refusal: string }>;
    expect(known.identity).to.deep.equal({ name: 'invoicer' });
    await issuer.makeKey('two', true);
    keys.current = new JwtKeys(issuer.keySet);
    expect(known.isStillValid()).to.equal(true);
    await issuer.makeKey('one');
    keys.current = new JwtKeys(issuer.keySet);
    expect(known.isStillValid()).to.equal(false);
    expect(await answer(token, check)).to.match(/signature is wrong/);
    const next = await sign('invoicer', { expiresInS: 60 });
    expect(await answer(next, check)).to.equal('is invoicer');
    const again = check.callerOf(next) as Exclude<Authentication, { refusal: string }>;
    await clock.advance(119_000);
    // Streams have ended by now, but unary calls are still in their grace period.
    expect(again.expiresAtMs).to.be.below(clock.wallMs() - 28_000);
    expect(await answer(next, check)).to.equal('is invoicer');
    await clock.advance(1_000);
    expect(await answer(next, check)).to.match(/has expired/);
  });

  it('end their streams on expiry, even if the wall clock jumps', async () => {
    const streams = new AuthenticatedStreams(clock);
    const ended: string[] = [];
    const stream = { endWith: ({ message }: { readonly message: string }) => void ended.push(message) };
    const left = streams.add(
      { endWith: () => expect.fail() },
      { isStillValid: () => true, expiresAtMs: clock.wallMs() + 50 },
    );
    left();
    streams.add(stream, { isStillValid: () => true, expiresAtMs: clock.wallMs() + 600_000 });
    await clock.advance(599_000);
    expect(ended).to.deep.equal([]);
    await clock.advance(1_000);
    expect(ended).to.deep.equal(['the access token has expired: connect with a fresh one']);
  });

  it('work with or without static tokens', async () => {
    const { token, line } = makeToken('reports');
    const tokens = readTokens('tokens', Buffer.from(line));
    const jwt = checkBy();
    const signed = await sign('invoicer');
    const shown = async (text: string, known: typeof tokens | undefined): Promise<unknown> => {
      const authenticate = authenticator({ tokens: () => known, jwt, certificate: false });
      const caller = await authenticate({
        authorization: text === '' ? [] : [`Bearer ${text}`],
        certificate: () => false,
      });
      return 'refusal' in caller ? caller.refusal : caller.identity.name;
    };
    expect(await shown(signed, tokens)).to.equal('invoicer');
    expect(await shown(token, tokens)).to.equal('reports');
    expect(await shown(token, undefined)).to.match(/^invalid access token/);
    expect(await shown('', undefined)).to.match(/^access token required/);
  });

  describe('signing keys', () => {
    it('load from a JWKS file that has only public keys', async () => {
      const read = (content: unknown): JwtKeys => readJwtKeys('keys', Buffer.from(JSON.stringify(content)));
      expect(read(issuer.keySet).count).to.equal(1);
      const [key] = issuer.keySet.keys;
      for (const [content, problem] of [
        [{ key }, /^keys is not a JSON Web Key Set/],
        [{ keys: [{ ...key, d: 'canary' }] }, /^keys has a secret key in it/],
        [{ keys: [{ kty: 'oct', k: 'canary' }] }, /^keys has a secret key in it/],
      ] as const) {
        expect(() => read(content))
          .to.throw(problem)
          .with.property('message')
          .that.does.not.include('canary');
      }
    });

    it('name a redirect as the cause, and do not follow it', async () => {
      await using issuer = createServer((_, response) => response.writeHead(308, { location: '/keys/' }).end());
      await once(issuer.listen(0, '127.0.0.1'), 'listening');
      const fetched = new FetchedKeys(
        new URL(`http://127.0.0.1:${(issuer.address() as AddressInfo).port}/keys`),
        clock,
      );
      await fetched.refresh();
      expect(fetched.problem).to.match(/keys answered with HTTP status 308, a redirect: give the final URL$/);
    });

    it('load from a URL, refetch at a limited rate for unknown keys, and survive an outage', async () => {
      const publisher = new TokenIssuer();
      await publisher.makeKey('first');
      const fetched = new FetchedKeys(await publisher.listen(), clock);
      const received: string[] = [];
      try {
        const check = new JwtVerifier(SETTINGS, fetched, clock);
        const ask = async (): Promise<string> =>
          answer(await publisher.sign('invoicer', { nowMs: clock.wallMs() }), check);
        expect(await Promise.all([ask(), ask()])).to.deep.equal(['is invoicer', 'is invoicer']);
        expect(publisher.asked).to.equal(1);
        await publisher.makeKey('second');
        expect(await ask()).to.match(/^unknown JWT signing key/);
        expect(publisher.asked).to.equal(1);
        await clock.advance(10_000);
        expect(await ask()).to.equal('is invoicer');
        publisher.isDown = true;
        await clock.advance(10_000);
        fetched.watch({ changed: () => received.push('changed'), kept: (problem) => void received.push(problem) });
        await fetched.refresh();
        expect(await ask()).to.equal('is invoicer');
        expect(received.join()).to.match(/^http:\/\/127.0.0.1:\d+\/keys answered with HTTP status 503$/);
        expect(publisher.asked).to.equal(3);
        await publisher.makeKey('third');
        const rotated = await publisher.sign('invoicer', { nowMs: clock.wallMs() });
        expect(await check.callerOf(rotated)).to.include({ retryAfterMs: 1_000 });
        publisher.isDown = false;
        await clock.advance(10_000);
        expect(await answer(rotated, check)).to.equal('is invoicer');
        expect(fetched.problem).to.equal(undefined);
      } finally {
        fetched.stop();
        publisher.close();
      }
    });
  });
});
