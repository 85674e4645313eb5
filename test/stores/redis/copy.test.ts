import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { lockKey } from '#support/redlock/node-keys.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import { RealCluster } from '#support/redlock/real-cluster.js';
import { acquireEntry, adoptEntry, extendEntry, grantee, hashOf, resource } from '#support/stores/store-entries.js';
import { StoreOperations, tokenOf } from '#support/stores/store-operations.js';
import type { Claim } from '../../../server/src/core/ports/index.js';
import type { RedlockStore } from '../../../server/src/store/redlock/coordinator/redlock-store.js';

/** So long that only a copy can end a quarantine within a test. */
const TTL_MS = 600_000;
const DOCUMENTED_ACL = '~holdfast* &holdfast* +@connection +@read +@write +@scripting +info +time +publish +subscribe';

describe('copying the locks to a real Redis node', () => {
  let cluster: RealCluster;
  let store: RedlockStore;
  let token: bigint;
  const on = new StoreOperations(() => store);
  const node = (number: number) => cluster.redis(number).client;
  const holder = (secret: string) => grantee(secret, { ttlMs: TTL_MS });
  const third = () => store.nodes.report()[2];

  before(async () => {
    cluster = await RealCluster.start(3);
  });
  after(() => cluster.stop());
  beforeEach(async () => {
    for (const { client } of cluster.redises)
      await client.acl('SETUSER', 'user', 'on', '>secret', ...DOCUMENTED_ACL.split(' '));
    const urls = new Map(cluster.redises.map(({ url }, index) => [index + 1, url.replace('//', '//user:secret@')]));
    store = cluster.open({ maxTtlMs: TTL_MS, nodeDeadlineMs: 5_000 }, urls);
    await cluster.declareNew(store);
    token = await hold('r', [{ resource: resource('r'), mode: 'exclusive' }]);
  });
  afterEach(() => cluster.clear());

  /** Acquires a lease, and waits until every node has stored it. */
  async function hold(secret: string, claims: readonly Claim[]): Promise<bigint> {
    const answers = await on.batch.acquire([{ ...acquireEntry(secret, holder(secret)), claims }]);
    await store.inspection.holders([resource('r')]);
    return answers.map(tokenOf)[0] as bigint;
  }

  /** Makes the third node lose its vote and get it back. */
  async function rejoin(lose: () => Promise<unknown> = () => node(3).flushall()): Promise<void> {
    const before = third()?.memory;
    await lose();
    await eventually(PATIENCE_MS, 'a new tag', () => (third()?.memory ?? before) !== before || undefined);
    await cluster.admitted(store, 3);
  }

  /** Takes the third node's vote, but not its locks. Returns why it gets no copy, or `admitted`. */
  async function outcomeOfReset(): Promise<string> {
    await store.nodes.reset('redis-3');
    return eventually(PATIENCE_MS, 'a vote or a reason', () =>
      third()?.state === 'admitted' ? 'admitted' : /no copy of the locks: (.*)\)/.exec(third()?.detail ?? '')?.[1],
    );
  }

  it('restores locks, holders, ballots and retired keys with the documented ACL', async () => {
    const claims: Claim[] = [{ resource: resource('größe "*"'), mode: 'shared' }];
    const reader = await hold('reader', claims);
    await node(1).set(`${lockKey('old')}\0rkey`, '1', 'PX', TTL_MS);
    const keys = [lockKey('r'), `${lockKey('r')}\0b`, `${lockKey('r')}\0m${token}`, `${lockKey('old')}\0rkey`];
    await rejoin();
    expect(await node(3).mget(keys))
      .to.deep.equal(await node(1).mget(keys))
      .and.not.include(null);
    expect(third()?.detail).to.equal('');
    await node(1).del(lockKey('r'), lockKey('größe "*"'));
    expect(await on.extend('r', 'r', token)).to.equal('renewed');
    const extension = { ...extendEntry('größe "*"', 'reader', reader), mode: 'shared' as const };
    expect(await on.batch.extend([extension])).to.deep.equal(['renewed']);
  });

  it('drops the expiry bound of a wrong clock, and passes the whole lease on as the next source (S1)', async () => {
    const bound = 'holdfast\0test\0until';
    await node(3).set(bound, (Date.now() + 12 * TTL_MS) * 1_000);
    await rejoin(() => node(3).del('holdfast\0test\0seat'));
    expect(Number(await node(3).get(bound)) / 1_000).to.be.below(Date.now() + 1.1 * TTL_MS);
    const expiresAtMs = await node(1).pexpiretime(lockKey('r'));
    await node(2).del(lockKey('r'));
    await node(1).flushall();
    await eventually(PATIENCE_MS, 'a vote', async () => (await node(1).get('holdfast\0test\0members')) ?? undefined);
    expect(await node(1).pexpiretime(lockKey('r'))).to.be.at.least(expiresAtMs);
  });

  it('deletes the node’s ended leases, but no data of other programs', async () => {
    await node(3).mset(
      lockKey('ended'),
      `${hashOf('ended')}:${token}`,
      lockKey('time'),
      '12:30',
      lockKey('home'),
      '~/',
    );
    await node(3).hset(lockKey('hash'), 'a', 'b');
    await rejoin(() => store.nodes.reset('redis-3'));
    expect(await node(3).exists(lockKey('ended'))).to.equal(0);
    expect(await node(3).exists(['time', 'home', 'hash'].map(lockKey))).to.equal(3);
  });

  for (const mode of ['exclusive', 'shared'] as const) {
    it(`masks a disputed ${mode} lease, which is neither extended nor lost until its release`, async () => {
      const claims = ['a', 'b'].map((name) => ({ resource: resource(name), mode }));
      const disputed = await hold('h', claims);
      await node(2).del(lockKey('a'), lockKey('b'));
      await rejoin();
      const extension = { ...extendEntry('a', 'h', disputed), ...(mode === 'shared' && { mode }) };
      expect(await on.batch.extend([extension])).to.deep.equal(['unknown']);
      const adoption = { ...adoptEntry('a', ['h'], disputed, holder('h')), claims: claims.slice(0, 1) };
      const adopted = await on.batch.adopt([adoption, { ...adoption, claims }]);
      const read = await store.inspection.holders([resource('a')]);
      expect([...adopted, ...read].map(({ kind }) => kind)).to.deep.equal(['unknown', 'unknown', 'unknown']);
      expect((await on.acquire('a', holder('rival'))).kind).to.equal('held');
      expect(await on.releaseLease('a', 'h', disputed)).to.equal('released');
      expect(await node(3).exists(lockKey('a'))).to.equal(0);
    });
  }

  it('reports the masks of a voting node, for which admin wait waits', async () => {
    await node(2).del(lockKey('r'));
    await rejoin();
    const observer = cluster.open();
    await cluster.admitted(observer, 3);
    expect(observer.nodes.report()[2]?.detail).to.match(/^may have disputed copies of locks for another \d{3} s$/);
  });

  it('leaves the locks of another cluster on the node alone', async () => {
    const theirs = 'holdfast:billing-default:lock:invoice';
    await preventCopies([cluster.redis(3)]);
    await node(3).set(theirs, `${hashOf('theirs')}:${token}`, 'PX', TTL_MS);
    expect(await outcomeOfReset()).to.equal('redis-3 has keys of another Holdfast cluster');
    expect(await node(3).exists(theirs)).to.equal(1);
  });

  it('deletes a failed acquire from a quarantined node, which may have got a copy of it', async () => {
    await preventCopies([cluster.redis(3)]);
    await outcomeOfReset();
    const key = lockKey('split');
    await node(2).set(key, `${hashOf('rival')}:${token}`);
    cluster.redis(2).pause();
    const answer = on.acquire('split', holder('loser'));
    await node(3).set(
      key,
      await eventually(PATIENCE_MS, 'one vote', async () => (await node(1).get(key)) ?? undefined),
    );
    cluster.redis(2).resume();
    expect((await answer).kind).to.not.equal('granted');
    await eventually(PATIENCE_MS, 'the deletion', async () => (await node(3).exists(key)) === 0 || undefined);
  });

  it('keeps the timer and the lease while the ACL denies a scan, and then copies', async () => {
    await node(1).acl('SETUSER', 'user', '-scan');
    expect(await outcomeOfReset()).to.include('redis-1 denies this user a required permission');
    expect(third()?.quarantineLeftMs).to.be.above(TTL_MS / 2);
    expect(await on.extend('r', 'r', token)).to.equal('renewed');
    await node(1).acl('SETUSER', 'user', '+scan');
    await cluster.admitted(store, 3);
  });
});
