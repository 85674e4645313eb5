import { once } from 'node:events';
import { createServer } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import type { AddressInfo, Server } from 'node:net';
import { status } from '@grpc/grpc-js';
import { ErrorInfo, Status } from '@holdfast/protocol';
import { type Endpoint, Worker, withEachSdk } from '#support/sdks/worker.js';

const TYPE = 'google.rpc.ErrorInfo';
const INFO = Buffer.from(
  ErrorInfo.encode({ reason: 'FROM_A_NEWER_SERVER', domain: 'holdfast', metadata: {} }).finish(),
);

describe('every SDK, at a server with an unknown error reason,', () => {
  const servers: Server[] = [];

  afterEach(async () => {
    await Worker.killAll();
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  });

  async function listen(server: Server): Promise<string> {
    servers.push(server);
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  async function refusingWith(code: status, httpStatus: number): Promise<Endpoint> {
    const grpc = createHttp2Server().on('stream', (stream) => {
      const details = [{ typeUrl: `type.googleapis.com/${TYPE}`, value: INFO }];
      const bytes = Buffer.from(Status.encode({ code, message: 'no', details }).finish());
      const trailers = {
        'grpc-status': code,
        'grpc-message': 'no',
        'grpc-status-details-bin': bytes.toString('base64'),
      };
      stream.on('error', () => undefined).resume();
      stream.respond({ 'content-type': 'application/grpc', ...trailers }, { endStream: true });
    });
    const http = createServer((_, response) => {
      const details = [{ type: TYPE, value: INFO.toString('base64') }];
      response.writeHead(httpStatus, { 'content-type': 'application/json' });
      response.end(JSON.stringify({ code: status[code].toLowerCase(), message: 'no', details }));
    });
    return { address: await listen(grpc), httpUrl: `http://${await listen(http)}` };
  }

  it('goes by the status', async () => {
    const transient = await refusingWith(status.UNAVAILABLE, 503);
    const permanent = await refusingWith(status.PERMISSION_DENIED, 403);
    await withEachSdk(async (sdk) => {
      await new Worker(sdk, [transient], { names: ['a'], ttl: 1, wait: 1 }).ends('unavailable');
      await new Worker(sdk, [permanent], { names: ['a'] }).ends('refused');
    });
  });
});
