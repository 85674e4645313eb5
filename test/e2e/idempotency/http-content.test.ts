import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { type HttpAnswer, idempotent, idempotentFastify, idempotentHono } from '@holdfast/client';
import { postgresOnce, postgresRecords, renameCallers } from '@holdfast/client/postgres';
import { expect } from 'chai';
import express from 'express';
import fastify from 'fastify';
import { type Context, Hono } from 'hono';
import type pg from 'pg';
import { type Ledger, pay, startLedger } from '#support/postgres/ledger.js';

type Body = string | Buffer | FormData;
type Post = (body?: Body, headers?: Record<string, string>) => Promise<Response>;

const caller = (): string => 'ann';
const created = (): HttpAnswer => ({ status: 201 });

function upload(content: string): FormData {
  const form = new FormData();
  form.set('file', new Blob([content]), 'payouts.csv');
  return form;
}

describe('requests and responses of idempotent routes', () => {
  const app = express().set('env', 'test');
  let ledger: Ledger;
  let web: Server;
  let folder: string;

  before(async () => {
    ledger = await startLedger();
    folder = mkdtempSync(join(tmpdir(), 'holdfast-uploads-'));
    web = app.listen(0, '127.0.0.1');
    await once(web, 'listening');
  });
  after(async () => {
    web.close();
    rmSync(folder, { recursive: true });
    await ledger.stop();
  });

  /** Returns a function that posts with one key. */
  const poster = (send: (init: RequestInit) => Response | Promise<Response>): Post => {
    const key = randomUUID();
    return async (body, headers = { 'idempotency-key': key }) => send({ method: 'POST', body: body ?? null, headers });
  };
  const inExpress = (...handlers: express.RequestHandler[]): Post => {
    const path = `/${randomUUID()}`;
    app.post(path, ...handlers);
    return poster((init) => fetch(`http://127.0.0.1:${(web.address() as AddressInfo).port}${path}`, init));
  };
  const inHono = (
    handler: (context: Context) => HttpAnswer | Promise<HttpAnswer>,
    first?: (context: Context) => unknown,
  ): Post => {
    const hono = new Hono().use(async (context, next) => {
      await first?.(context);
      await next();
    });
    hono.post('/', idempotentHono(ledger.client, { caller }, handler));
    return poster((init) => hono.request('/', init));
  };
  const expectCompared = async (post: Post, body: Body, other: Body): Promise<void> => {
    const responses = [await post(body), await post(body), await post(other)];
    expect(responses.map(({ status }) => status)).to.deep.equal([201, 201, 422]);
  };
  /** Leaves an upload where multer does. */
  const uploadParser =
    (store: (content: Buffer) => object): express.RequestHandler =>
    async (request, _, next) => {
      const headers = { 'content-type': String(request.get('content-type')) };
      const file = (await new Response(await buffer(request), { headers }).formData()).get('file') as Blob;
      const files = [{ fieldname: 'file', ...store(Buffer.from(await file.arrayBuffer())) }];
      Object.assign(request, { body: Object.create(null), files });
      next();
    };

  it('compares uploads by content, ignoring boundaries and temporary paths', async () => {
    const onDisk = (content: Buffer): object => {
      const path = join(folder, randomUUID());
      writeFileSync(path, content);
      return { path };
    };
    const parsers = [express.raw({ type: '*/*' }), uploadParser((buffer) => ({ buffer })), uploadParser(onDisk)];
    const posts = parsers.map((parser) => inExpress(parser, idempotent(ledger.client, { caller }, created)));
    for (const post of [...posts, inHono(created), inHono(created, ({ req }) => req.formData())]) {
      await expectCompared(post, upload('ann,10'), upload('bob,99'));
    }
  });

  it('refuses content that it cannot see, unless a custom fingerprint covers it', async () => {
    const route = idempotent(ledger.client, { caller }, created);
    const remote = inExpress(
      uploadParser(() => ({ bucket: 'payouts' })),
      route,
    );
    expect(await (await remote(upload('a'))).text()).to.include('upload cannot be fingerprinted');
    const unread = inExpress((request, response, next) => route(Object.assign(request, { body: {} }), response, next));
    expect(await (await unread('a')).text()).to.include('the body has not been read');
    const fingerprint = (request: express.Request) => buffer(request);
    await expectCompared(inExpress(idempotent(ledger.client, { caller, fingerprint }, created)), 'a', 'b');
  });

  it('keeps bytes and middleware headers under Hono', async () => {
    const post = inHono(
      async ({ req }) => ({ status: 201, body: await req.arrayBuffer() }),
      (context) => context.header('x-id', '7'),
    );
    for (const response of [await post(Buffer.of(0x96)), await post(Buffer.of(0x96))]) {
      expect([response.headers.get('x-id'), ...Buffer.from(await response.arrayBuffer())]).to.deep.equal(['7', 0x96]);
    }
    expect((await post(Buffer.of(0xc8))).status).to.equal(422);
  });

  it("applies Fastify's response schema to the first response and the replay", async () => {
    const schema = { response: { 200: { type: 'object', properties: { id: { type: 'number' } } } } };
    const route = idempotentFastify(postgresOnce(ledger.pool), { caller }, () => ({ body: { id: 1, card: '4242' } }));
    const server = fastify().post('/', { schema }, route);
    const post = async () =>
      (await server.inject({ method: 'POST', url: '/', headers: { 'idempotency-key': 'f' }, body: {} })).body;
    expect([await post(), await post()]).to.deep.equal(['{"id":1}', '{"id":1}']);
  });

  it('replays large text and any header, for any caller', async () => {
    const body = '<a b="c"/>'.repeat(20_000);
    const headers = { 'content-type': 'text/xml', 'x-name': '€\r\nx: y' };
    for (const id of ['ü'.repeat(500), '\0\ud800']) {
      const post = inExpress(idempotent(postgresOnce(ledger.pool), { caller: () => id }, () => ({ headers, body })));
      for (const response of [await post(), await post()]) {
        expect([response.headers.get('x-name'), await response.text()]).to.deep.equal(['%E2%82%AC%0D%0Ax: y', body]);
      }
    }
  });

  it('replays an early 400, and rolls back a transaction that returns no valid response', async () => {
    const options = { caller, records: postgresRecords(ledger.pool), requireCompletion: true };
    const early = inExpress(idempotent(ledger.client, options, () => ({ status: 400 })));
    expect([(await early()).status, (await early()).status]).to.deep.equal([400, 400]);
    for (const result of [undefined, 7, { id: 7 }, { status: 'paid' }, { headers: { 'a b': '' } }, { body: 7n }]) {
      const post = inExpress(
        idempotent(ledger.client, options, (_, attempt) =>
          attempt.transaction(ledger.pool, (tx) => pay(tx, 'invalid').then(() => result)).then(created),
        ),
      );
      expect(await (await post()).text()).to.include('invalid response');
    }
    expect(await ledger.paid('invalid')).to.equal(0);
  });

  it('rolls back a transaction that answers with a server error, and records nothing', async () => {
    const { client, pool } = ledger;
    const leased = { caller, records: postgresRecords(pool), requireCompletion: true };
    type Work = (tx: pg.PoolClient) => Promise<HttpAnswer>;
    const routes: Record<string, (work: Work) => express.RequestHandler> = {
      postgresOnce: (work) => idempotent(postgresOnce(pool), { caller, ifUnknown: 'retry' }, (_, tx) => work(tx)),
      'attempt.transaction': (work) => idempotent(client, leased, (_, attempt) => attempt.transaction(pool, work)),
      'a caught completion': (work) =>
        idempotent(client, leased, async (_, attempt) => {
          const tx = await pool.connect();
          await tx.query('begin');
          const answer = await attempt.complete(tx, await work(tx)).catch(created);
          await tx.query('commit').finally(() => tx.release());
          return answer;
        }),
    };
    for (const [name, route] of Object.entries(routes)) {
      const statuses = [500, 503, 499];
      const post = inExpress(
        route((tx) => pay(tx, name).then(() => ({ status: statuses.shift() ?? 201, body: name }))),
      );
      for (const status of [500, 503, 499, 499]) {
        const response = await post();
        expect([response.status, await response.json()]).to.deep.equal([status, name]);
      }
      expect(await ledger.paid(name), name).to.equal(1);
    }
  });

  it('records a server error of external work, and one without a completion', async () => {
    const { client, pool } = ledger;
    const options = { caller, records: postgresRecords(pool) };
    const failed = (): HttpAnswer => ({ status: 502 });
    for (const route of [
      idempotent(client, { ...options, ifUnknown: 'fail' }, (_, attempt) => attempt.transaction(pool, failed)),
      idempotent(client, { ...options, requireCompletion: true }, failed),
    ]) {
      const post = inExpress(route);
      expect([(await post()).status, (await post()).headers.get('idempotent-replayed')]).to.deep.equal([502, 'true']);
    }
  });

  /** Serves one handler through each adapter. Errors become 500 with their message. */
  const inEach = (...[runner, options, handler]: Parameters<typeof idempotent>): readonly Post[] => {
    const path = `/${randomUUID()}`;
    const server = fastify().post(path, idempotentFastify(runner, options, handler));
    const hono = new Hono().onError((error, context) => context.text(error.message, 500));
    hono.post('/', idempotentHono(runner, options as never, handler as never));
    const inFastify = poster(async ({ headers }) => {
      const reply = await Promise.resolve(
        server.inject({ method: 'POST', url: path, headers: headers as Record<string, string> }),
      );
      const entries = Object.entries(reply.headers).flatMap(([name, values]) =>
        [values].flat().map((value): [string, string] => [name, String(value)]),
      );
      return new Response(reply.body, { status: reply.statusCode, headers: entries });
    });
    return [inExpress(idempotent(runner, options, handler)), inFastify, poster((init) => hono.request('/', init))];
  };

  const WITHOUT_COMPLETION = [
    { answer: undefined, sent: 500 },
    { answer: { status: 303 }, sent: 500 },
    { answer: { status: 402 }, sent: 402 },
  ];
  for (const { answer, sent } of WITHOUT_COMPLETION) {
    it(`sends ${sent} for ${JSON.stringify({ answer })} without a completion`, async () => {
      let runs = 0;
      const options = { caller, records: postgresRecords(ledger.pool), requireCompletion: true };
      const handler = (): HttpAnswer => {
        runs += 1;
        return answer as HttpAnswer;
      };
      const posts = inEach(ledger.client, options, handler);
      for (const post of posts) expect([(await post()).status, (await post()).status]).to.deep.equal([sent, sent]);
      expect(runs).to.equal(posts.length);
    });
  }

  it('serves a route without a lease whose requireCompletion is off, and refuses to create one with it on', async () => {
    const route = (requireCompletion: boolean | undefined) =>
      idempotent(postgresOnce(ledger.pool), { caller, requireCompletion }, () => ({ status: 201 }));
    for (const off of [false, undefined]) expect((await inExpress(route(off))()).status).to.equal(201);
    expect(() => route(true)).to.throw('requireCompletion');
  });

  it('sends and replays a Headers object, inside and outside a transaction', async () => {
    const headers = new Headers([
      ['Location', '/payments/7'],
      ['Set-Cookie', 'a=1'],
      ['Set-Cookie', 'b=2'],
    ]);
    const handler = (): HttpAnswer => ({ status: 201, headers: headers as never, body: { id: 7 } });
    for (const post of [ledger.client, postgresOnce(ledger.pool)].flatMap((runner) =>
      inEach(runner, { caller }, handler),
    )) {
      for (const response of [await post(), await post()]) {
        const seen = [response.headers.get('location'), response.headers.getSetCookie(), await response.json()];
        expect(seen).to.deep.equal(['/payments/7', ['a=1', 'b=2'], { id: 7 }]);
      }
    }
  });

  for (const [mistake, answer] of Object.entries({
    'it is of the type Response': () => Response.json({ id: 7 }, { status: 201 }),
    'it is of the type String': () => 'paid',
    'it has the property': () => ({ id: 7 }),
    'its status is not an integer': () => ({ status: 'paid' }),
    'its headers are of the type Array': () => ({ headers: ['Location: /7'] }),
    'its body has a stream': () => ({ body: Readable.from(['paid']) }),
    'its body has a value of the type Blob': () => ({ body: new Blob(['paid']) }),
    'its body has a value of the type Map': () => ({ body: { ids: new Map([[7, 7]]) } }),
  })) {
    it(`refuses a response because ${mistake}, without repeating work`, async () => {
      let runs = 0;
      const external = (): HttpAnswer => {
        runs += 1;
        return answer() as HttpAnswer;
      };
      for (const post of inEach(ledger.client, { caller, ifUnknown: 'retry' }, external)) {
        expect(await (await post()).text()).to.include(mistake);
        expect(await (await post()).json()).to.include({ status: 500, title: 'The answer was not kept' });
      }
      expect(runs).to.equal(3);
      const transactional = (_: unknown, tx: unknown) => pay(tx as pg.PoolClient, mistake).then(external);
      for (const post of inEach(postgresOnce(ledger.pool), { caller }, transactional)) {
        expect(await (await post()).text()).to.include(mistake);
      }
      expect(await ledger.paid(mistake)).to.equal(0);
    });
  }

  it('still sends a whole response of external work that has a further property', async () => {
    const post = inHono(() => ({ status: 201, body: { id: 7 }, note: '' }));
    for (const response of [await post(), await post()]) expect(await response.json()).to.deep.equal({ id: 7 });
  });

  it('supports an optional key and custom error bodies', async () => {
    const post = inExpress(
      idempotent(
        postgresOnce(ledger.pool),
        { caller, keyRequired: false, errorBody: ({ status }) => ({ code: status }) },
        (_, tx) => pay(tx, 'optional').then(created),
      ),
    );
    for (const headers of [{}, {}, undefined, undefined]) await post(undefined, headers);
    expect(await ledger.paid('optional')).to.equal(3);
    expect(await (await post(undefined, { 'idempotency-key': 'a b' })).json()).to.deep.equal({ code: 400 });
  });

  it('refuses a credential as caller, and migrates its records', async () => {
    let id = '';
    const post = inExpress(
      idempotent(postgresOnce(ledger.pool), { caller: () => id }, (_, tx) => pay(tx, 'moved').then(created)),
    );
    for (id of ['Bearer secret/1', 'Bearer secret/2']) {
      const refusal = await (await post(undefined, { 'idempotency-key': 'k/1' })).text();
      expect(refusal).to.include('caller is a credential').and.not.include('secret');
    }
    expect(await ledger.paid('moved')).to.equal(0);
    for (id of ['Basic Foods', 'Basic Foods Ltd', 'Digest Weekly']) {
      expect((await post(undefined, { 'idempotency-key': 'name' })).status, id).to.equal(201);
    }
    // These records stand for those that an earlier release has stored.
    for (id of ['secret/1', 'secret/2']) await post(undefined, { 'idempotency-key': 'k/1' });
    id = 'user 7';
    const moved = await renameCallers(ledger.pool, (old) => (old.startsWith('secret/') ? id : undefined));
    expect(moved).to.deep.equal({ renamed: 2, duplicates: ['user%207/k/1'] });
    expect((await post(undefined, { 'idempotency-key': 'k/1' })).headers.get('idempotent-replayed')).to.equal('true');
    expect((await ledger.pool.query("select from holdfast_once.intents where key like '%secret%'")).rowCount).to.equal(
      0,
    );
  });
});
