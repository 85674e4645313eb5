import { expect } from 'chai';
import { CoreRig, hash, ManualClient, request } from '#support/core-rig.js';
import { resource } from '#support/stores/store-entries.js';
import { UnaryLockCaller } from '#support/unary-lock-caller.js';
import type { ResumeEntry } from '../../../../../server/src/core/frames.js';
import { EXCLUSIVE, SHARED } from '../../../../../server/src/core/model/lock-kind.js';
import { type Hash, sealedHash } from '../../../../../server/src/core/names.js';

const TTL_MS = 10_000;

/** Two servers on one store, with a holder and a waiter at the first. */
class Move {
  lease = 0;
  waiting = 0;
  /** Secrets of the holder's lease so far. */
  readonly #secrets: string[] = ['h1'];

  private constructor(
    readonly first: CoreRig,
    readonly second: CoreRig,
    readonly holder: ManualClient,
    readonly waiter: ManualClient,
  ) {}

  static async begin(waits = true): Promise<Move> {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    const move = new Move(first, second, await first.client('holder'), await first.client('waiter'));
    move.lease = move.holder.acquire('r', { ttlMs: TTL_MS, hash: hash('h1') });
    await first.clock.settle();
    if (waits) move.waiting = move.waiter.acquire('r', { ttlMs: TTL_MS, waitMs: 600_000 });
    await first.clock.settle();
    return move;
  }

  get token(): bigint {
    return this.holder.answer('granted', this.lease).tokens[0] ?? 0n;
  }

  /** Builds the holder's resume entry with one more secret. */
  heldEntry(): Extract<ResumeEntry, { stage: 'held' }> {
    const secret = `h${this.#secrets.length + 1}`;
    const earlierHashes = this.#secrets.map(hash);
    this.#secrets.push(secret);
    const { leaseId } = this.holder.answer('granted', this.lease);
    return {
      ...{ stage: 'held', requestId: this.lease, leaseId, token: this.token },
      request: request('r', { ttlMs: TTL_MS, hash: hash(secret), earlierHashes }),
    };
  }

  /** Advances time while all clients send heartbeats. */
  async pass(ms: number): Promise<void> {
    for (let passedMs = 0; passedMs < ms; passedMs += 500) {
      await this.first.clock.advance(500);
      this.waiter.heartbeat();
      this.holder.heartbeat();
      await this.first.clock.settle();
    }
  }

  /** The store's record of the resource. */
  get stored(): { readonly hash: string; readonly token: bigint } | undefined {
    return [...this.first.store.storedLeases()][0];
  }
}

describe('core: a move that a failover undoes', () => {
  let move: Move;

  /** Changes the stored hash of the lease, without a word to any server. */
  async function storeUnder(newHash: Hash): Promise<void> {
    const [lease] = move.first.store.storedLeases();
    const claims = [{ resource: resource('r'), mode: 'exclusive' }];
    const entry = { claims, presented: [lease.hash], token: lease.token, grantee: { ...lease, hash: newHash } };
    move.first.store.adopt([entry], () => undefined);
    await move.first.clock.settle();
    expect(move.stored).to.include({ hash: newHash });
  }

  beforeEach(async () => {
    move = await Move.begin(false);
    move.holder.cut();
    move.holder.moveTo(move.second, [move.heldEntry()]);
    await move.pass(500);
    await storeUnder(hash('h1'));
  });

  it('keeps a lease whose move a failover has undone', async () => {
    await move.pass(3 * TTL_MS);
    expect(move.holder.all('lost')).to.deep.equal([]);
    expect(move.stored).to.include({ hash: hash('h2') });
  });

  for (const [what, secret, newHash] of [
    ['was revoked', 'h1', sealedHash],
    ['has moved on', 'h3', (same: Hash) => same],
  ] as const) {
    it(`does not revive a lease that ${what} after a failover has undone its move (S4)`, async () => {
      await storeUnder(newHash(hash(secret)));
      await move.pass(0.7 * TTL_MS);
      expect(move.holder.all('lost').map(({ reason }) => reason)).to.deep.equal(['displaced']);
      expect(move.stored).to.include({ hash: newHash(hash(secret)) });
    });
  }
});

describe('core: a session that moves between servers', () => {
  it('has no lease logged as lost if it moves during an outage, and messages return later than the store', async () => {
    const move = await Move.begin(false);
    const { store, telemetry } = move.first;
    const passHeartbeats = (count: number): Promise<void> => move.pass(count * 500);
    store.servers.hints = false;
    move.second.store.unavailable = true;
    move.holder.cut();
    move.holder.moveTo(move.second, [move.heldEntry()]);
    await passHeartbeats(8);
    move.second.store.unavailable = false;
    await passHeartbeats(2);
    store.servers.hints = true;
    await move.pass(2 * TTL_MS);
    expect(move.stored?.token).to.equal(move.token);
    expect(telemetry.ends).to.deep.equal(['moved']);
    expect(telemetry.events.map(({ kind }) => kind)).to.not.include('lease_lost');
    store.servers.said.length = 0;
    await move.pass(TTL_MS);
    expect(store.servers.said.join(), 'the repetitions end').to.not.include('"moved"');
  });

  for (const [how, cut] of [
    ['whose stream ended', true],
    ['whose stream seems to be there still', false],
  ] as const) {
    it(`B4b: keeps its lease against waiters at the previous server, ${how}, until it releases (L1)`, async () => {
      const move = await Move.begin();
      if (cut) move.holder.cut();
      move.first.store.servers.hints = cut;
      move.holder.moveTo(move.second, [move.heldEntry()]);
      await move.first.clock.advance(1);
      move.first.store.servers.hints = true;
      await move.pass(3 * TTL_MS);
      expect(move.waiter.all('granted'), 'held all the while').to.have.length(0);
      expect(move.stored?.token).to.equal(move.token);
      expect(move.first.core.sizes(), 'what the first server knew has lapsed').to.include({ leases: 0, waiters: 1 });
      expect(move.first.telemetry.ends).to.deep.equal(['moved']);
      expect(move.first.telemetry.events.map(({ kind }) => kind)).to.not.include('lease_lost');
      move.holder.release(move.lease);
      await move.first.clock.advance(250);
      const [token = 0n] = move.waiter.answer('granted', move.waiting).tokens;
      expect(token > move.token).to.equal(true);
    });
  }

  it('B4b: unblocks waiters at the previous server on release, before the old deadline (L1)', async () => {
    const move = await Move.begin();
    move.holder.cut();
    move.holder.moveTo(move.second, [move.heldEntry()]);
    await move.first.clock.settle();
    move.holder.release(move.lease);
    await move.first.clock.advance(250);
    expect(move.waiter.answer('granted', move.waiting).tokens[0]).to.not.equal(move.token);
    expect(move.first.core.sizes()).to.include({ leases: 1, waiters: 0 });
    await move.pass(TTL_MS);
    expect(move.first.telemetry.ends).to.deep.equal(['moved']);
  });

  for (const names of [['r'], ['r', 's']]) {
    const lock = names.length > 1 ? 'a multi-resource lock' : 'a lock';
    /** Breaks the holder's stream, lets a waiter at its server take the lock, and returns what that server reports. */
    async function reportsAfter(free: (holder: ManualClient, there: CoreRig, entry: ResumeEntry) => void) {
      const [here, there] = CoreRig.several(2) as [CoreRig, CoreRig];
      const [holder, waiter] = [await here.client('holder'), await here.client('waiter')];
      const terms = { ttlMs: TTL_MS, hash: hash('h1'), names };
      const requestId = holder.acquire('r', terms);
      await here.clock.settle();
      waiter.acquire('r', { ttlMs: 6 * TTL_MS, waitMs: TTL_MS });
      here.store.servers.messageMs = 1_000;
      holder.cut();
      free(holder, there, { stage: 'given_up', requestId, request: request('r', terms) });
      await here.clock.advance(500);
      expect(waiter.all('granted')).to.have.length(1);
      await here.clock.advance(2 * TTL_MS);
      expect(here.core.sizes()).to.include({ sessionsDetached: 0 });
      const logged = here.telemetry.events.flatMap((event) => (event.kind === 'lease_lost' ? event.reason : []));
      return { logged, lost: here.telemetry.ends.filter((end) => end !== 'moved').length };
    }

    it(`reports no loss of ${lock} that was released elsewhere, if the message about the move is late`, async () => {
      const reports = await reportsAfter((holder, there, entry) => holder.moveTo(there, [entry]));
      expect(reports).to.deep.equal({ logged: [], lost: 0 });
    });

    it(`reports the loss of ${lock} that the store has dropped while its holder was away`, async () => {
      const reports = await reportsAfter((_holder, there) => there.store.forget('r'));
      expect(reports).to.deep.equal({ logged: ['displaced'], lost: 1 });
    });
  }

  for (const use of [EXCLUSIVE, SHARED]) {
    it(`blocks nobody through its old stream once that server has extended a later ${use.mode} lock (L1)`, async () => {
      const move = await Move.begin();
      const { first, second, holder, waiter } = move;
      const { clock } = first;
      // The message about the move would end the old stream.
      first.store.servers.hints = false;
      holder.moveTo(second, [move.heldEntry()]);
      await clock.advance(250);
      holder.release(move.lease);
      await clock.advance(250);
      first.store.servers.hints = true;
      const [here, there] = [new UnaryLockCaller(first.core, clock), new UnaryLockCaller(second.core, clock)];
      const [token] = await Promise.all([there.acquire(['r', use], 'key'), clock.advance(50)]);
      const [extended] = await Promise.all([here.extend(['r', use], 'key'), clock.advance(50)]);
      expect(extended).to.equal(token);
      expect(waiter.all('granted')).to.have.length(0);
      await Promise.all([there.release(['r', use], 'key'), clock.advance(250)]);
      expect(waiter.all('granted')).to.have.length(1);
    });
  }

  it('has its old stream ended, which then blocks no waiter there (L1)', async () => {
    const move = await Move.begin();
    move.holder.moveTo(move.second, [move.heldEntry()]);
    await move.first.clock.advance(250);
    expect(move.holder.ended?.failure?.reason).to.equal('SESSION_SUPERSEDED');
    expect(move.waiter.all('granted')).to.have.length(0);
    move.holder.release(move.lease);
    await move.first.clock.advance(250);
    expect(move.waiter.all('granted')).to.have.length(1);
  });

  it('keeps its stream if it is back before the message about its move arrives', async () => {
    const move = await Move.begin(false);
    move.first.store.servers.messageMs = 100;
    for (const server of [move.second, move.first]) {
      move.holder.cut();
      move.holder.moveTo(server, [move.heldEntry()]);
      await move.first.clock.settle();
    }
    await move.pass(1_000);
    expect(move.holder.ended).to.equal(undefined);
  });

  it('keeps its stream if a stranger resumes its session id elsewhere, or an older server reports a move', async () => {
    const { first, holder, second } = await Move.begin(false);
    const stranger = new ManualClient(second, 'stranger', holder.sessionId, 'another secret');
    for (let count = 0; count < 3; count += 1) stranger.moveTo(second, []);
    first.store.listener?.onMessage(JSON.stringify({ kind: 'moved', server: 'old', session: holder.sessionId }));
    await first.clock.advance(250);
    expect(holder.ended).to.equal(undefined);
  });

  it('keeps its lease if the extension of an earlier lock is confirmed late (S3)', async () => {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    const { clock } = first;
    const holder = await first.client('holder');
    const [here, there] = [new UnaryLockCaller(first.core, clock), new UnaryLockCaller(second.core, clock)];
    const [token] = await Promise.all([there.acquire('r', 'key', { ttlMs: 1_000 }), clock.advance(50)]);
    await Promise.all([here.extend('r', 'key'), clock.advance(50)]);
    first.store.answerDelayMs = () => 1_500;
    const extended = here.extend('r', 'key');
    await clock.advance(50);
    first.store.answerDelayMs = () => 0;
    await clock.advance(1_100);
    holder.acquire('r', { ttlMs: TTL_MS });
    await clock.advance(50);
    expect(holder.all('granted')).to.have.length(1);
    await clock.advance(500);
    expect(await extended).to.equal(token);
    expect(holder.all('lost')).to.have.length(0);
  });

  it('has its lease checked in the store after a disconnect, even for a try-acquire and without hints', async () => {
    const move = await Move.begin(false);
    move.first.store.servers.hints = false;
    move.holder.cut();
    const early = move.waiter.acquire('r');
    await move.first.clock.settle();
    expect(move.waiter.answer('denied', early).reason).to.equal('held');
    move.holder.moveTo(move.second, [move.heldEntry()]);
    await move.first.clock.settle();
    move.holder.release(move.lease);
    await move.first.clock.settle();
    const late = move.waiter.acquire('r', { ttlMs: TTL_MS });
    await move.first.clock.settle();
    expect(move.waiter.answer('granted', late)).to.not.equal(undefined);
  });

  it('keeps its lease at a server that remembers an older, undelivered grant of the request (S6)', async () => {
    const move = await Move.begin(false);
    const { first, holder, lease: requestId, second, token: undelivered } = move;
    const [atSecond, atFirst] = [move.heldEntry(), move.heldEntry()];
    holder.cut();
    // Release the orphaned grant, as the second server does while the request is queued there.
    second.store.release([{ resource: resource('r'), hashes: [hash('h1')], token: undefined }], () => undefined);
    holder.moveTo(second, [{ stage: 'open', requestId, request: atSecond.request }]);
    await first.clock.settle();
    const { leaseId, tokens } = holder.all('granted')[1] ?? expect.fail('no second grant');
    const [token = 0n] = tokens;
    expect(token > undelivered).to.equal(true);
    holder.moveTo(first, [{ ...atFirst, leaseId, token }]);
    await first.clock.settle();
    expect(holder.all('resumed').at(-1)?.leases[0]?.outcome).to.equal('held');
    await move.pass(2 * TTL_MS);
    expect(move.stored?.token).to.equal(token);
  });

  it('keeps its lease on returning to the first server, with or without a competing request', async () => {
    const move = await Move.begin();
    move.first.store.answerDelayMs = () => 20;
    move.holder.cut();
    await move.first.clock.advance(5);
    move.holder.moveTo(move.first, [move.heldEntry()]);
    await move.pass(2 * TTL_MS);
    expect(move.holder.all('resumed').flatMap(({ leases }) => leases.map(({ outcome }) => outcome))).to.deep.equal([
      'held',
    ]);
    expect(move.waiter.all('granted')).to.have.length(0);
    move.holder.release(move.lease);
    await move.first.clock.advance(40);
    expect(move.waiter.answer('granted', move.waiting)).to.not.equal(undefined);
  });

  it('learns of the loss when it returns while a competing grant is in flight', async () => {
    const move = await Move.begin();
    const { first, holder, waiter } = move;
    holder.cut();
    holder.moveTo(move.second, [move.heldEntry()]);
    await first.clock.settle();
    first.store.answerDelayMs = () => 20;
    holder.release(move.lease);
    await first.clock.advance(1);
    holder.moveTo(first, [move.heldEntry()]);
    await first.clock.advance(40);
    expect(waiter.answer('granted', move.waiting).tokens[0]).to.not.equal(move.token);
    expect(holder.all('resumed').at(-1)?.leases[0]?.outcome).to.equal('unknown');
    holder.released.clear();
    holder.heartbeat();
    await first.clock.advance(40);
    expect(holder.all('lost').map(({ reason }) => reason)).to.deep.equal(['displaced']);
    expect(first.core.sizes()).to.include({ leases: 1, waiters: 0 });
  });

  it('keeps a lease granted elsewhere while still queued at the first server', async () => {
    const move = await Move.begin();
    const { waiter, holder, first, second } = move;
    const open = { stage: 'open', requestId: move.waiting } as const;
    const wants = { ttlMs: TTL_MS, waitMs: 600_000, hash: hash('w2'), earlierHashes: [hash('waiter 2')] };
    waiter.cut();
    waiter.moveTo(second, [{ ...open, request: request('r', wants) }]);
    await first.clock.settle();
    holder.release(move.lease);
    await first.clock.advance(250);
    const { leaseId, tokens } = waiter.answer('granted', move.waiting);
    waiter.cut();
    waiter.moveTo(first, [
      {
        ...{ stage: 'held', requestId: move.waiting, leaseId, token: tokens[0] ?? 0n },
        request: request('r', { ttlMs: TTL_MS, hash: hash('w3'), earlierHashes: [hash('waiter 2'), hash('w2')] }),
      },
    ]);
    await first.clock.settle();
    expect(waiter.all('resumed').at(-1)?.leases[0]?.outcome).to.equal('held');
    expect(waiter.all('denied'), 'one answer (S5)').to.have.length(0);
    expect(first.core.sizes()).to.include({ leases: 1, waiters: 0 });
    expect(move.stored).to.include({ token: tokens[0], hash: hash('w3') });
  });

  it("keeps a lease extended elsewhere just after the first server's deadline has passed", async () => {
    const move = await Move.begin(false);
    move.holder.cut();
    move.holder.moveTo(move.second, [move.heldEntry()]);
    await move.pass(TTL_MS - 500);
    await move.first.clock.advance(520);
    move.holder.cut();
    move.holder.moveTo(move.first, [move.heldEntry()]);
    await move.first.clock.settle();
    expect(move.holder.all('resumed').at(-1)?.leases[0]?.outcome).to.equal('held');
    expect(move.stored?.hash).to.equal(hash('h3'));
  });

  it('is not notified of a loss before it has listed its leases', async () => {
    const move = await Move.begin(false);
    const { first, holder, second, token } = move;
    holder.cut();
    await first.clock.advance(TTL_MS - 1_000);
    const extended = { resource: resource('r'), hash: hash('h1'), token, ttlMs: TTL_MS };
    second.store.extend([extended], () => undefined);
    holder.open(true);
    await first.clock.advance(1_500);
    holder.resume([move.heldEntry()]);
    await first.clock.settle();
    expect(holder.all('lost')).to.have.length(0);
    expect(holder.all('resumed').at(-1)?.leases[0]?.outcome).to.equal('held');
  });

  it('gets one response to a request that times out before it is resumed (S5)', async () => {
    const move = await Move.begin();
    const { first, waiter } = move;
    const wants = { ttlMs: TTL_MS, waitMs: 1_000 };
    const waiting = waiter.acquire('r', { ...wants, hash: hash('w1') });
    await first.clock.advance(900);
    waiter.cut();
    waiter.open(true);
    await first.clock.advance(200);
    expect(waiter.all('denied')).to.have.length(0);
    const still = request('r', { ...wants, waitMs: 0, hash: hash('w2'), earlierHashes: [hash('w1')] });
    waiter.resume([{ stage: 'open', requestId: waiting, request: still }]);
    await first.clock.advance(1);
    expect(waiter.answer('denied', waiting).reason).to.equal('wait_expired');
  });

  it('releases a lease that was adopted elsewhere', async () => {
    const move = await Move.begin(false);
    const { holder, first, second } = move;
    holder.cut();
    holder.moveTo(second, [move.heldEntry()]);
    await first.clock.settle();
    await resumeAndRelease(move);
  });

  it('releases a lease that was granted again elsewhere with another token (S6)', async () => {
    const move = await Move.begin(false);
    const { holder, first, second, token } = move;
    holder.cut();
    second.store.release([{ resource: resource('r'), hashes: [hash('h1')], token }], () => undefined);
    await first.clock.settle();
    const wants = { ttlMs: TTL_MS, waitMs: 600_000, hash: hash('h2'), earlierHashes: [hash('h1')] };
    holder.moveTo(second, [{ stage: 'open', requestId: move.lease, request: request('r', wants) }]);
    await first.clock.settle();
    expect(move.stored?.token).to.not.equal(token);
    await resumeAndRelease(move);
  });

  it('releases a lease granted elsewhere to a request still queued here', async () => {
    const move = await Move.begin(false);
    const { holder, first, second } = move;
    holder.release(move.lease);
    const other = await second.client('other');
    const others = other.acquire('r', { ttlMs: TTL_MS });
    await first.clock.settle();
    move.lease = holder.acquire('r', { ttlMs: TTL_MS, waitMs: 600_000, hash: hash('h1') });
    await first.clock.settle();
    holder.cut();
    const wants = { ttlMs: TTL_MS, waitMs: 600_000, hash: hash('h2'), earlierHashes: [hash('h1')] };
    holder.moveTo(second, [{ stage: 'open', requestId: move.lease, request: request('r', wants) }]);
    await first.clock.settle();
    other.release(others);
    await first.clock.settle();
    await resumeAndRelease(move);
  });
});

/** Resumes the holder at the first server, releasing the lease from the second. */
async function resumeAndRelease(move: Move): Promise<void> {
  expect(move.stored?.hash).to.equal(hash('h2'));
  move.holder.cut();
  const givenUp = request('r', { ttlMs: TTL_MS, hash: hash('h3'), earlierHashes: [hash('h1'), hash('h2')] });
  move.holder.moveTo(move.first, [{ stage: 'given_up', requestId: move.lease, request: givenUp }]);
  await move.first.clock.settle();
  expect(move.holder.all('resumed').at(-1)?.leases[0]?.outcome).to.equal('released');
  expect(move.stored?.hash, 'released').to.equal(undefined);
}

describe('core: a release hint that arrives during a grant call', () => {
  it('triggers an immediate retry if the call is refused', async () => {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    const holder = await first.client('holder');
    const waiter = await second.client('waiter');
    const held = holder.acquire('r', { ttlMs: TTL_MS });
    await first.clock.settle();
    const waiting = waiter.acquire('r', { waitMs: 60_000 });
    await first.clock.advance(5_000);
    waiter.heartbeat();
    second.store.answerDelayMs = () => 50;
    first.store.servers.hints = false;
    await waitForGrantCall(second);
    holder.release(held);
    await first.clock.settle();
    second.store.listener?.released(resource('r'));
    // The first response is a denial; the second finds the resource free.
    await first.clock.advance(2 * 50);
    expect(waiter.answer('granted', waiting)).to.not.equal(undefined);
  });

  it('does not retry a denied try-acquire, but starts the next waiter immediately', async () => {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    const holder = await first.client('holder');
    const [trier, waiter] = [await second.client('trier'), await second.client('waiter')];
    const held = holder.acquire('r', { ttlMs: TTL_MS });
    await first.clock.settle();
    second.store.answerDelayMs = () => 50;
    first.store.servers.hints = false;
    const id = trier.acquire('r');
    const waiting = waiter.acquire('r', { waitMs: 60_000 });
    await first.clock.advance(10);
    holder.release(held);
    await first.clock.settle();
    second.store.listener?.released(resource('r'));
    await first.clock.advance(40);
    expect(trier.answer('denied', id).reason).to.equal('held');
    await first.clock.advance(50);
    expect(waiter.answer('granted', waiting)).to.not.equal(undefined);
  });
});

/** Advances time until the server sends an acquire to its store. */
async function waitForGrantCall({ clock, store }: CoreRig): Promise<void> {
  const { acquire } = store;
  let begun = false;
  store.acquire = (...args) => {
    begun = true;
    acquire.apply(store, args);
  };
  while (!begun) await clock.advance(1);
  store.acquire = acquire;
}

describe('core: a grant that was not delivered before its client moved', () => {
  const WAITS = { waitMs: 60_000 };
  const PERMIT = { permit: { of: 1 } };

  async function begin() {
    const [first, second] = CoreRig.several(2) as [CoreRig, CoreRig];
    const [mover, waiter] = [await first.client('mover'), await first.client('waiter')];
    waiter.moveTo(second, []);
    const move = (requestId: number, asked: object): void => {
      const again = request('r', { ...WAITS, ...asked, hash: hash('h2'), earlierHashes: [hash('h1')] });
      mover.moveTo(second, [{ stage: 'open', requestId, request: again }]);
    };
    return { clock: first.clock, first, move, mover, waiter };
  }

  for (const [what, asked, wanted] of [
    ['a lock', {}, {}],
    ['a shared lock', { isShared: true }, {}],
    ['several names', { names: ['q', 'r'] }, {}],
    ['a permit', PERMIT, PERMIT],
    ['a wait that ends meanwhile', { waitMs: 10 }, {}],
  ] as const) {
    it(`does not block earlier waiters until expiry: ${what} (L1)`, async () => {
      const { clock, move, mover, waiter } = await begin();
      const id = mover.acquire('r', { ...WAITS, ...asked, hash: hash('h1') });
      await clock.settle();
      waiter.acquire('r', { ...WAITS, ...wanted });
      await clock.advance(20);
      expect(waiter.all('granted')).to.have.length(0);
      move(id, asked);
      await clock.advance(250);
      expect(waiter.all('granted')).to.have.length(1);
    });
  }

  it('does not block a high slot of a large semaphore until expiry (L1)', async () => {
    const { clock, first, move, mover, waiter } = await begin();
    const large = { permit: { of: 100 } };
    const holder = await first.client('holder');
    for (let count = 0; count < 99; count += 1) holder.acquire('r', large);
    const id = mover.acquire('r', { ...WAITS, ...large, hash: hash('h1') });
    await clock.settle();
    waiter.acquire('r', { ...WAITS, ...large });
    move(id, large);
    await clock.advance(250);
    expect(waiter.all('granted').map(({ slot }) => slot)).to.deep.equal([99]);
  });

  it('does not block waiters until expiry if the previous server grants it late (L1)', async () => {
    const { clock, first, move, mover, waiter } = await begin();
    const holder = await first.client('holder');
    const held = holder.acquire('r');
    const id = mover.acquire('r', { ...WAITS, hash: hash('h1') });
    await clock.settle();
    waiter.acquire('r', WAITS);
    // The message about the move would end the old stream, and prevent the late grant.
    first.store.servers.hints = false;
    move(id, {});
    await clock.advance(500);
    first.store.servers.hints = true;
    expect(waiter.all('granted')).to.have.length(0);
    holder.release(held);
    await clock.advance(500);
    expect(waiter.all('granted')).to.have.length(1);
  });

  it('is replaced by a new grant for a request that was first in the queue (S1)', async () => {
    const { clock, first, move, mover, waiter } = await begin();
    const id = mover.acquire('r', { ...WAITS, hash: hash('h1') });
    await clock.settle();
    const [token] = mover.answer('granted', id).tokens;
    move(id, {});
    waiter.acquire('r', WAITS);
    await clock.advance(2_000);
    const [stored] = first.store.storedLeases();
    expect(stored).to.include({ hash: hash('h2'), token: mover.all('granted').at(-1)?.tokens[0] });
    expect(stored?.token).to.not.equal(token);
  });

  it('counts a lease as lost that its holder lists as given up and lost', async () => {
    const move = await Move.begin(false);
    move.holder.cut();
    move.holder.moveTo(move.first, [{ ...move.heldEntry(), stage: 'given_up', isLost: true }]);
    await move.first.clock.advance(250);
    expect(move.first.telemetry.ends).to.deep.equal(['expired']);
  });

  for (const call of ['release', 'resume']) {
    it(`counts and logs a loss that only the answer to a ${call} shows`, async () => {
      const move = await Move.begin(false);
      const { clock, store, telemetry } = move.first;
      store.release([{ resource: resource('r'), hashes: [hash('h1')], token: move.token }], () => undefined);
      await clock.settle();
      if (call === 'release') move.holder.release(move.lease);
      else move.holder.moveTo(move.first, [move.heldEntry()]);
      await clock.advance(250);
      expect(telemetry.ends).to.deep.equal(['displaced']);
      expect(telemetry.events.filter(({ kind }) => kind === 'lease_lost')).to.have.length(1);
    });
  }

  it('counts a lost lease once, at the server that renewed it last', async () => {
    const move = await Move.begin(false);
    for (const server of [move.second, move.first]) {
      move.holder.cut();
      move.holder.moveTo(server, [move.heldEntry()]);
      await move.pass(1_000);
    }
    move.holder.cut();
    await move.first.clock.advance(2 * TTL_MS);
    expect([move.first.telemetry.ends, move.second.telemetry.ends]).to.deep.equal([['expired'], ['moved']]);
  });
});
