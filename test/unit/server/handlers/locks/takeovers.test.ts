import { expect } from 'chai';
import { CoreRig } from '#support/core-rig.js';
import { resource } from '#support/stores/store-entries.js';
import { UnaryLockCaller, type Wanted } from '#support/unary-lock-caller.js';
import { permitOf, SHARED } from '../../../../../server/src/core/model/lock-kind.js';

const TTL_MS = 6_000;
const KINDS = { lock: 'a', 'shared lock': ['a', SHARED], permit: ['a', permitOf(2)] } as const;

describe('the monitoring of a unary lock at several servers', () => {
  let [granter, one, other] = [] as unknown as [CoreRig, CoreRig, CoreRig];
  const at = ({ clock, core }: CoreRig): UnaryLockCaller => new UnaryLockCaller(core, clock);
  const counts = (): readonly number[] => [granter, one, other].map(({ core }) => core.sizes().leases);
  const logged = (event: string, ...rigs: readonly CoreRig[]) =>
    rigs.flatMap(({ telemetry }) => telemetry.events).filter(({ kind }) => kind === event);

  async function runFor<Answer>(ms: number, answer: Promise<Answer>): Promise<Answer> {
    await granter.clock.settle();
    for (let passed = 0; passed < ms; passed += 50) await granter.clock.advance(50);
    return await answer;
  }

  async function extendAt(rigs: readonly CoreRig[], wanted: Wanted = 'a'): Promise<void> {
    for (const rig of rigs) expect(await runFor(2_000, at(rig).extend(wanted, 'k'))).to.match(/^\d/);
  }

  /** To the others, a server that receives no messages looks stopped. Returns the function that reconnects it. */
  function disconnect({ store }: CoreRig): () => void {
    const { listener } = store;
    store.listener = undefined;
    return () => {
      store.listener = listener;
    };
  }

  async function grantAndStop(wanted: Wanted = 'a'): Promise<() => void> {
    await runFor(50, at(granter).acquire(wanted, 'k', { ttlMs: TTL_MS }));
    return disconnect(granter);
  }

  beforeEach(() => {
    const base = new CoreRig();
    const server = (number: number): CoreRig => new CoreRig({ longHeldMs: 5_000, maxUnaryLocks: 2 }, base, number);
    // The granting server has the highest id, so it wins no tie.
    [one, other, granter] = [server(1), server(2), server(3)];
  });

  it('tells the store which token a release at another server has found (S4)', async () => {
    await grantAndStop();
    const release = other.store.release.bind(other.store);
    let foundToken: bigint | undefined;
    other.store.release = (entries, answered) => {
      foundToken ??= entries[0]?.foundToken;
      release(entries, answered);
    };
    await runFor(50, at(other).release('a', 'k'));
    expect(foundToken).to.be.a('bigint');
  });

  for (const where of ['the granting', 'another']) {
    it(`counts a loss once that the holder reports to ${where} server, during and after an outage`, async () => {
      const rigs = [granter, one, other];
      await runFor(TTL_MS - 500, at(granter).acquire('a', 'k', { ttlMs: TTL_MS }));
      for (const isDown of [true, false]) {
        for (const { store } of rigs) store.unavailable = isDown;
        granter.store.servers.hints = !isDown;
        if (isDown) await runFor(50, at(granter).extend('a', 'k'));
        await runFor(50, at(where === 'another' ? other : granter).release('a', 'k', true));
      }
      await runFor(TTL_MS, Promise.resolve());
      expect(rigs.flatMap(({ telemetry }) => telemetry.ends)).to.eql(['expired']);
      expect(logged('lease_lost', ...rigs)).to.have.length(1);
      expect(logged('lease_lost', granter)[0]).to.have.property('silentMs').below(500);
      const history = rigs.flatMap(({ core }) => core.history(resource('a')).leases);
      expect(new Set(history.map(({ end }) => end))).to.have.keys('expired');
    });
  }

  for (const [kind, wanted] of Object.entries(KINDS)) {
    it(`passes a ${kind} to one other server when the granting server stops`, async () => {
      await grantAndStop(wanted);
      await extendAt([other, one, other, one, other], wanted);
      expect(one.core.sizes()).to.include({ leases: 0, unaryLocks: 0 });
      expect(other.core.sizes()).to.include({ leases: 1, unaryLocks: 1, longHeld: 1 });
      expect(logged('lease_long_held', one, other)).to.have.length(1);
      expect(logged('lease_lost', one, other)).to.eql([]);

      await runFor(TTL_MS, Promise.resolve());
      expect(logged('lease_lost', one, other)).to.have.length(1);
      expect([...one.telemetry.ends, ...other.telemetry.ends]).to.eql(['expired']);
      const [ended] = other.core.history(resource('a')).leases;
      expect(ended).to.include({ clientName: 'client k', end: 'expired' });
      expect(ended?.heldMs).to.be.within(14_000, 14_500);
      expect(other.core.sizes()).to.include({ leases: 0, unaryLocks: 0, longHeld: 0, resources: 0 });
    });
  }

  it('stays with the granting server while a balancer spreads the extensions', async () => {
    await runFor(50, at(granter).acquire('a', 'k', { ttlMs: TTL_MS }));
    await extendAt([one, other, one, other]);
    expect(counts()).to.eql([1, 0, 0]);
    expect([...one.telemetry.ends, ...other.telemetry.ends]).to.eql([]);
  });

  it('goes to one of two servers that extend the lock at the same time', async () => {
    await grantAndStop();
    await runFor(2_000, Promise.all([one, other].map((rig) => at(rig).extend('a', 'k'))));
    expect(counts().slice(1)).to.eql([1, 0]);
    expect(other.telemetry.ends).to.eql([]);
  });

  it('returns to a granting server that had only missed messages', async () => {
    const reconnect = await grantAndStop();
    await extendAt([one]);
    reconnect();
    await extendAt([one]);
    expect(counts()).to.eql([1, 0, 0]);
    expect(one.telemetry.ends).to.eql(['moved']);
  });

  it('hands a lock that was taken over to the next waiter', async () => {
    await grantAndStop();
    await extendAt([one]);
    const waiting = at(one).acquire('a', 'next', { waitMs: 5_000 });
    one.store.acquire = one.store.release = () => expect.fail('the lock was not handed off');
    expect(await runFor(50, at(one).release('a', 'k'))).to.equal('released');
    expect(await waiting).to.match(/^\d+$/);
    expect(one.telemetry.ends).to.eql(['released']);
  });

  it('does not take over a lock that was released meanwhile', async () => {
    await grantAndStop();
    await runFor(50, at(one).extend('a', 'k'));
    await runFor(2_000, at(other).release('a', 'k'));
    expect(one.core.sizes()).to.include({ leases: 0, unaryLocks: 0 });
  });

  it('does not take over a lock whose successor this server has granted (S1)', async () => {
    await grantAndStop();
    await runFor(50, at(one).extend('a', 'k'));
    disconnect(one);
    await runFor(50, at(other).release('a', 'k'));
    const token = await runFor(2_000, at(one).acquire('a', 'next'));
    expect(one.core.sizes()).to.include({ leases: 1, unaryLocks: 1 });
    expect(await runFor(50, at(one).extend('a', 'next'))).to.equal(token);
  });

  it('takes over no lock beyond --max-unary-locks, and still extends it', async () => {
    await grantAndStop();
    for (const name of ['b', 'c']) await runFor(50, at(one).acquire(name, name));
    await extendAt([one, one]);
    expect(one.core.sizes()).to.include({ unaryLocks: 2 });
  });
});
