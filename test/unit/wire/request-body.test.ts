import { once } from 'node:events';
import { createServer, type IncomingMessage, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import type { MethodCodec } from '../../../server/src/rpc/http/method-codec.js';
import { readCallBody } from '../../../server/src/rpc/http/request-body.js';

describe('the body of an HTTP call', () => {
  it('is read whole if it has arrived in pieces while the call waited, as for the check of a JWT', async () => {
    const [first, second] = ['{"names":', '["orders/42"]}'];
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    const headers = { 'content-type': 'application/json', 'content-length': first.length + second.length };
    const call = request({ host: '127.0.0.1', port, method: 'POST', headers }).on('error', () => undefined);
    try {
      call.write(first);
      const [received] = (await once(server, 'request')) as [IncomingMessage];
      await eventually(PATIENCE_MS, 'the first piece', () => received.readableLength > 0 || undefined);
      call.end(second);
      await eventually(PATIENCE_MS, 'the second piece', () => received.complete || undefined);
      const unary = { definition: { responseStream: false } } as MethodCodec;
      const body = await readCallBody(received, unary, { maxBytes: 1_000, withinMs: 10_000, clock: systemClock });
      expect(String(body)).to.equal(first + second);
    } finally {
      call.destroy();
      await once(server.close(), 'close');
    }
  });
});
