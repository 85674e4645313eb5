import { expect } from 'chai';
import { CoreRig, hash, ManualClient, request } from '#support/core-rig.js';
import type { AcquireRequest } from '../../../../../server/src/core/frames.js';
import type { ReleaseEntry } from '../../../../../server/src/core/ports/index.js';
import { STORE_RETRY_MS } from '../../../../../server/src/core/time/timing.js';

const ANSWER_MS = 10;
const WAIT = { waitMs: 50_000 };
const KINDS: Record<string, Partial<AcquireRequest>> = {
  'a lock': {},
  'a tick': { holdLeastMs: 20_000 },
  'a read lock': { isShared: true },
  'a permit': { permit: { of: 1 } },
  'two permits': { permit: { of: 2, weight: 2 } },
  'two names': { names: ['a', 'b'] },
};

const storedTokens = ({ store }: CoreRig): bigint[] => [...store.storedLeases()].map(({ token }) => token);

/** Makes the store grant a request. Its answer is still on the way to the server. */
async function grantInStore(asked: Partial<AcquireRequest>) {
  const [here, there] = CoreRig.several(2) as [CoreRig, CoreRig];
  for (const { store } of [here, there]) store.answerDelayMs = () => ANSWER_MS;
  const client = await here.client('client');
  const requestId = client.acquire('a', { ...asked, hash: hash('0') });
  await here.clock.advance(1);
  const hashes = [hash('0')];
  /** Reconnects, without having received anything. */
  const resumeAt = (rig: CoreRig): void => {
    const again = request('a', { ...asked, hash: hash(`${hashes.length}`), earlierHashes: [...hashes] });
    hashes.push(again.hash);
    client.cut();
    client.heard.length = 0;
    client.moveTo(rig, [{ stage: 'open', requestId, request: again }]);
  };
  const [lostToken] = storedTokens(here);
  const expectNewGrant = (): void => {
    const [token] = client.answer('granted', requestId).tokens;
    expect(token).to.not.equal(lostToken);
    expect([...new Set(storedTokens(here))]).to.deep.equal([token]);
  };
  return { here, there, clock: here.clock, client, resumeAt, expectNewGrant };
}

function failAdoptions({ store }: CoreRig): void {
  store.adopt = (_entries, answered) => answered(0, { kind: 'unknown', message: 'connection reset' });
}

describe('core: a request whose grant never reached its client', () => {
  for (const [kind, use] of Object.entries(KINDS)) {
    it(`keeps its new grant when the undo arrives late, and does not spin until then: ${kind} (S1)`, async () => {
      const { here, clock, resumeAt, expectNewGrant } = await grantInStore({ ...use, ...WAIT });
      const { store } = here;
      const [adopt, release] = [store.adopt, store.release];
      const stuck: (readonly ReleaseEntry[])[] = [];
      await clock.advance(100);
      failAdoptions(here);
      store.release = (entries, answered) => {
        stuck.push(entries);
        for (const index of entries.keys()) answered(index, 'unknown');
      };
      resumeAt(here);
      await clock.advance(1);
      store.adopt = adopt;
      await clock.advance(8 * STORE_RETRY_MS);
      expect(stuck.length).to.be.within(1, 32);
      store.release = release;
      await clock.advance(4 * STORE_RETRY_MS);
      store.release(stuck.flat(), () => undefined);
      expectNewGrant();
    });

    for (const how of ['at another server', 'after a failed adoption', 'twice during an adoption'] as const) {
      it(`is granted without a wait, and before a later waiter, if it resumes ${how}: ${kind}`, async () => {
        const { here, there, clock, resumeAt, expectNewGrant } = await grantInStore(use);
        const rig = how === 'at another server' ? there : here;
        const rival = new ManualClient(rig, 'rival', '01890000-0000-7000-8000-0000000000ff');
        const rivalWaits = () => rival.acquire('a', { ...use, ...WAIT, isShared: false, hash: hash('rival') });
        rival.open();
        if (rig === here) rivalWaits();
        await clock.advance(100);
        if (how === 'after a failed adoption') failAdoptions(rig);
        resumeAt(rig);
        await clock.advance(1);
        if (rig === there) rivalWaits();
        if (how === 'twice during an adoption') resumeAt(rig);
        await clock.advance(1_000);
        expectNewGrant();
      });
    }

    it(`is granted without a wait if it resumes during the undo: ${kind}`, async () => {
      const { here, clock, client, resumeAt, expectNewGrant } = await grantInStore(use);
      client.cut();
      await clock.advance(ANSWER_MS);
      expect(storedTokens(here)).to.deep.equal([]);
      resumeAt(here);
      await clock.advance(1_000);
      expectNewGrant();
    });
  }

  it('leaves no minimum hold, and hands nothing off, if it resumes after the grant has lapsed', async () => {
    const { here, clock, resumeAt, expectNewGrant } = await grantInStore({ ttlMs: 1_000, holdLeastMs: 20_000 });
    await clock.advance(1_000);
    here.store.answerDelayMs = () => 0;
    here.store.handOff = () => expect.fail('a hand-off of an undone grant');
    const rival = await here.client('rival');
    rival.acquire('a', { ...WAIT, hash: hash('rival') });
    await clock.advance(1);
    resumeAt(here);
    await clock.advance(100);
    expectNewGrant();
  });

  it('tells a reader of its loss if a second request has its secret', async () => {
    const { clock, client } = await grantInStore({ isShared: true });
    await clock.advance(100);
    client.acquire('a', { isShared: true, hash: hash('0') });
    await clock.advance(100);
    expect(client.all('lost').map(({ requestId }) => requestId)).to.deep.equal([client.all('granted')[0]?.id]);
  });
});
