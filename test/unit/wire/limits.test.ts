import { once } from 'node:events';
import { connect as connectHttp2, constants } from 'node:http2';
import { connect } from 'node:net';
import { expect } from 'chai';
import { ScriptedCore } from '#support/wire/scripted-core.js';
import { type Served, serve } from '#support/wire/served.js';
import { until } from '#support/wire/until.js';
import { open } from '#support/wire/wire-client.js';
import { authenticator } from '../../../server/src/access/identity.js';
import { Quotas } from '../../../server/src/core/model/quotas.js';
import { systemClock } from '../../../server/src/process/system-clock.js';

const HTTP2_PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';

describe('Connections and streams', () => {
  let served: Served;

  afterEach(() => served.stop());

  it('are limited: an excess stream is refused with the limit and a retry delay', async () => {
    const core = new ScriptedCore();
    served = await serve(core, { maxStreams: 2 });
    const first = await served.client().openSession();
    await served.client().openSession();

    const third = served.client().session();
    third.write({ id: 1, kind: open() });
    const end = await third.ended();
    expect(end.code).to.equal('RESOURCE_EXHAUSTED');
    expect(end.infos[0]?.reason).to.equal('LIMIT_REACHED');
    expect(end.infos[0]?.metadata).to.include({ field: 'streams', limit: 'at most 2' });
    expect(end.retries).to.have.length(1);
    expect(await third.getsHeaders()).to.equal(false);
    expect(core.streams).to.have.length(2);
    expect(core.recent.refusals().map(({ latest }) => latest.field)).to.deep.equal(['streams']);

    first.call.cancel();
    await first.ended();
    await until('one stream is left', () => served.rpc.openStreams() === 1);
    await served.client().openSession();
  });

  it('outlast the cancellation of as many calls as they may open, but not a flood, which is reported', async () => {
    const causes: string[] = [];
    served = await serve(new ScriptedCore(), {}, undefined, { reportRefusal: ({ cause }) => causes.push(cause) });
    const connection = connectHttp2(`http://${served.target}`).on('error', () => undefined);
    const headers = {
      ':method': 'POST',
      ':path': '/holdfast.v1.LeaseService/Session',
      'content-type': 'application/grpc',
    };
    const ping = () => new Promise((resolve) => connection.ping(resolve));
    await once(connection, 'connect');
    const call = connection.request(headers).on('error', () => undefined);
    await once(call, 'response');
    const calls = Array.from({ length: 1_999 }, () => connection.request(headers).on('error', () => undefined));
    await Promise.all(calls.map((each) => once(each, 'response')));
    for (const each of calls) each.close(constants.NGHTTP2_CANCEL);
    await until('one stream is left', () => served.rpc.openStreams() === 1);
    expect([await ping(), causes]).to.deep.equal([null, []]);
    connection.destroy();

    const frame = (type: number, flags: number, stream: number, payload: Buffer): Buffer =>
      Buffer.concat([Buffer.from([0, 0, payload.length, type, flags, 0, 0, 0, stream]), payload]);
    // In HPACK: POST, http, the path /, and the authority "a".
    const request = frame(1, 4, 1, Buffer.from([0x83, 0x86, 0x84, 0x01, 0x01, 0x61]));
    const reset = frame(3, 0, 1, Buffer.from([0, 0, 0, constants.NGHTTP2_CANCEL]));
    const socket = connect(served.port, '127.0.0.1').on('error', () => undefined);
    socket.resume().write(Buffer.concat([Buffer.from(HTTP2_PREFACE), frame(4, 0, 0, Buffer.alloc(0)), request]));
    socket.write(Buffer.concat(Array.from({ length: 200_000 }, () => reset)));
    await until('the connection is reported', () => causes.length > 0);
    socket.destroy();
    expect(causes[0]).to.include('cancelled more than 10000 calls at once');
  });

  it('get response headers before they send Open', async () => {
    served = await serve(new ScriptedCore());
    const stream = served.client().session();
    expect(await stream.getsHeaders()).to.equal(true);
    stream.write({ id: 1, kind: open() });
    expect((await stream.answer(1)).kind?.$case).to.equal('opened');
  });

  it('get no response headers if authentication fails', async () => {
    const authenticate = authenticator({ tokens: () => undefined, certificate: true });
    served = await serve(new ScriptedCore(), {}, undefined, { authenticate });
    const stream = served.client().session();
    expect(await stream.getsHeaders()).to.equal(false);
    expect((await stream.ended()).code).to.equal('UNAUTHENTICATED');
  });

  it('are limited per identity, even if they send nothing', async () => {
    const quotas = new Quotas({ clock: systemClock, limitsOf: () => ({ sessions: 1 }), refused: () => undefined });
    const authenticate = () => ({ identity: { name: 'flooder' }, isStillValid: () => true });
    served = await serve(new ScriptedCore(), {}, undefined, { quotas, authenticate });
    const silent = [served.client().session(), served.client().session()];
    await until('both are open', () => quotas.of('flooder').streams === 2);
    const excess = served.client().session();
    expect(await excess.getsHeaders()).to.equal(false);
    const end = await excess.ended();
    expect(end.infos[0]?.metadata).to.include({ field: 'sessions of the identity', limit: '1' });
    for (const { call } of silent) call.cancel();
    await until('both are gone', () => quotas.of('flooder').streams === 0);
  });

  it('are limited: an excess connection is closed immediately [H13]', async () => {
    served = await serve(new ScriptedCore(), { maxConnections: 1 });
    const client = served.client();
    await client.openSession();
    const extra = connect(served.port, '127.0.0.1').resume();
    extra.on('error', () => undefined);
    await once(extra, 'close');
    await client.openSession();
  });

  it('are counted until they close, however they end', async () => {
    const core = new ScriptedCore();
    served = await serve(core);
    const client = served.client();
    const [closed, cancelled, refused] = [await client.openSession(), await client.openSession(), client.session()];
    closed.write({ id: 2, kind: { $case: 'close', value: {} } });
    cancelled.call.cancel();
    refused.writeRaw(Buffer.from([0xff]));
    await Promise.all([closed, cancelled, refused].map((stream) => stream.ended()));
    await until('no stream is left', () => served.rpc.openStreams() === 0);
    expect(core.streams.map(({ ended, closedCalls }) => Number(ended) + closedCalls)).to.deep.equal([1, 1, 1]);
  });

  it('are dropped after a keepalive timeout [D8]', async () => {
    served = await serve(new ScriptedCore(), { keepaliveIntervalMs: 50, keepaliveTimeoutMs: 50 });
    const silent = connect(served.port, '127.0.0.1').resume();
    silent.on('error', () => undefined);
    // Send a valid preface, then ignore every ping.
    silent.write(
      Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0])]),
    );
    await once(silent, 'close');
  });

  it('stay open while pings are answered', async () => {
    served = await serve(new ScriptedCore(), { keepaliveIntervalMs: 10, keepaliveTimeoutMs: 5_000 });
    const session = connectHttp2(`http://${served.target}`);
    for (let pings = 0; pings < 5; pings += 1) await once(session, 'ping');
    expect(session.closed || session.destroyed).to.equal(false);
    session.destroy();
  });

  it('are closed after the idle timeout', async () => {
    served = await serve(new ScriptedCore(), { idleConnectionMs: 50 });
    const idle = connect(served.port, '127.0.0.1').resume();
    idle.on('error', () => undefined);
    idle.write(
      Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0])]),
    );
    await once(idle, 'close');
  });
});
