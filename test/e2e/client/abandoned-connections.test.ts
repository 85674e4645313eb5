import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { startServer } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { GrpcLockServer } from '../../../client/src/transport/grpc-lock-server.js';

/** Longer than the delay after which grpc-js repeats a failed connection attempt. */
const REPEAT_MS = 1_500;

describe('failed connection attempts', () => {
  it('are not repeated once the client has connected and closed', async () => {
    const server = await startServer();
    const proxy = await TcpProxy.start(server.address);
    try {
      proxy.cut(true);
      await using client = await connect(proxy.address, { background: true, maxBackoffMs: 50 });
      await eventually(PATIENCE_MS, 'five attempts', () => proxy.asked >= 5 || undefined);
      proxy.heal();
      await client.acquire('r');
      await client.close();
      const { asked } = proxy;
      await sleep(REPEAT_MS);
      expect(proxy.asked).to.equal(asked);
    } finally {
      await proxy.stop();
      await server.kill();
    }
  });

  it('end a call on the records at a frozen server before its deadline', async () => {
    const sockets: Socket[] = [];
    const frozen = createServer((socket) => sockets.push(socket)).listen(0, '127.0.0.1');
    await once(frozen, 'listening');
    const target = `127.0.0.1:${(frozen.address() as AddressInfo).port}`;
    const other = new GrpcLockServer({ target, access: { tls: undefined, token: undefined } }, { wallMs: Date.now });
    const error = await other
      .callRecords(PATIENCE_MS, (records, ...rest) => records.batch({ calls: [] }, ...rest))
      .catch((thrown: unknown) => thrown);
    for (const socket of sockets) socket.destroy();
    frozen.close();
    expect(String(error)).to.match(/cancelled/i);
  });
});
