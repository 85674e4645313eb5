import { expect } from 'chai';
import { CoreRig, hash, ManualClient, request } from '#support/core-rig.js';
import { MAX_MESSAGE_BYTES } from '../../../../../server/src/core/ports/store.js';

/** A client and the lease that it holds. */
interface Holder {
  readonly client: ManualClient;
  readonly leaseId: string;
}

describe('distributed deadlocks', () => {
  let rigs: CoreRig[];

  /** Connects a client to server `at` and acquires a lease. */
  async function holder(at: number, name: string, resource: string): Promise<Holder> {
    const client = await clientAt(at, name);
    const id = client.acquire(resource);
    await settle();
    return { client, leaseId: client.answer('granted', id).leaseId };
  }

  async function clientAt(at: number, name: string): Promise<ManualClient> {
    const id = `01890000-0000-7000-8000-${Buffer.from(name).toString('hex').padStart(12, '0').slice(-12)}`;
    const client = new ManualClient(rigs[at] as CoreRig, name, id);
    client.open();
    await settle();
    return client;
  }

  const settle = (): Promise<void> => (rigs[0] as CoreRig).clock.settle();
  const passes = (ms: number): Promise<void> => (rigs[0] as CoreRig).clock.advance(ms);
  const servers = () => (rigs[0] as CoreRig).store.servers;
  /** Requests a resource, with optional parent leases. */
  const waits = (client: ManualClient, name: string, ...under: readonly string[]): number =>
    client.acquire(name, { waitMs: 60_000, under: under as never });
  const refusals = (...clients: readonly ManualClient[]): readonly number[] =>
    clients.flatMap((client) => client.all('failed').map(({ id }) => id));

  beforeEach(() => {
    rigs = CoreRig.several(3);
  });

  it('fail the newest request within a second, naming every lease and client (L5)', async () => {
    const [a, b, c] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b'), await holder(2, 'three', 'c')];
    waits(b.client, 'c', b.leaseId);
    waits(a.client, 'b', a.leaseId);
    await passes(700);
    const last = waits(c.client, 'a', c.leaseId);
    await passes(1_000);
    expect(refusals(a.client, b.client)).to.deep.equal([]);
    const { failure } = c.client.answer('failed', last);
    expect(failure.reason).to.equal('DEADLOCK');
    expect(JSON.parse(failure.cycle ?? '')).to.deep.equal([
      { client: 'three', waitsFor: 'a', heldBy: 'one', leaseId: a.leaseId },
      { client: 'one', waitsFor: 'b', heldBy: 'two', leaseId: b.leaseId },
      { client: 'two', waitsFor: 'c', heldBy: 'three', leaseId: c.leaseId },
    ]);
    for (const { leaseId } of [a, b, c]) expect(failure.message).to.include(leaseId);
  });

  it('have one victim when both requests come at once', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    waits(a.client, 'b', a.leaseId);
    waits(b.client, 'a', b.leaseId);
    await passes(5_000);
    expect(refusals(a.client, b.client)).to.have.length(1);
  });

  it('are detected through a child process at any server', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(0, 'two', 'b')];
    const [inOne, inTwo] = [await clientAt(1, 'in one'), await clientAt(2, 'in two')];
    waits(inOne, 'b', a.leaseId);
    const last = waits(inTwo, 'a', b.leaseId);
    await passes(1_000);
    expect(refusals(inOne)).to.deep.equal([]);
    expect(inTwo.answer('failed', last).failure.reason).to.equal('DEADLOCK');
  });

  it("cannot be forged by naming another client's lease", async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    const stranger = new ManualClient(rigs[2] as CoreRig, 'stranger', '01890000-0000-7000-8000-0000000000ff');
    stranger.identity = 'somebody else';
    stranger.open();
    waits(a.client, 'b', a.leaseId);
    waits(stranger, 'a', b.leaseId);
    await passes(3_000);
    expect(refusals(a.client, stranger)).to.deep.equal([]);
  });

  it('are not reported if one request in the chain does not depend on a contended lease', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    waits(a.client, 'b', a.leaseId);
    waits(b.client, 'a');
    await passes(3_000);
    expect(refusals(a.client, b.client)).to.deep.equal([]);
  });

  it('are not reported if a waiter cancels while the cycle is being confirmed', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    servers().messageMs = 50;
    const first = waits(a.client, 'b', a.leaseId);
    waits(b.client, 'a', b.leaseId);
    // Waits are reported after 200 ms and leases one message later, so the whole cycle is now in flight.
    await passes(290);
    a.client.say({ kind: 'cancel', requestId: first });
    await passes(5_000);
    expect(refusals(a.client, b.client)).to.deep.equal([]);
  });

  it('are not confirmed by stale replies', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    servers().messageMs = 50;
    const first = waits(a.client, 'b', a.leaseId);
    waits(b.client, 'a', b.leaseId);
    await passes(340);
    servers().messageMs = 1_500;
    await passes(100);
    a.client.say({ kind: 'cancel', requestId: first });
    await passes(5_000);
    expect(refusals(a.client, b.client)).to.deep.equal([]);
  });

  /** Creates `count` cycles of `length` leases at once, each spanning all servers, and returns their clients. */
  async function createCycles(count: number, length: number, prefix = ''): Promise<readonly ManualClient[]> {
    const clients = await Promise.all(rigs.map((_, at) => clientAt(at, `${prefix}ring ${at}`)));
    const links = Array.from({ length: count * length }, (_, index) => {
      const client = clients[index % clients.length] as ManualClient;
      const next = (index + 1) % length === 0 ? index + 1 - length : index + 1;
      return { client, held: client.acquire(`${prefix}${index}`), wanted: `${prefix}${next}` };
    });
    await settle();
    for (const { client, held, wanted } of links) waits(client, wanted, client.answer('granted', held).leaseId);
    return clients;
  }

  for (const [count, length] of [
    [1, 20],
    [1, 300],
    [300, 3],
  ] as const) {
    it(`have one victim each within a second when ${count} cycles of ${length} leases form at once (L5)`, async () => {
      const clients = await createCycles(count, length);
      await passes(1_000);
      expect(refusals(...clients)).to.have.length(count);
      const received = clients.flatMap((client) => client.all('failed'));
      for (const { failure } of received) expect(JSON.parse(failure.cycle ?? '')).to.have.length(length);
      await passes(1_500);
      expect(refusals(...clients)).to.have.length(count);
    });
  }

  it('are detected by slow servers in a large graph', async () => {
    servers().messageMs = 600;
    const clients = await createCycles(150, 3, 'long'.repeat(60));
    await passes(4_000);
    expect(refusals(...clients)).to.have.length(150);
  });

  it('are reported in bounded size, whatever the resource names', async () => {
    const clients = await createCycles(1, 300, '"ü😀'.repeat(35));
    await passes(1_000);
    const [refusal] = clients.flatMap((client) => client.all('failed'));
    const { cycle = '', message = '' } = refusal?.failure ?? {};
    expect(JSON.parse(cycle)[0].waitsFor).to.include('"ü😀'.repeat(35));
    expect(message).to.include(`and ${300 - JSON.parse(cycle).length} more`);
    expect(Buffer.byteLength(cycle + message)).to.be.below(500_000);
    for (const said of servers().said) expect(Buffer.byteLength(said)).to.be.at.most(MAX_MESSAGE_BYTES);
  });

  it('fail a request that almost always has a slow store call in flight', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    (rigs[1] as CoreRig).store.answerDelayMs = () => 410;
    waits(a.client, 'b', a.leaseId);
    const last = waits(b.client, 'a', b.leaseId);
    await passes(1_000);
    expect(refusals(a.client, b.client)).to.deep.equal([last]);
  });

  it('are detected immediately by a server that missed all earlier reports', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    servers().hints = false;
    waits(a.client, 'b', a.leaseId);
    await passes(4_500);
    servers().hints = true;
    const last = waits(b.client, 'a', b.leaseId);
    await passes(1_000);
    expect(refusals(a.client, b.client)).to.deep.equal([last]);
  });

  it('lead through a reader behind a writer, who waits for a reader at another server', async () => {
    const [reader, b] = [await clientAt(0, 'one'), await holder(1, 'two', 'b')];
    const read = reader.acquire('a', { isShared: true });
    await settle();
    waits(await clientAt(1, 'writer'), 'a');
    waits(reader, 'b', reader.answer('granted', read).leaseId);
    const last = b.client.acquire('a', { isShared: true, waitMs: 60_000, under: [b.leaseId] as never });
    await passes(1_000);
    expect(refusals(reader, b.client)).to.deep.equal([last]);
  });

  it('are detected as soon as a participant presumed dead responds again', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    waits(b.client, 'a', b.leaseId);
    await passes(16_000);
    a.client.heartbeat();
    const last = waits(a.client, 'b', a.leaseId);
    await passes(4_100);
    expect(refusals(a.client, b.client)).to.deep.equal([]);
    b.client.heartbeat();
    await passes(500);
    expect(refusals(a.client, b.client)).to.deep.equal([last]);
  });

  it('are detected in time if a waiter has just moved to another server (L5)', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    const child = await clientAt(0, 'child');
    waits(b.client, 'a', b.leaseId);
    await passes(2_500);
    const last = waits(child, 'b', a.leaseId);
    await passes(50);
    const secrets = { hash: hash('newer'), earlierHashes: [hash(`child ${last}`)] };
    const again = request('b', { ...secrets, waitMs: 60_000, under: [a.leaseId as never] });
    child.moveTo(rigs[2] as CoreRig, [{ stage: 'open', requestId: last, request: again }]);
    await passes(900);
    expect(child.answer('failed', last).failure.reason).to.equal('DEADLOCK');
  });

  it('ignore a request cancelled at another server before the first server notices the move', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    const [{ id = 0, tokens = [] } = {}] = a.client.all('granted');
    const waiting = waits(a.client, 'b', a.leaseId);
    await passes(50);
    const again = (name: string, secret: string) =>
      request(name, { hash: hash(`${secret}, newer`), earlierHashes: [hash(secret)] });
    a.client.moveTo(rigs[2] as CoreRig, [
      {
        stage: 'held',
        requestId: id,
        leaseId: a.leaseId as never,
        token: tokens[0] ?? 0n,
        request: again('a', `one ${id}`),
      },
      { stage: 'given_up', requestId: waiting, request: again('b', `one ${waiting}`) },
    ]);
    await passes(50);
    waits(b.client, 'a', b.leaseId);
    await passes(5_000);
    expect(refusals(a.client, b.client)).to.deep.equal([]);
  });

  it('ignore a client that has moved, even if a delayed frame reaches its previous server (L5)', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(0, 'two', 'b')];
    const [{ id = 0, tokens: [token = 0n] = [] } = {}] = a.client.all('granted');
    const waiting = waits(a.client, 'b', a.leaseId);
    await passes(50);
    const again = (name: string, secret: string) =>
      request(name, { hash: hash(`${secret}, newer`), earlierHashes: [hash(secret)] });
    const moved = new ManualClient(rigs[1] as CoreRig, 'one', a.client.sessionId);
    // Without a stream, these only use up ids, as a client's `Open` leaves a gap for its old stream.
    for (let count = 0; count < 10; count += 1) moved.heartbeat();
    moved.moveTo(rigs[1] as CoreRig, [
      { stage: 'held', requestId: id, leaseId: a.leaseId as never, token, request: again('a', `one ${id}`) },
      { stage: 'given_up', requestId: waiting, request: again('b', `one ${waiting}`) },
    ]);
    await passes(50);
    a.client.heartbeat();
    waits(b.client, 'a', b.leaseId);
    await passes(5_000);
    expect(refusals(a.client, moved, b.client)).to.deep.equal([]);
  });

  it('go undetected and fail no request when servers cannot communicate', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    servers().hints = false;
    waits(a.client, 'b', a.leaseId);
    waits(b.client, 'a', b.leaseId);
    await passes(3_000);
    expect(refusals(a.client, b.client)).to.deep.equal([]);
    servers().hints = true;
    await passes(5_000);
    expect(refusals(a.client, b.client)).to.have.length(1);
  });

  /** The messages between servers, without the announcements of waiters. */
  const searches = (): readonly string[] => servers().said.filter((text) => !text.startsWith('queue '));

  it('cost no messages for requests without a parent lease, and few for others', async () => {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    waits(b.client, 'a');
    await passes(10_000);
    expect(searches()).to.deep.equal([]);
    waits(b.client, 'a', b.leaseId);
    await passes(10_000);
    expect(searches().length).to.be.within(2, 12);
    expect(a.client.all('failed')).to.deep.equal([]);
  });

  /** Deadlocks two clients among `size` other waiters, and returns the victims after one second. */
  async function deadlockAmongWaiters(
    size: number,
    edges: 'under' | 'perhapsUnder',
    name: string,
  ): Promise<readonly number[]> {
    const [a, b] = [await holder(0, 'one', 'a'), await holder(1, 'two', 'b')];
    const crowd = await holder(0, name, 'c');
    await holder(2, 'three', name);
    for (let index = 0; index < size; index += 1)
      crowd.client.acquire(name, { waitMs: 60_000, [edges]: [crowd.leaseId] });
    waits(a.client, 'b', a.leaseId);
    await passes(900);
    waits(b.client, 'a', b.leaseId);
    await passes(1_000);
    return refusals(a.client, b.client, crowd.client);
  }

  it('are detected promptly and with few messages among many nested waits', async () => {
    expect(await deadlockAmongWaiters(1_900, 'under', 'crowd')).to.have.length(1);
    expect(servers().said.length).to.be.below(500);
  });

  it('are detected promptly among many suspected deadlocks', async () => {
    // With names this long, the waiters exceed the report size limit.
    expect(await deadlockAmongWaiters(1_900, 'perhapsUnder', 'crowd'.repeat(50))).to.have.length(1);
  });

  it('are unaffected by messages from other server versions', async () => {
    const a = await holder(0, 'one', 'a');
    const listener = rigs[0]?.store.listener;
    const search = { request: a.leaseId, check: 1, edges: 'declared' };
    for (const message of [
      'no JSON',
      '[]',
      '{"kind":"news"}',
      JSON.stringify({ kind: 'check', search, path: [[a.leaseId, 'default\u0000a']] }),
      JSON.stringify({ kind: 'waits', search: { ...search, check: '1' }, at: 0, client: 'one' }),
      JSON.stringify({ kind: 'waits', search, at: 7, client: 'one' }),
      JSON.stringify({ kind: 'poll', requests: [7] }),
      JSON.stringify({ kind: 'moved', session: { toString: 7 } }),
      'declared waits ',
      'declared waits ["other",1,0,1]\tnull',
      'declared waits ["other",2,0,1]\t{"waits":[[7]],"holds":[],"after":[],"asks":true}',
    ]) {
      listener?.onMessage(message);
    }
    await passes(10);
    expect(a.client.ended).to.equal(undefined);
  });
});
