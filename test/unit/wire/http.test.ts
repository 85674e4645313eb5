import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { Agent, request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import { AcquireRequest, AcquireResponse } from '@holdfast/protocol';
import { type Server, startServer } from '@holdfast/server';
import { expect } from 'chai';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { CoreRig } from '#support/core-rig.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { type Served, serve } from '#support/wire/served.js';
import { makeToken } from '../../../server/src/access/tokens.js';

const ACQUIRE = '/holdfast.v1.LockService/Acquire';
const HOLDERS = '/holdfast.v1.LockService/GetHolders';
const JSON_TYPE = { 'content-type': 'application/json' };
const GZIP = { 'content-encoding': 'gzip' };

/** Sends one request with exactly these headers, which `fetch` would not allow. */
async function send(url: string, body?: string | Buffer | object, headers: object = {}, options: object = {}) {
  const request = (url.startsWith('https') ? httpsRequest : httpRequest)(url, {
    method: body === undefined ? 'GET' : 'POST',
    headers: { ...JSON_TYPE, ...headers },
    agent: false,
    ...options,
  });
  request.end(typeof body === 'object' && !Buffer.isBuffer(body) ? JSON.stringify(body) : body);
  const [response] = await once(request, 'response');
  const content = await text(response);
  const json = response.headers['content-type'] === 'application/json' ? JSON.parse(content) : {};
  return { status: response.statusCode, headers: response.headers, content, ...json };
}

describe('the HTTP listener', () => {
  const authority = new CertificateAuthority();
  const start = (name: string, options: object): Promise<Server> =>
    startServer({
      listen: '127.0.0.1:0',
      httpListen: '127.0.0.1:0',
      metricsListen: 'off',
      dataDir: authority.path(name),
      ...options,
    });
  const lock = (name: string = randomUUID()) => ({ names: [name], key: randomUUID() });
  after(() => authority.remove());

  it('is off by default, and refuses an exposed address without TLS and authentication', async () => {
    await using server = await start('off', { httpListen: undefined });
    expect(server.httpUrl).to.equal(undefined);
    const exposed = await start('exposed', { httpListen: '0.0.0.0:0' }).catch(String);
    expect(exposed).to.match(/httpListen.*can be reached from other machines/);
    const taken = await start('taken', { httpListen: server.address }).catch(String);
    expect(taken).to.match(/is in use.*httpListen/);
  });

  describe('without authentication', () => {
    let server: Server;
    let url: string;
    before(async () => {
      server = await start('open', { httpHosts: 'Locks.Example:7422, holdfast' });
      url = server.httpUrl ?? '';
    });
    after(() => server.close());

    it('sends tokens as strings, and errors with their reason as JSON', async () => {
      const held = await send(url + ACQUIRE, { ...lock('taken'), client_name: 'first', ttlMs: '5000' });
      expect(held.token).to.match(/^\d{16}$/);
      const refused = await send(url + ACQUIRE, lock('taken'));
      expect(refused).to.include({ status: 409, code: 'aborted' });
      expect(refused.details[0].debug).to.deep.equal({
        reason: 'HELD',
        domain: 'holdfast',
        metadata: { field: 'names', value: '"first"', holder: 'known' },
      });
    });

    it('answers every call of a burst of connections, among connections that are reset', async () => {
      const calls = Array.from({ length: 300 }, (_, index) => {
        const other = connect(Number(new URL(url).port), '127.0.0.1', () =>
          setImmediate(() => other.resetAndDestroy()),
        );
        // Some bodies do not fit into the first read.
        return send(url + ACQUIRE, JSON.stringify(lock()).padStart(index % 10 === 0 ? 65_500 : 0));
      });
      expect((await Promise.all(calls)).map(({ status }) => status)).to.deep.equal(Array(300).fill(200));
    });

    it('answers the other calls of a batch when one of them fails', async () => {
      const calls = [{ get: { key: 'unknown' } }, { begin: {} }];
      const { answers, status } = await send(`${url}/holdfast.v1.IdempotencyService/Batch`, { calls });
      expect(status).to.equal(200);
      expect(answers[0]).to.have.property('get');
      expect(answers[1].failed.details[0]).to.include({ reason: 'FIELD_INVALID' });
    });

    const key = randomUUID();
    const BAD_REQUESTS: Record<string, [number, RegExp, string | Buffer | object, object?]> = {
      'truncated JSON': [400, /JSON/, '{"names": ['],
      'an empty body': [400, /JSON/, ''],
      'a misspelt field': [400, /"ttl" is unknown/, { ...lock(), ttl: 5_000 }],
      'a negative number': [400, /ttl_ms/, { ...lock(), ttlMs: -1 }],
      'half a surrogate pair': [400, /UTF8/, `{"names": ["a\\ud800"], "key": "${key}"}`],
      'a body in Latin-1': [400, /UTF-8/, Buffer.from(`{"names": ["café"], "key": "${key}"}`, 'latin1')],
      'malformed protobuf': [400, /malformed request/, Buffer.of(10, 1, 255), { 'content-type': 'application/proto' }],
      'a form': [
        415,
        /Content-Type: application\/json/,
        lock(),
        { 'content-type': 'application/x-www-form-urlencoded' },
      ],
      'plain text': [415, /unsupported content type/, lock(), { 'content-type': 'text/plain;application/json' }],
      'a large body': [413, /at most 65536 bytes/, { ...lock(), value: 'x'.repeat(70_000) }],
      'a large chunked body': [413, /too large/, ' '.repeat(70_000), { 'transfer-encoding': 'chunked' }],
      'a body that is large after decompression': [413, /too large/, gzipSync(' '.repeat(10_000_000)), GZIP],
      'compressed Latin-1': [400, /UTF-8/, gzipSync(Buffer.from('{"names": ["café"]}', 'latin1')), GZIP],
      'truncated gzip': [400, /not valid gzip/, gzipSync('{}').subarray(0, -3), GZIP],
      'another compression': [501, /use gzip/, lock(), { 'content-encoding': 'br' }],
      'a malformed timeout': [400, /invalid connect timeout/, lock(), { 'connect-timeout-ms': '5s' }],
      'another origin': [403, /cross-origin/, lock(), { origin: 'https://other.example' }],
      'another port of this host': [403, /cross-origin/, lock(), { origin: 'http://127.0.0.1:1' }],
      'a proxy that rewrites Host': [403, /proxy_set_header Host/, lock(), { origin: 'http://locks.example:8080' }],
      'an opaque origin': [403, /cross-origin/, lock(), { origin: 'null' }],
      'a rebound host name': [403, /--http-hosts/, lock(), { host: 'other.example', origin: 'http://other.example' }],
      'an unknown host name': [403, /unknown host/, lock(), { host: 'localhost.other.example' }],
      'a malformed host': [400, /malformed Host/, lock(), { host: '[' }],
    };
    for (const [what, [status, message, body, headers]] of Object.entries(BAD_REQUESTS)) {
      it(`refuses ${what}`, async () => {
        const answer = await send(url + ACQUIRE, body, headers);
        expect(answer.message).to.match(message);
        expect(answer.status).to.equal(status);
      });
    }

    it('gives a reason for JSON that does not fit the request, so that clients do not repeat it', async () => {
      const answer = await send(url + ACQUIRE, { key, permit: { name: 'pool', of: -1 } });
      expect(answer.status).to.equal(400);
      expect(answer.details[0].debug).to.include({ reason: 'MESSAGE_UNDECODABLE', domain: 'holdfast' });
    });

    it('repeats only a part of long input in an error', async () => {
      const answer = await send(url + ACQUIRE, { key, ['x'.repeat(50_000)]: 1 });
      expect(answer.message)
        .to.match(/^cannot decode .*is unknown$/)
        .and.have.length.below(1_100);
    });

    it('repeats only a part of long input in the error of a stream', async () => {
      const message = Buffer.from(JSON.stringify({ ['x'.repeat(50_000)]: 1 }));
      const envelope = Buffer.concat([Buffer.alloc(5), message]);
      envelope.writeUInt32BE(message.length, 1);
      const headers = { 'content-type': 'application/connect+json' };
      const { content } = await send(`${url}/holdfast.v1.LockService/Watch`, envelope, headers);
      expect(content)
        .to.match(/"invalid_argument".*cannot decode .*is unknown/)
        .and.have.length.below(1_200);
    });

    it('checks the host and origin of every request on a connection', async () => {
      const agent = new Agent({ keepAlive: true, maxSockets: 1 });
      const other = { host: 'other.example' };
      const statuses: number[] = [];
      for (const headers of [{}, { origin: 'https://other.example' }, other, other, {}]) {
        statuses.push((await send(url + ACQUIRE, lock(), headers, { agent })).status);
      }
      agent.destroy();
      expect(statuses).to.deep.equal([200, 403, 403, 403, 200]);
    });

    it('accepts a byte order mark, a charset, a very long timeout, and its own origins', async () => {
      for (const headers of [
        { 'content-type': 'Application/JSON; charset=utf-8' },
        { 'connect-timeout-ms': '9999999999' },
        { origin: url },
        { host: 'localhost:1', origin: 'http://localhost:1' },
        { host: 'locks.example', origin: 'http://locks.example:8080' },
        { host: '[::1]:1' },
        { host: 'locks.example.' },
        { origin: 'https://proxy.example', 'sec-fetch-site': 'same-origin' },
      ]) {
        const answer = await send(url + ACQUIRE, `\ufeff${JSON.stringify(lock())}`, headers);
        expect(answer.status, JSON.stringify(headers)).to.equal(200);
      }
    });

    it('answers binary protobuf in kind', async () => {
      const request = AcquireRequest.encode(AcquireRequest.create(lock())).finish();
      const headers = { 'content-type': 'application/proto' };
      const response = await fetch(url + ACQUIRE, { method: 'POST', headers, body: request });
      expect(response.headers.get('content-type')).to.equal('application/proto');
      expect(String(AcquireResponse.decode(new Uint8Array(await response.arrayBuffer())).token)).to.match(/^\d{16}$/);
    });

    it('keeps a U+FEFF at the start of a name', async () => {
      for (const name of ['marked', '\ufeffmarked']) {
        expect(await send(url + ACQUIRE, lock(name))).to.include({ status: 200 });
      }
    });

    it('accepts gzip in unary calls and in a watch', async () => {
      expect(await send(url + ACQUIRE, gzipSync(JSON.stringify(lock('zipped'))), GZIP)).to.include({ status: 200 });
      const message = gzipSync('{"name":"zipped"}');
      const response = await fetch(`${url}/holdfast.v1.LockService/Watch`, {
        method: 'POST',
        headers: { 'content-type': 'application/connect+json', 'connect-content-encoding': 'gzip' },
        body: Buffer.concat([Buffer.of(1, 0, 0, 0, message.length), message]),
      });
      let received = '';
      for await (const chunk of response.body ?? []) {
        received += Buffer.from(chunk);
        if (received.includes('"holder"')) break;
      }
      expect(received).to.match(/"zipped".*"holder"/);
    });

    it('returns the nonce of a request that has one', async () => {
      const headers = { 'holdfast-nonce': 'a"1' };
      expect(await send(url + ACQUIRE, lock(), headers))
        .to.include({ nonce: 'a"1' })
        .and.have.property('token');
      expect(await send(url + HOLDERS, { name: 'free' }, headers)).to.include({ content: '{"nonce":"a\\"1"}' });
      expect(await send(url + ACQUIRE, lock())).not.to.have.property('nonce');
    });

    it('allows no CORS preflight, and names a wrong path or method', async () => {
      const preflight = await send(
        url + ACQUIRE,
        undefined,
        { origin: 'https://other.example' },
        { method: 'OPTIONS' },
      );
      expect(preflight.status).to.equal(403);
      expect(preflight.headers).not.to.have.property('access-control-allow-origin');
      expect(await send(url + ACQUIRE)).to.include({ status: 405 });
      expect(await send(`${url}/holdfast.v1.LeaseService/Session`, {})).to.include({ status: 404 });
    });

    it('grants nothing to a waiting call whose caller has gone or whose timeout has passed', async () => {
      const [holder, name] = [lock('abandoned'), { name: 'abandoned' }];
      await send(url + ACQUIRE, holder);
      const late = await send(url + ACQUIRE, { ...lock('abandoned'), waitMs: 60_000 }, { 'connect-timeout-ms': '200' });
      expect(late.details[0].debug.reason).to.equal('ASK_AGAIN');
      const abort = new AbortController();
      const gone = send(url + ACQUIRE, { ...lock('abandoned'), waitMs: 60_000 }, {}, { signal: abort.signal }).catch(
        () => undefined,
      );
      const waiters = async (test: (waiters: { passedOver?: boolean }[]) => boolean) =>
        test((await send(`${url}/holdfast.v1.AdminService/ExplainResource`, name)).waiters) || undefined;
      await eventually(PATIENCE_MS, 'two waiters', () => waiters(({ length }) => length === 2));
      abort.abort();
      await gone;
      await eventually(5_000, 'absent waiters', () => waiters((all) => all.every(({ passedOver }) => passedOver)));
      await send(`${url}/holdfast.v1.LockService/Release`, holder);
      expect(await send(url + HOLDERS, name)).to.include({ content: '{}' });
    });
  });

  describe('with mTLS, tokens, permissions and a rate limit', () => {
    const [app, leaver, hasty] = [makeToken('app'), makeToken('leaver'), makeToken('hasty')];
    const bearer = ({ token }: { token: string }) => ({ authorization: `Bearer ${token}` });
    const file = (name: string, content: string): string => {
      writeFileSync(authority.path(name), content);
      return authority.path(name);
    };
    const trusting = { ca: authority.pem };
    const client = { ...trusting, ...authority.issue('client').pem };
    let server: Server;
    let url: string;
    before(async () => {
      const { cert, key } = authority.issue('server');
      server = await start('secured', {
        tlsCert: cert,
        tlsKey: key,
        tlsClientCa: authority.file,
        tokens: file('tokens', [app.line, leaver.line, hasty.line].join('\n')),
        permissions: file('permissions', '* acquire default/app/*\nleaver inspect *\nhasty limit requests=1\n'),
      });
      url = server.httpUrl ?? '';
    });
    after(() => server.close());

    it('answers probes without a certificate or token', async () => {
      for (const path of ['/healthz', '/readyz']) {
        expect(await send(url + path, undefined, {}, trusting)).to.include({ status: 200, content: 'ok\n' });
      }
    });

    it('applies the same checks as gRPC', async () => {
      const acquire = (name: string, headers: object, tls: object) => send(url + ACQUIRE, lock(name), headers, tls);
      const expired = { ...trusting, ...authority.issue('client', { days: -1 }).pem };
      expect((await acquire('app/1', bearer(app), trusting)).message).to.include('client certificate required');
      expect((await acquire('app/1', bearer(app), expired)).message).to.include('has expired');
      expect(await acquire('app/1', {}, client)).to.include({ status: 401 });
      expect(await acquire('other', bearer(app), client)).to.include({ status: 403 });
      expect(await send(url + HOLDERS, { name: 'app/1' }, bearer(app), client)).to.include({ status: 403 });
      expect(await acquire('app/1', bearer(app), client)).to.include({ status: 200 });
      expect((await send(url.replace('https', 'http') + ACQUIRE, lock())).message).to.include('TLS required');
      const limited = await eventually(5_000, 'the rate limit', async () => {
        const answer = await acquire(`app/${randomUUID()}`, bearer(hasty), client);
        return answer.status === 200 ? undefined : answer;
      });
      expect(limited.status).to.equal(429);
      expect(limited.headers).to.have.property('retry-after');
    });

    it('ends a waiting call and a watch when their token is withdrawn', async () => {
      await send(url + ACQUIRE, lock('app/door'), bearer(app), client);
      const envelope = Buffer.concat([Buffer.of(0, 0, 0, 0, 19), Buffer.from('{"name":"app/door"}')]);
      const headers = { ...bearer(leaver), 'content-type': 'application/connect+json' };
      const watching = send(`${url}/holdfast.v1.LockService/Watch`, envelope, headers, client);
      const waiting = send(url + ACQUIRE, { ...lock('app/door'), waitMs: 60_000 }, bearer(leaver), client);
      const explain = () =>
        send(`${url}/holdfast.v1.AdminService/ExplainResource`, { name: 'app/door' }, bearer(leaver), client);
      await eventually(PATIENCE_MS, 'the waiter', async () => (await explain()).waiterCount);
      file('tokens', app.line);
      expect(await waiting).to.include({ status: 401 });
      expect((await watching).content).to.match(/"holder".*"code":"unauthenticated"/s);
    });
  });

  describe('with a short request timeout', () => {
    let core: CoreRig['core'];
    let served: Served;
    let port: number;
    beforeEach(async () => {
      ({ core } = new CoreRig());
      served = await serve(core, { httpRequestMs: 300 });
      const address = await served.rpc.listenHttp({ kind: 'tcp', host: '127.0.0.1', port: 0 }, 'any');
      port = address.kind === 'tcp' ? address.port : 0;
    });
    afterEach(async () => {
      await served.stop();
      expect(served.defects).to.deep.equal([]);
    });

    it('refuses slow headers and a slow body, and closes the connection', async () => {
      const head = `POST ${ACQUIRE} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n`;
      const answerTo = (bytes: string): Promise<string> => {
        const socket = connect(port, '127.0.0.1', () => socket.write(bytes));
        return text(socket);
      };
      expect(await answerTo(head)).to.match(/^HTTP\/1.1 408/);
      expect(await answerTo(`${head}content-length: 100\r\n\r\n{`)).to.match(/^HTTP\/1.1 408.*request too slow/s);
    });

    it('keeps no watch of a closed connection that pipelined its requests', async () => {
      let open = 0;
      core.watches.watch = (_selector, listener) => {
        open += 1;
        setImmediate(() => listener.onChange());
        return { take: () => ({ states: [], isComplete: true }), end: () => void open-- };
      };
      const watch =
        'POST /holdfast.v1.LockService/Watch HTTP/1.1\r\nhost: localhost\r\ncontent-length: 17\r\n' +
        'content-type: application/connect+json\r\n\r\n\0\0\0\0\x0c{"name":"a"}';
      const socket = connect(port, '127.0.0.1', () => socket.write(watch.repeat(3)));
      expect(String(await once(socket, 'data'))).to.match(/^HTTP\/1.1 200/);
      socket.destroy();
      await eventually(5_000, 'the end of all watches', async () => open === 0 || undefined);
    });

    it('is alive but not ready while the store is unavailable', async () => {
      served.rpc.setStoreAvailable(false);
      expect(await send(`http://127.0.0.1:${port}/healthz`)).to.include({ status: 200 });
      expect(await send(`http://127.0.0.1:${port}/readyz`)).to.include({ status: 503 });
      served.rpc.setStoreAvailable(true);
      expect(await send(`http://127.0.0.1:${port}/readyz`)).to.include({ status: 200 });
    });
  });
});
