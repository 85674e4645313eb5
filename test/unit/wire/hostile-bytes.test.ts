import { once } from 'node:events';
import { connect as connectHttp2, type OutgoingHttpHeaders } from 'node:http2';
import { connect as connectTcp, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { expect } from 'chai';
import { FIRST_SEED } from '#support/first-seed.js';
import { SeededRandom } from '#support/seeded-random.js';
import { Bystander } from '#support/wire/bystander.js';
import { ScriptedCore } from '#support/wire/scripted-core.js';
import { type Served, serve } from '#support/wire/served.js';

const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
const GRPC_HEADERS = {
  ':method': 'POST',
  ':path': '/holdfast.v1.LeaseService/Session',
  'content-type': 'application/grpc',
  te: 'trailers',
};

/** Resolves when the other side has hung up, in whatever way. */
function hungUp(socket: Socket): Promise<void> {
  return new Promise((resolve) => {
    socket.on('error', () => undefined).resume();
    socket.once('close', () => resolve());
  });
}

describe('A server given non-gRPC input', () => {
  let core: ScriptedCore;
  let served: Served;
  let bystander: Bystander;

  beforeEach(async () => {
    core = new ScriptedCore();
    served = await serve(core);
    bystander = await Bystander.arrive(served);
  });

  afterEach(async () => {
    await bystander.isServed();
    await (await Bystander.arrive(served)).isServed();
    await served.stop();
    expect(served.defects).to.deep.equal([]);
  });

  async function sendAndHangUp(chunks: readonly (string | Uint8Array)[], { port } = served): Promise<void> {
    const socket = connectTcp(port, '127.0.0.1');
    const over = hungUp(socket);
    for (const chunk of chunks) socket.write(chunk);
    socket.end();
    await over;
  }

  it('survives random bytes [H7]', async () => {
    const random = new SeededRandom(FIRST_SEED);
    for (let round = 0; round < 20; round += 1) await sendAndHangUp([random.bytes(1 + round * 97)]);
  });

  it('survives random bytes after a valid preface [H7]', async () => {
    const random = new SeededRandom(FIRST_SEED + 1);
    for (let round = 0; round < 20; round += 1) await sendAndHangUp([PREFACE, random.bytes(1 + round * 97)]);
  });

  // Node.js may answer this frame with GOAWAY and stop reading, but leave the socket open. The keepalive closes it.
  it('closes a connection that sent an oversized frame [H7]', async () => {
    const oversizedSettings = Buffer.from('ffffff040000000000', 'hex');
    const pinging = await serve(new ScriptedCore(), { keepaliveIntervalMs: 100, keepaliveTimeoutMs: 100 });
    try {
      await sendAndHangUp([PREFACE, oversizedSettings], pinging);
    } finally {
      await pinging.stop();
    }
    expect(pinging.defects).to.deep.equal([]);
  });

  it('survives an HTTP/1 request [H7]', async () => {
    await sendAndHangUp(['GET / HTTP/1.1\r\nHost: localhost\r\n\r\n']);
  });

  it('survives a TLS handshake [H7]', async () => {
    const socket = connectTls({ port: served.port, host: '127.0.0.1', rejectUnauthorized: false });
    await hungUp(socket);
  });

  it('survives immediate connection resets [H7]', async () => {
    for (let round = 0; round < 20; round += 1) {
      const socket = connectTcp(served.port, '127.0.0.1');
      await once(socket, 'connect');
      socket.resetAndDestroy();
    }
  });

  async function streamWith(headers: OutgoingHttpHeaders): Promise<string> {
    const session = connectHttp2(`http://${served.target}`, { maxSendHeaderBlockLength: 4 * 1_024 * 1_024 });
    session.on('error', () => undefined);
    const request = session.request({ ...GRPC_HEADERS, ...headers });
    request.on('error', () => undefined).resume();
    const outcome = await new Promise<string>((resolve) => {
      request.once('response', () => resolve('answered'));
      request.once('close', () => resolve('refused'));
    });
    session.destroy();
    return outcome;
  }

  it('rejects a megabyte of metadata [H11]', async () => {
    const before = core.streams.length;
    expect(await streamWith({ 'x-much': 'm'.repeat(1_024 * 1_024) })).to.equal('refused');
    expect(core.streams.length, 'streams that reached the core').to.equal(before);
  });

  it('rejects ten thousand headers [H11]', async () => {
    const before = core.streams.length;
    const headers = Object.fromEntries(Array.from({ length: 10_000 }, (_, at) => [`x-${at}`, '1']));
    expect(await streamWith(headers)).to.equal('refused');
    expect(core.streams.length, 'streams that reached the core').to.equal(before);
  });
});
