import { expect } from 'chai';
import { CoreRig, type ManualClient } from '#support/core-rig.js';
import { resource } from '#support/stores/store-entries.js';
import { UNDECIDED_MS } from '../../../../../server/src/core/time/timing.js';

/** Records the grant order across all servers. */
class Turns {
  readonly order: string[] = [];
  readonly #clients: { readonly rig: CoreRig; readonly client: ManualClient; handled: number }[] = [];

  add(rig: CoreRig, client: ManualClient): void {
    this.#clients.push({ rig, client, handled: 0 });
  }

  /** Records and releases new grants. */
  passOn(): void {
    for (const each of this.#clients) {
      const granted = each.client.all('granted');
      for (; each.handled < granted.length; each.handled += 1) {
        this.order.push(each.client.name);
        each.client.release(granted[each.handled]?.id ?? 0);
      }
    }
  }

  /**
   * Returns the most hand-offs at other servers between two grants at `server`. A change of server is not a hand-off.
   */
  mostPassedOver(server: string): number {
    let [most, passedOver] = [0, 0];
    this.order.slice(0, this.order.lastIndexOf(server) + 1).forEach((name, index, order) => {
      if (name === server) passedOver = 0;
      else if (name === order[index - 1]) passedOver += 1;
      most = Math.max(most, passedOver);
    });
    return most;
  }
}

async function several(count: number, names: readonly string[]): Promise<[CoreRig[], ManualClient[]]> {
  const rigs = CoreRig.several(count);
  const clients = await Promise.all(names.map((name, index) => (rigs[index] as CoreRig).client(name)));
  return [rigs, clients];
}

describe('core: several servers on one store', () => {
  it('retries soon after a denial, without a hint', async () => {
    const [[first = new CoreRig()], [holder, waiter]] = await several(2, ['A', 'B']);
    first.store.servers.hints = false;
    const held = holder?.acquire('r') ?? 0;
    await first.clock.settle();
    waiter?.acquire('r', { waitMs: 60_000 });
    await first.clock.advance(5_000);
    holder?.release(held);
    await first.clock.advance(199);
    expect(waiter?.all('granted')).to.have.length(1);
  });

  it('repeats a request that does not wait for a short time, while the store shows no holder (L1)', async () => {
    const [[first = new CoreRig()], [client]] = await several(2, ['A']);
    const acquire = first.store.acquire.bind(first.store);
    let splitVotes = 0;
    first.store.acquire = (entries, answered) => {
      if (splitVotes === 0) return acquire(entries, answered);
      splitVotes -= 1;
      answered(0, { kind: 'held', resource: resource('r'), holder: undefined, retryAfterMs: 10, mayBeFree: true });
    };
    splitVotes = Infinity;
    client?.acquire('r', { waitMs: 0 });
    await first.clock.advance(600);
    expect(client?.all('denied')).to.have.length(1);
    splitVotes = 2;
    client?.acquire('r', { waitMs: 0 });
    await first.clock.advance(600);
    expect(client?.all('granted')).to.have.length(1);
  });

  it('gives a request that does not wait a last try, however long the back-off has grown (L1)', async () => {
    const [[first = new CoreRig()], [client]] = await several(2, ['A']);
    const acquire = first.store.acquire.bind(first.store);
    let isKept = true;
    first.store.acquire = (entries, answered) => {
      if (!isKept) return acquire(entries, answered);
      answered(0, { kind: 'held', resource: resource('r'), holder: undefined, retryAfterMs: 250, mayBeFree: true });
    };
    client?.acquire('r', { waitMs: 0 });
    await first.clock.advance(UNDECIDED_MS - 1);
    isKept = false;
    await first.clock.advance(1);
    expect(client?.all('granted')).to.have.length(1);
  });

  it('retries immediately on a release hint from another server (L1)', async () => {
    const [[first = new CoreRig()], [holder, waiter]] = await several(2, ['A', 'B']);
    const held = holder?.acquire('r') ?? 0;
    await first.clock.settle();
    waiter?.acquire('r', { waitMs: 60_000 });
    await first.clock.advance(5_001);
    holder?.release(held);
    await first.clock.settle();
    expect(waiter?.all('granted')).to.have.length(1);
  });

  it('notifies only the affected holder as soon as the store reports a lost lease (S3, S4)', async () => {
    const [[first = new CoreRig()], [holder]] = await several(2, ['A', 'B']);
    const [lost, kept] = [holder?.acquire('lost'), holder?.acquire('kept')];
    await first.clock.settle();
    const tokens = new Map(holder?.all('granted').map(({ id, tokens: [token] }) => [id, token]));
    first.store.listener?.lost(resource('lost'), (tokens.get(lost ?? 0) ?? 0n) + 1n);
    first.store.listener?.lost(resource('unknown'), 1n);
    expect(holder?.all('lost')).to.deep.equal([]);
    first.store.listener?.lost(resource('lost'), tokens.get(lost ?? 0) ?? 0n);
    await first.clock.settle();
    expect(holder?.all('lost').map(({ requestId }) => requestId)).to.deep.equal([lost]);
    expect(kept).to.not.equal(undefined);
  });

  it('backs off from an unavailable store despite release hints', async () => {
    const [[, second = new CoreRig()], [, waiter]] = await several(2, ['A', 'B']);
    second.store.unavailable = true;
    const id = waiter?.acquire('r', { waitMs: 60_000 });
    await second.clock.settle();
    second.store.unavailable = false;
    second.store.listener?.released(resource('r'));
    second.store.listener?.released(resource('unknown'));
    await second.clock.advance(249);
    expect(waiter?.all('granted')).to.have.length(0);
    await second.clock.advance(126);
    expect(waiter?.answer('granted', id ?? 0)).to.not.equal(undefined);
  });

  it('reports a resource as held as soon as the store recovers', async () => {
    const [[first = new CoreRig(), second = new CoreRig()], [holder, waiter]] = await several(2, ['A', 'B']);
    holder?.acquire('r');
    await first.clock.settle();
    second.store.unavailable = true;
    waiter?.acquire('r', { waitMs: 60_000 });
    await first.clock.settle();
    second.store.unavailable = false;
    await first.clock.advance(500);
    const id = waiter?.acquire('r') ?? 0;
    await first.clock.settle();
    expect(waiter?.answer('denied', id).reason).to.equal('held');
  });

  it('names the holder in denials at another server', async () => {
    const [[first = new CoreRig()], [holder, other]] = await several(2, ['A', 'B']);
    holder?.acquire('r');
    await first.clock.settle();
    const waiting = other?.acquire('r', { waitMs: 1_000 }) ?? 0;
    await first.clock.advance(1_001);
    expect(other?.answer('queued', waiting).holder).to.include({ clientName: 'A' });
    expect(other?.answer('denied', waiting)).to.nested.include({ reason: 'wait_expired', 'holder.clientName': 'A' });
  });

  it('denies a try-acquire while yielding to other servers, then drops the resource state (L4)', async () => {
    const [[first = new CoreRig(), second = new CoreRig()], [a, b]] = await several(2, ['A', 'B']);
    if (a === undefined || b === undefined) throw new Error('two clients were asked for');
    const ids = Array.from({ length: 12 }, () => a.acquire('r', { waitMs: 60_000 }));
    await first.clock.settle();
    const other = b.acquire('r', { waitMs: 60_000 });
    await first.clock.settle();
    for (const id of ids.slice(0, 9)) {
      a.release(id);
      await first.clock.settle();
    }
    expect(a.all('granted')).to.have.length(9);
    expect(b.answer('granted', other)).to.not.equal(undefined);
    for (const id of ids.slice(9)) a.say({ kind: 'cancel', requestId: id });
    b.release(other);
    await first.clock.settle();
    const id = a.acquire('r');
    await first.clock.settle();
    expect(a.answer('denied', id).reason).to.equal('held');
    await first.clock.advance(1_200);
    expect(first.core.sizes()).to.include({ resources: 0, timers: 0 });
    expect(second.core.sizes()).to.include({ resources: 0, timers: 0 });
    const late = a.acquire('r');
    await first.clock.settle();
    expect(a.answer('granted', late)).to.not.equal(undefined);
  });

  it('stops yielding before its time only if the store allows it (L2)', async () => {
    const [[first = new CoreRig()], [a, b]] = await several(2, ['A', 'B']);
    if (a === undefined || b === undefined) throw new Error('two clients were asked for');
    const ids = Array.from({ length: 10 }, () => a.acquire('r', { waitMs: 60_000 }));
    await first.clock.settle();
    const other = b.acquire('r', { waitMs: 60_000 });
    await first.clock.settle();
    for (const id of ids.slice(0, 9)) {
      a.release(id);
      await first.clock.settle();
    }
    b.release(other);
    await first.clock.settle();
    expect(a.all('granted')).to.have.length(9);
    first.store.listener?.released(resource('r'), true);
    await first.clock.settle();
    expect(a.all('granted')).to.have.length(10);
  });

  it('does not delay a try-acquire while yielding to other servers', async () => {
    const [[first = new CoreRig()], [a, b]] = await several(2, ['A', 'B']);
    if (a === undefined || b === undefined) throw new Error('two clients were asked for');
    first.store.servers.hints = false;
    const ids = Array.from({ length: 10 }, () => a.acquire('r', { waitMs: 60_000 }));
    await first.clock.settle();
    b.acquire('r', { waitMs: 60_000 });
    await first.clock.settle();
    for (const id of ids.slice(0, 8)) {
      a.release(id);
      await first.clock.settle();
    }
    first.store.answerDelayMs = () => 10;
    a.release(ids[8] ?? 0);
    a.say({ kind: 'cancel', requestId: ids[9] ?? 0 });
    const id = a.acquire('r');
    await first.clock.advance(10);
    expect(a.answer('denied', id).reason).to.equal('held');
  });

  describe('with long queues and no announcements gives every server its turn (L2)', () => {
    for (const [servers, hints] of [2, 3, 5].flatMap((count) => [[count, true] as const, [count, false] as const])) {
      it(`${servers} servers ${hints ? 'with' : 'without'} hints`, async () => {
        const names = ['A', 'B', 'C', 'D', 'E'].slice(0, servers);
        const [rigs, clients] = await several(servers, names);
        const [first = new CoreRig()] = rigs;
        first.store.servers.hints = hints;
        first.store.servers.onMessage = () => undefined;
        for (const rig of rigs) rig.store.answerDelayMs = () => 2;
        const turns = new Turns();
        for (const [index, client] of clients.entries()) {
          turns.add(rigs[index] as CoreRig, client);
          for (let waiters = 0; waiters < 60; waiters += 1) client.acquire('r', { waitMs: 600_000 });
        }
        for (let steps = 0; turns.order.length < 60 * servers && steps < 60_000; steps += 1) {
          await first.clock.advance(1);
          turns.passOn();
          if (steps % 1_000 === 0) for (const client of clients) client.heartbeat();
        }
        expect(turns.order).to.have.length(60 * servers);
        for (const name of names) expect(turns.mostPassedOver(name), name).to.be.at.most(8 * (servers - 1) + 8);
      });
    }
  });
});
