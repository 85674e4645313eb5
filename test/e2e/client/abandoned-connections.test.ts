import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { startServer } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';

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
});
