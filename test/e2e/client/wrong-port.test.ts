import { createServer } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { type AddressInfo, createServer as createTcpServer, type Server, type Socket } from 'node:net';
import { connect, ProtocolError, UnavailableError } from '@holdfast/client';
import { expect } from 'chai';
import { runHoldfast } from '#support/holdfast-command.js';
import { startServer } from '#support/server-process.js';

const CONNECT_TIMEOUT_MS = 400;

const wrongPort = (address: string): string =>
  `wrong port: ${address} answers, but not with gRPC; use the server's --listen port, not its HTTP or metrics port`;

/** Other services that may listen on a port. */
const OTHERS: Readonly<Record<string, () => Server>> = {
  'an HTTP server': () => createServer((_, response) => response.end('hello')),
  'an HTTP/2 server': () => createHttp2Server((_, response) => response.end('hello')),
  'a server that speaks first': () =>
    createTcpServer((socket) => socket.on('error', ignored).write('SSH-2.0-other\r\n')),
};

describe('a port used by another service', () => {
  for (const [what, make] of Object.entries(OTHERS)) {
    describe(what, () => {
      let server: Server;
      let address: string;
      const sockets = new Set<Socket>();

      before(async () => {
        server = make();
        server.on('connection', (socket: Socket) => sockets.add(socket));
        await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
        address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
      });

      after(async () => {
        for (const socket of sockets) socket.destroy();
        await new Promise((resolve) => server.close(resolve));
      });

      it('is reported by connect as a wrong port', async () => {
        const error = await connect(address, { connectTimeoutMs: CONNECT_TIMEOUT_MS }).catch((thrown) => thrown);
        expect(error).to.be.instanceOf(ProtocolError).and.include({ code: 'PROTOCOL', retryable: false });
        expect(error.message).to.equal(wrongPort(address));
      });

      for (const args of [['ls'], ['run', 'x', '--connect-timeout', `${CONNECT_TIMEOUT_MS}ms`, '--', 'true']]) {
        it(`is reported by holdfast ${args[0]} as a wrong port`, async () => {
          const { code, stdout, stderr } = await runHoldfast(args, { server: address });
          expect({ code, stdout }).to.deep.equal({ code: 69, stdout: '' });
          expect(stderr).to.equal(
            `holdfast: ${wrongPort(address)}; check --server, and that client and server are compatible\n`,
          );
        });
      }
    });
  }

  it("may be the server's own HTTP port", async () => {
    const server = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
    const { host } = new URL(server.httpUrl);
    const { stderr } = await runHoldfast(['ls'], { server: host }).finally(() => server.stop());
    expect(stderr).to.include(wrongPort(host));
  });

  it('is distinguished from a closed port', async () => {
    const error = await connect('127.0.0.1:1', { connectTimeoutMs: CONNECT_TIMEOUT_MS }).catch((thrown) => thrown);
    expect(error).to.be.instanceOf(UnavailableError);
    const why = 'no connection to 127.0.0.1:1: connect ECONNREFUSED 127.0.0.1:1';
    expect(error.message).to.equal(`no server answered within ${CONNECT_TIMEOUT_MS} ms: ${why}`);
  });
});

function ignored(): void {
  // The client may disconnect first.
}
