import { expect } from 'chai';
import { CoreRig, ManualClient, request } from '#support/core-rig.js';
import { FIRST_SEED } from '#support/first-seed.js';
import { phaseAt } from '../../../../../server/src/core/policies/reservations.js';
import { LinkedList } from '../../../../../server/src/core/structures/linked-list.js';

const TTL_MS = 30_000;

/** Requests a multi-resource lease. */
function ask(client: ManualClient, names: readonly string[], waitMs = 0, under: readonly string[] = []): number {
  return client.acquire('', { names, waitMs, under: under as never });
}

describe('a multi-resource lease', () => {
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

  /** Advances time in steps while all clients send heartbeats. */
  async function passes(ms: number, stepMs = 1_000): Promise<void> {
    for (let left = ms; left > 0; left -= stepMs) {
      await rig.clock.advance(Math.min(stepMs, left));
      for (const client of [one, two, three]) client.heartbeat();
      await settle();
    }
  }

  it('has one token, greater than every earlier token of its resources (S2)', async () => {
    const before = one.acquire('b');
    await settle();
    const [last = 0n] = one.answer('granted', before).tokens;
    one.release(before);
    await settle();
    const id = ask(one, ['b', 'c', 'a']);
    await settle();
    const { tokens } = one.answer('granted', id);
    expect(new Set(tokens)).to.have.property('size', 1);
    expect(tokens).to.have.length(3);
    expect(tokens[0] ?? 0n).to.satisfy((token: bigint) => token > last);
    for (const name of ['a', 'b', 'c']) {
      const tried = two.acquire(name);
      await settle();
      expect(two.answer('denied', tried)).to.deep.include({ reason: 'held' });
    }
  });

  it('is denied as a whole, names a blocking holder and leaves the other resources free (S1)', async () => {
    const held = one.acquire('b');
    await settle();
    const tried = ask(two, ['a', 'b', 'c']);
    await settle();
    const denied = two.answer('denied', tried);
    expect(denied.reason).to.equal('held');
    expect(denied.holder?.clientName).to.equal('one');
    const other = three.acquire('a');
    await settle();
    expect(has(three, other)).to.equal(true);
    expect(has(one, held)).to.equal(true);
  });

  it('holds nothing while it waits, and is granted when all resources are free', async () => {
    const held = one.acquire('b');
    await settle();
    const waits = ask(two, ['a', 'b'], 60_000);
    await settle();
    const passing = three.acquire('a');
    await settle();
    expect(has(three, passing)).to.equal(true);
    one.release(held);
    await settle();
    expect(has(two, waits)).to.equal(false);
    three.release(passing);
    await settle();
    expect(has(two, waits)).to.equal(true);
  });

  it('precedes later requests when its resources are freed together', async () => {
    const held = ask(one, ['a', 'b']);
    await settle();
    const waits = ask(two, ['b', 'a'], 60_000);
    const later = three.acquire('a', { waitMs: 60_000 });
    await settle();
    one.release(held);
    await settle();
    expect(has(two, waits)).to.equal(true);
    expect(has(three, later)).to.equal(false);
    two.release(waits);
    await settle();
    expect(has(three, later)).to.equal(true);
  });

  it('is extended and lost as a whole, and its remaining resources stay locked until release (S1)', async () => {
    const id = ask(one, ['a', 'b']);
    await settle();
    await passes(2 * TTL_MS);
    expect(one.all('lost')).to.deep.equal([]);
    rig.store.forget('b');
    await passes(TTL_MS / 2);
    expect(one.all('lost').map(({ requestId, reason }) => ({ requestId, reason }))).to.deep.equal([
      { requestId: id, reason: 'displaced' },
    ]);
    const [free, taken] = [two.acquire('b'), two.acquire('a')];
    await settle();
    expect(has(two, free)).to.equal(true);
    expect(two.answer('denied', taken).reason).to.equal('held');
    one.release(id);
    await settle();
    const again = two.acquire('a');
    await settle();
    expect(has(two, again)).to.equal(true);
  });

  it('is resumed as a whole, with its token', async () => {
    const id = ask(one, ['a', 'b']);
    await settle();
    const { leaseId, tokens } = one.answer('granted', id);
    const [token = 0n] = tokens;
    one.cut();
    one.open(true);
    const request = { names: ['a', 'b'], ttlMs: undefined, waitMs: 0, manualExtension: false, trace: undefined };
    const hashes = { hash: `${'0'.repeat(31)}1` as never, earlierHashes: rig.store.hashesOf('a') };
    one.resume([{ stage: 'held', requestId: id, leaseId, token, request: { ...request, ...hashes } }]);
    await settle();
    expect(one.all('resumed').at(-1)?.leases[0]?.outcome).to.equal('held');
    expect(rig.store.hashesOf('a')).to.deep.equal(rig.store.hashesOf('b'));
  });

  it('is not starved by single-resource requests, and does not reserve a free resource for long (L2)', async () => {
    let held = { a: one.acquire('a'), b: two.acquire('b') };
    await settle();
    const waits = ask(three, ['a', 'b'], 600_000);
    await settle();
    let passedMs = 0;
    // Each client queues its next request before releasing, and the two never release together.
    while (!has(three, waits) && passedMs < 30_000) {
      const [a, b] = [one.acquire('a', { waitMs: 60_000 }), two.acquire('b', { waitMs: 60_000 })];
      if (has(one, held.a)) one.release(held.a);
      await passes(50, 50);
      if (has(two, held.b)) two.release(held.b);
      await passes(50, 50);
      held = { a, b };
      passedMs += 100;
    }
    expect(has(three, waits), `after ${passedMs} ms`).to.equal(true);
  });

  it('ends a reservation at once when an earlier request begins its own phases (L1)', async () => {
    ask(one, ['held']);
    ask(two, ['shared', 'a', 'held'], 60_000);
    ask(two, ['shared', 'b', 'held'], 60_000);
    await settle();
    ask(three, ['b']);
    await rig.clock.advance(300);
    const single = ask(three, ['shared'], 60_000);
    await settle();
    expect(has(three, single)).to.equal(false);
    ask(three, ['a']);
    await settle();
    expect(has(three, single)).to.equal(true);
  });

  it('reserves a free resource at most half of the time, however many such requests wait (L2)', async () => {
    const crowd = await rig.client('crowd');
    ask(one, ['a']);
    let [tries, granted] = [0, 0];
    for (; tries < 310; tries += 1) {
      ask(crowd, ['a', 'b'], 60_000);
      const id = ask(two, ['b']);
      await rig.clock.advance(25);
      if (two.all('granted').at(-1)?.id === id) granted += 1;
      two.release(id);
      await rig.clock.advance(25);
      for (const client of [one, two, crowd]) client.heartbeat();
    }
    expect(granted / tries).to.be.at.least(0.49);
  });

  for (const names of [
    ['a', 'z'],
    ['a', 'b', 'z'],
  ]) {
    it(`is not re-evaluated on every queue change, with ${names.length} resources`, async () => {
      const CROWD = 1_000;
      const crowd = await rig.client('crowd');
      ask(one, ['z']);
      await settle();
      const { find } = LinkedList.prototype;
      let reads = 0;
      LinkedList.prototype.find = function (suits) {
        return find.call(this, (owner) => {
          reads += 1;
          return suits(owner);
        });
      };
      try {
        for (let index = 0; index < CROWD; index += 1) ask(crowd, names, 2_000);
        const passing = ask(two, ['a']);
        await settle();
        two.answer('granted', passing);
        two.release(passing);
        await rig.clock.advance(2_000);
      } finally {
        LinkedList.prototype.find = find;
      }
      expect(crowd.all('denied')).to.have.length(CROWD);
      expect(reads).to.be.within(CROWD, 50 * CROWD);
    });
  }

  it('is served in order from a long queue when several events share a tick (L1, L2)', async () => {
    let held = ask(one, ['a', 'b']);
    const crowd = Array.from({ length: 100 }, () => ask(one, ['a', 'b'], 10_000));
    await settle();
    for (const next of crowd) {
      ask(two, ['b', 'a'], 10_000);
      one.release(held);
      await settle();
      expect(one.all('granted').at(-1)?.id).to.equal(next);
      held = next;
    }
  });

  it('lets requests with a parent lease pass, since it may be waiting for that lease', async () => {
    const held = one.acquire('b');
    await settle();
    const waits = ask(two, ['a', 'b'], 600_000);
    await settle();
    const passing = three.acquire('a');
    await settle();
    three.release(passing);
    // Free resources are reserved from 250 to 500 ms after the request is first overtaken.
    await passes(300, 50);
    const tried = three.acquire('a');
    await settle();
    expect(three.answer('denied', tried).reason).to.equal('held');
    const under = ask(one, ['a'], 0, [one.answer('granted', held).leaseId]);
    await settle();
    expect(has(one, under)).to.equal(true);
    one.release(under);
    one.release(held);
    await settle();
    expect(has(two, waits)).to.equal(true);
  });

  it('serves the waiters behind it when its reserved phase ends, also after a rounding (L1)', async () => {
    // With this start, rounding makes the timer of the phase fire just before the end of the phase.
    await rig.clock.advance(0.1);
    one.acquire('b');
    ask(two, ['a', 'b'], 600_000);
    await settle();
    const passing = three.acquire('a');
    await settle();
    three.release(passing);
    await rig.clock.advance(300);
    const behind = three.acquire('a', { waitMs: 1_000 });
    await rig.clock.advance(199);
    expect(has(three, behind)).to.equal(false);
    await rig.clock.advance(1.5);
    expect(rig.core.findMissingMarks()).to.deep.equal([]);
    await rig.clock.advance(1);
    expect(has(three, behind)).to.equal(true);
  });

  it('reserves resources at most half of the time, in periods that double up to 30 s', () => {
    expect(phaseAt(0)).to.deep.equal({ isReserved: false, leftMs: 250 });
    expect(phaseAt(250)).to.deep.equal({ isReserved: true, leftMs: 250 });
    expect(phaseAt(500)).to.deep.equal({ isReserved: false, leftMs: 500 });
    expect(phaseAt(1_000)).to.deep.equal({ isReserved: true, leftMs: 500 });
    expect(phaseAt(10_000_000).leftMs).to.be.at.most(30_000);
    const sinceMs = 2_033.8161327730606;
    expect(phaseAt(sinceMs + 250 - sinceMs).leftMs, 'after a rounding').to.be.at.least(1);
  });
});

describe('transfers between accounts, in any order', () => {
  it('never stall or overlap on an account (S1, L1)', async () => {
    const rig = new CoreRig();
    const clients = await Promise.all(Array.from({ length: 12 }, (_, index) => rig.client(`c${index}`)));
    let seed = FIRST_SEED + 6;
    const next = (below: number): number => {
      seed = (seed * 48_271) % 2_147_483_647;
      return seed % below;
    };
    const holders = new Map<string, ManualClient>();
    const asked = new Map<ManualClient, { readonly id: number; readonly names: readonly string[] }>();
    const isGranted = (client: ManualClient, id: number): boolean =>
      client.all('granted').some((frame) => frame.id === id);
    let done = 0;
    for (let turn = 0; turn < 4_000 && done < 600; turn += 1) {
      for (const client of clients) {
        const present = asked.get(client);
        if (present === undefined) {
          const from = next(8);
          const names = next(4) === 0 ? [`${from}`] : [`${from}`, `${(from + 1 + next(7)) % 8}`];
          asked.set(client, { id: ask(client, names, 3_600_000), names });
        } else if (isGranted(client, present.id)) {
          for (const name of present.names) holders.delete(name);
          client.release(present.id);
          asked.delete(client);
          done += 1;
        }
      }
      await rig.clock.settle();
      for (const [client, { id, names }] of asked) {
        if (!isGranted(client, id)) continue;
        for (const name of names) {
          expect(holders.get(name) ?? client, name).to.equal(client);
          holders.set(name, client);
        }
      }
      await rig.clock.advance(10);
      if (turn % 100 === 0) for (const client of clients) client.heartbeat();
    }
    expect(done).to.be.at.least(600);
  });
});

describe('deadlocks', () => {
  let rig: CoreRig;
  let one: ManualClient;
  let two: ManualClient;
  let three: ManualClient;

  beforeEach(async () => {
    rig = new CoreRig();
    [one, two, three] = await Promise.all([rig.client('one'), rig.client('two'), rig.client('three')]);
  });

  const settle = (): Promise<void> => rig.clock.settle();

  async function held(client: ManualClient, name: string): Promise<string> {
    const id = client.acquire(name);
    await settle();
    return client.answer('granted', id).leaseId;
  }

  it('fail the request that closes the cycle, naming every lease in it (L5)', async () => {
    const [a, b, c] = [await held(one, 'a'), await held(two, 'b'), await held(three, 'c')];
    const first = ask(one, ['b'], 60_000, [a]);
    const second = ask(two, ['c'], 60_000, [b]);
    await settle();
    const last = ask(three, ['a'], 60_000, [c]);
    await settle();
    const { failure } = three.answer('failed', last);
    expect(failure.reason).to.equal('DEADLOCK');
    for (const leaseId of [a, b, c]) expect(failure.message).to.include(leaseId);
    expect(JSON.parse(failure.cycle ?? '')).to.deep.equal([
      { client: 'three', waitsFor: 'a', heldBy: 'one', leaseId: a },
      { client: 'one', waitsFor: 'b', heldBy: 'two', leaseId: b },
      { client: 'two', waitsFor: 'c', heldBy: 'three', leaseId: c },
    ]);
    expect([...one.all('failed'), ...two.all('failed')]).to.deep.equal([]);
    expect([first, second]).to.have.length(2);
  });

  it('are not reported without a declared parent lease, since a process runs independent tasks', async () => {
    const a = await held(one, 'a');
    await held(two, 'b');
    ask(one, ['b'], 60_000, [a]);
    ask(two, ['a'], 60_000);
    await settle();
    expect([...one.all('failed'), ...two.all('failed')]).to.deep.equal([]);
  });

  it('fail a request for a resource of its own parent lease immediately, even a try-acquire', async () => {
    const a = await held(one, 'a');
    for (const waitMs of [0, 60_000]) {
      const again = ask(one, ['a', 'b'], waitMs, [a]);
      await settle();
      expect(one.answer('failed', again).failure.message).to.include('leases are not reentrant');
    }
  });

  it('ignore a lease that is being released', async () => {
    const id = one.acquire('a');
    await settle();
    const a = one.answer('granted', id).leaseId;
    one.release(id);
    const again = ask(one, ['a'], 60_000, [a]);
    await settle();
    expect(one.all('failed')).to.deep.equal([]);
    expect(one.answer('granted', again).leaseId).not.to.equal(a);
  });

  it('ignore a lease that a resuming client does not list', async () => {
    const id = one.acquire('a');
    await settle();
    const { leaseId } = one.answer('granted', id);
    one.cut();
    one.open(true);
    const request = { names: ['a'], ttlMs: undefined, waitMs: 60_000, manualExtension: false, trace: undefined };
    const mine = { hash: `${'0'.repeat(31)}1` as never, earlierHashes: [], under: [leaseId as never] };
    one.resume([{ stage: 'open', requestId: id + 1, request: { ...request, ...mine } }]);
    await settle();
    expect(one.all('failed')).to.deep.equal([]);
    expect(one.answer('granted', id + 1).tokens).to.have.length(1);
  });

  it("cannot be forged by naming another client's lease", async () => {
    const [a, b] = [await held(one, 'a'), await held(two, 'b')];
    ask(one, ['b'], 60_000, [a]);
    const stranger = new ManualClient(rig, 'stranger', '01890000-0000-7000-8000-0000000000ff');
    stranger.identity = 'somebody else';
    stranger.open();
    ask(stranger, ['a'], 60_000, [b]);
    await settle();
    expect(stranger.all('failed')).to.deep.equal([]);
  });

  it('are detected through a child process with its own session', async () => {
    const a = await held(one, 'a');
    const inner = ask(two, ['a'], 60_000, [a]);
    await settle();
    expect(two.answer('failed', inner).failure.reason).to.equal('DEADLOCK');
  });
});

describe('a lease with a maximum hold time', () => {
  for (const [what, asked, ceiling, restartsAfter, endsAfter] of [
    ['is extended only up to the maximum', 40_000, undefined, undefined, 40],
    ['is granted for the maximum if that is below its TTL', 5_000, undefined, undefined, 5],
    ['ends at the server limit if it requests more', 90_000, 40_000, undefined, 40],
    ['ends at the server limit by default', undefined, 40_000, undefined, 40],
    ['keeps its maximum across a server restart', 40_000, undefined, 20, 40],
  ] as const) {
    it(what, async () => {
      const rig = new CoreRig({ maxHoldMs: ceiling });
      const client = await rig.client('one');
      const bound = asked === undefined ? {} : { maxHoldMs: asked };
      const id = client.acquire('a', bound);
      await rig.clock.settle();
      const { leaseId, tokens } = client.answer('granted', id);
      for (let second = 1; second <= endsAfter + 1; second += 1) {
        await rig.clock.advance(1_000);
        if (second === restartsAfter) {
          client.cut();
          rig.restart();
          client.open(true);
          const again = request('a', { ...bound, earlierHashes: rig.store.hashesOf('a') });
          client.resume([
            { stage: 'held', requestId: id, leaseId, token: tokens[0] ?? 0n, heldMs: second * 1_000, request: again },
          ]);
        } else client.heartbeat();
        await rig.clock.settle();
        const isLost = client.all('lost').some(({ requestId }) => requestId === id);
        expect(isLost, `after ${second} s`).to.equal(second >= endsAfter);
      }
      // This client does not release, and a store keeps what it finds at a start for one time to live (L3).
      if (restartsAfter !== undefined) await rig.clock.advance(10_000);
      const other = await rig.client('two');
      other.acquire('a');
      await rig.clock.settle();
      expect(other.all('granted')).to.have.length(1);
    });
  }
});

describe('a multi-resource request competing with single-resource requests at another server', () => {
  let clock: CoreRig['clock'];
  let both: ManualClient;
  let others: ManualClient;
  const has = (client: ManualClient, id: number): boolean => client.all('granted').some((frame) => frame.id === id);

  beforeEach(async () => {
    const [here, there] = CoreRig.several(2) as [CoreRig, CoreRig];
    clock = here.clock;
    [both, others] = [await here.client('both'), await there.client('others')];
  });

  /** Keeps one of the resources held at all times, until a reservation delays a request. */
  async function takeTurns(): Promise<{ wanted: number; held: number; next: number; name: string }> {
    let held = ask(others, ['a']);
    await clock.settle();
    const wanted = ask(both, ['a', 'b'], 10_000);
    for (let turn = 0; turn < 40; turn += 1) {
      await clock.advance(20);
      const name = turn % 2 === 0 ? 'b' : 'a';
      const next = ask(others, [name], 10_000);
      await clock.advance(20);
      if (!has(others, next)) return { wanted, held, next, name };
      others.release(held);
      held = next;
    }
    return expect.fail('nothing was ever kept for it');
  }

  it('reserves its resources at that server, only while it waits (L2)', async () => {
    const { held, next, wanted } = await takeTurns();
    others.release(held);
    await clock.advance(200);
    expect(has(both, wanted)).to.equal(true);
    both.release(wanted);
    await clock.advance(200);
    expect(has(others, next)).to.equal(true);
  });

  it('reserves its resources even among hundreds of reservations (L2)', async () => {
    const each = (asks: (index: number) => number): number[] => Array.from({ length: 400 }, (_, index) => asks(index));
    let held = each((index) => ask(others, [`a${index}`]));
    await clock.settle();
    const wanted = each((index) => ask(both, [`a${index}`, `b${index}`], 10_000));
    // Each client releases its resource once it has the other one, or after a short wait.
    for (let turn = 0; turn < 9; turn += 1) {
      const next = each((index) => ask(others, [`${turn % 2 === 0 ? 'b' : 'a'}${index}`], 50));
      await clock.advance(100);
      for (const id of held) others.release(id);
      held = next;
    }
    expect(both.all('granted').map(({ id }) => id)).to.have.members(wanted);
  });

  it('reserves a free resource for one period', async () => {
    const { next } = await takeTurns();
    await clock.advance(phaseAt(0).leftMs);
    expect(has(others, next)).to.equal(true);
  });

  it('does not block requests with a parent lease', async () => {
    const { held, name } = await takeTurns();
    const nested = ask(others, [name], 10_000, [others.answer('granted', held).leaseId]);
    await clock.settle();
    expect(has(others, nested)).to.equal(true);
  });
});
