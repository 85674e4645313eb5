import { expect } from 'chai';
import { permitOf, SHARED } from '../../../../../server/src/core/model/lock-kind.js';
import { describeLocks } from '../../../../contract/lock-contract.js';
import { resource } from '../../../../contract/store-entries.js';
import { CoreRig } from '../../../../support/core-rig.js';
import { RestartableServer } from '../../../../support/restartable-server.js';
import { UnaryLockCaller } from '../../../../support/unary-lock-caller.js';
import type { VirtualClock } from '../../../../support/virtual-clock.js';

/** Advances the clock until the call is answered. */
async function answeredBy<Answer>(clock: VirtualClock, answer: Promise<Answer>): Promise<Answer> {
  let isThere = false;
  void answer.finally(() => {
    isThere = true;
  });
  await clock.settle();
  for (let steps = 0; !isThere && steps < 10_000; steps += 1) await clock.advance(10);
  return await answer;
}

describe('UnaryLocks', () => {
  describe('on two servers', () => {
    let clock: VirtualClock;
    let here: UnaryLockCaller;
    let there: UnaryLockCaller;
    const answered = <Answer>(answer: Promise<Answer>): Promise<Answer> => answeredBy(clock, answer);
    const open = (): void => {
      const [first = new CoreRig(), second = new CoreRig()] = CoreRig.several(2);
      clock = first.clock;
      here = new UnaryLockCaller(first.core, clock, { unit: () => 0.1 });
      there = new UnaryLockCaller(second.core, clock, { unit: () => 0.9 });
    };

    describeLocks(async () => {
      open();
      return { here, there, answered, cleanUp: () => Promise.resolve() };
    });

    it('does not guess a lock’s owner while the store cannot be read', async () => {
      const [first = new CoreRig(), second = new CoreRig()] = CoreRig.several(2);
      clock = first.clock;
      const [one, other] = [first, second].map(({ core }) => new UnaryLockCaller(core, clock, { unit: () => 0.5 }));
      if (one === undefined || other === undefined) throw new Error('nobody is there');
      await answered(one.acquire('a', 'k1', { ttlMs: 30_000 }));
      await answered(other.acquire('a', 'k2'));
      second.store.unavailable = true;
      const answers = new Set<string>();
      for (let calls = 0; calls < 5; calls += 1) answers.add(await answered(other.acquire('a', 'k1', { waitMs: 300 })));
      expect([...answers]).to.not.include('HELD');
      second.store.unavailable = false;
      second.store.answerDelayMs = () => 400;
      expect(await answered(other.acquire('a', 'k1', { waitMs: 0, withinMs: 500 }))).not.to.equal('HELD');
    });

    it('finds its own lock while queued behind others, even if both servers drew the same secret (S6)', async () => {
      const [first = new CoreRig(), second = new CoreRig()] = CoreRig.several(2);
      clock = first.clock;
      const [one, other] = [first, second].map(({ core }) => new UnaryLockCaller(core, clock, { unit: () => 0.5 }));
      if (one === undefined || other === undefined) throw new Error('nobody is there');
      first.store.adopt = (_, respond) => respond(0, { kind: 'unknown', message: 'it was not heard' });
      expect(await answered(one.acquire('a', 'k1'))).to.equal('STORE_UNAVAILABLE');
      const [stored] = first.store.storedLeases();
      (await second.client('before')).acquire('a', { waitMs: 60_000 });
      expect(await answered(other.acquire('a', 'k1', { waitMs: 60_000 }))).to.equal(String(stored?.token));
    });

    it('counts a slow search for an earlier lock against the caller’s deadline', async () => {
      const [first = new CoreRig()] = CoreRig.several(2);
      clock = first.clock;
      const caller = new UnaryLockCaller(first.core, clock, { unit: () => 0.5 });
      await answered(caller.acquire('a', 'k1'));
      const [stored] = first.store.storedLeases();
      if (stored === undefined) throw new Error('nothing is stored');
      first.store.release([{ ...stored, hashes: [stored.hash] }], () => undefined);
      first.store.answerDelayMs = () => 300;
      expect(await answered(caller.acquire('a', 'k1', { waitMs: 5_000, withinMs: 500 }))).to.equal('ASK_AGAIN');
      await clock.advance(1_000);
      expect([...first.store.storedLeases()]).to.deep.equal([]);
    });

    it('grants nothing after the caller’s deadline, even if a stall delays the timer', async () => {
      const [first = new CoreRig()] = CoreRig.several(2);
      clock = first.clock;
      const late = { nowMs: () => clock.nowMs(), after: (ms: number, fire: () => void) => clock.after(ms + 300, fire) };
      const caller = new UnaryLockCaller(first.core, late as VirtualClock, { unit: () => 0.5 });
      first.store.answerDelayMs = () => 300;
      expect(await answered(caller.acquire('a', 'k1', { waitMs: 5_000, withinMs: 200 }))).to.equal('ASK_AGAIN');
      await clock.advance(1_000);
      expect([...first.store.storedLeases()]).to.deep.equal([]);
    });

    it('finds the only free permit, even if refusals expire faster than the store answers', async () => {
      const [first = new CoreRig(), second = new CoreRig()] = CoreRig.several(2);
      clock = first.clock;
      const [one, other] = [first, second].map(({ core }) => new UnaryLockCaller(core, clock, { unit: () => 0.5 }));
      if (one === undefined || other === undefined) throw new Error('nobody is there');
      const permit = ['a', permitOf(12)] as const;
      for (let taken = 0; taken < 11; taken += 1) await answered(one.acquire(permit, `k${taken}`));
      second.store.answerDelayMs = () => 300;
      expect(await answered(other.acquire(permit, 'last'))).to.match(/^\d+ 11$/);
      expect(await answered(other.acquire(permit, 'too many'))).to.equal('HELD');
    });

    it('releases any kind of lock by its key after the granting server is gone', async () => {
      const [first = new CoreRig(), second = new CoreRig()] = CoreRig.several(2);
      clock = first.clock;
      const [gone, left] = [first, second].map(({ core }) => new UnaryLockCaller(core, clock, { unit: () => 0.5 }));
      if (gone === undefined || left === undefined) throw new Error('nobody is there');
      await answered(gone.acquire(['a', SHARED], 'k1'));
      await answered(gone.acquire(['a', permitOf(1)], 'k1'));
      first.store.listener = undefined;
      await answered(left.release('a', 'k1'));
      await answered(left.release(['a', permitOf(2)], 'k1'));
      expect(await answered(left.acquire('a', 'k2'))).to.match(/^\d+$/);
      expect(await answered(left.acquire(['a', permitOf(1)], 'k2'))).to.match(/^\d+ 0$/);
    });

    it('delays retries for a revoked permit', async () => {
      const [first = new CoreRig(), second = new CoreRig()] = CoreRig.several(2);
      clock = first.clock;
      const [one, other] = [first, second].map(({ core }) => new UnaryLockCaller(core, clock, { unit: () => 0.5 }));
      if (one === undefined || other === undefined) throw new Error('nobody is there');
      const permit = ['a', permitOf(2)] as const;
      await answered(one.acquire(permit, 'k1'));
      first.core.revocations.revoke(resource('a'), false);
      await clock.settle();
      const startedAtMs = clock.nowMs();
      expect(await answered(other.acquire(permit, 'k1'))).to.equal('ASK_AGAIN');
      expect(clock.nowMs() - startedAtMs).to.be.at.least(100);
      await clock.advance(31_000);
      expect(await answered(other.acquire(permit, 'k1'))).to.match(/^\d+ 0$/);
    });

    it('extends a lock by its stored TTL at a server that has not seen it', async () => {
      open();
      await answered(here.acquire('a', 'k1', { ttlMs: 10_000 }));
      await answered(there.extend('a', 'k1'));
      expect(there.lastValidMs).to.be.within(9_700, 10_000);
    });

    it('finds a lock that expired at one server but was extended at the other', async () => {
      open();
      const token = await answered(here.acquire('a', 'k1', { ttlMs: 10_000 }));
      await clock.advance(8_000);
      expect(await answered(there.extend('a', 'k1'))).to.equal(token);
      await clock.advance(8_000);
      expect(await answered(here.acquire('a', 'k1'))).to.equal(token);
      await clock.advance(8_000);
      expect(await answered(there.extend('a', 'k1'))).to.equal(token);
    });

    it('treats an extension as lost if its answer arrives after the next holder has extended here', async () => {
      const [first = new CoreRig(), second = new CoreRig()] = CoreRig.several(2);
      clock = first.clock;
      here = new UnaryLockCaller(first.core, clock, { unit: () => 0.1 });
      there = new UnaryLockCaller(second.core, clock, { unit: () => 0.9 });
      await answered(there.acquire('a', 'k1'));
      first.store.answerDelayMs = () => 1_000;
      const late = here.extend('a', 'k1');
      await clock.advance(10);
      first.store.answerDelayMs = () => 0;
      await answered(there.release('a', 'k1'));
      const token = await answered(there.acquire('a', 'k2'));
      expect(await answered(here.extend('a', 'k2'))).to.equal(token);
      expect(await answered(late)).to.equal('LEASE_LOST');
      expect(await answered(here.extend('a', 'k2'))).to.equal(token);
    });

    for (const [when, withinMs] of [
      ['before its grant arrives', 100],
      ['while its grant is being confirmed', 1_200],
    ] as const) {
      it(`keeps a lock that the caller got from another server, if a retry here ends ${when} (S1)`, async () => {
        const [first = new CoreRig(), second = new CoreRig()] = CoreRig.several(2);
        clock = first.clock;
        here = new UnaryLockCaller(first.core, clock, { unit: () => 0.1 });
        there = new UnaryLockCaller(second.core, clock, { unit: () => 0.9 });
        first.store.answerDelayMs = () => 1_000;
        expect(await answered(here.acquire('a', 'k1', { waitMs: 9_000, withinMs: 100 }))).to.equal('ASK_AGAIN');
        // The retry cannot look the lock up, so it waits for the attempt that is in flight.
        first.store.unavailable = true;
        const retry = here.acquire('a', 'k1', { waitMs: 9_000, withinMs });
        await clock.advance(50);
        first.store.unavailable = false;
        const token = await answered(there.acquire('a', 'k1'));
        expect(await answered(retry)).to.equal('ASK_AGAIN');
        await clock.advance(3_000);
        expect(await answered(there.acquire('a', 'k2'))).to.equal('HELD');
        expect(await answered(there.extend('a', 'k1'))).to.equal(token);
      });
    }

    it('frees a lock at its maximum hold, even if another server extended it just before', async () => {
      open();
      await answered(here.acquire('a', 'k1', { ttlMs: 10_000, maxHoldMs: 10_000 }));
      await clock.advance(9_500);
      await answered(there.extend('a', 'k1'));
      expect(there.lastValidMs).to.be.within(1, 500);
      await clock.advance(1_000);
      expect(await answered(there.extend('a', 'k1'))).to.equal('LEASE_LOST');
      expect(await answered(there.acquire('a', 'k2'))).to.match(/^\d+$/);
    });
  });

  describe('on one server', () => {
    let rig: CoreRig;
    let caller: UnaryLockCaller;
    const answered = <Answer>(answer: Promise<Answer>): Promise<Answer> => answeredBy(rig.clock, answer);

    beforeEach(() => {
      rig = new CoreRig();
      caller = new UnaryLockCaller(rig.core, rig.clock, { unit: () => 0 });
    });

    it('enforces identity limits, and protects locks from other identities that know the key', async () => {
      const [ann, bob] = ['ann', 'bob'].map((who) => new UnaryLockCaller(rig.core, rig.clock, { unit: () => 0 }, who));
      if (ann === undefined || bob === undefined) throw new Error('nobody is there');
      rig.mayAcquire = (identity, key) => identity === 'ann' || key !== resource('a');
      rig.limitsOf = () => ({ leases: 1, sessions: 1 });
      expect(await answered(bob.acquire('a', 'k1'))).to.equal('NOT_PERMITTED');
      const token = await answered(ann.acquire('a', 'k1'));
      expect(await answered(ann.acquire('b', 'k2'))).to.equal('LIMIT_REACHED');
      expect(await answered(bob.extend('a', 'k1'))).to.equal('LEASE_LOST');
      expect(await answered(bob.release('a', 'k1'))).to.equal('released');
      expect(await answered(ann.extend('a', 'k1'))).to.equal(token);
      await answered(ann.release('a', 'k1'));
      expect(await answered(ann.acquire('b', 'k3'))).to.match(/^\d+$/);
    });

    it('expires locks only by their TTL', async () => {
      const token = await answered(caller.acquire('a', 'k1', { ttlMs: 10_000 }));
      await rig.clock.advance(9_000);
      expect(await answered(caller.extend('a', 'k1'))).to.equal(token);
      expect(caller.lastValidMs).to.be.within(9_800, 10_000);
      await rig.clock.advance(9_000);
      expect(await answered(caller.acquire('a', 'k2'))).to.equal('HELD');
      await rig.clock.advance(1_200);
      expect(await answered(caller.extend('a', 'k1'))).to.equal('LEASE_LOST');
      expect(await answered(caller.acquire('a', 'k2'))).to.match(/^\d+$/);
    });

    it('bounds each call’s wait, and keeps the queue position across retries', async () => {
      await answered(caller.acquire('a', 'k1', { ttlMs: 60_000 }));
      const startedAtMs = rig.clock.nowMs();
      expect(await answered(caller.acquire('a', 'k2', { ttlMs: 12_000, waitMs: 30_000 }))).to.equal('ASK_AGAIN');
      expect(rig.clock.nowMs() - startedAtMs).to.be.within(3_900, 4_100);
      const later = caller.acquire('a', 'k3', { waitMs: 30_000 });
      await rig.clock.advance(100);
      const sooner = caller.acquire('a', 'k2', { ttlMs: 12_000, waitMs: 30_000 });
      await rig.clock.advance(100);
      await answered(caller.release('a', 'k1'));
      expect(await answered(sooner)).to.match(/^\d+$/);
      expect(await answered(later)).to.equal('ASK_AGAIN');
    });

    it('ends a wait at its original timeout despite retries', async () => {
      await answered(caller.acquire('a', 'k1', { ttlMs: 60_000 }));
      const startedAtMs = rig.clock.nowMs();
      let answer = 'ASK_AGAIN';
      while (answer === 'ASK_AGAIN')
        answer = await answered(caller.acquire('a', 'k2', { ttlMs: 9_000, waitMs: 10_000 }));
      expect(answer).to.equal('HELD');
      expect(rig.clock.nowMs() - startedAtMs).to.be.within(9_900, 10_200);
    });

    it('grants nothing to a caller that has gone', async () => {
      await answered(caller.acquire('a', 'k1'));
      expect(await answered(caller.acquire('a', 'k2', { waitMs: 30_000, withinMs: 500 }))).to.equal('ASK_AGAIN');
      await answered(caller.release('a', 'k1'));
      await rig.clock.advance(1_000);
      expect(rig.store.hashesOf('a')).to.eql([]);
    });

    it('coalesces calls for one key, with validity measured from each call', async () => {
      await answered(caller.acquire('a', 'k1'));
      const first = caller.acquire('a', 'k2', { waitMs: 9_000 });
      await rig.clock.advance(1_000);
      const second = caller.acquire('a', 'k2', { waitMs: 9_000 });
      await rig.clock.settle();
      await answered(caller.release('a', 'k1'));
      expect(await answered(first))
        .to.equal(await answered(second))
        .and.to.match(/^\d+$/);
    });
  });

  it('finds shared locks and permits again after a restart of the embedded store, and no other kind', async () => {
    const server = new RestartableServer();
    const restarted = (): UnaryLockCaller => {
      server.crash();
      return new UnaryLockCaller(server.core, server.clock, { unit: () => 0 });
    };
    const answered = async (answer: Promise<string>): Promise<string> => {
      await server.settle();
      return await answeredBy(server.clock, answer);
    };
    const permit = ['a', permitOf(2)] as const;
    const shared = ['a', SHARED] as const;
    let at = restarted();
    await answered(at.acquire(permit, 'k1'));
    await answered(at.acquire(shared, 'k1'));
    const had = [await answered(at.acquire(permit, 'k2')), await answered(at.acquire(shared, 'k2'))];
    expect(had[0]).to.match(/^\d+ 1$/);
    at = restarted();
    expect([await answered(at.extend(permit, 'k2')), await answered(at.acquire(shared, 'k2'))]).to.eql(had);
    at = restarted();
    expect(await answered(at.acquire('a', 'k2'))).to.equal('FIELD_INVALID');
    expect(await answered(at.acquire(['a', permitOf(3)], 'k2'))).to.equal('FIELD_INVALID');
    expect(await answered(at.release(permit, 'k1'))).to.equal('released');
    expect(await answered(at.acquire(permit, 'k3'))).to.match(/^\d+ 0$/);
    expect(await answered(at.acquire(permit, 'k4'))).to.equal('HELD');
    expect([await answered(at.acquire(permit, 'k2')), await answered(at.extend(shared, 'k2'))]).to.eql(had);
  });

  it('finds a lock again after a restart of the embedded store', async () => {
    const server = new RestartableServer();
    const caller = (): UnaryLockCaller => new UnaryLockCaller(server.core, server.clock, { unit: () => 0 });
    const answered = async (answer: Promise<string>): Promise<string> => {
      await server.settle();
      return await answeredBy(server.clock, answer);
    };
    let at = caller();
    const token = await answered(at.acquire('a', 'k1'));
    const waiter = server.client('waits');
    waiter.acquire('a', { waitMs: 60_000 });
    await server.settle();
    server.crash();
    at = caller();
    expect(await answered(at.extend('a', 'k1'))).to.equal(token);
    server.crash();
    at = caller();
    expect(await answered(at.acquire('a', 'k1'))).to.equal(token);
    server.crash();
    at = caller();
    expect(await answered(at.release('a', 'k1'))).to.equal('released');
    expect(await answered(at.acquire('a', 'k2'))).to.match(/^\d+$/);
  });

  it('keeps the TTL and both holds across a restart of the embedded store', async () => {
    const server = new RestartableServer();
    const call = async (send: (locks: UnaryLockCaller) => Promise<string>): Promise<readonly [string, number]> => {
      server.crash();
      const locks = new UnaryLockCaller(server.core, server.clock, { unit: () => 0 });
      const answer = send(locks);
      await server.settle();
      return [await answeredBy(server.clock, answer), locks.lastValidMs];
    };
    await call((locks) => locks.acquire('min', 'k1', { ttlMs: 10_000, holdLeastMs: 30_000 }));
    await call((locks) => locks.acquire('max', 'k1', { maxHoldMs: 8_000 }));
    await server.clock.advance(5_000);
    expect((await call((locks) => locks.extend('min', 'k1')))[1]).to.be.within(9_000, 10_000);
    expect((await call((locks) => locks.extend('max', 'k1')))[1]).to.be.within(1, 3_000);
    expect(await call((locks) => locks.release('min', 'k1'))).to.include('released');
    expect(await call((locks) => locks.acquire('min', 'k2'))).to.include('HELD');
  });
});
