import { mock } from 'node:test';
import { expect } from 'chai';
import { CoreRig, hash, type ManualClient, request } from '#support/core-rig.js';
import { RestartableServer } from '#support/restartable-server.js';
import { resource } from '#support/stores/store-entries.js';
import { UnaryLockCaller } from '#support/unary-lock-caller.js';
import { WaitGraph } from '../../../../../server/src/core/deadlocks/wait-graph.js';
import type { ResumeEntry } from '../../../../../server/src/core/frames.js';
import { SHARED } from '../../../../../server/src/core/model/lock-kind.js';
import type { HolderRecord } from '../../../../../server/src/core/ports/index.js';
import { LinkedList } from '../../../../../server/src/core/structures/linked-list.js';
import { Rows } from '../../../../../server/src/store/embedded/leases/rows.js';

const READERS = 200;
const NUMBERS = Array.from({ length: READERS }, (_, number) => number);
/** Work that grows with the square of the readers takes at least 100 steps for each. */
const LINEAR = 30 * READERS;

/** Requests the read locks. Returns the entries with which the client would list them as released. */
function read(client: ManualClient): readonly ResumeEntry[] {
  return NUMBERS.map((number) => {
    const options = { isShared: true, waitMs: 1_000 };
    const first = hash(`0000 first ${number}`);
    const requestId = client.acquire('catalog', { ...options, hash: first });
    const again = request('catalog', { ...options, hash: hash(`0000 again ${number}`), earlierHashes: [first] });
    return { stage: 'given_up', requestId, request: again };
  });
}

describe('core: many readers of one name', () => {
  afterEach(() => mock.reset());

  it('are visited once in a search for a deadlock, although many waits lead to them', async () => {
    const rig = new CoreRig();
    const reader = await rig.client('reader');
    const [catalog, prices] = ['catalog', 'prices'].map((name) =>
      NUMBERS.map(() => reader.acquire(name, { isShared: true })),
    );
    await rig.clock.settle();
    const under = (id: number) => ({ waitMs: 10_000, under: [reader.answer('granted', id).leaseId] });
    for (const id of catalog) reader.acquire('prices', under(id));
    await rig.clock.settle();
    const visits = mock.method(WaitGraph.prototype, 'isCurrent').mock;
    const closing = reader.acquire('catalog', under(prices[READERS - 1]));
    await rig.clock.settle();
    expect(reader.answer('failed', closing).failure.reason).to.equal('DEADLOCK');
    expect(visits.callCount()).to.be.within(READERS, LINEAR);
  });

  describe('after a restart of the embedded store', () => {
    let server: RestartableServer;
    let reader: ManualClient;
    let released: readonly ResumeEntry[];

    beforeEach(async () => {
      server = new RestartableServer();
      reader = server.client('reader');
      released = read(reader);
      await server.settle();
      server.crash();
    });

    it('are released with a few lookups each', async () => {
      reader.open(true);
      const lookups = mock.method(Rows.prototype, 'get').mock;
      reader.resume(released);
      await server.settle();
      expect(lookups.callCount()).to.be.within(READERS, LINEAR);
      expect([...server.embedded.store.storedLeases()]).to.deep.equal([]);
    });

    it('are revoked with a few lookups each', () => {
      const lookups = mock.method(Rows.prototype, 'get').mock;
      expect(server.core.revocations.revoke(resource('catalog'), false)?.others).to.equal(READERS - 1);
      expect(lookups.callCount()).to.be.within(READERS, LINEAR);
    });

    it('are revoked without a search of the queue for each', async () => {
      server.client('writer').acquire('catalog', { waitMs: 60_000 });
      await server.settle();
      const searches = (['find', 'owners'] as const).map((method) => mock.method(LinkedList.prototype, method).mock);
      server.core.revocations.revoke(resource('catalog'), false);
      expect(searches[0].callCount() + searches[1].callCount()).to.be.within(1, 10);
    });
  });

  describe('on a shared store', () => {
    let here: CoreRig;
    let there: CoreRig;
    let inspected: number;

    /** Counts how often the second server looks at the hashes of a stored lease. */
    beforeEach(() => {
      here = new CoreRig({ maxUnaryLocks: READERS });
      there = new CoreRig({ maxUnaryLocks: READERS }, here, 1);
      inspected = 0;
      const counting = (record: HolderRecord): HolderRecord => ({
        ...record,
        get hashes() {
          inspected += 1;
          return record.hashes;
        },
      });
      const { inspection } = there.store;
      const holders = inspection.holders.bind(inspection);
      inspection.holders = async (keys) =>
        (await holders(keys)).map((each) =>
          each.kind === 'known' ? { ...each, holders: each.holders.map(counting) } : each,
        );
    });

    it('are found by their lock keys without a search of all readers', async () => {
      const [first, second] = [here, there].map(({ core, clock }) => new UnaryLockCaller(core, clock));
      const grants = Promise.all(NUMBERS.map((number) => first.acquire(['catalog', SHARED], `held ${number}`)));
      await here.clock.advance(50);
      const extend = (key: string) =>
        Promise.all(NUMBERS.map((number) => second.extend(['catalog', SHARED], `${key} ${number}`)));
      const answers = Promise.all([extend('held'), extend('unknown')]);
      await here.clock.advance(50);
      expect(await answers).to.deep.equal([await grants, NUMBERS.map(() => 'LEASE_LOST')]);
      expect(inspected).to.be.within(READERS, LINEAR);
    });

    it('are found by the secrets of a session without a search of all readers', async () => {
      const reader = await here.client('reader');
      const entries = read(reader);
      await here.clock.settle();
      // A client that has lost its permission resumes only the leases that the store shows.
      there.mayAcquire = () => false;
      const held = entries.map((entry): ResumeEntry => {
        const { leaseId, tokens } = reader.answer('granted', entry.requestId);
        return { ...entry, stage: 'held', leaseId, token: tokens[0] };
      });
      reader.moveTo(there, held);
      await here.clock.advance(50);
      const outcomes = reader.all('resumed').flatMap(({ leases }) => leases.map(({ outcome }) => outcome));
      expect(outcomes).to.deep.equal(NUMBERS.map(() => 'held'));
      expect(inspected).to.be.within(READERS, LINEAR);
    });
  });
});
