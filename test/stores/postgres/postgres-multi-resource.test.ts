import { expect } from 'chai';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { newLeaseDatabase, openStoreOn } from '#support/postgres/postgres-stores.js';
import { claims, grantee, hashOf, resource } from '#support/stores/store-entries.js';
import { StoreOperations, tokenOf } from '#support/stores/store-operations.js';
import type { AcquireAnswer, AdoptAnswer, Grantee } from '../../../server/src/core/ports/index.js';
import type { PostgresStore } from '../../../server/src/store/postgres/postgres-store.js';

describe('multi-resource leases in the PostgreSQL store', () => {
  let database: TestDatabase;
  let store: PostgresStore;
  let on: StoreOperations;

  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
    store = await openStoreOn(database);
    on = new StoreOperations(() => store);
  });
  after(async () => {
    await store.close();
    await database.stop();
  });
  afterEach(() => database.clear());

  async function acquire(
    names: readonly string[],
    to: Grantee,
    earlier: readonly string[] = [],
  ): Promise<AcquireAnswer> {
    const entry = { claims: claims(...names), grantee: to, earlierHashes: earlier.map(hashOf), waits: false };
    return (await on.batch.acquire([entry]))[0] as AcquireAnswer;
  }

  async function adopt(names: readonly string[], secret: string, token: bigint, to: Grantee): Promise<AdoptAnswer> {
    const entry = { claims: claims(...names), presented: [hashOf(secret)], token, grantee: to };
    return (await on.batch.adopt([entry]))[0] as AdoptAnswer;
  }

  it('are granted atomically, with one token above all earlier ones (S1, S2)', async () => {
    const b = await on.granted('b', grantee('other', { ttlMs: 20_000 }));
    const refused = await acquire(['a', 'b', 'c'], grantee('all'));
    expect(refused).to.deep.include({ kind: 'held', resource: resource('b') });
    expect(refused.kind === 'held' && refused.holder?.clientName).to.equal('client other');
    await on.granted('a', grantee('free'));
    await on.release('a', 'free');
    await on.release('b', 'other');
    const token = tokenOf(await acquire(['a', 'b', 'c'], grantee('all')));
    expect(token > b).to.equal(true);
    for (const name of ['a', 'b', 'c']) expect(await on.extend(name, 'all', token)).to.equal('renewed');
    await on.release('b', 'all');
    expect(await on.acquire('a', grantee('x'))).to.include({ kind: 'held' });
    await on.granted('b', grantee('x'));
  });

  it('are recovered whole, and are not blocked by their own partial leftovers (S6)', async () => {
    const token = tokenOf(await acquire(['a', 'b'], grantee('r')));
    const again = grantee('r', { secret: 'r2' });
    expect(await acquire(['a', 'b'], again, ['r'])).to.deep.equal({ kind: 'mine', hash: hashOf('r'), token });
    await on.release('b', 'r');
    const anew = tokenOf(await acquire(['a', 'b'], again, ['r']));
    expect(anew > token).to.equal(true);
    expect(await on.extend('a', 'r', token)).to.equal('lost');
  });

  it('are transferred atomically (S4, S6)', async () => {
    const token = tokenOf(await acquire(['a', 'b'], grantee('h')));
    expect(await adopt(['a', 'b'], 'h', token, grantee('h', { secret: 'h2' }))).to.deep.equal({
      kind: 'adopted',
      token,
    });
    await on.release('b', 'h2');
    expect(await adopt(['a', 'b'], 'h2', token, grantee('h', { secret: 'h3' }))).to.deep.equal({ kind: 'lost' });
    expect(await on.extend('a', 'h2', token)).to.equal('renewed');
  });

  it('can share a batch with any other requests (S1)', async () => {
    const entries = Array.from({ length: 60 }, (_, at) => ({
      claims: claims(...[at, at + 1, at + 2].map((each) => `n${String(each % 60).padStart(2, '0')}`).sort()),
      grantee: grantee(`r${at}`),
      earlierHashes: [],
      waits: true,
    }));
    const answers = await on.batch.acquire(entries);
    const granted = answers.filter(({ kind }) => kind === 'granted').length;
    expect(granted).to.be.within(15, 20);
    const { rows } = await database.client.query(
      `select hash, count(*)::int as names from holdfast.leases where hash is not null group by hash`,
    );
    expect(rows.map(({ names }) => names)).to.deep.equal(Array.from({ length: granted }, () => 3));
  });
});
