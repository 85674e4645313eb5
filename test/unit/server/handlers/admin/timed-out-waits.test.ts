import { expect } from 'chai';
import { AdminRig } from '#support/admin-rig.js';
import { CoreRig, type ManualClient } from '#support/core-rig.js';
import type { StoreNodes } from '../../../../../server/src/core/ports/index.js';
import { monitorOutages } from '../../../../../server/src/process/health/outage-monitor.js';

const HOLD = { ttlMs: 60_000 };
const WAIT = { waitMs: 200 };

describe('the diagnosis of waits that time out, on three replicas', () => {
  let rigs: CoreRig[];
  let admin: AdminRig;
  let [holder, one, other] = [] as unknown as [ManualClient, ManualClient, ManualClient];
  let outage: string | undefined;
  const pass = async (ms = 500) => rigs[0]?.clock.advance(ms);
  const findings = async () =>
    (await admin.call(admin.handlers.diagnose, {})).symptoms
      .filter(({ subject }) => subject.startsWith('waits'))
      .map(({ subject, finding }) => `${subject}: ${finding}`);

  beforeEach(async () => {
    outage = undefined;
    rigs = CoreRig.several(3);
    const nodes: Partial<StoreNodes> = { locks: async () => [], blockingReason: () => outage, report: () => [] };
    const admins = rigs.map((rig) => new AdminRig(rig, nodes as StoreNodes));
    admin = admins[0] as AdminRig;
    for (const [index, { replicas }] of admins.entries()) replicas.join({ name: `host-${index}`, version: '1' });
    await pass(20_000);
    const names = ['billing', 'web-1', 'web-2'];
    [holder, one, other] = (await Promise.all(rigs.map((rig, index) => rig.client(names[index])))) as [
      ManualClient,
      ManualClient,
      ManualClient,
    ];
  });

  async function hold(...names: readonly string[]): Promise<void> {
    for (const name of names) holder.acquire(name, HOLD);
    await pass();
  }

  it('adds up all replicas, joins the names of a prefix, and names their holder', async () => {
    const orders = ['orders/10/items', 'orders/20/items', 'orders/30/items'];
    await hold(...orders, 'jobs/report', 'jobs/export');
    for (const name of [...orders, 'jobs/report']) for (const client of [one, other]) client.acquire(name, WAIT);
    one.acquire('jobs/report', WAIT);
    one.acquire('jobs/export', WAIT);
    await pass();
    const [first, second, ...rest] = await findings();
    expect(first).to.match(/^waits for orders\/\*: 6 timed out on 3 names in 10 min.*by "billing", which is active/);
    expect(first).to.include('"billing" held 3 of the 3 names');
    expect(second).to.match(/^waits for jobs\/report: 3 timed out in 10 min.*jobs\/report has been held for 1 s/);
    expect(rest).to.deep.equal([]);
  });

  it('says that a writer behind an old reader keeps new readers out', async () => {
    holder.acquire('catalog', { ...HOLD, isShared: true });
    await pass();
    one.acquire('catalog', { waitMs: 60_000 });
    await pass();
    for (let count = 0; count < 3; count += 1) other.acquire('catalog', { ...WAIT, isShared: true });
    await pass(1_000);
    expect((await findings()).join()).to.match(
      /held as a read lock for \d s by "billing".*the writer "web-1" waits for the current readers, and new readers wait/,
    );
  });

  it('names an outage of the store beside the holder', async () => {
    await hold('a');
    for (let count = 0; count < 3; count += 1) one.acquire('a', WAIT);
    await pass();
    outage = 'commits wait for the disk';
    expect((await findings()).join()).to.include('the store grants nothing: commits wait for the disk');
  });

  it('blames an outage neither on a free name nor on its waiters', async () => {
    await hold('a');
    const request = holder.acquire('b', HOLD);
    await pass();
    for (let count = 0; count < 3; count += 1) one.acquire('b', WAIT);
    other.acquire('', { names: ['a', 'b'], waitMs: 60_000 });
    await pass();
    holder.release(request);
    other.cut();
    await pass();
    outage = 'quarantine';
    const { obstacles } = await admin.call(admin.handlers.explainResource, { namespace: '', name: 'b' });
    expect(obstacles).to.deep.equal(['the store grants nothing: quarantine']);
    expect(await findings()).to.deep.equal([]);
  });

  describe('after an outage', () => {
    const report = async () => (await admin.call(admin.handlers.diagnose, {})).symptoms;
    const monitor = (affected = rigs): void => {
      for (const { core, clock } of affected) monitorOutages(() => outage, core.recent.storeOutages, clock);
    };
    const fail = async (problem: string | undefined, ms: number): Promise<void> => {
      outage = problem;
      await pass(ms);
    };
    const timeOut = (): void => {
      for (let count = 0; count < 3; count += 1) one.acquire('a', WAIT);
    };

    it('reports its cause and length for ten minutes, instead of the waits in it', async () => {
      monitor();
      await hold('a');
      await fail('is being checked', 500);
      timeOut();
      await fail('refused the connection', 2_500);
      await fail('is quarantined', 1_000);
      await fail(undefined, 2_000);
      const [first, ...rest] = await report();
      expect(first).to.deep.include({ subject: 'store', cause: 'past_outage', preventsGrants: false, servers: [] });
      expect(first?.finding).to.match(
        /^granted nothing for 4 s.* ended 2 s ago.*: refused the connection; at its end: is quarantined$/,
      );
      expect(rest).to.deep.equal([]);
      timeOut();
      await pass(590_000);
      expect((await report()).map(({ subject }) => subject)).to.deep.equal(['store', 'waits for a']);
      await pass(20_000);
      expect(await report()).to.deep.equal([]);
    });

    it('leaves out the waits for a free name at a server that had not noticed it', async () => {
      monitor(rigs.slice(2));
      (rigs[1] as CoreRig).store.acquire = () => new Promise(() => undefined);
      one.acquire('a', { waitMs: 60_000 });
      timeOut();
      await pass(5_000);
      expect(await findings()).to.have.length(1);
      await fail('commits wait', 2_000);
      await fail(undefined, 500);
      expect((await report()).map(({ subject, servers }) => `${subject} ${servers}`)).to.deep.equal(['store host-2']);
    });

    for (const [longerMs, cause] of [
      [1_000, 'the clock jumped ahead'],
      [20_000, 'another cause'],
    ] as const) {
      it(`reports ${cause} if only one server saw a jump, and the others failed ${longerMs} ms longer`, async () => {
        let jump: string | undefined;
        const { core, clock } = rigs[2] as CoreRig;
        monitorOutages(() => jump, core.recent.storeOutages, clock);
        monitor(rigs.slice(0, 2));
        await fail('another cause', longerMs);
        jump = 'the clock jumped ahead';
        await pass(30_000);
        jump = undefined;
        await fail(undefined, 500);
        expect((await report()).map(({ finding }) => finding.split('at its start: ')[1])).to.deep.equal([cause]);
      });
    }

    it('reports neither a first start nor a short pause', async () => {
      outage = 'is quarantined';
      monitor();
      await pass(5_000);
      await fail(undefined, 500);
      await fail('is being checked', 500);
      await fail(undefined, 500);
      expect(await report()).to.deep.equal([]);
    });

    it('keeps the longest outages of a store that fails again and again', async () => {
      monitor();
      for (const ms of [9_000, ...Array(30).fill(2_000)]) {
        await fail('timed out', ms);
        await fail(undefined, 1_000);
      }
      expect(await report())
        .to.have.length(3)
        .and.nested.property('[0].finding')
        .that.matches(/for 9 s.*at least 20/);
    });
  });

  describe('gives advice', () => {
    const PERMIT = { ...HOLD, permit: { of: 1 } };
    const adviceAfterTimeouts = async (client: ManualClient, options = {}): Promise<string | undefined> => {
      for (let count = 0; count < 3; count += 1) client.acquire('a', { ...options, ...WAIT });
      await pass();
      return (await admin.call(admin.handlers.diagnose, {})).symptoms[0]?.remedy;
    };

    it('about a forgotten release, if the name has never changed hands', async () => {
      await hold('a');
      expect(await adviceAfterTimeouts(one)).to.include('forgot to release');
    });

    it('to a client that waits for itself, but not about its unrelated requests', async () => {
      const request = holder.acquire('a', HOLD);
      await pass();
      expect(await adviceAfterTimeouts(holder)).to.include('is stuck');
      expect((await findings()).join()).to.include('were one client');
      const perhapsUnder = [holder.answer('granted', request).leaseId];
      expect(await adviceAfterTimeouts(holder, { perhapsUnder })).to.include('waits for a lock that it holds itself');
    });

    it('before the warnings about settings', async () => {
      admin.symptoms = [{ severity: 'warning', subject: 'redis-1', finding: 'allows too much', remedy: '' }];
      await hold('a');
      expect(await adviceAfterTimeouts(one)).to.include('is stuck');
    });

    for (const [what, options, advice] of [
      ['a semaphore', PERMIT, 'the semaphore is too small'],
      ['a lock', HOLD, 'the lock changes hands'],
    ] as const) {
      it(`about the demand for ${what} that changes hands, until a holder stands out`, async () => {
        const earlier = other.acquire('a', options);
        await pass(1_000);
        other.release(earlier);
        await pass();
        holder.acquire('a', options);
        await pass();
        expect(await adviceAfterTimeouts(one, options)).to.include(`explain a --namespace default; ${advice}`);
        await pass(5_000);
        holder.heartbeat();
        expect(await adviceAfterTimeouts(one, options)).to.include('forgot to release');
      });
    }
  });

  it('leaves out tries, standby candidates and the locks of ticks', async () => {
    await hold('a', 'report/tick/1800000000000');
    for (let count = 0; count < 3; count += 1) {
      one.acquire('a', { waitMs: 0 });
      one.acquire('report/tick/1800000000000', WAIT);
      other.acquire('a', { ...WAIT, waitedMs: 86_400_000 });
    }
    await pass(2_000);
    expect(await findings()).to.deep.equal([]);
  });

  it('names the earlier holder of a name that is free now, and counts only the last ten minutes', async () => {
    const timeOutThrice = async (): Promise<void> => {
      holder = await (rigs[1] as CoreRig).client('billing');
      one = await (rigs[1] as CoreRig).client('web-1');
      await hold('a');
      for (let count = 0; count < 3; count += 1) one.acquire('a', WAIT);
      await pass(360_000);
    };
    for (let round = 0; round < 3; round += 1) await timeOutThrice();
    expect((await findings()).join()).to.match(/a: 3 timed out.*a is free now, but was held by "billing"/);
    await pass(360_000);
    expect(await findings()).to.deep.equal([]);
  });
});
