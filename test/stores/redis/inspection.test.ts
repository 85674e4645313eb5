import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import { RealCluster } from '#support/redlock/real-cluster.js';
import { grantee, hashOf, resource } from '#support/stores/store-entries.js';
import { tokenOf } from '#support/stores/store-operations.js';
import { permitsKey, type ResourceKey, sealedHash, slotKey } from '../../../server/src/core/names.js';
import type { AcquireAnswer, HolderRecord, HoldersAnswer } from '../../../server/src/core/ports/index.js';
import { holdersOf, positionOf } from '../../../server/src/core/ports/inspection.js';
import type { RedlockStore } from '../../../server/src/store/redlock/coordinator/redlock-store.js';

const KEY = 'holdfast:default:lock:a';
const VALUE = `${hashOf('old')}:1790000000000000`;
const HOLDER = { ...grantee('h'), ttlMs: 60_000 };

function known(answer: HoldersAnswer): readonly HolderRecord[] {
  if (answer.kind === 'unknown') throw new Error(answer.message);
  return answer.holders;
}

describe('reading holders from three Redis nodes', () => {
  let cluster: RealCluster;
  let store: RedlockStore;

  beforeEach(async () => {
    cluster = await RealCluster.start(3);
    store = await cluster.openNew({ maxTtlMs: HOLDER.ttlMs });
  });
  afterEach(() => cluster.stop());

  const read = (name = 'a') => holdersOf(store.inspection, resource(name));
  const list = (limit = 100, after?: ResourceKey) =>
    store.inspection.list({ namespace: '', namePrefix: '', after, limit });
  const plant = (nodes: readonly number[], keys: Readonly<Record<string, string>>) =>
    Promise.all(nodes.map((node) => cluster.redis(node).client.mset(keys)));
  const grant = async () => {
    const claims = [{ resource: resource('a'), mode: 'exclusive' as const }];
    const entry = { claims, grantee: HOLDER, earlierHashes: [], waits: false };
    return tokenOf(await new Promise<AcquireAnswer>((done) => store.acquire([entry], (_, answer) => done(answer))));
  };

  it('ignores a leftover on a minority, and reports a lock without metadata as held', async () => {
    await plant([1], { [KEY]: VALUE });
    expect([known(await read()), known(await list())]).to.deep.equal([[], []]);
    await plant([2], { [KEY]: VALUE, [`${KEY}\0m1790000000000000`]: '[malformed' });
    expect(known(await read())[0]).to.include({ token: 1790000000000000n, details: undefined });
    await plant([1, 2], { [KEY]: 'of another program' });
    expect(known(await read())[0]).to.include({ token: undefined, remainingMs: undefined });
  });

  it('scans once for all pages of a listing, and again for another listing or a repeated page', async () => {
    const page = async (listingId, after?) =>
      known(await store.inspection.list({ namespace: '', namePrefix: '', after, limit: 1, listingId })).map(positionOf);
    await plant([1, 2, 3], { [`${KEY}1`]: VALUE, [`${KEY}3`]: VALUE });
    expect(await page('first')).to.deep.equal([resource('a1')]);
    await plant([1, 2, 3], { [`${KEY}2`]: VALUE });
    expect(await page('first', resource('a1'))).to.deep.equal([resource('a3')]);
    expect(await page('second', resource('a1'))).to.deep.equal([resource('a2')]);
    expect(await page('first', resource('a1'))).to.deep.equal([resource('a2')]);
  });

  it('names the holder in the first refusal at another server', async () => {
    await grant();
    const other = cluster.open();
    await cluster.admitted(other, 3);
    const claims = [{ resource: resource('a'), mode: 'exclusive' as const }];
    const entry = { claims, grantee: grantee('w'), earlierHashes: [], waits: false };
    const refusal = await new Promise((done) => other.acquire([entry], (_, answer) => done(answer)));
    expect(refusal).to.nested.include({ 'holder.clientName': HOLDER.clientName, 'holder.leaseId': HOLDER.leaseId });
  });

  it('never trusts a wiped node that reports a lock as free', async () => {
    await plant([1, 2], { [KEY]: VALUE });
    await preventCopies(cluster.redises);
    await cluster.redis(2).client.flushall();
    expect(await read()).to.include({ kind: 'unknown' });
    await eventually(PATIENCE_MS, 'a quorum read', async () => (await read('b')).kind === 'known' || undefined);
    const listed = await eventually(PATIENCE_MS, 'a listing', () =>
      list()
        .then(known)
        .catch(() => undefined),
    );
    expect(listed.map(positionOf)).to.deep.equal([resource('a')]);
    expect(await read()).to.include({ kind: 'unknown' });
  });

  it('answers while one node hangs, and names the nodes when two are unavailable', async () => {
    const token = await grant();
    cluster.redis(3).pause();
    expect(known(await read())[0]).to.include({ token });
    await cluster.redis(2).kill();
    for (const answer of [await read('b'), await list()]) {
      expect(answer)
        .to.have.property('message')
        .that.matches(/^no Redis quorum.*redis-2.*redis-3/);
    }
    cluster.redis(3).resume();
  });

  it('keeps the metadata through a repair of every node and through a seal', async () => {
    const token = await grant();
    for (const { client } of cluster.redises) {
      await client.del(await client.keys(`${KEY}*`));
      store.extend([{ resource: resource('a'), hash: HOLDER.hash, token, ttlMs: HOLDER.ttlMs }], () => undefined);
      await eventually(PATIENCE_MS, 'the repair', async () => (await client.get(KEY)) ?? undefined);
    }
    expect(await store.nodes.seal(resource('a'), token)).to.equal('sealed');
    const [held] = known(await read());
    expect(held?.hashes).to.deep.equal([sealedHash(HOLDER.hash)]);
    expect(held?.details).to.include({ clientName: HOLDER.clientName, leaseId: HOLDER.leaseId });
  });

  it('seals each hash of a lease separately, so that the loser of a move cannot release it (S1)', async () => {
    const token = await grant();
    const loser = hashOf('loser');
    await cluster.redis(1).client.set(KEY, `${loser}:${token}`, 'PX', HOLDER.ttlMs);
    expect(await store.nodes.seal(resource('a'), token)).to.equal('sealed');
    const release = { resource: resource('a'), hashes: [loser, sealedHash(loser)], token: undefined };
    await new Promise((done) => store.release([release], done));
    expect(known(await read()).flatMap(({ hashes }) => hashes)).to.include(sealedHash(HOLDER.hash));
  });

  it('pages through many slots and readers, past more leftovers than one scan keeps', async () => {
    const numbers = (length: number) => Array.from({ length }, (_, index) => index);
    const keys = (count: number, prefix: string) => Object.fromEntries(numbers(count).map((n) => [prefix + n, VALUE]));
    const expiryUs = (Date.now() + 600_000) * 1_000;
    const readers = numbers(2_100).map((n) => `${hashOf('r')}:${1790000000000000 + n} ${expiryUs}\n`);
    for (let part = 0; part < 9; part += 1) await plant([1], keys(11_500, `holdfast:default:lock:0/${part}/`));
    await plant([1, 2, 3], { [KEY]: `~\n${readers.join('')}`, ...keys(600, `${KEY}\u0001`), [`${KEY}b`]: VALUE });
    const positions: ResourceKey[] = [];
    for (const size of [1_000, 1_000, 701]) {
      const page = known(await list(1_000, positions.at(-1)));
      expect(page).to.have.length(size);
      positions.push(...page.map(positionOf));
    }
    expect(positions).to.deep.equal([...new Set(positions)].sort());
    expect([positions[0], positions.at(-1)]).to.deep.equal([slotKey(permitsKey(resource('a')), 0), resource('ab')]);
  });
});
