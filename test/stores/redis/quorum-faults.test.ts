import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import type { RedisServer } from '#support/redis-server.js';
import { lockKey } from '#support/redlock/node-keys.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import { RealCluster } from '#support/redlock/real-cluster.js';
import { makeFit, makeUnfit } from '#support/redlock/unfit-node.js';
import { acquireEntry, grantee, hashOf, resource } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import type { Clock } from '../../../server/src/core/ports/index.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import type { RedlockStore } from '../../../server/src/store/redlock/coordinator/redlock-store.js';

const TTL_MS = 30_000;
const WAIT_MS = 15_000;
const HOUR_MS = 3_600_000;
const MINORITY = [1, 2];
const ALL = [1, 2, 3, 4, 5];

describe('the Redis store on five real nodes', () => {
  let cluster: RealCluster;
  let store: RedlockStore;
  const on = new StoreOperations(() => store);

  beforeEach(async () => {
    cluster = await RealCluster.start(ALL.length);
  });
  afterEach(() => cluster.stop());

  const onNodes = <T>(numbers: readonly number[], act: (redis: RedisServer) => Promise<T>): Promise<T[]> =>
    Promise.all(numbers.map((number) => act(cluster.redis(number))));
  const hold = (name: string): Promise<bigint> => on.granted(name, grantee(name, { ttlMs: TTL_MS }));
  const waitForState = (node: number, state: string): Promise<true> =>
    eventually(WAIT_MS, `redis-${node} ${state}`, () => store.nodes.report()[node - 1]?.state === state || undefined);

  /** Extends the lease on `r` until every node stores it. */
  async function extendUntilRepaired(token: bigint): Promise<void> {
    await eventually(WAIT_MS, 'the lease on every node', async () => {
      expect(await on.extend('r', 'r', token, TTL_MS)).to.equal('renewed');
      const values = await onNodes(ALL, ({ client }) => client.get(lockKey('r')));
      return values.every((value) => value?.endsWith(`:${token}`)) || undefined;
    });
  }

  describe('with one server', () => {
    beforeEach(async () => {
      store = await cluster.openNew({ maxTtlMs: TTL_MS });
    });

    it('grants while a minority is out of memory, and repairs the lease there afterwards (C11)', async () => {
      await onNodes(MINORITY, (redis) => makeUnfit(redis, 'full'));
      const token = await hold('r');
      expect(await on.extend('r', 'r', token, TTL_MS)).to.equal('renewed');
      expect(await onNodes(MINORITY, ({ client }) => client.get(lockKey('r')))).to.deep.equal([null, null]);
      await onNodes(MINORITY, (redis) => makeFit(redis, 'full'));
      await extendUntilRepaired(token);
    });

    it('excludes a node with an eviction policy and a replica, and goes on without them (C12, C14)', async () => {
      const token = await hold('r');
      await Promise.all([makeUnfit(cluster.redis(1), 'evicting'), makeUnfit(cluster.redis(2), 'replica')]);
      for (const node of MINORITY) await waitForState(node, 'unavailable');
      expect(await on.extend('r', 'r', token, TTL_MS)).to.equal('renewed');
      await hold('other');
      await preventCopies([cluster.redis(3)]);
      await makeFit(cluster.redis(2), 'replica');
      await waitForState(2, 'quarantined');
    });

    it('fails only that entry of a batch whose key has a foreign value, until an operator removes it', async () => {
      await onNodes(ALL, ({ client }) => client.hset(lockKey('hash'), 'a', 'b'));
      const entries = ['a', 'hash', 'b'].map((name) => acquireEntry(name, grantee(name, { ttlMs: TTL_MS })));
      const answers = await on.batch.acquire(entries);
      expect(answers.map(({ kind }) => kind)).to.deep.equal(['granted', 'unavailable', 'granted']);
      expect(answers[1])
        .to.have.property('message')
        .that.matches(/redis-\d has foreign data under the lock key/);
      const outcome = await store.nodes.forget(resource('hash'), false);
      expect(outcome).to.deep.equal({ kind: 'done', message: 'hash was forgotten by 5 of 5 nodes' });
      await hold('hash');
    });

    it('grants, extends and releases despite a foreign value on a minority', async () => {
      await onNodes(MINORITY, ({ client }) => client.hset(lockKey('r'), 'a', 'b'));
      expect(await on.extend('r', 'r', await hold('r'), TTL_MS)).to.equal('renewed');
      expect(await on.release('r', 'r')).to.equal('released');
    });

    it('grants despite an overlong lock on a minority, and removes that lock without the lease (E3)', async () => {
      const value = `${hashOf('long gone')}:${Date.now() * 1_000}`;
      await onNodes(MINORITY, ({ client }) => client.set(lockKey('r'), value, 'PX', HOUR_MS));
      const token = await hold('r');
      const outcome = await store.nodes.forget(resource('r'), false);
      expect(outcome).to.deep.equal({ kind: 'done', message: 'r was forgotten by 2 of 5 nodes' });
      await extendUntilRepaired(token);
    });

    it('keeps a live lease that the server’s own maximum TTL cannot explain', async () => {
      const token = await hold('r');
      const lowered = cluster.open({ maxTtlMs: 1_000 });
      await cluster.admitted(lowered, ALL.length);
      expect((await lowered.nodes.forget(resource('r'), false)).kind).to.equal('refused');
      expect(await on.extend('r', 'r', token, TTL_MS)).to.equal('renewed');
    });

    it('removes a live lease only by force, and then reports it as lost (E3)', async () => {
      const token = await hold('r');
      const refused = await store.nodes.forget(resource('r'), false);
      expect(refused.kind).to.equal('refused');
      expect(refused.message).to.match(/^r may be an active lease: it expires within \d+ s$/);
      expect(await on.extend('r', 'r', token, TTL_MS)).to.equal('renewed');
      expect((await store.nodes.forget(resource('r'), true)).kind).to.equal('done');
      expect(await on.extend('r', 'r', token, TTL_MS)).to.equal('lost');
      const again = await store.nodes.forget(resource('r'), false);
      expect(again).to.deep.equal({ kind: 'refused', message: 'no node has a lock of r' });
      await hold('r');
    });
  });

  describe('with two servers (B9)', () => {
    const short = { windowMs: 300, maxTtlMs: 1_200 };

    it('lets at most one grant if both start on empty nodes with different windows', async () => {
      const stores = [cluster.open(short), cluster.open({ ...short, windowMs: 600 })];
      let names = 0;
      const tryAcquire = async (at: RedlockStore): Promise<string | undefined> => {
        const name = `r${++names}`;
        const answer = await new StoreOperations(() => at).acquire(name, grantee(name, { ttlMs: short.maxTtlMs }));
        if (answer.kind !== 'unavailable') return answer.kind;
        return answer.message.startsWith('the cluster has --redis-window') ? 'conflict' : undefined;
      };
      const results = stores.map((each) => eventually(2 * WAIT_MS, 'a grant or a conflict', () => tryAcquire(each)));
      expect(await Promise.all(results)).to.include('conflict');
    });

    it('grants nothing to a retried acquire after the key template has changed and changed back', async () => {
      const templates = ['locks:{ns}:{name}', 'holdfast:{ns}:lock:{name}'];
      // This server's timers can be held back, so that its retry follows its reading of the new record.
      let held: (() => void)[] | undefined;
      const after: Clock['after'] = (ms, due) => systemClock.after(ms, () => (held ? held.push(due) : due()));
      store = await cluster.openNew({ clock: { ...systemClock, after } });
      const others = templates.map((keyTemplate) => cluster.open({ keyTemplate }));
      const generationAt = ({ nodes }: RedlockStore, generation: number) =>
        eventually(WAIT_MS, 'the record', () => nodes.members.generation === generation || undefined);
      for (const other of others) await cluster.admitted(other, ALL.length);
      await hold('warm');
      held = [];
      for (const [index, other] of others.entries()) {
        // A read makes the server notice the previous change.
        await other.inspection.holders([resource('r')]);
        await generationAt(other, index + 1);
        expect((await other.nodes.members.reconfigure([])).kind).to.equal('done');
        await cluster.admitted(other, ALL.length);
      }
      const answer = on.acquire('r', grantee('r', { ttlMs: TTL_MS }));
      await generationAt(store, others.length + 1);
      const due = held;
      held = undefined;
      for (const run of due) run();
      expect((await answer).kind).to.equal('unavailable');
    });

    it('bootstraps again only after the maximum TTL of a stopped server, which one node remembers', async () => {
      await cluster.close(await cluster.openNew(short));
      const raised = cluster.open({ ...short, maxTtlMs: HOUR_MS });
      await cluster.admitted(raised, ALL.length);
      await cluster.close(raised);
      // The fifth node has no lease, as when the other four alone have accepted it.
      await onNodes([1, 2, 3, 4], ({ client }) => client.flushall());
      store = cluster.open(short);
      const leftMs = await eventually(WAIT_MS, 'a quarantine', () => store.nodes.report()[0]?.quarantineLeftMs);
      expect(leftMs).to.be.above(HOUR_MS);
    });

    it('quarantines a wiped node for the longer maximum TTL of a server that has stopped', async () => {
      const ttlMs = 3_000;
      store = await cluster.openNew(short);
      const other = cluster.open({ ...short, maxTtlMs: ttlMs });
      await eventually(WAIT_MS, 'a grant at the other server', async () => {
        const { kind } = await new StoreOperations(() => other).acquire('r', grantee('r', { ttlMs }));
        return kind === 'granted' || undefined;
      });
      await cluster.close(other);
      await preventCopies(cluster.redises);
      const wipedAtMs = performance.now();
      await cluster.redis(3).client.flushall();
      await waitForState(3, 'quarantined');
      await waitForState(3, 'admitted');
      expect(performance.now() - wipedAtMs).to.be.above(1.02 * ttlMs + 1_000);
    });
  });
});
