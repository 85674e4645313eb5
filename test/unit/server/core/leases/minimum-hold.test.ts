import { expect } from 'chai';
import { AdminRig } from '#support/admin-rig.js';
import { CoreRig, hash, type ManualClient, request } from '#support/core-rig.js';
import { RestartableServer } from '#support/restartable-server.js';
import { listed as fromWire } from '../../../../../client/src/cli/calls/lease-listing.js';

const LEAST_MS = 20_000;

describe('a lease with a minimum hold time', () => {
  async function passes(rig: CoreRig, ms: number, heartbeat: () => void): Promise<void> {
    for (let left = ms; left > 0; left -= 1_000) {
      await rig.clock.advance(Math.min(left, 1_000));
      heartbeat();
      await rig.clock.settle();
    }
  }

  for (const [how, end] of [
    ['given back', (client) => client.release(1 + 1)],
    ['closed with its session', (client) => client.say({ kind: 'close' })],
  ] satisfies readonly [string, (client: Awaited<ReturnType<CoreRig['client']>>) => unknown][]) {
    it(`stays locked when it is ${how} early, and goes to a waiter after the minimum`, async () => {
      const rig = new CoreRig();
      const [quick, late, next] = [await rig.client('quick'), await rig.client('late'), await rig.client('next')];
      const names = ['report', 'summary'];
      const id = quick.acquire('', { names, holdLeastMs: LEAST_MS, ttlMs: 5_000 });
      await rig.clock.advance(1_000);
      expect(id).to.equal(2);
      end(quick);
      await rig.clock.settle();
      const waits = next.acquire('summary', { waitMs: 60_000 });
      await passes(rig, LEAST_MS - 2_000, () => next.heartbeat());
      const tried = late.acquire('report');
      await rig.clock.settle();
      expect(late.answer('denied', tried).reason).to.equal('held');
      expect(next.all('granted')).to.deep.equal([]);
      await passes(rig, 1_000, () => next.heartbeat());
      expect(next.answer('granted', waits).tokens).to.have.length(1);
    });
  }

  it('is reported as released, and stays locked across a server restart', async () => {
    const rig = new CoreRig();
    const quick = await rig.client('quick');
    const id = quick.acquire('report', { holdLeastMs: LEAST_MS });
    await rig.clock.settle();
    const released = quick.release(id);
    await rig.clock.settle();
    expect(quick.answer('released', released).outcome).to.equal('released');
    quick.cut();
    rig.restart();
    quick.open();
    await rig.clock.settle();
    const tried = quick.acquire('report');
    await rig.clock.settle();
    expect(quick.answer('denied', tried).reason).to.equal('held');
  });

  it('stays locked past its TTL when its holder dies early', async () => {
    const rig = new CoreRig();
    const [quick, late, next] = [await rig.client('quick'), await rig.client('late'), await rig.client('next')];
    quick.acquire('report', { holdLeastMs: LEAST_MS, ttlMs: 5_000 });
    await rig.clock.settle();
    quick.cut();
    const waits = next.acquire('report', { waitMs: 60_000 });
    await passes(rig, LEAST_MS - 1_000, () => next.heartbeat());
    const tried = late.acquire('report');
    await rig.clock.settle();
    expect(late.answer('denied', tried).reason).to.equal('held');
    expect(next.all('granted')).to.deep.equal([]);
    await passes(rig, 2_000, () => next.heartbeat());
    expect(next.answer('granted', waits).tokens).to.have.length(1);
  });

  it('names its former holder in denials, at other servers too', async () => {
    const [here, there] = CoreRig.several(2) as [CoreRig, CoreRig];
    const [quick, late] = [await here.client('quick'), await there.client('late')];
    const id = quick.acquire('report', { holdLeastMs: LEAST_MS });
    await here.clock.settle();
    quick.release(id);
    await here.clock.settle();
    const tried = late.acquire('report');
    await here.clock.settle();
    expect(late.answer('denied', tried).holder?.clientName).to.equal('quick');
  });

  it('is freed immediately once the minimum has passed', async () => {
    const rig = new CoreRig();
    const [client, other] = [await rig.client('one'), await rig.client('two')];
    const id = client.acquire('report', { holdLeastMs: 2_000 });
    await passes(rig, 2_000, () => client.heartbeat());
    client.release(id);
    await rig.clock.settle();
    const next = other.acquire('report');
    await rig.clock.settle();
    expect(other.answer('granted', next).tokens).to.have.length(1);
  });

  it('is not prolonged by a server restart', async () => {
    const server = new RestartableServer();
    const quick = server.client('quick');
    const id = quick.acquire('report', { holdLeastMs: LEAST_MS, ttlMs: 5_000 });
    await server.settle();
    quick.release(id);
    await server.settle();
    await server.clock.advance(15_000);
    await server.stop();
    const late = server.client('late');
    await server.clock.advance(4_000);
    const tried = late.acquire('report');
    await server.clock.advance(1_500);
    const triedAgain = late.acquire('report');
    await server.settle();
    expect(late.answer('denied', tried).reason).to.equal('held');
    expect(late.answer('granted', triedAgain).tokens).to.have.length(1);
  });

  for (const [how, end, restarts] of [
    ['was given back', (client, id) => client.release(id), false],
    ['was given back before its server restarted', (client, id) => client.release(id), true],
    ['has lost its holder', (client) => client.cut(), false],
  ] satisfies readonly [string, (client: ManualClient, id: number) => unknown, boolean][]) {
    it(`is listed with its former holder and remaining time when it ${how}`, async () => {
      const server = new RestartableServer();
      const list = async (namePrefix: string) => (await new AdminRig(server).list({ namePrefix })).leases.map(fromWire);
      const [quick, other] = [server.client('quick'), server.client('other')];
      const id = quick.acquire('', { names: ['a', 'c'], holdLeastMs: LEAST_MS, ttlMs: 5_000, hash: hash('quick') });
      other.acquire('b', { ttlMs: 60_000, hash: hash('other') });
      await server.settle();
      end(quick, id);
      await server.settle();
      await server.clock.advance(6_000);
      if (restarts) await server.stop();
      expect((await list('')).map((each) => [each.name, each.sessionState, each.clientName])).to.deep.equal([
        ['a', 'kept', 'quick'],
        ['b', restarts ? 'unclaimed' : 'attached', 'other'],
        ['c', 'kept', 'quick'],
      ]);
      server.client('next').acquire('c', { waitMs: 60_000, hash: hash('next') });
      await server.settle();
      const [kept] = await list('c');
      expect(kept).to.include({ sessionState: 'kept', sessionId: '', waiters: 1 });
      expect(kept?.remainingMs).to.be.within(LEAST_MS - 6_000, LEAST_MS - 5_600);
      await server.clock.advance(LEAST_MS - 5_600);
      expect(await list('a')).to.deep.equal([]);
    });
  }

  for (const [what, heldMs, denied] of [
    ['stays taken when it is released while its server is unavailable', 1_000, true],
    ['is free when it was never granted, and is cancelled while its server is unavailable', undefined, false],
  ] as const) {
    it(what, async () => {
      const server = new RestartableServer();
      const quick = server.client('quick');
      const id = quick.acquire('report', { holdLeastMs: LEAST_MS, hash: hash('first') });
      await server.settle();
      server.crash();
      quick.open(true);
      const again = request('report', { holdLeastMs: LEAST_MS, hash: hash('second'), earlierHashes: [hash('first')] });
      const entry = { stage: 'given_up', requestId: id, request: again } as const;
      const resume = quick.resume([heldMs === undefined ? entry : { ...entry, heldMs }]);
      await server.settle();
      expect(quick.answer('resumed', resume).leases).to.deep.equal([{ requestId: id, outcome: 'released' }]);
      const late = server.client('late');
      const tried = late.acquire('report');
      await server.settle();
      expect(late.all('denied')).to.have.length(denied ? 1 : 0);
      if (!denied) return;
      await server.clock.advance(LEAST_MS - 1_000);
      const next = late.acquire('report');
      await server.settle();
      expect([late.answer('denied', tried).reason, late.answer('granted', next).tokens.length]).to.deep.equal([
        'held',
        1,
      ]);
    });
  }
});
