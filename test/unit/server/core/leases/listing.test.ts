import type { ListLeasesRequest } from '@holdfast/protocol';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { AdminRig } from '#support/admin-rig.js';
import { hash, type ManualClient } from '#support/core-rig.js';
import { RestartableServer } from '#support/restartable-server.js';
import { listed as fromWire } from '../../../../../client/src/cli/calls/lease-listing.js';
import { OrderedKeys } from '../../../../../server/src/core/structures/cell-map.js';

/** All pages of a listing, and how many there were. */
async function listed(server: RestartableServer, query: Partial<ListLeasesRequest> = {}) {
  const names: string[] = [];
  let pageToken = '';
  let pages = 0;
  do {
    const page = await new AdminRig(server).list({ pageSize: 3, ...query, pageToken });
    names.push(
      ...page.leases.map(fromWire).map(({ namespace, name, sessionState }) => `${namespace} ${name} ${sessionState}`),
    );
    pageToken = page.nextPageToken;
    pages += 1;
  } while (pageToken !== '');
  return { names, pages };
}

describe('ordered keys', () => {
  it('match a sorted set under random inserts and deletes', async () => {
    const key = fc.integer({ min: 0, max: 3_000 }).map((n) => `k${n}`);
    const step = fc.oneof(
      { arbitrary: fc.record({ kind: fc.constant('add'), keys: fc.array(key, { maxLength: 1_500 }) }), weight: 3 },
      { arbitrary: fc.record({ kind: fc.constant('delete'), keys: fc.array(key, { maxLength: 1_500 }) }), weight: 1 },
      { arbitrary: fc.record({ kind: fc.constant('read'), keys: fc.array(key, { maxLength: 3 }) }), weight: 2 },
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 20, size: 'max' }), (steps) => {
        const model = new Set<string>();
        const keys = new OrderedKeys<string>();
        for (const { kind, keys: among } of steps) {
          for (const each of among) {
            if (kind === 'read') {
              const from = [...model].filter((other) => other >= each).sort();
              expect([...keys.from(each)]).to.deep.equal(from);
            } else if (kind === 'add' && !model.has(each)) {
              model.add(each);
              keys.add(each);
            } else if (kind === 'delete') {
              model.delete(each);
              keys.delete(each);
            }
          }
        }
        expect([...keys.from('')]).to.deep.equal([...model].sort());
      }),
      { numRuns: 50 },
    );
  });
});

describe('core: listings', () => {
  let server: RestartableServer;
  let holder: ManualClient;

  beforeEach(async () => {
    server = new RestartableServer();
    holder = server.client('holder');
    const other = server.client('other', 'billing');
    for (const name of ['orders/1', 'orders/2', 'users/1']) {
      holder.acquire(name, { hash: hash(`h ${name}`) });
      other.acquire(name, { hash: hash(`o ${name}`) });
    }
    holder.acquire('a', { hash: hash('h a') });
    await server.settle();
  });

  it('page through all leases in order, without repeats', async () => {
    const { names, pages } = await listed(server);
    expect(names).to.deep.equal([
      ...['orders/1', 'orders/2', 'users/1'].map((name) => `billing ${name} attached`),
      ...['a', 'orders/1', 'orders/2', 'users/1'].map((name) => `default ${name} attached`),
    ]);
    expect(pages).to.equal(3);
  });

  it('filter by prefix, in one namespace or all', async () => {
    expect((await listed(server, { namePrefix: 'orders/' })).names).to.have.length(4);
    expect((await listed(server, { namePrefix: 'orders/2', namespace: 'default' })).names).to.deep.equal([
      'default orders/2 attached',
    ]);
    expect((await listed(server, { namespace: 'b' })).names).to.deep.equal([]);
    expect((await listed(server, { namespace: 'c', namePrefix: 'orders' })).names).to.deep.equal([]);
    expect((await listed(server, { namePrefix: 'z' })).names).to.deep.equal([]);
  });

  it('include store-only leases in order until they expire', async () => {
    server.crash();
    const rival = server.client('rival');
    rival.acquire('b', { hash: hash('b') });
    rival.acquire('orders/1', { hash: hash('rival'), waitMs: 60_000 });
    await server.settle();
    expect((await listed(server, { namespace: 'default' })).names).to.deep.equal([
      'default a unclaimed',
      'default b attached',
      'default orders/1 unclaimed',
      'default orders/2 unclaimed',
      'default users/1 unclaimed',
    ]);
    await server.clock.advance(20_000);
    rival.heartbeat();
    await server.clock.advance(10_400);
    rival.heartbeat();
    await server.settle();
    expect((await listed(server, { namespace: 'default' })).names).to.deep.equal([
      'default b attached',
      'default orders/1 attached',
    ]);
  });

  it('find one name among many on the first page', async () => {
    const crowd = Array.from({ length: 6 }, (_, index) => server.client(`c${index}`));
    for (const [index, client] of crowd.entries()) {
      for (let at = 0; at < 1_000; at += 1) client.acquire(`many/${index}/${at}`, { hash: hash(`${index} ${at}`) });
    }
    await server.settle();
    const { names, pages } = await listed(server, { namePrefix: 'many/5/999' });
    expect([names.length, pages]).to.deep.equal([1, 1]);
    expect(server.core.sizes()).to.include({ leases: 6_007, waiters: 0, resources: 6_007 });
  });
});
