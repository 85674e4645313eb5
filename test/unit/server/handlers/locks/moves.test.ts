import { expect } from 'chai';
import { CoreRig } from '#support/core-rig.js';
import { RestartableServer } from '#support/restartable-server.js';
import { resource } from '#support/stores/store-entries.js';
import { UnaryLockCaller, type Wanted } from '#support/unary-lock-caller.js';
import type { VirtualClock } from '#support/virtual-clock.js';
import { permitOf, SHARED } from '../../../../../server/src/core/model/lock-kind.js';

const TTL_MS = 6_000;
const KINDS = { lock: 'a', 'read lock': ['a', SHARED], permit: ['a', permitOf(1)] } as const;

/** Two callers, which use different servers if the store allows that. */
interface Setting {
  readonly here: UnaryLockCaller;
  readonly there: UnaryLockCaller;
  readonly clock: VirtualClock;
  answered<Answer>(answer: Promise<Answer>): Promise<Answer>;
}

function onSharedStore(): Setting & { readonly rigs: readonly CoreRig[] } {
  const rigs = CoreRig.several(2);
  const [{ clock }] = rigs;
  const [here, there] = rigs.map(({ core }) => new UnaryLockCaller(core, clock));
  const answered = async <Answer>(answer: Promise<Answer>): Promise<Answer> => {
    await clock.advance(50);
    return await answer;
  };
  return { here, there, clock, answered, rigs };
}

function onEmbeddedStore(server = new RestartableServer()): Setting {
  const caller = new UnaryLockCaller(server.core, server.clock);
  const answered = async <Answer>(answer: Promise<Answer>): Promise<Answer> => {
    for (let commits = 0; commits < 3; commits += 1) await server.settle();
    return await answer;
  };
  return { here: caller, there: caller, clock: server.clock, answered };
}

const tokenOf = (grant: string): bigint => BigInt(grant.split(' ')[0]);
/** Returns a request that the holder of `wanted` keeps out. */
const rivalOf = (wanted: Wanted): Wanted => (wanted === KINDS.permit ? wanted : 'a');

for (const [store, open] of Object.entries({ shared: onSharedStore, embedded: onEmbeddedStore })) {
  describe(`a move of a unary lock on the ${store} store`, () => {
    for (const [kind, wanted] of Object.entries(KINDS)) {
      it(`gives a ${kind} to one of two callers, and can be repeated (S1, S6)`, async () => {
        const { answered, here, there } = open();
        const grant = await answered(here.acquire(wanted, 'old'));
        const token = tokenOf(grant);
        const moves = [there.move(wanted, 'old', 'new', token), there.move(wanted, 'old', 'other', token)];
        expect(await answered(Promise.all(moves))).to.deep.equal([grant, 'LEASE_LOST']);
        expect(await answered(here.move(wanted, 'old', 'new', token))).to.equal(grant);
        for (const key of ['old', 'other']) {
          expect(await answered(here.extend(wanted, key))).to.equal('LEASE_LOST');
          await answered(here.release(wanted, key));
        }
        expect(await answered(here.acquire(rivalOf(wanted), 'rival'))).to.equal('HELD');
        expect(await answered(here.move(wanted, 'new', 'third', token))).to.equal(grant);
        expect(await answered(there.extend(wanted, 'third'))).to.equal(grant);
        await answered(there.release(wanted, 'third'));
        expect(await answered(here.acquire(rivalOf(wanted), 'next'))).to.match(/^\d/);
      });
    }

    it('leaves a lease with another token where it is (S4)', async () => {
      const { answered, here, there } = open();
      const grant = await answered(here.acquire('a', 'old'));
      expect(await answered(there.move('a', 'old', 'new', tokenOf(grant) - 1n))).to.equal('LEASE_LOST');
      expect(await answered(here.extend('a', 'old'))).to.equal(grant);
    });

    it('leaves the lease where it is if the new key was released', async () => {
      const { answered, here } = open();
      const grant = await answered(here.acquire('a', 'old'));
      await answered(here.release('a', 'new'));
      expect(await answered(here.move('a', 'old', 'new', tokenOf(grant)))).to.equal('LEASE_LOST');
      expect(await answered(here.extend('a', 'old'))).to.equal(grant);
    });

    it('refuses a late Acquire with the old key', async () => {
      const { answered, here, there } = open();
      const token = tokenOf(await answered(here.acquire(KINDS['read lock'], 'old')));
      await answered(there.move(KINDS['read lock'], 'old', 'new', token));
      expect(await answered(here.acquire(KINDS['read lock'], 'old'))).to.equal('LEASE_LOST');
    });

    it('gives a revoked lease to nobody (S4)', async () => {
      const { answered, here, there } = open();
      const token = tokenOf(await answered(here.acquire('a', 'old')));
      await answered(here.move('a', 'old', 'new', token));
      here.core.revocations.revoke(resource('a'), false);
      await answered(Promise.resolve());
      const moves = [there.move('a', 'old', 'new', token), there.move('a', 'new', 'third', token)];
      expect(await answered(Promise.all(moves))).to.deep.equal(['LEASE_LOST', 'LEASE_LOST']);
    });

    it('keeps the TTL and the minimum and maximum hold of the grant', async () => {
      const { answered, clock, here, there } = open();
      const terms = { ttlMs: TTL_MS, holdLeastMs: 5_000, maxHoldMs: 8_000 };
      const token = tokenOf(await answered(here.acquire('a', 'old', terms)));
      await answered(there.move('a', 'old', 'new', token));
      expect(there.lastValidMs).to.be.within(5_800, TTL_MS);
      await clock.advance(3_000);
      await answered(here.move('a', 'new', 'third', token));
      expect(here.lastValidMs).to.be.within(4_500, 5_000);
      await answered(there.release('a', 'third'));
      expect(await answered(here.acquire('a', 'early'))).to.equal('HELD');
      await clock.advance(2_200);
      expect(await answered(here.acquire('a', 'next'))).to.match(/^\d/);
    });
  });
}

describe('a moved unary lock', () => {
  for (const [kind, wanted] of Object.entries(KINDS)) {
    it(`belongs to its new key after a crash of the embedded store: a ${kind}`, async () => {
      const server = new RestartableServer();
      const restart = (): Setting => {
        server.crash();
        return onEmbeddedStore(server);
      };
      let { answered, here } = onEmbeddedStore(server);
      const grant = await answered(here.acquire(wanted, 'old'));
      const token = tokenOf(grant);
      ({ answered, here } = restart());
      expect(await answered(here.move(wanted, 'old', 'new', token))).to.equal(grant);
      ({ answered, here } = restart());
      expect(await answered(here.move(wanted, 'old', 'other', token))).to.equal('LEASE_LOST');
      expect(await answered(here.move(wanted, 'old', 'new', token))).to.equal(grant);
    });
  }

  it('is monitored by the server that moved it, and ends once', async () => {
    const { answered, here, rigs, there } = onSharedStore();
    await answered(there.move('a', 'old', 'new', tokenOf(await answered(here.acquire('a', 'old')))));
    expect(rigs.map(({ core }) => core.sizes().leases)).to.deep.equal([0, 1]);
    await answered(there.release('a', 'new'));
    expect(rigs.map(({ telemetry }) => telemetry.ends)).to.deep.equal([['moved'], ['released']]);
  });
});
