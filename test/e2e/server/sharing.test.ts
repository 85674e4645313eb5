import { type Client, connect, type Lease } from '@holdfast/client';
import { expect } from 'chai';
import { Deployment } from '#support/deployment.js';

describe('semaphores and read-write locks at two servers on Redis', () => {
  let cluster: Deployment;
  let ada: Client;
  let ben: Client;

  before(async () => {
    cluster = await new Deployment({ store: 'redis', nodes: 5, servers: 2 }).start();
    const [first = '', second = ''] = cluster.addresses;
    [ada, ben] = await Promise.all([connect(first, { name: 'ada' }), connect([second, first], { name: 'ben' })]);
  });

  after(async () => {
    await Promise.all([ada.close(), ben.close()]);
    await cluster.stop();
  });

  it('enforce the permit limit across servers (S1)', async () => {
    const wanted = { name: 'api-calls', of: 3 };
    const asked = await Promise.all([ada, ben, ada, ben, ada].map((client) => client.tryAcquire(wanted)));
    const had = asked.filter((lease): lease is Lease => lease !== undefined);
    expect(had.length).to.be.within(1, 3);
    while (had.length < 3) had.push(await ben.acquire(wanted));
    expect(had.map(({ slot }) => slot).sort()).to.deep.equal([0, 1, 2]);
    expect([await ada.tryAcquire(wanted), await ben.tryAcquire(wanted)]).to.deep.equal([undefined, undefined]);
    await Promise.all(had.map((lease) => lease.release()));
  });

  it('admit a writer only after both readers release, even if one changed servers (S1, S2)', async () => {
    const mode = 'shared';
    const readers = await Promise.all([ada.acquire('report', { mode }), ben.acquire('report', { mode })]);
    const writing = ada.acquire('report', { waitMs: 20_000 });
    await readers[0].release();
    const moved = new Promise<void>((resolve) => ben.on('state', (state) => state === 'connected' && resolve()));
    await cluster.server(2).kill('SIGKILL');
    await moved;
    readers[1].assertHeld();
    expect(await ben.tryAcquire('report')).to.equal(undefined);
    const { token } = readers[1];
    expect(await readers[1].release()).to.deep.equal({ outcome: 'released' });
    await using writer = await writing;
    expect(writer.token > token).to.equal(true);
  });
});
