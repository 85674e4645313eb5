import { expect } from 'chai';
import * as fc from 'fast-check';
import { AdminRig } from '#support/admin-rig.js';
import { CoreRig, hash, type ManualClient, request } from '#support/core-rig.js';
import { UnaryLockCaller } from '#support/unary-lock-caller.js';
import type { ResumeEntry } from '../../../../server/src/core/frames.js';
import { isInRange, parseNameRange } from '../../../../server/src/core/name-range.js';
import { permitsKey, resourceKey } from '../../../../server/src/core/names.js';
import { GroupMetrics } from '../../../../server/src/telemetry/group-metrics.js';

const ORDERS = 'default/orders/*';
const PATTERNS = ['default/billing', ORDERS, 'shop/*'];
const LONG = { waitMs: 600_000 };

/** Reads the metrics of a server's groups. */
class Scraper {
  readonly #metrics = new GroupMetrics(new Map(PATTERNS.map((text) => [text, parseNameRange(text)])));

  constructor(readonly rig: CoreRig) {
    rig.groupOf = this.#metrics.groupOf;
  }

  /** Returns a group's values that are not 0, by metric or label. A histogram gives its count and rounded sum. */
  read(group = ORDERS): Record<string, unknown> {
    const readings = this.#metrics
      .readings(this.rig.core.groupSizes())
      .filter(({ labels }) => labels['group'] === group);
    return Object.fromEntries(
      readings.flatMap((reading): [string, unknown][] => {
        const { outcome, problem, reason } = reading.labels;
        const name = outcome ?? problem ?? reason ?? reading.metric.split('_')[2] ?? '';
        if ('value' in reading) return reading.value === 0 ? [] : [[name, reading.value]];
        const { count, sum } = reading.histogram;
        return count === 0 ? [] : [[name, `${count} in ${Math.round(sum)} s`]];
      }),
    );
  }

  get sizes(): unknown {
    const { holders = 0, waiters = 0 } = this.read();
    return [holders, waiters];
  }
}

/** A session that holds `orders/1` and waits for it again, and can list both at any server. */
async function holdAndWait(rig: CoreRig): Promise<{ client: ManualClient; entries: () => ResumeEntry[] }> {
  const client = await rig.client('shop');
  const held = client.acquire('orders/1', { hash: hash('held 0') });
  await rig.clock.settle();
  const open = client.acquire('orders/1', { ...LONG, hash: hash('open 0') });
  await rig.clock.settle();
  const { leaseId, tokens } = client.answer('granted', held);
  let moves = 0;
  const secrets = (kind: string) => ({
    hash: hash(`${kind} ${moves}`),
    earlierHashes: Array.from({ length: moves }, (_, index) => hash(`${kind} ${index}`)),
  });
  const entries = (): ResumeEntry[] => {
    moves += 1;
    return [
      {
        stage: 'held',
        requestId: held,
        leaseId,
        token: tokens[0] ?? 0n,
        request: request('orders/1', secrets('held')),
      },
      { stage: 'open', requestId: open, request: request('orders/1', { ...LONG, ...secrets('open') }) },
    ];
  };
  return { client, entries };
}

describe('the metrics of groups', () => {
  let rig: CoreRig;
  let scraper: Scraper;
  const pass = (ms = 300): Promise<void> => rig.clock.advance(ms);

  it('match names as the permissions do, whatever their characters', async () => {
    const text = fc.string({ unit: fc.constantFrom(...'a.|(\\😀'), minLength: 1, maxLength: 2 });
    const namespace = fc.constantFrom('a', 'a.', 'aa');
    const range = fc.record({
      namespace: fc.option(namespace, { nil: undefined }),
      name: text,
      isPrefix: fc.boolean(),
    });
    const ranges = fc.uniqueArray(
      range.map((each) => (each.namespace === undefined ? parseNameRange('*') : each)),
      { minLength: 1, selector: (each) => JSON.stringify(each) },
    );
    const agrees = fc.property(ranges, namespace, text, fc.boolean(), (all, space, name, isSemaphore) => {
      const metrics = new GroupMetrics(new Map(all.map((each, position) => [String(position), each])));
      const key = resourceKey(space, name);
      const sizes = new Map([[metrics.groupOf([isSemaphore ? permitsKey(key) : key]), { holders: 1, waiters: 0 }]]);
      const counted = metrics.readings(sizes).find((reading) => 'value' in reading && reading.value === 1);
      const position = all.findIndex((each) => isInRange(each, space, name));
      expect(counted?.labels['group']).to.equal(position < 0 ? 'other' : String(position));
    });
    await fc.assert(agrees, { numRuns: 500 });
  });

  describe('at one server', () => {
    beforeEach(() => {
      rig = new CoreRig();
      scraper = new Scraper(rig);
    });

    it('count outcomes, waits, holds and losses', async () => {
      const client = await rig.client('shop');
      const first = client.acquire('orders/1');
      await pass(0);
      client.acquire('orders/1');
      client.acquire('orders/1', { waitMs: 1_000 });
      client.acquire('orders/1', { ...LONG, ttlMs: 5_000 });
      await pass(2_000);
      expect(scraper.sizes).to.deep.equal([1, 1]);
      client.release(first);
      await pass(6_000);
      const times = { wait: '2 in 2 s', hold: '2 in 7 s' };
      expect(scraper.read()).to.deep.equal({
        granted: 2,
        held: 1,
        wait_expired: 1,
        timed_out: 1,
        expired: 1,
        ...times,
      });
      expect(scraper.read('other')).to.deep.equal({});
    });

    it('count a request once, under the first pattern that matches any of its names', async () => {
      const client = await rig.client('shop');
      client.acquire('', { names: ['a', 'orders/1', 'orders/2'] });
      client.acquire('', { names: ['orders/3', 'billing'] });
      client.acquire('billing/eu');
      client.acquire('billing', { permit: { of: 5, weight: 3 } });
      client.acquire('orders/4', { isShared: true });
      client.acquire('orders/4', { isShared: true });
      client.acquire('orders');
      await pass();
      const holders = [...PATTERNS, 'other'].map((group) => scraper.read(group)['holders']);
      expect(holders).to.deep.equal([2, 3, undefined, 2]);
    });

    it('count the replicas that lose the race for a tick as held, so that a healthy job raises no alert', async () => {
      const client = await rig.client('shop');
      for (let replica = 0; replica < 3; replica += 1) client.acquire('orders/tick/1800000000000', { waitMs: 1_000 });
      await pass(2_000);
      expect(scraper.read()).to.deep.equal({ granted: 1, held: 2, holders: 1, wait: '1 in 0 s' });
    });

    it('count the requests that time out before an overloaded server starts them', async () => {
      const client = await rig.client('shop');
      rig.store.answerDelayMs = () => 5_000;
      for (let index = 0; index < 3_000; index += 1) client.acquire(`orders/${index}`, { waitMs: 1_000 });
      await pass(3_000);
      expect(client.all('denied')).to.have.length.above(0);
      expect(scraper.read()).to.include({
        wait_expired: client.all('denied').length,
        timed_out: client.all('denied').length,
      });
    });

    it('keep their gauges through a resume and a restart', async () => {
      const { client, entries } = await holdAndWait(rig);
      client.cut();
      expect(scraper.sizes).to.deep.equal([1, 1]);
      client.moveTo(rig, entries());
      await pass();
      expect(scraper.read()).to.include({ granted: 1, holders: 1, waiters: 1 });
      client.cut();
      rig.restart();
      scraper = new Scraper(rig);
      client.moveTo(rig, entries());
      await pass();
      expect(scraper.read()).to.deep.equal({ holders: 1, waiters: 1 });
      client.say({ kind: 'close' });
      await pass();
      expect(scraper.sizes).to.deep.equal([0, 0]);
    });

    for (const now of [true, false]) {
      it(`pass a revoked lease on to its waiter, ${now ? 'at once' : 'when it expires'}`, async () => {
        const admin = new AdminRig(rig);
        (await rig.client('shop')).acquire('orders/1', { ttlMs: 2_000 });
        (await rig.client('next')).acquire('orders/1', LONG);
        await pass();
        await admin.call(admin.handlers.revokeLease, { namespace: '', name: 'orders/1', now });
        await pass(3_000);
        expect(scraper.read()).to.include({ [now ? 'revoked' : 'expired']: 1, granted: 2 });
        expect(scraper.sizes).to.deep.equal([1, 0]);
      });
    }

    it('count a lease until it expires after a shutdown has ended its stream', async () => {
      const { client } = await holdAndWait(rig);
      rig.core.drain(1_000);
      rig.core.endStreams();
      client.cut();
      expect(scraper.sizes).to.deep.equal([1, 1]);
      await pass(60_000);
      expect(scraper.sizes).to.deep.equal([0, 0]);
    });
  });

  describe('at two servers', () => {
    let second: CoreRig;
    let other: Scraper;
    const sizes = (): unknown => [scraper.sizes, other.sizes].join(' and ');

    beforeEach(() => {
      [rig, second] = CoreRig.several(2) as [CoreRig, CoreRig];
      [scraper, other] = [new Scraper(rig), new Scraper(second)];
    });

    for (const isCut of [true, false]) {
      it(`follow a session there and back, ${isCut ? 'with' : 'without'} the end of its old stream`, async () => {
        const { client, entries } = await holdAndWait(rig);
        for (const [server, expected] of [
          [second, '0,0 and 1,1'],
          [rig, '1,1 and 0,0'],
        ] as const) {
          await pass();
          if (isCut) client.cut();
          client.moveTo(server, entries());
          await pass();
          client.heartbeat();
          expect(sizes()).to.equal(expected);
        }
        client.say({ kind: 'close' });
        await pass(700_000);
        expect(sizes()).to.equal('0,0 and 0,0');
        expect(scraper.read()['hold']).to.match(/^1 in/);
        expect(other.read()).to.not.have.any.keys('hold', 'expired', 'displaced', 'granted');
      });
    }

    it('count a unary lock once, whichever servers wait for it, extend it and release it', async () => {
      const [here, there] = [new UnaryLockCaller(rig.core, rig.clock), new UnaryLockCaller(second.core, rig.clock)];
      await Promise.all([here.acquire('orders/1', 'a'), pass()]);
      await Promise.all([here.acquire('orders/1', 'b', { ...LONG, withinMs: 2_000 }), pass(2_000)]);
      expect(sizes()).to.equal('1,1 and 0,0');
      const granted = there.acquire('orders/1', 'b', LONG);
      await Promise.all([there.extend('orders/1', 'a'), pass(2_000)]);
      expect(sizes()).to.equal('1,0 and 0,1');
      await Promise.all([there.release('orders/1', 'a'), granted, pass()]);
      expect(scraper.read()).to.deep.equal({ granted: 1, cancelled: 1, wait: '1 in 0 s', hold: '1 in 4 s' });
      expect(other.read()).to.deep.equal({ granted: 1, holders: 1, wait: '1 in 4 s' });
    });
  });
});
