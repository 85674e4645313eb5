import { expect } from 'chai';
import { CoreRig, type ManualClient, request } from '#support/core-rig.js';
import { UnaryLockCaller } from '#support/unary-lock-caller.js';
import type { AcquireRequest } from '../../../../../server/src/core/frames.js';

const WAIT = { waitMs: 50_000 };
const ENDLESS = { waitMs: 86_400_000 };

describe('the waits that alerts and doctor report', () => {
  let rig: CoreRig;
  let second: CoreRig;
  let holder: ManualClient;
  let waiter: ManualClient;
  let held: number;

  const counted = (): readonly string[] => [rig, second].flatMap(({ telemetry }) => telemetry.waitProblems);
  const shown = (): number => rig.core.recent.timeouts().reduce((sum, { count }) => sum + count, 0);

  async function pass(ms = 500): Promise<void> {
    for (let leftMs = ms; leftMs > 0; leftMs -= 1_000) {
      for (const client of [holder, waiter]) client.heartbeat();
      await rig.clock.advance(Math.min(leftMs, 1_000));
    }
  }

  async function giveUp(options: Partial<AcquireRequest> = {}, afterMs = 2_000): Promise<void> {
    const requestId = waiter.acquire('a', { ...WAIT, ...options });
    await pass(afterMs);
    waiter.say({ kind: 'cancel', requestId });
    await pass();
    expect(waiter.answer('denied', requestId).reason).to.equal('cancelled');
  }

  async function keepWorking(): Promise<void> {
    waiter.acquire('free');
    await pass();
  }

  async function grantLate(options: Partial<AcquireRequest>): Promise<void> {
    const id = waiter.acquire('a', options);
    await pass(31_000);
    holder.release(held);
    await pass();
    waiter.answer('granted', id);
  }

  beforeEach(async () => {
    [rig, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    [holder, waiter] = [await rig.client('hung'), await rig.client('front')];
    held = holder.acquire('a');
    holder.acquire('a', { permit: { of: 1 } });
    await pass();
  });

  for (const [kind, options] of [
    ['a lock', {}],
    ['a read lock', { isShared: true }],
    ['a permit', { permit: { of: 1 } }],
    ['several names', { names: ['0', 'a'] }],
  ] as const) {
    it(`include a caller that gives up on ${kind}`, async () => {
      await giveUp(options);
      expect(rig.core.recent.timeouts()[0]?.latest).to.include({ holder: 'hung', waiter: 'front' });
      await keepWorking();
      expect([counted(), shown()]).to.deep.equal([['gave_up'], 1]);
    });
  }

  it('include a timeout and a late grant', async () => {
    waiter.acquire('a', { waitMs: 1_000 });
    await grantLate(WAIT);
    expect([counted(), shown()]).to.deep.equal([['timed_out', 'slow'], 1]);
  });

  it('include a unary caller that releases its key at any server, but not the last waits of its client', async () => {
    const here = new UnaryLockCaller(rig.core, rig.clock);
    for (const [index, { core }] of [rig, second, rig].entries()) {
      const call = here.acquire('a', `key ${index}`, { ...WAIT, clientName: 'python' });
      await pass(2_000);
      await Promise.all([new UnaryLockCaller(core, rig.clock).release('a', `key ${index}`), call, pass()]);
    }
    expect([counted(), shown()]).to.deep.equal([['gave_up', 'gave_up'], 3]);
  });

  it('include a caller without a name that never returns, but not one that moves', async () => {
    const terms = { waitMs: 600_000, withinMs: 2_000, clientName: '10.0.0.1:5000' };
    for (const { core } of [second, rig]) {
      await Promise.all([new UnaryLockCaller(core, rig.clock).acquire('a', 'key', terms), pass(2_000)]);
    }
    await pass(rig.settings.limits.graceMs + 5_000);
    expect(counted()).to.deep.equal(['gave_up']);
  });

  it('include a caller whose deadline keeps ending an endless wait', async () => {
    for (let call = 0; call < 3; call += 1) await giveUp(ENDLESS);
    expect([counted(), shown()]).to.deep.equal([['gave_up', 'gave_up'], 2]);
  });

  it('leave out a caller that cancels at once', async () => {
    await giveUp({}, 50);
    await keepWorking();
    expect([counted(), shown()]).to.deep.equal([[], 0]);
  });

  it('include a caller whose nested waits keep ending at its deadline', async () => {
    const outer = waiter.acquire('outer');
    await pass();
    const perhapsUnder = [waiter.answer('granted', outer).leaseId];
    for (let call = 0; call < 3; call += 1) await giveUp({ perhapsUnder });
    expect([counted(), shown()]).to.deep.equal([['gave_up', 'gave_up'], 3]);
  });

  for (const [last, name, isNested] of [
    ['gets a nested lock', 'inner', true],
    ['finds a nested lock held', 'a', true],
    ['takes the run lock of a tick that it has won', 'report', false],
    ["takes the lock of a tick's record", 'intent:holdfast-job/report@8199999999999', false],
  ] as const) {
    it(`leave out a client that closes, also if it first ${last}`, async () => {
      const outer = waiter.acquire('outer');
      waiter.acquire('report/tick/1800000000000');
      const ids = [1, 2, 3].map(() => waiter.acquire('a', WAIT));
      await pass(2_000);
      for (const requestId of ids.slice(1)) waiter.say({ kind: 'cancel', requestId });
      waiter.acquire(name, { waitMs: 0, perhapsUnder: isNested ? [waiter.answer('granted', outer).leaseId] : [] });
      await pass(20_000);
      waiter.say({ kind: 'close' });
      await rig.clock.advance(500);
      expect([counted(), shown()]).to.deep.equal([[], 0]);
    });
  }

  it('leave out a waiter that moves away from a draining server', async () => {
    const open = request('a', { waitMs: 600_000 });
    const requestId = waiter.say({ kind: 'acquire', request: open });
    await pass(2_000);
    rig.core.drain(1_000);
    waiter.cut();
    waiter.moveTo(second, [{ stage: 'open', requestId, request: open }]);
    await pass(rig.settings.limits.graceMs + 5_000);
    await keepWorking();
    expect([rig.core.sizes().waiters, counted(), shown()]).to.deep.equal([0, [], 0]);
  });

  it('leave out a standby leader that stops', async () => {
    await giveUp(ENDLESS);
    await keepWorking();
    expect([counted(), shown()]).to.deep.equal([[], 0]);
  });

  it('leave out a standby leader that rejoins and is elected', async () => {
    await giveUp(ENDLESS, 61_000);
    await grantLate(ENDLESS);
    expect([counted(), shown()]).to.deep.equal([[], 0]);
  });

  it("include a timeout for a tick's record in doctor only", async () => {
    for (const replica of [holder, waiter]) replica.acquire('intent:holdfast-job/b@8199999999999', { waitMs: 1_000 });
    await pass(2_000);
    expect([counted(), shown()]).to.deep.equal([[], 1]);
  });

  it('leave out the replicas of a job, which wait for its tick and for the end of its run', async () => {
    for (const replica of [holder, waiter]) replica.acquire('a/tick/1800000000000', { waitMs: 1_000 });
    await giveUp();
    await grantLate(WAIT);
    expect([counted(), shown()]).to.deep.equal([[], 0]);
  });
});
