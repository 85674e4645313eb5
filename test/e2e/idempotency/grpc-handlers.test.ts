import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { ConnectError } from '@connectrpc/connect';
import * as grpc from '@grpc/grpc-js';
import { fromJSON } from '@grpc/proto-loader';
import * as holdfast from '@holdfast/client';
import { grpcStatusOf, idempotentUnary, unary } from '@holdfast/client/grpc';
import { fence, installGuard, installRecords, postgresOnce, postgresRecords } from '@holdfast/client/postgres';
import { expect } from 'chai';
import pg from 'pg';
import { Child } from '#support/child.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { pageText } from '#support/markdown-blocks.js';
import { endPool, sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

interface Message {
  readonly id?: string;
  readonly cents?: string;
  readonly receipt?: Buffer;
  readonly sequencer?: string;
}
type Call = grpc.ServerUnaryCall<Message, Message>;

const TYPES = { id: 'string', cents: 'int64', receipt: 'bytes', sequencer: 'string' };
const fields = Object.fromEntries(Object.entries(TYPES).map(([name, type], index) => [name, { type, id: index + 1 }]));
const methods = { Pay: { requestType: 'Message', responseType: 'Message', comment: '' } };
const SERVICE = fromJSON({ nested: { Message: { fields }, Bank: { methods } } }, { longs: String })[
  'Bank'
] as grpc.ServiceDefinition;
const method: grpc.MethodDefinition<Message, Message> = SERVICE['Pay'];
const EXACT = { cents: '9223372036854775807', receipt: Buffer.from([0, 255, 128]) };

/** Defines the same method with another message, which is decoded with its defaults. */
function methodOf(Message: object, longs: typeof String | typeof Number = String) {
  const { Bank } = fromJSON({ nested: { Message, Bank: { methods } } }, { longs, defaults: true });
  return (Bank as grpc.ServiceDefinition)['Pay'];
}

describe('a gRPC handler', () => {
  let service: grpc.Server;
  let stub: grpc.Client;
  let database: TestDatabase;
  let pool: pg.Pool;
  let server: ServerProcess;
  let client: holdfast.Client;
  let handler: grpc.handleUnaryCall<Message, Message>;
  let latest: grpc.ClientUnaryCall;
  const errors: unknown[] = [];
  const onError = (error: unknown): void => void errors.push(error);
  const options = { method, onError, caller: ({ metadata }: Call) => metadata.get('user').join() };
  const byField = { ...options, key: ({ request }: Call) => request.id };

  function pay(request: Message = {}, headers: Record<string, string> = {}, deadlineMs = PATIENCE_MS) {
    return new Promise<{ code: string; error: Error | null; response: unknown; replayed: boolean }>((resolve) => {
      let replayed = false;
      latest = stub.makeUnaryRequest(
        method.path,
        method.requestSerialize,
        method.responseDeserialize,
        request,
        grpc.Metadata.fromHttp2Headers(headers),
        { deadline: Date.now() + deadlineMs },
        (error, response) => resolve({ code: grpc.status[error?.code ?? 0], error, response, replayed }),
      );
      latest.on('metadata', (metadata) => {
        replayed = metadata.get('idempotent-replayed').length > 0;
      });
    });
  }

  function failWith(error: unknown, repeatable?: boolean) {
    handler = unary(() => Promise.reject(error), { repeatable, onError });
    return pay();
  }

  before(async () => {
    database = await (await sharedPostgres()).newDatabase();
    pool = new pg.Pool({ connectionString: database.url, max: 1 });
    await installGuard(pool);
    await installRecords(pool);
    server = await startServer();
    client = await holdfast.connect(server.address);
    service = new grpc.Server();
    service.addService(SERVICE, { Pay: (call: Call, done: grpc.sendUnaryData<Message>) => handler(call, done) });
    const port = await promisify(service.bindAsync).call(
      service,
      '127.0.0.1:0',
      grpc.ServerCredentials.createInsecure(),
    );
    stub = new grpc.Client(`127.0.0.1:${port}`, grpc.credentials.createInsecure());
  });
  after(async () => {
    stub.close();
    service.forceShutdown();
    await client.close();
    await server.stop();
    await endPool(pool);
    await database.stop();
  });

  it('gets a signal that aborts at a cancellation or the deadline, but not after its response', async () => {
    const signals = new Map<string | undefined, AbortSignal>();
    handler = unary(async ({ request }, signal) => {
      signals.set(request.id, signal);
      if (request.id === 'cancel') latest.cancel();
      if (request.id !== 'answer') await once(signal, 'abort');
      return EXACT;
    });
    expect((await pay({ id: 'answer' })).response).to.deep.equal(EXACT);
    await pay({ id: 'cancel' });
    await eventually(PATIENCE_MS, 'a call in time', () => pay({ id: 'late' }, {}, 200).then(() => signals.get('late')));
    for (const id of ['cancel', 'late']) await eventually(PATIENCE_MS, id, () => signals.get(id)?.aborted || undefined);
    expect(signals.get('answer')?.aborted).to.equal(false);
  });

  it('fails a call and its retries if a required completion is missing', async () => {
    let runs = 0;
    const strict = { ...byField, records: postgresRecords(pool), requireCompletion: true };
    handler = idempotentUnary(client, strict, () => ({ cents: String(++runs) }));
    const request = { id: randomUUID() };
    expect([(await pay(request)).code, (await pay(request)).code, runs]).to.deep.equal(['INTERNAL', 'INTERNAL', 1]);
    expect(String(errors.at(-2))).to.include('completion missing');
  });

  it("answers each of Holdfast's errors with the documented status, and reveals no holder", async () => {
    const rows = pageText('docs/guides/services.md').match(/^\|.*/gm) ?? [];
    for (const [name, type] of Object.entries(holdfast).filter(([name]) => /(?<!Holdfast)Error$/.test(name))) {
      const row = rows.find((each) => each.includes(`\`${name}\``)) ?? rows.at(-1);
      const [usual, ifRepeatable = usual] = row?.match(/(?<=`)[A-Z_]+(?=`)/g) ?? [];
      const error = Reflect.construct(type, ['held by ada']);
      const answer = await failWith(error);
      expect([answer.code, (await failWith(error, true)).code], name).to.deep.equal([usual, ifRepeatable]);
      expect(answer.error?.message.includes('ada'), name).to.equal(name === 'FinalError');
      expect(errors).to.include(error);
    }
    expect(grpcStatusOf(new Error('foreign'))).to.equal(undefined);
  });

  it("passes a status on, except for another service's refusal of its credentials or an unsafe retry", async () => {
    const denied = await failWith({ code: grpc.status.PERMISSION_DENIED, details: 'no' });
    const unavailable = await failWith({ code: grpc.status.UNAVAILABLE, details: 'later' }, true);
    expect([denied.code, unavailable.code]).to.deep.equal(['PERMISSION_DENIED', 'UNAVAILABLE']);
    expect((await failWith(unavailable.error)).code).to.equal('UNKNOWN');
    for (const error of [denied.error, new Error('secret'), undefined, { code: 0, details: '' }, { code: 14 }]) {
      expect((await failWith(error, true)).error).to.include({ code: grpc.status.INTERNAL, details: 'internal error' });
    }
  });

  it("reads the statuses of other libraries, and hides the other service's address", async () => {
    const { NOT_FOUND, UNAUTHENTICATED, UNAVAILABLE } = grpc.status;
    const forwarders = [
      async (code: number, details: string) => (await failWith({ code, details }, true)).error,
      (code: number, details: string) => new ConnectError(details, code),
      (code: number, details: string) =>
        Object.assign(new Error(details), { code, details, '@@nice-grpc:ClientError': true }),
    ];
    for (const forwarded of forwarders) {
      const answer = async (code: number, text: string) => (await failWith(await forwarded(code, text), true)).error;
      expect(await answer(NOT_FOUND, 'no account')).to.include({ code: NOT_FOUND, details: 'no account' });
      expect(await answer(UNAUTHENTICATED, 'expired')).to.include({ code: grpc.status.INTERNAL });
      expect(await answer(UNAVAILABLE, 'ledger:50052')).to.include({
        code: UNAVAILABLE,
        details: 'call to another service failed',
      });
    }
    expect((await failWith({ code: NOT_FOUND, message: 'none' })).error).to.include({
      code: NOT_FOUND,
      details: 'none',
    });
    expect((await failWith(Object.assign(new Error('secret'), { code: NOT_FOUND }))).code).to.equal('INTERNAL');
  });

  it('answers whatever it throws', async () => {
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    expect((await failWith(proxy)).code).to.equal('INTERNAL');
    for (const fields of [
      { details: '\ud83d' },
      { details: '€'.repeat(100_000) },
      { details: '', metadata: { a: 1 } },
    ]) {
      expect((await failWith({ code: grpc.status.NOT_FOUND, ...fields })).code).to.equal('NOT_FOUND');
    }
  });

  it('invites a retry after a passing failure of the database, if it is repeatable', async () => {
    for (const [statement, code] of [
      ['select pg_terminate_backend(pg_backend_pid())', 'UNAVAILABLE'],
      ['set local statement_timeout = 1; select pg_sleep(60)', 'UNAVAILABLE'],
      ['do $$ begin raise serialization_failure; end $$', 'UNAVAILABLE'],
      ['select connection_timeout', 'INTERNAL'],
    ]) {
      handler = idempotentUnary(postgresOnce(pool), byField, (_call, tx) => tx.query(statement).then(() => ({})));
      expect((await pay({ id: 'passing' })).code, statement).to.equal(code);
      expect((await failWith(errors.at(-1))).code).to.equal('INTERNAL');
    }
  });

  it('lets the copies of a call wait for its answer, of which only one polls', async () => {
    const wide = new pg.Pool({ connectionString: database.url, max: 2 });
    const payments = postgresOnce(wide);
    let [arrived, running, runs] = [0, 0, 0];
    const counted: typeof payments = {
      once: (...call) => {
        running += 1;
        return payments.once(...call).finally(() => --running);
      },
    };
    const key = (): string => {
      arrived += 1;
      return 'hedged';
    };
    handler = idempotentUnary(counted, { ...options, key }, async () => {
      await eventually(PATIENCE_MS, 'one polling copy', () => (arrived === 20 && running === 2) || undefined);
      return { id: String(++runs) };
    });
    const answers = await Promise.all(Array.from({ length: 20 }, () => pay()));
    await endPool(wide);
    expect(answers.map(({ response }) => response)).to.deep.equal(Array(20).fill({ id: '1' }));
  });

  it('takes a request with an added or removed field for a retry, unless that field says something', async () => {
    const scalars = ['string', 'int64', 'bytes', 'bool', 'Message'].map((type, index) => [
      type.toLowerCase(),
      { type, id: 10 + index },
    ]);
    const added = { ...Object.fromEntries(scalars), limit: { type: 'int32', id: 20 } };
    const old = methodOf({ fields });
    const wider = methodOf({ fields: { ...fields, ...added }, oneofs: { _limit: { oneof: ['limit'] } } });
    const send = (version: typeof old, request: object) => {
      const inner = idempotentUnary(postgresOnce(pool), { ...byField, method: version }, () => ({}));
      const decoded = version.requestDeserialize(version.requestSerialize(request));
      handler = (call, done) => inner(Object.assign(call, { request: decoded }), done);
      return pay();
    };
    for (const [one, extra, code] of [
      [old, {}, 'OK'],
      [old, { string: 'x' }, 'INVALID_ARGUMENT'],
      [wider, { string: '0' }, 'INVALID_ARGUMENT'],
      [wider, { limit: 0 }, 'INVALID_ARGUMENT'],
    ] as const) {
      const calls = [(id: string) => send(one, { id }), (id: string) => send(wider, { id, ...extra })];
      for (const [first, retry] of [calls, calls.toReversed()]) {
        const id = randomUUID();
        await first(id);
        expect(await retry(id), JSON.stringify(extra)).to.include({ code, replayed: code === 'OK' });
      }
    }
  });

  /** Calls a handler of another method twice, and returns the decoded messages or the codes of the failures. */
  async function answersOf(other: grpc.MethodDefinition<object, unknown>, response: unknown, isExternal = false) {
    const [id, seen] = [randomUUID(), [] as unknown[]];
    const runner = isExternal ? client : postgresOnce(pool);
    const inner = idempotentUnary<Call, unknown, unknown>(runner, { ...byField, method: other }, () => response);
    handler = (call, done) =>
      inner(call, (error, message) => {
        seen.push(error === null ? other.responseDeserialize(other.responseSerialize(message)) : error.code);
        done(null, {});
      });
    for (const _ of ['first', 'replay']) await pay({ id });
    return seen;
  }

  it('replays maps with 64-bit keys and wrapper types', async () => {
    const map = (keyType: string, type: string, id: number) => ({ keyType, type, id });
    const list = { rule: 'repeated', type: 'Message', id: 4 };
    const maps = methodOf({
      fields: {
        balances: map('sint64', 'int64', 1),
        inner: map('uint64', 'Message', 2),
        names: map('string', 'Message', 3),
        list,
      },
    });
    const leaf = { balances: { 0: '1', 45: '2', '-7': '3', '3978425819141910832': '4' } };
    const response = { ...leaf, inner: { '18446744073709551615': leaf }, names: { abcdefgh: leaf }, list: [leaf] };
    const wanted = maps.responseDeserialize(maps.responseSerialize(response));
    expect(await answersOf(maps, response)).to.deep.equal([wanted, wanted]);
    const wrapper = {
      ...method,
      responseSerialize: (id: unknown) => method.responseSerialize({ id: String(id) }),
      responseDeserialize: (bytes: Buffer) => method.responseDeserialize(bytes).id ?? '',
    };
    for (const text of ['paid', '']) expect(await answersOf(wrapper, text)).to.deep.equal([text, text]);
  });

  it('refuses a response that a replay would round, but only while the work can roll back', async () => {
    const rounding = methodOf({ fields }, Number);
    expect(await answersOf(rounding, { cents: '9007199254740993' })).to.deep.equal(Array(2).fill(grpc.status.INTERNAL));
    for (const [cents, isExternal] of [
      ['9007199254740992', false],
      ['9007199254740993', true],
    ] as const) {
      for (const answer of await answersOf(rounding, { cents }, isExternal))
        expect(answer).to.include({ cents: 2 ** 53 });
    }
  });

  it('replays the same bytes and integers, to the same caller and request only', async () => {
    let runs = 0;
    const work = (): Message => ({ ...EXACT, id: String(++runs) });
    for (handler of [idempotentUnary(postgresOnce(pool), options, work), idempotentUnary(client, options, work)]) {
      const [headers, response] = [{ 'idempotency-key': randomUUID() }, { ...EXACT, id: String(runs + 1) }];
      for (const replayed of [false, true]) expect(await pay(EXACT, headers)).to.deep.include({ response, replayed });
      expect(await pay(EXACT, { ...headers, user: 'bob' })).to.include({ code: 'OK', replayed: false });
      expect((await pay({ ...EXACT, cents: '9223372036854775806' }, headers)).code).to.equal('INVALID_ARGUMENT');
      for (const bad of [{}, { 'idempotency-key': 'a, b' }, { 'idempotency-key': 'k'.repeat(256) }]) {
        expect((await pay(EXACT, bad)).code).to.equal('INVALID_ARGUMENT');
      }
    }
    expect(runs).to.equal(4);
  });

  it('takes a request under a new lease for a retry, and refuses a stale or unset sequencer', async () => {
    handler = idempotentUnary(postgresOnce(pool), byField, async ({ request }, tx) => {
      await fence(tx, request.sequencer ?? '', { lock: 'a' });
      return {};
    });
    const next = () => client.using('a', (lease) => lease.sequencer);
    const stale = await next();
    for (const replayed of [false, true]) {
      expect(await pay({ id: 'first', sequencer: await next() })).to.include({ code: 'OK', replayed });
    }
    expect((await pay({ id: 'second', sequencer: stale })).code).to.equal('ABORTED');
    expect((await pay({ id: 'second' })).code).to.equal('INVALID_ARGUMENT');
  });

  it('invites no retry of a call without a key', async () => {
    const fail = () => Promise.reject(new holdfast.UnavailableError('down'));
    handler = idempotentUnary(postgresOnce(pool), { ...byField, keyRequired: false }, fail);
    expect([(await pay({ id: 'down' })).code, (await pay({ id: '' })).code]).to.deep.equal(['UNAVAILABLE', 'UNKNOWN']);
  });

  it('rolls a cancelled transaction back, but records cancelled external work', async () => {
    for (const isExternal of [false, true]) {
      let runs = 0;
      const work = async (_call: Call, _scope: unknown, signal: AbortSignal): Promise<Message> => {
        if (++runs === 1) await Promise.all([once(signal, 'abort'), latest.cancel()]);
        return {};
      };
      handler = idempotentUnary(isExternal ? client : postgresOnce(pool), { ...byField, waitMs: 30_000.5 }, work);
      expect((await pay({ id: 'left' })).code).to.equal('CANCELLED');
      expect(await pay({ id: 'left' })).to.include({ code: 'OK', replayed: isExternal });
    }
  });

  it("commits nothing without a response, or with another method's definition", async () => {
    for (handler of [
      idempotentUnary(postgresOnce(pool), byField, () => undefined as never),
      idempotentUnary(postgresOnce(pool), { ...byField, method: { ...method, path: '/Bank/Other' } }, () => ({})),
    ]) {
      expect((await pay({ id: 'wrong' })).code).to.equal('INTERNAL');
    }
    expect((await pool.query("select from holdfast_once.intents where key = '/wrong'")).rowCount).to.equal(0);
  });

  it('that calls once itself is warned of bytes in its result', async () => {
    // A process warns only once, so each case has its own.
    for (const bytes of ['new Uint8Array([1])', 'Buffer.from([1])']) {
      const program = `const client = await (await import('@holdfast/client')).connect('${server.address}');
        const { result } = await client.once('${bytes}', { fingerprint: { cents: 5n } }, () => ({ bytes: ${bytes} }));
        console.log(result.bytes.constructor.name);
        await client.close();`;
      const { stdout, stderr } = await new Child([process.execPath, '--input-type=module', '-e', program]).result();
      expect(stdout).to.equal('Object\n');
      expect(stderr).to.include('HOLDFAST_RESULT_BYTES');
    }
  });

  it('warns once of a class whose private fields a result loses', async () => {
    const program = `const client = await (await import('@holdfast/client')).connect('${server.address}');
      class Money { #cents = 5; currency = 'EUR'; get cents() { return this.#cents; } }
      class Id { #id = 7; kind = 'id'; toJSON() { return this.#id; } }
      await client.once('private', {}, () => [new Money(), new Money(), new Id()]);
      await client.close();`;
    const { stderr } = await new Child([process.execPath, '--input-type=module', '-e', program]).result();
    expect(stderr.match(/(?<=HOLDFAST_RESULT_PRIVATE.*those of )\w+/g)).to.deep.equal(['Money']);
  });
});
