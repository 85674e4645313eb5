import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { TcpProxy } from '#support/tcp-proxy.js';

describe('the fault-injecting TCP proxy', () => {
  let server: Server;
  let proxy: TcpProxy;
  const sockets: Socket[] = [];
  let near: Socket;
  let far: Socket;

  beforeEach(async () => {
    server = createServer({ allowHalfOpen: true });
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    proxy = await TcpProxy.start(`127.0.0.1:${(server.address() as AddressInfo).port}`);
    ({ near, far } = await openConnection());
  });

  /** Opens a connection through the proxy and returns both ends. */
  async function openConnection(): Promise<{ readonly near: Socket; readonly far: Socket }> {
    const accepted = once(server, 'connection') as Promise<[Socket]>;
    const dialling = connect({ host: '127.0.0.1', port: Number(proxy.address.split(':')[1]), allowHalfOpen: true });
    const [taken] = await accepted;
    sockets.push(dialling, taken);
    return { near: dialling, far: taken };
  }

  afterEach(async () => {
    for (const socket of sockets.splice(0)) socket.destroy();
    await proxy.stop();
    server.close();
    await once(server, 'close');
  });

  it('half-closes one direction and keeps forwarding the other', async () => {
    far.resume();
    proxy.halfClose('up');
    near.write('too late');
    await once(far, 'end');
    expect(far.bytesRead).to.equal(0);
    far.write('still heard');
    const [heard] = (await once(near, 'data')) as [Buffer];
    expect(heard.toString()).to.equal('still heard');
  });

  it('drops an idle connection in both directions and keeps an active one', async () => {
    for (const direction of ['up', 'down'] as const) proxy.treat(direction, { kind: 'forget_idle', ms: 60_000 });
    near.write('in use');
    await once(far, 'data');
    for (const direction of ['up', 'down'] as const) proxy.treat(direction, { kind: 'forget_idle', ms: 0 });
    near.write('forgotten');
    await eventually(PATIENCE_MS, 'a forgotten connection', () => proxy.forgotten === 1 || undefined);
    far.write('forgotten');
    for (const direction of ['up', 'down'] as const) proxy.treat(direction, { kind: 'pass' });
    near.write('too late');
    // A round trip on a second connection ensures that the proxy has handled the earlier writes.
    const other = await openConnection();
    other.near.write('to');
    await once(other.far, 'data');
    other.far.write('fro');
    await once(other.near, 'data');
    expect([far.bytesRead, near.bytesRead]).to.deep.equal([6, 0]);
  });
});
