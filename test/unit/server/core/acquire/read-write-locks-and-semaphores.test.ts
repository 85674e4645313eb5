import { expect } from 'chai';
import { CoreRig, type ManualClient } from '#support/core-rig.js';
import type { LeaseId } from '../../../../../server/src/core/names.js';

const READS = { isShared: true } as const;

describe('core: shared locks', () => {
  let rig: CoreRig;
  let one: ManualClient;
  let two: ManualClient;
  let three: ManualClient;

  beforeEach(async () => {
    rig = new CoreRig();
    [one, two, three] = await Promise.all([rig.client('one'), rig.client('two'), rig.client('three')]);
  });

  const settle = (): Promise<void> => rig.clock.settle();
  const has = (client: ManualClient, id: number): boolean => client.all('granted').some((frame) => frame.id === id);

  it('are held concurrently and exclude writers (S1)', async () => {
    const readers = [one, two, three].map((client) => client.acquire('report', READS));
    await settle();
    expect([one, two, three].map((client, index) => has(client, readers[index] ?? 0))).to.deep.equal([
      true,
      true,
      true,
    ]);
    const tried = one.acquire('report');
    await settle();
    expect(one.answer('denied', tried).reason).to.equal('held');
  });

  it('keep a local writer from asking the store while they are held', async () => {
    one.acquire('report', READS);
    await settle();
    // The store would now grant the writer.
    rig.store.acquire = (_, answered) => answered(0, { kind: 'granted', token: 2n ** 60n });
    const writer = two.acquire('report', { waitMs: 10_000 });
    await settle();
    expect(has(two, writer)).to.equal(false);
  });

  it('queue behind a waiting writer, and are granted together after it', async () => {
    const first = one.acquire('report', READS);
    await settle();
    const writer = two.acquire('report', { waitMs: 10_000 });
    const later = [one, three].map((client) => client.acquire('report', { ...READS, waitMs: 10_000 }));
    const tried = three.acquire('report', READS);
    await settle();
    expect(three.answer('denied', tried).reason).to.equal('held');
    expect(has(two, writer)).to.equal(false);
    one.release(first);
    await settle();
    expect(has(two, writer)).to.equal(true);
    expect(has(one, later[0] ?? 0) || has(three, later[1] ?? 0)).to.equal(false);
    two.release(writer);
    await settle();
    expect(has(one, later[0] ?? 0) && has(three, later[1] ?? 0)).to.equal(true);
  });

  it('drain at all servers when a writer waits at one', async () => {
    const [here = rig, there = rig] = CoreRig.several(2);
    const [writer, reader, other] = [await here.client('writer'), await there.client('reader'), await here.client('o')];
    const held = [reader.acquire('report', READS), other.acquire('report', READS)];
    await here.clock.settle();
    const wanted = writer.acquire('report', { waitMs: 10_000 });
    await here.clock.advance(20);
    const tried = reader.acquire('report', READS);
    const later = reader.acquire('report', { ...READS, waitMs: 10_000 });
    await here.clock.advance(2_000);
    expect(reader.answer('denied', tried).reason).to.equal('held');
    expect(has(reader, later)).to.equal(false);
    reader.release(held[0] ?? 0);
    other.release(held[1] ?? 0);
    await here.clock.advance(200);
    expect(has(writer, wanted)).to.equal(true);
    expect(has(reader, later)).to.equal(false);
    writer.release(wanted);
    await here.clock.advance(200);
    expect(has(reader, later)).to.equal(true);
  });

  describe('with writers at several servers', () => {
    const WAITS = { waitMs: 10_000 } as const;
    let clock: CoreRig['clock'];
    let held: number;

    beforeEach(async () => {
      const [a = rig, b = rig, c = rig] = CoreRig.several(3);
      clock = a.clock;
      [one, two, three] = [await a.client('one'), await b.client('two'), await c.client('three')];
      held = three.acquire('report', READS);
      await clock.settle();
    });
    const asks = async (client: ManualClient, options: Parameters<ManualClient['acquire']>[1]): Promise<number> => {
      const id = client.acquire('report', options);
      await clock.advance(20);
      return id;
    };

    it('wait for the writer that stays when another one gives up (L2)', async () => {
      const writer = await asks(one, WAITS);
      await asks(two, { waitMs: 200 });
      const later = await asks(three, { ...READS, ...WAITS });
      await clock.advance(1_000);
      expect(has(three, later)).to.equal(false);
      three.release(held);
      await clock.advance(200);
      expect(has(one, writer)).to.equal(true);
    });

    it('do not wait for writers that came later, and wait for them in turn (L1)', async () => {
      for (const client of [one, two]) await asks(client, { waitMs: 300 });
      const [first, second] = [await asks(one, { ...READS, ...WAITS }), await asks(two, { ...READS, ...WAITS })];
      for (const client of [one, two]) await asks(client, WAITS);
      await clock.advance(1_000);
      expect([has(one, first), has(two, second)]).to.deep.equal([true, true]);
    });

    const idOf = (client: ManualClient, id: number): LeaseId => client.answer('granted', id).leaseId;

    it('wait for a writer when they are under an unrelated lease (L2)', async () => {
      const order = three.acquire('order');
      const writer = await asks(one, WAITS);
      const later = await asks(three, { ...READS, ...WAITS, under: [idOf(three, order)] });
      await clock.advance(2_000);
      expect(has(three, later)).to.equal(false);
      three.release(held);
      await clock.advance(200);
      one.release(writer);
      await clock.advance(200);
      expect([has(one, writer), has(three, later)]).to.deep.equal([true, true]);
    });

    it('pass a writer at once when they are under a current reader', async () => {
      await asks(one, WAITS);
      expect(has(three, await asks(three, { ...READS, under: [idOf(three, held)] }))).to.equal(true);
    });

    it('pass a writer, and the readers behind it, when a current reader waits for them (L5)', async () => {
      const order = two.acquire('order');
      await asks(one, WAITS);
      const unrelated = await asks(two, { ...READS, ...WAITS });
      const needed = await asks(two, { ...READS, ...WAITS, under: [idOf(two, order)] });
      await clock.advance(5_000);
      three.acquire('order', { ...WAITS, under: [idOf(three, held)] });
      await clock.advance(1_000);
      expect([has(two, unrelated), has(two, needed)]).to.deep.equal([false, true]);
      expect([...two.all('failed'), ...three.all('failed')]).to.deep.equal([]);
    });

    it('do not wait for a disconnected writer (L2)', async () => {
      await asks(one, WAITS);
      const later = await asks(three, { ...READS, ...WAITS });
      expect(has(three, later)).to.equal(false);
      one.cut();
      await clock.advance(500);
      expect(has(three, later)).to.equal(true);
    });
  });

  it('do not deadlock behind a disconnected writer, which the queue skips (L5)', async () => {
    const outer = one.acquire('report', READS);
    await settle();
    two.acquire('report', { waitMs: 10_000 });
    await settle();
    two.cut();
    const inner = one.acquire('report', { ...READS, waitMs: 10_000, under: [one.answer('granted', outer).leaseId] });
    await settle();
    expect(has(one, inner)).to.equal(true);
  });

  it('form a deadlock cycle only through waiters ahead of them (L5)', async () => {
    const outer = one.acquire('report', READS);
    const other = two.acquire('list');
    await settle();
    const { leaseId } = one.answer('granted', outer);
    const beside = two.acquire('report', { ...READS, waitMs: 10_000, under: [two.answer('granted', other).leaseId] });
    one.acquire('list', { waitMs: 10_000, under: [leaseId] });
    await settle();
    expect(has(two, beside)).to.equal(true);
    three.acquire('report', { waitMs: 10_000 });
    await settle();
    const again = one.acquire('report', { ...READS, waitMs: 10_000, under: [leaseId] });
    await settle();
    expect(one.answer('failed', again).failure.reason).to.equal('DEADLOCK');
  });

  it('have tokens between those of earlier and later exclusive locks (S2)', async () => {
    const before = one.acquire('report');
    await settle();
    one.release(before);
    const readers = [two, three].map((client) => client.acquire('report', { ...READS, waitMs: 10_000 }));
    await settle();
    const tokens = [two, three].map((client, index) => client.answer('granted', readers[index] ?? 0).tokens[0] ?? 0n);
    for (const token of tokens) expect(token > (one.answer('granted', before).tokens[0] ?? 0n)).to.equal(true);
    two.release(readers[0] ?? 0);
    three.release(readers[1] ?? 0);
    const after = one.acquire('report', { waitMs: 10_000 });
    await settle();
    const last = one.answer('granted', after).tokens[0] ?? 0n;
    expect(tokens.every((token) => token < last)).to.equal(true);
  });
});

describe('core: semaphore permits', () => {
  let rig: CoreRig;
  let one: ManualClient;
  let two: ManualClient;

  beforeEach(async () => {
    rig = new CoreRig();
    [one, two] = await Promise.all([rig.client('one'), rig.client('two')]);
  });

  const settle = (): Promise<void> => rig.clock.settle();
  const permit = (of: number): { readonly permit: { readonly of: number } } => ({
    permit: { of },
  });

  it('respect the limit, have distinct slots and are handed off in order (S1)', async () => {
    const ids = Array.from({ length: 5 }, () => one.acquire('api', { ...permit(3), waitMs: 10_000 }));
    const tried = two.acquire('api', permit(3));
    await settle();
    expect(one.all('granted').map(({ id, slot }) => [id, slot])).to.deep.equal(
      ids.slice(0, 3).map((id, slot) => [id, slot]),
    );
    expect(two.answer('denied', tried).reason).to.equal('held');
    one.release(ids[1] ?? 0);
    await settle();
    expect(one.answer('granted', ids[3] ?? 0).slot).to.equal(1);
    const lock = two.acquire('api');
    await settle();
    expect(two.answer('granted', lock).slot).to.equal(undefined);
  });

  it('keep freed slots for a weighted waiter, and pass its slots on together (L2)', async () => {
    const ask = (weight: number): number => one.acquire('api', { permit: { of: 3, weight }, waitMs: 10_000 });
    const [first = 0, second = 0, heavy = 0, ...light] = [1, 1, 3, 1, 1].map(ask);
    const granted = async (): Promise<readonly number[]> => settle().then(() => one.all('granted').map(({ id }) => id));
    expect(await granted()).to.deep.equal([first, second]);
    one.release(first);
    expect(await granted()).to.deep.equal([first, second]);
    one.release(second);
    expect(await granted()).to.deep.equal([first, second, heavy]);
    expect(one.answer('granted', heavy).slots).to.deep.equal([0, 1, 2]);
    one.release(heavy);
    expect(await granted()).to.deep.equal([first, second, heavy, ...light]);
  });

  describe('at two servers', () => {
    const WAITS = { waitMs: 10_000 } as const;
    const fill = async (count: number, of: number): Promise<readonly number[]> => {
      const ids = Array.from({ length: count }, () => one.acquire('api', permit(of)));
      await settle();
      return ids;
    };

    beforeEach(async () => {
      const [here = rig, there = rig] = CoreRig.several(2);
      rig = there;
      [one, two] = [await here.client('one'), await there.client('two')];
    });

    it('count every slot of a weighted lease at the other server (S1)', async () => {
      const heavy = one.acquire('api', { permit: { of: 3, weight: 2 } });
      await settle();
      two.acquire('api', permit(3));
      two.acquire('api', permit(3));
      await rig.clock.advance(1_000);
      expect(one.answer('granted', heavy).slots).to.have.length(2);
      expect(two.all('granted')).to.have.length(1);
    });

    for (const taken of [999, 1_000]) {
      it(`are granted or denied in three round trips when ${taken} of 1,000 are taken`, async () => {
        await fill(taken, 1_000);
        rig.store.answerDelayMs = () => 10;
        const id = two.acquire('api', permit(1_000));
        await rig.clock.advance(35);
        if (taken === 999) expect(two.answer('granted', id).slot).to.equal(999);
        else expect(two.answer('denied', id).reason).to.equal('held');
      });
    }

    it('reach every waiter when release hints are lost (L1)', async () => {
      rig.store.servers.hints = false;
      const held = await fill(50, 50);
      for (let count = 0; count < 3; count += 1) two.acquire('api', { ...permit(50), ...WAITS });
      await rig.clock.advance(1_000);
      for (const slot of [40, 7, 23]) {
        one.release(held[slot] ?? 0);
        await rig.clock.advance(250);
        expect(two.all('granted').at(-1)?.slot).to.equal(slot);
      }
    });

    it('go to a larger resizable limit while a smaller one waits, and never beyond a limit (S1)', async () => {
      const resized = { permit: { of: 3, isResizable: true } };
      const [first = 0] = await fill(2, 2);
      const waiter = two.acquire('api', { ...permit(2), ...WAITS });
      await rig.clock.advance(500);
      const [third, fourth] = [two.acquire('api', resized), two.acquire('api', resized)];
      await rig.clock.advance(500);
      expect([two.answer('granted', third).slot, two.answer('denied', fourth).reason]).to.deep.equal([2, 'held']);
      two.release(third);
      await rig.clock.advance(500);
      one.release(first);
      await rig.clock.advance(250);
      expect(two.answer('granted', waiter).slot).to.equal(0);
    });
  });

  it('require the same limit at all servers', async () => {
    const [here = rig, there = rig] = CoreRig.several(2);
    const [holder, waiter] = [await here.client('holder'), await there.client('waiter')];
    for (let count = 0; count < 2; count += 1) holder.acquire('api', permit(2));
    await here.clock.settle();
    const other = waiter.acquire('api', { ...permit(1), waitMs: 10_000 });
    await here.clock.advance(500);
    expect(waiter.answer('failed', other).failure.message).to.match(/has 2 permits .* says 1/);
  });

  it('require the same limit from all clients', async () => {
    one.acquire('api', permit(3));
    await settle();
    const other = two.acquire('api', permit(4));
    await settle();
    const { failure } = two.answer('failed', other);
    expect(failure.message).to.match(/has 3 permits .* says 4/);
  });
});
