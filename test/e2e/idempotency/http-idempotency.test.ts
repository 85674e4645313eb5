import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Client, connect, idempotent, idempotentFastify, idempotentHono } from '@holdfast/client';
import { fencedTransaction, installGuard, installRecords, postgresRecords } from '@holdfast/client/postgres';
import { expect } from 'chai';
import express from 'express';
import fastify, { type FastifyReply, type FastifyRequest } from 'fastify';
import { type Context, Hono } from 'hono';
import pg from 'pg';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { endPool, sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { readIdempotencyKey } from '../../../client/src/middleware/idempotent-route.js';

describe('Idempotency-Key in a web application', () => {
  let server: ServerProcess;
  let database: TestDatabase;
  let pool: pg.Pool;
  let client: Client;
  const app = express();
  let web: Server;
  let url: string;
  /** Blocks the handler while set. */
  let held: Promise<void> | undefined;
  let entered: () => void = () => undefined;
  let payments = 0;

  before(async () => {
    [server, database] = await Promise.all([startServer(), sharedPostgres().then((each) => each.newDatabase())]);
    pool = new pg.Pool({ connectionString: database.url });
    await installGuard(pool);
    await installRecords(pool);
    client = await connect(server.address);
    const options = {
      records: postgresRecords(pool),
      requireCompletion: true,
      caller: (request: express.Request) => request.get('User') ?? 'anybody',
      documentation: 'https://pay.example/idempotency',
    };
    const payment = idempotent(client, options, async (request: express.Request, attempt) => {
      entered();
      await held;
      if (request.body.cents === 13) throw new Error('unlucky');
      return fencedTransaction(pool, attempt.lease, (tx) => {
        payments += 1;
        const headers = { Location: `/payments/${payments}` };
        return attempt.complete(tx, { status: 201, headers, body: { number: payments, cents: request.body.cents } });
      });
    });
    app.post('/payments', express.json(), payment);
    const decline = idempotent(client, options, (request: express.Request) => {
      payments += 1;
      request.res?.status(402).json({ error: 'declined' });
      return undefined as never;
    });
    app.post('/declined', express.json(), decline);
    app.post('/unread', payment);
    app.use((error: Error, _: express.Request, response: express.Response, _next: express.NextFunction) => {
      response.status(500).send(error.message);
    });
    web = app.listen(0, '127.0.0.1');
    await once(web, 'listening');
    url = `http://127.0.0.1:${(web.address() as AddressInfo).port}`;
  });

  after(async () => {
    web?.close();
    await client?.close();
    await endPool(pool);
    await Promise.all([server?.stop(), database?.stop()]);
  });

  const post = async (
    key: string | undefined,
    cents: number,
    more: Readonly<Record<string, string>> = {},
    path = '/payments',
  ) => {
    const headers = {
      'Content-Type': 'application/json',
      ...(key === undefined ? {} : { 'Idempotency-Key': key }),
      ...more,
    };
    const response = await fetch(url + path, { method: 'POST', headers, body: JSON.stringify({ cents }) });
    const text = await response.text();
    const isJson = response.headers.get('Content-Type')?.includes('json');
    return { status: response.status, headers: response.headers, body: isJson ? JSON.parse(text) : text };
  };

  it('replays a response with its status and headers, and marks it as replayed', async () => {
    const first = await post('"8e03"', 5);
    const again = await post('8e03', 5);
    expect(first).to.deep.include({ status: 201, body: { number: payments, cents: 5 } });
    expect(again).to.deep.include({ status: 201, body: first.body });
    expect(again.headers.get('Location')).to.equal(first.headers.get('Location'));
    expect([first, again].map(({ headers }) => headers.get('Idempotent-Replayed'))).to.deep.equal([null, 'true']);
  });

  it('neither repeats a handler that sent a refusal itself, nor replays a success', async () => {
    const before = payments;
    expect((await post('declined', 5, {}, '/declined')).status).to.equal(402);
    const retry = await eventually(PATIENCE_MS, 'the record', async () => {
      const response = await post('declined', 5, {}, '/declined');
      return response.status === 409 ? undefined : response;
    });
    expect([retry.status, retry.body.title, payments]).to.deep.equal([500, 'The answer was not kept', before + 1]);
  });

  it('does the same for a handler that sets the response of Hono', async () => {
    const decline = idempotentHono(client, { caller: () => 'shop' }, (context: Context) => {
      context.res = context.json({ error: 'declined' }, 402);
      return undefined as never;
    });
    const app = new Hono().post('/', decline);
    const send = () => app.request('/', { method: 'POST', headers: { 'Idempotency-Key': 'declined' } });
    expect([(await send()).status, (await send()).status]).to.deep.equal([402, 500]);
  });

  it('never replays a redirect or 202 that a handler sent itself as 200', async () => {
    const options = { caller: () => 'shop', waitMs: PATIENCE_MS };
    let plan = { status: 0, sends: false, returns: false };
    let runs = 0;
    const handle = (set: (status: number) => unknown, send: () => unknown) => {
      runs += 1;
      set(plan.status);
      if (plan.sends) send();
      return (plan.returns ? { status: plan.status } : undefined) as never;
    };
    app.post(
      '/sent',
      idempotent(client, options, ({ res }: express.Request) =>
        handle(
          (status) => res?.status(status),
          () => res?.end(),
        ),
      ),
      (_error: Error, _request: unknown, _response: unknown, _next: unknown) => undefined,
    );
    const hono = new Hono().post(
      '/',
      idempotentHono(client, options, (context: Context) =>
        handle(
          (status) => context.status(status as 200),
          () => Object.assign(context, { res: context.body(null) }),
        ),
      ),
    );
    let reply: FastifyReply;
    const withHook = fastify()
      .addHook('onRequest', async (_, given) => {
        reply = given;
      })
      .addHook('onSend', () => nextTurn())
      .post(
        '/',
        idempotentFastify(client, options, () =>
          handle(
            (status) => reply.code(status),
            () => reply.send(),
          ),
        ),
      );
    const frameworks: Record<
      string,
      (request: { method: 'POST'; headers: Record<string, string> }) => Promise<number>
    > = {
      express: async (request) => (await fetch(`${url}/sent`, { ...request, redirect: 'manual' })).status,
      fastify: (request) => withHook.inject({ ...request, url: '/' }).then(({ statusCode }) => statusCode),
      hono: async (request) => (await hono.request('/', request)).status,
    };
    for (const [name, send] of Object.entries(frameworks)) {
      for (const [status, sends, returns, replay] of [
        [303, true, false, 500],
        [202, true, false, 500],
        [201, true, false, 200],
        [204, true, false, 200],
        [202, false, false, 200],
        [303, true, true, 303],
      ] as const) {
        [plan, runs] = [{ status, sends, returns }, 0];
        const request = { method: 'POST', headers: { 'Idempotency-Key': randomUUID() } } as const;
        const first = await send(request);
        if (replay !== 200) expect(first, name).to.equal(status);
        expect([await send(request), runs], `${name} ${JSON.stringify(plan)}`).to.deep.equal([replay, 1]);
      }
    }
  });

  it('refuses a missing or invalid key with 400', async () => {
    for (const key of [undefined, '', '"a', '"a", "b"', 'a b', `"${'k'.repeat(300)}"`]) {
      const { body, headers, status } = await post(key, 5);
      expect(status, key).to.equal(400);
      expect(headers.get('Content-Type')).to.equal('application/problem+json');
      expect(body.type).to.equal('https://pay.example/idempotency');
    }
  });

  it('refuses a key reused for another request with 422, and names the difference', async () => {
    await post('"a"', 5);
    const { body, status } = await post('"a"', 6);
    expect(status).to.equal(422);
    expect(body.detail).to.include('body.cents');
  });

  it('answers 409 while the first request is being processed', async () => {
    let finish: () => void = () => undefined;
    const inside = new Promise<void>((resolve) => {
      entered = resolve;
    });
    held = new Promise((resolve) => {
      finish = resolve;
    });
    const first = post('"b"', 5);
    await inside;
    const second = await post('"b"', 5);
    expect([second.status, second.headers.get('Retry-After')]).to.deep.equal([409, '1']);
    finish();
    held = undefined;
    expect((await first).status).to.equal(201);
    expect((await post('"b"', 5)).body).to.deep.equal((await first).body);
  });

  it("never replays another caller's response", async () => {
    const [one, other] = [await post('"c"', 5, { User: 'x' }), await post('"c"', 6, { User: 'y' })];
    expect([one.body.cents, other.body.cents]).to.deep.equal([5, 6]);
  });

  it('propagates a handler error and reruns the handler on retry', async () => {
    expect(await post('"d"', 13)).to.deep.include({ status: 500, body: 'unlucky' });
    expect(await post('"d"', 13)).to.deep.include({ status: 500, body: 'unlucky' });
  });

  it('reports a missing body parser', async () => {
    const { body, status } = await post('"e"', 5, {}, '/unread');
    expect([status, body]).to.deep.equal([
      500,
      'the body has not been read: put a parser such as express.json() before idempotent(), or set the `fingerprint` option',
    ]);
  });

  /** Sends a payment twice and then a different request, all with one key, and returns the responses. */
  const paid = async (ask: (path: string, init: RequestInit) => Promise<Response>) => {
    const headers = { 'Content-Type': 'application/json', 'Idempotency-Key': '"f"' };
    const asked = [5, 5, 6, 13].map((cents, index) => ({
      method: 'POST',
      headers: index < 3 ? headers : { ...headers, 'Idempotency-Key': '"g"' },
      body: JSON.stringify({ cents }),
    }));
    const received: unknown[] = [];
    for (const init of asked) {
      const response = await ask('/payments', init);
      const { headers, status } = response;
      received.push([status, headers.get('Idempotent-Replayed'), await response.text(), headers.get('Content-Type')]);
    }
    return received;
  };
  const TYPE = 'application/hal+json; charset=utf-8';
  const pay = (cents: number) => {
    if (cents === 13) throw new Error('unlucky');
    payments += 1;
    return { status: 201, headers: { 'content-type': TYPE }, body: { number: payments } };
  };
  const expected = () => {
    const body = JSON.stringify({ number: payments });
    return [
      [201, null, body, TYPE],
      [201, 'true', body, TYPE],
    ];
  };

  it('works with Fastify', async () => {
    const app = fastify();
    const options = { caller: ({ routeOptions }: FastifyRequest) => `fastify ${routeOptions.url}` };
    app.post(
      '/payments',
      idempotentFastify(client, options, (request: FastifyRequest) => pay((request.body as { cents: number }).cents)),
    );
    const listening: Promise<string> = app.listen({ host: '127.0.0.1', port: 0 });
    const address = await listening;
    const received = await paid((path, init) => fetch(address + path, init));
    await app.close();
    expect(received.slice(0, 2)).to.deep.equal(expected());
    expect(received[2]).to.include(422);
    expect(received[3])
      .to.include(500)
      .and.to.satisfy((all: string[]) => all[2]?.includes('unlucky'));
  });

  it('works with Hono', async () => {
    const app = new Hono();
    const options = { caller: ({ req }: Context) => `hono ${req.path}` };
    app.post(
      '/payments',
      idempotentHono(client, options, async ({ req }: Context) => pay((await req.json()).cents)),
    );
    app.onError(({ message }, context) => context.text(message, 500));
    const received = await paid(async (path, init) => app.request(path, init));
    expect(received.slice(0, 2)).to.deep.equal(expected());
    expect(received[2]).to.include(422);
    expect(received[3]).to.include(500).and.to.include('unlucky');
  });

  it('accepts quoted and unquoted keys', () => {
    expect(['"a\\"b\\\\c"', '"a b"', 'a/b:c', ' "a" ;v=1', '"ü"', 'a,b', '""'].map(readIdempotencyKey)).to.deep.equal([
      'a"b\\c',
      'a b',
      'a/b:c',
      'a',
      undefined,
      undefined,
      undefined,
    ]);
  });
});
