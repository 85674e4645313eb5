import { expect } from 'chai';
import { CoreRig, hash, ManualClient, request } from '#support/core-rig.js';
import type { AcquireRequest } from '../../../../../server/src/core/frames.js';
import { QUEUE } from '../../../../../server/src/core/queues/queue-announcer.js';

type Options = Partial<AcquireRequest>;
type Waiter = { readonly client: ManualClient; readonly id: number };

const WAIT = { waitMs: 600_000, ttlMs: 60_000 };
const READ = { isShared: true } as const;
const PERMIT = { permit: { of: 1 } };
const SERVER_OF = [0, 0, 0, 0, 1, 1, 2, 1, 2, 0, 2, 2];

describe('core: the order of waiters across servers (L2)', () => {
  let rigs: [CoreRig, CoreRig, CoreRig];
  let clients: ManualClient[];

  beforeEach(() => {
    rigs = CoreRig.several(3) as typeof rigs;
    clients = [];
    for (const { store } of rigs) store.answerDelayMs = () => 1;
  });

  async function passes(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= 500) {
      for (const client of clients) client.heartbeat();
      await rigs[0].clock.advance(Math.min(left, 500));
    }
  }

  /** Makes a request from a new client, and lets more than the slack pass. */
  async function arrive(server: number, options: Options = {}, afterMs = 101): Promise<Waiter> {
    const sessionId = `01890000-0000-7000-8000-${String(clients.length).padStart(12, '0')}`;
    const client = new ManualClient(rigs[server] as CoreRig, `client ${clients.length}`, sessionId);
    client.open();
    clients.push(client);
    const id = client.acquire('r', { ...WAIT, ...options });
    await passes(afterMs);
    return { client, id };
  }

  const holds = ({ client, id }: Waiter): boolean => client.all('granted').length > 0 && !client.released.has(id);

  /** Releases the holders again and again, and returns the indexes of the waiters in each round. */
  async function serve(holder: Waiter, waiters: readonly Waiter[], holdMs = 30): Promise<number[][]> {
    const rounds: number[][] = [];
    for (let holders = [holder]; holders.length > 0; holders = waiters.filter(holds)) {
      if (holders[0] !== holder) rounds.push(holders.map((each) => waiters.indexOf(each)));
      for (const { client, id } of holders) client.release(id);
      await passes(holdMs);
    }
    return rounds;
  }

  async function queue(optionsOf: (index: number) => Options): Promise<Waiter[]> {
    const waiters: Waiter[] = [];
    for (const [index, server] of SERVER_OF.entries()) waiters.push(await arrive(server, optionsOf(index)));
    return waiters;
  }

  it('is that of arrival for a lock, with positions that count all servers', async () => {
    const holder = await arrive(0);
    const waiters = await queue(() => ({}));
    await passes(400);
    expect(waiters.map(({ client }) => client.all('queued').at(-1)?.position)).to.deep.equal(
      SERVER_OF.map((_, n) => n + 1),
    );
    for (const { client } of waiters) expect(client.all('queued').at(-1)?.holder?.clientName).to.equal('client 0');
    expect(await serve(holder, waiters)).to.deep.equal(SERVER_OF.map((_, index) => [index]));
  });

  it('is that of arrival for a semaphore', async () => {
    const holder = await arrive(0, PERMIT);
    expect(await serve(holder, await queue(() => PERMIT), 250)).to.deep.equal(SERVER_OF.map((_, index) => [index]));
  });

  it('admits neighbouring readers together, and lets neither kind overtake the other', async () => {
    const holder = await arrive(0);
    const waiters = await queue((index) => ([2, 3, 4, 7, 8, 11].includes(index) ? READ : {}));
    expect(await serve(holder, waiters)).to.deep.equal([[0], [1], [2, 3, 4], [5], [6], [7, 8], [9], [10], [11]]);
  });

  it('lets a permit pass a waiter that cannot use the free slot', async () => {
    const [small, large] = [1, 2].map((of) => ({ permit: { of, isResizable: true } }));
    await arrive(0, small);
    const waiting = await arrive(1, small);
    expect([waiting, await arrive(2, large)].map(holds)).to.deep.equal([false, true]);
  });

  it('hands a lock on locally within the slack', async () => {
    const holder = await arrive(0);
    const waiters = [await arrive(1, {}, 20), await arrive(0)];
    expect(await serve(holder, waiters)).to.deep.equal([[1], [0]]);
  });

  it('keeps the place of a client that moves with the age of its request', async () => {
    const holder = await arrive(0);
    const [first, moving, last] = [await arrive(2), await arrive(1, { hash: hash('m1') }), await arrive(2)];
    const again = { ...WAIT, hash: hash('m2'), earlierHashes: [hash('m1')], waitedMs: 202 };
    moving.client.cut();
    rigs[1].restart();
    moving.client.moveTo(rigs[2], [{ stage: 'open', requestId: moving.id, request: request('r', again) }]);
    await passes(50);
    expect(await serve(holder, [first, moving, last])).to.deep.equal([[0], [1], [2]]);
  });

  it('waits at most 350 ms for a server that has fallen silent', async () => {
    const holder = await arrive(0);
    const [first, second] = [await arrive(1), await arrive(2)];
    rigs[0].store.servers.hints = false;
    first.client.cut();
    holder.client.release(holder.id);
    await passes(360);
    expect(holds(second)).to.equal(true);
  });

  for (const problem of ['a disconnected waiter', 'a server without its store', 'a server whose call hangs']) {
    it(`does not keep a free lock for ${problem}`, async () => {
      const holder = await arrive(0);
      const [first, second] = [await arrive(1), await arrive(2)];
      if (problem.includes('waiter')) first.client.cut();
      else if (problem.includes('store')) rigs[1].store.unavailable = true;
      else rigs[1].store.answerDelayMs = () => 30_000;
      await passes(700);
      holder.client.release(holder.id);
      await passes(10);
      expect(holds(second)).to.equal(true);
    });
  }

  it('includes a server whose store has recovered while an older waiter elsewhere was first', async () => {
    const holder = await arrive(0);
    rigs[1].store.unavailable = true;
    const second = await arrive(1, {}, 10);
    const first = await arrive(0, { waitedMs: 10_000 });
    rigs[1].store.unavailable = false;
    await passes(1_000);
    const third = await arrive(0);
    expect(await serve(holder, [first, second, third])).to.deep.equal([[0], [1], [2]]);
  });

  it('denies a try-acquire behind a waiter with the name of the holder, but not for a wait that has just ended', async () => {
    const holder = await arrive(0);
    const waiter = await arrive(1);
    const denied = await arrive(2, { waitMs: 0 }, 5);
    expect(denied.client.answer('denied', denied.id).holder?.clientName).to.equal('client 0');
    rigs[0].store.servers.messageMs = 40;
    waiter.client.say({ kind: 'cancel', requestId: waiter.id });
    holder.client.release(holder.id);
    await passes(5);
    expect(holds(await arrive(2, { waitMs: 0 }, 50))).to.equal(true);
  });

  it('repeats a bounded number of announcements, and keeps the order on every name', async () => {
    const [holder, first, second] = await Promise.all(rigs.map((rig, index) => rig.client(`many ${index}`)));
    if (!holder || !first || !second) throw new Error('three clients were asked for');
    clients.push(holder, first, second);
    const names = Array.from({ length: 400 }, (_, index) => `r${index}`);
    const held = names.map((name) => holder.acquire(name, WAIT));
    for (const client of [first, second]) {
      await passes(150);
      for (const name of names) client.acquire(name, WAIT);
    }
    await passes(1_000);
    let announced = 0;
    rigs[0].core.peers.on(QUEUE, () => announced++);
    await passes(1_500);
    expect(announced).to.be.within(1, 2 * 11 * 150);
    for (const id of held) holder.release(id);
    await passes(300);
    expect([first, second].map((client) => client.all('granted').length)).to.deep.equal([400, 0]);
  });
});
