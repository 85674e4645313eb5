import { expect } from 'chai';
import { CoreRig, hash, request } from '#support/core-rig.js';
import { MAX_RETRIES, RETRY_BATCH } from '../../../../../server/src/core/acquire/release-retries.js';
import type { AcquireRequest } from '../../../../../server/src/core/frames.js';
import type { ReleaseEntry } from '../../../../../server/src/core/ports/index.js';
import { STORE_RETRY_MS } from '../../../../../server/src/core/time/timing.js';

const stored = ({ store }: CoreRig): number => [...store.storedLeases()].length;

/** Returns the list to which the store's release calls are added from now on. */
function recordReleases({ store }: CoreRig): (readonly ReleaseEntry[])[] {
  const calls: (readonly ReleaseEntry[])[] = [];
  const release = store.release.bind(store);
  store.release = (entries, answered) => {
    calls.push(entries);
    release(entries, answered);
  };
  return calls;
}

/** Lets every other store call succeed, until the returned function is called. */
function failOnlyReleases({ store }: CoreRig): () => void {
  const release = store.release.bind(store);
  store.unavailable = false;
  store.release = (entries, answered) => {
    for (const index of entries.keys()) answered(index, 'unknown');
  };
  return () => {
    store.release = release;
  };
}

/** Takes the lease `r`, and then makes the store fail. */
async function holdIntoOutage(asked: Partial<AcquireRequest> = {}, rig = new CoreRig()) {
  const holder = await rig.client('holder');
  const id = holder.acquire('r', { hash: hash('h1'), ...asked });
  await rig.clock.settle();
  rig.store.unavailable = true;
  return { rig, clock: rig.clock, store: rig.store, holder, id };
}

describe('core: a release that the store does not confirm', () => {
  for (const [what, asked] of [
    ['a lock', {}],
    ['a read lock', { isShared: true }],
    ['several names', { names: ['q', 'r'] }],
    ['a permit', { permit: { of: 1 } }],
  ] as const) {
    it(`is repeated until the store is back, and keeps its one answer: ${what}`, async () => {
      const { rig, clock, store, holder, id } = await holdIntoOutage(asked);
      const frame = holder.release(id);
      await clock.settle();
      expect(holder.answer('released', frame).outcome).to.equal('unknown');
      await clock.advance(1_000);
      const [heard, calls] = [holder.heard.length, recordReleases(rig)];
      store.unavailable = false;
      await clock.advance(STORE_RETRY_MS);
      const [token] = holder.answer('granted', id).tokens;
      expect(calls[0]?.[0]).to.deep.include({ hashes: [hash('h1')], token });
      expect([holder.heard.length, rig.telemetry.ends]).to.deep.equal([heard, ['released']]);
      expect(rig.core.sizes()).to.include({ timers: 0, resources: 0 });
      const next = holder.acquire('r', { ...asked, isShared: false });
      await clock.settle();
      expect(holder.answer('granted', next).tokens[0]).to.not.equal(token);
    });
  }

  it('never hands off, and wakes the waiter that the failed hand-off was for', async () => {
    const { rig, clock, store, holder, id } = await holdIntoOutage();
    const waiter = await rig.client('waiter');
    const waiting = waiter.acquire('r', { waitMs: 60_000 });
    await clock.settle();
    holder.release(id);
    await clock.settle();
    store.handOff = () => expect.fail('a second hand-off');
    // The store refuses the waiter first, which then expects the lease to last for its TTL.
    const recover = failOnlyReleases(rig);
    await clock.advance(1_000);
    expect(waiter.all('granted')).to.have.length(0);
    recover();
    await clock.advance(STORE_RETRY_MS);
    expect(waiter.answer('granted', waiting).tokens).to.not.deep.equal(holder.answer('granted', id).tokens);
  });

  for (const how of ['Release', 'a resume'] as const) {
    it(`is repeated after ${how} only when the minimum hold is over`, async () => {
      const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
      const { clock, holder, id } = await holdIntoOutage({ holdLeastMs: 5_000 }, first);
      second.store.unavailable = true;
      await clock.advance(1_000);
      const again = request('r', { holdLeastMs: 5_000, hash: hash('h2'), earlierHashes: [hash('h1')] });
      if (how === 'Release') holder.release(id);
      else holder.moveTo(second, [{ stage: 'given_up', requestId: id, request: again, heldMs: 1_000 }]);
      await clock.settle();
      for (const { store } of [first, second]) store.unavailable = false;
      await clock.advance(3_999);
      expect(stored(first)).to.equal(1);
      await clock.advance(STORE_RETRY_MS);
      expect(stored(first)).to.equal(0);
    });
  }

  it('is repeated if the outage comes at the end of a minimum hold', async () => {
    const { rig, clock, store, holder, id } = await holdIntoOutage({ holdLeastMs: 5_000 });
    store.unavailable = false;
    holder.release(id);
    await clock.advance(4_000);
    store.unavailable = true;
    await clock.advance(2_000);
    store.unavailable = false;
    await clock.advance(STORE_RETRY_MS);
    expect(stored(rig)).to.equal(0);
  });

  it('is repeated by a server that knows the lease only from a resume', async () => {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    const { clock, holder, id } = await holdIntoOutage({}, first);
    second.store.unavailable = true;
    const again = request('r', { hash: hash('h2'), earlierHashes: [hash('h1')] });
    holder.moveTo(second, [{ stage: 'given_up', requestId: id, request: again }]);
    await clock.advance(1_000);
    second.store.unavailable = false;
    await clock.advance(STORE_RETRY_MS);
    expect(holder.all('resumed').map(({ leases }) => leases[0]?.outcome)).to.deep.equal(['unknown']);
    expect(stored(first)).to.equal(0);
  });

  it('does not delay the close of its session, and outlives it', async () => {
    const { rig, clock, store, holder } = await holdIntoOutage();
    holder.say({ kind: 'close' });
    await clock.settle();
    expect([holder.all('closed').length, holder.ended]).to.deep.equal([1, { failure: undefined }]);
    store.unavailable = false;
    await clock.advance(STORE_RETRY_MS);
    expect(stored(rig)).to.equal(0);
  });

  it('starts no store call that would delay a shutdown', async () => {
    const { rig, clock, holder, id } = await holdIntoOutage();
    holder.release(id);
    await clock.settle();
    const calls = recordReleases(rig);
    rig.core.drain(30_000);
    await clock.advance(STORE_RETRY_MS);
    expect([calls.length, rig.core.sizes().timers]).to.deep.equal([0, 0]);
  });

  it('is dropped once the lease has certainly expired', async () => {
    const { rig, clock, holder, id } = await holdIntoOutage();
    holder.release(id);
    await clock.advance(rig.settings.limits.maxTtlMs);
    expect(rig.core.sizes().timers).to.equal(1);
    await clock.advance(1_000);
    expect(rig.core.sizes().timers).to.equal(0);
  });

  it('is not held up by a record that keeps failing', async () => {
    const { rig, clock, store, holder } = await holdIntoOutage({ names: ['q', 'r'] });
    holder.say({ kind: 'close' });
    await clock.settle();
    const release = store.release.bind(store);
    store.release = (entries, answered) => {
      store.unavailable = entries.some(({ resource }) => resource.endsWith('q'));
      release(entries, answered);
    };
    await clock.advance(2 * STORE_RETRY_MS);
    expect(stored(rig)).to.equal(1);
  });

  it('costs a failing store one record at a time, and a bounded queue in bounded batches (L4)', async () => {
    const { rig, clock, store, holder } = await holdIntoOutage();
    store.unavailable = false;
    for (let lease = 0; lease < MAX_RETRIES / 16; lease += 1) {
      holder.acquire('', { names: Array.from({ length: 16 }, (_, index) => `${lease}/${index}`) });
    }
    await clock.advance(1_000);
    expect(stored(rig)).to.equal(MAX_RETRIES + 1);
    store.unavailable = true;
    holder.say({ kind: 'close' });
    await clock.settle();
    const calls = recordReleases(rig);
    await clock.advance(4 * STORE_RETRY_MS);
    expect(calls.map(({ length }) => length)).to.deep.equal([1, 1, 1, 1]);
    store.unavailable = false;
    await clock.advance(2 * STORE_RETRY_MS);
    expect(Math.max(...calls.map(({ length }) => length))).to.equal(RETRY_BATCH);
    expect(stored(rig)).to.equal(1);
  });
});
