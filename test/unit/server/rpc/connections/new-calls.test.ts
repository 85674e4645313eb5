import { once } from 'node:events';
import { type ClientHttp2Session, connect, constants } from 'node:http2';
import { promisify } from 'node:util';
import { Server, ServerCredentials, ServerInterceptingCall, type ServerInterceptor } from '@grpc/grpc-js';
import { expect } from 'chai';
import { paceNewCalls } from '../../../../../server/src/rpc/connections/new-calls.js';

describe('new gRPC calls', () => {
  let server: Server;
  let flood: ClientHttp2Session;
  let holder: ClientHttp2Session;
  let received: string[];
  let rounds: (() => void)[];

  beforeEach(async () => {
    [received, rounds] = [[], []];
    const record: ServerInterceptor = (_, call) =>
      new ServerInterceptingCall(call, {
        start: (next) => next({ onReceiveMetadata: (metadata) => received.push(String(metadata.get('label'))) }),
      });
    server = new Server({ interceptors: [record], 'grpc.enable_channelz': 0 });
    server.register('/Test/Call', () => undefined, Buffer.from, String, 'unary');
    paceNewCalls(server, { atTurnEnd: (round) => rounds.push(round) });
    const port = await promisify(server.bindAsync.bind(server))('127.0.0.1:0', ServerCredentials.createInsecure());
    [flood, holder] = [connect(`http://127.0.0.1:${port}`), connect(`http://127.0.0.1:${port}`)];
    await Promise.all([once(flood, 'remoteSettings'), once(holder, 'remoteSettings')]);
  });

  afterEach(() => {
    flood.destroy();
    holder.destroy();
    server.forceShutdown();
  });

  /** Waits until the server has read what was sent. The first ping may overtake that. */
  async function flush(session: ClientHttp2Session) {
    for (const _ of [1, 2]) await new Promise((resolve) => session.ping(resolve));
  }

  async function send(session: ClientHttp2Session, labels: readonly string[]) {
    const headers = { ':method': 'POST', ':path': '/Test/Call', 'content-type': 'application/grpc' };
    const streams = labels.map((label) => session.request({ ...headers, label }).on('error', () => undefined));
    await flush(session);
    return streams;
  }

  const labels = Array.from({ length: 200 }, (_, index) => `call ${index}`);

  it('are received a few at a time, from each connection in turn and in its order (L7)', async () => {
    await send(flood, labels);
    await send(holder, ['extension']);
    expect(received).to.have.length(16);

    rounds.shift()?.();
    expect(received).to.have.length(32).and.include('extension');

    for (const round of rounds) round();
    expect(received.filter((label) => label !== 'extension')).to.deep.equal(labels);
  });

  it('are dropped if they end while they wait', async () => {
    const streams = await send(flood, labels);
    streams[197]?.close(constants.NGHTTP2_CANCEL);
    streams[198]?.close(constants.NGHTTP2_INTERNAL_ERROR);
    await flush(flood);

    for (const round of rounds) round();
    expect(received).to.deep.equal(labels.toSpliced(197, 2));
  });
});
