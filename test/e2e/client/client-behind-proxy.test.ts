import { type Client, connect, ProtocolError } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Http2Proxy } from '#support/http2-proxy.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

describe('a client behind a proxy', () => {
  let server: ServerProcess;
  let proxy: Http2Proxy;
  let client: Client;

  before(async () => {
    server = await startServer();
    proxy = await Http2Proxy.start(server.address);
    client = await connect(proxy.address, { maxBackoffMs: 50 });
  });
  after(async () => {
    await client.close();
    await proxy.stop();
    await server.stop();
  });

  for (const status of [404, 401, 403]) {
    it(`keeps its leases through a ${status} from the proxy`, async () => {
      await using lease = await client.acquire(`r/${status}`);
      const { token } = lease;
      const errors: unknown[] = [];
      const listener = (_: string, error: unknown): void => void errors.push(error);
      client.on('state', listener);
      const { connections } = proxy;
      proxy.loseRoute(status);
      await eventually(PATIENCE_MS, 'it has tried a few times', () => proxy.connections > connections + 3 || undefined);
      expect(client.state).to.equal('reconnecting');
      proxy.loseRoute();
      await eventually(PATIENCE_MS, 'it is back', () => client.state === 'connected' || undefined);
      client.off('state', listener);
      expect(lease.token).to.equal(token);
      expect(errors).not.to.be.empty;
    });
  }

  it("reports the proxy's response if the route never becomes available", async () => {
    proxy.loseRoute(404);
    const error = await connect(proxy.address, { connectTimeoutMs: 300 }).catch((thrown: unknown) => thrown);
    expect(error).to.be.instanceOf(ProtocolError);
    expect(error).to.have.property('message').that.includes('404');
    proxy.loseRoute();
  });
});
