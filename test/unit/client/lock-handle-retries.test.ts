import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { HoldfastError, LeaseLostError, LimitReachedError, UnavailableError } from '../../../client/src/errors.js';
import { ServerRecords } from '../../../client/src/once/server-records.js';
import { errorFromFailure } from '../../../client/src/session/failures.js';
import type { Failure } from '../../../client/src/session/ports.js';
import type { IntentCalls } from '../../../client/src/transport/intent-calls.js';
import { acquireLock } from '../../../client/src/unary/acquire-lock.js';
import type { LockHandle } from '../../../client/src/unary/lock-handle.js';
import type { LockMover, LockServer, Runtime } from '../../../client/src/unary/ports.js';
import { type RestoreHost, restoreLock } from '../../../client/src/unary/restore-lock.js';
import { ServerRotation } from '../../../client/src/unary/server-rotation.js';

const TTL_MS = 3_000;
const SILENT = Number.POSITIVE_INFINITY;
const GRANT = { token: 1n, slot: 0, slots: [], leaseId: 'id', validMs: TTL_MS, revokeRequested: false };

/** What a server does with its nth extension: it answers after so many milliseconds, or fails at once. */
type Behaviour = (call: number) => number | HoldfastError;

describe('the retries of lock handles', () => {
  let clock: VirtualClock;
  let runtime: Runtime;
  /** The index of the server that got each extension. */
  let calls: number[];
  let openCalls: number;

  beforeEach(() => {
    [clock, calls, openCalls] = [new VirtualClock(), [], 0];
    runtime = {
      nowMs: () => clock.nowMs(),
      wallMs: () => clock.wallMs(),
      after: (delayMs, callback) => clock.after(delayMs, callback),
      newKey: () => 'key',
      sleep: (delayMs, signal) =>
        new Promise((resolve) => {
          const wake = (): void => {
            timer.cancel();
            signal?.removeEventListener('abort', wake);
            resolve();
          };
          const timer = clock.after(Math.max(0, delayMs), wake);
          signal?.addEventListener('abort', wake);
        }),
    };
  });

  function hostOf(behaviours: readonly Behaviour[], acquire: LockServer['acquire'] = async () => GRANT): RestoreHost {
    const servers = behaviours.map((behave, index): LockServer & LockMover => ({
      acquire,
      move(request, limits) {
        return this.extend(request, limits);
      },
      release: async () => true,
      async extend(_request, { signal, timeoutMs }) {
        const outcome = behave(calls.filter((each) => each === index).length);
        calls.push(index);
        if (outcome instanceof HoldfastError) throw outcome;
        openCalls += 1;
        await runtime.sleep(Math.min(outcome, timeoutMs), signal);
        openCalls -= 1;
        if (outcome > timeoutMs || signal?.aborted) throw new UnavailableError('no answer');
        return GRANT;
      },
    }));
    return { servers: new ServerRotation(servers, runtime), runtime, timeoutMs: 5_000, namespace: '', clientName: '' };
  }

  /** Extends a lock in the background for some time, and returns whether it is still held. */
  async function keeps(lock: LockHandle, forMs: number): Promise<boolean> {
    const done = new AbortController();
    lock.keepAlive(done.signal);
    await clock.advance(forMs);
    done.abort();
    return lock.remainingMs() > 0;
  }

  function hostWith(calls: Partial<LockServer & LockMover>): RestoreHost {
    const grant = async () => GRANT;
    const server = { acquire: grant, extend: grant, move: grant, release: async () => true, ...calls };
    return { ...hostOf([]), servers: new ServerRotation([server], runtime) };
  }

  it('end at another token without a release (S4)', async () => {
    let [token, releases] = [GRANT.token, 0];
    const host = hostWith({ extend: async () => ({ ...GRANT, token }), release: async () => ++releases > 0 });
    const lock = await acquireLock(host, 'a');
    expect(await keeps(lock, 2 * TTL_MS)).to.equal(true);
    token = 2n;
    expect(await keeps(lock, TTL_MS / 2)).to.equal(false);
    expect([await lock.release(), releases]).to.deep.equal(['released', 0]);
    const replaced = restoreLock(host, (await acquireLock(host, 'a')).handOff(), { reacquire: true, takeOver: false });
    expect([await replaced.using(({ reacquired }) => reacquired), releases]).to.deep.equal([true, 1]);
  });

  /** Restores a handle with the key `key 0`, and lists the keys that its moves and releases name. */
  async function restoredWith(move: () => Promise<typeof GRANT>): Promise<{ lock: LockHandle; sent: Set<string> }> {
    let keys = 0;
    runtime.newKey = () => `key ${keys++}`;
    const sent = new Set<string>();
    const host = hostWith({
      move: ({ key, newKey }) => sent.add(`move ${key} to ${newKey}`) && move(),
      release: async ({ key }) => sent.add(`release ${key}`).size > 0,
    });
    return { lock: restoreLock(host, (await acquireLock(host, 'a')).handOff()), sent };
  }

  it('repeat a move with one new key, and release that key if no answer comes', async () => {
    const { lock, sent } = await restoredWith(() => Promise.reject(new UnavailableError('connection reset')));
    const failures = Promise.allSettled([lock.extend(), lock.extend()]);
    await clock.advance(10_000);
    expect(await failures).to.have.nested.property('[1].reason.code', 'UNAVAILABLE');
    expect([...sent]).to.deep.equal(['move key 0 to key 1', 'release key 1']);
  });

  it('release only their own new key after a move that is refused (S4)', async () => {
    const { lock, sent } = await restoredWith(() => Promise.reject(new HoldfastError('LEASE_LOST', 'gone', false)));
    expect(await lock.extend().catch((error: unknown) => error)).to.be.instanceOf(LeaseLostError);
    await lock.release();
    expect([...sent]).to.deep.equal(['move key 0 to key 1', 'release key 1']);
  });

  it('release the new key of a move that is answered after the release', async () => {
    const { lock, sent } = await restoredWith(() => runtime.sleep(10, undefined).then(() => GRANT));
    const failure = lock.extend().catch((error: unknown) => error);
    await lock.release();
    await clock.advance(10);
    expect(await failure).to.be.instanceOf(LeaseLostError);
    expect([...sent]).to.have.members(['move key 0 to key 1', 'release key 0', 'release key 1']);
  });

  it("wait by default until a crashed worker's lock has ended, also with the server's default TTL", async () => {
    const waitsMs: number[] = [];
    const host = hostWith({
      acquire: async ({ waitMs }) => ({ ...GRANT, validMs: waitsMs.push(waitMs) && 200_000 }),
      move: () => Promise.reject(new HoldfastError('LEASE_LOST', 'gone', false)),
    });
    for (const options of [{ ttlMs: 100_000 }, {}, { ttlMs: 1_000, holdLeastMs: 300_000 }]) {
      const text = (await acquireLock(host, 'a', { ...options, waitMs: 0 })).handOff();
      await restoreLock(host, restoreLock(host, text).handOff(), { reacquire: true }).extend();
    }
    expect(waitsMs.filter(Boolean)).to.deep.equal([130_000, 230_000, 330_000]);
  });

  it('end an `await using` block with a loss that no error has shown to it', async () => {
    const block = async (use: (lock: LockHandle) => unknown): Promise<void> => {
      await using lock = await acquireLock(hostWith({}), 'a');
      const { signal } = lock;
      await clock.advance(TTL_MS);
      expect(signal.aborted).to.equal(true);
      use(lock);
    };
    expect(await block(JSON.stringify).catch((error: unknown) => error)).to.include({ code: 'LEASE_LOST' });
    await block((lock) => expect(() => lock.token).to.throw('not extended'));
  });

  it('repeat a request without a wait over a new connection, but not after a timeout or an answer', async () => {
    async function tries(failures: number, afterMs: number, error: Error): Promise<[number, boolean]> {
      let count = 0;
      const acquire = async () => {
        if (++count > failures) return GRANT;
        await runtime.sleep(afterMs, undefined);
        throw error;
      };
      const isGranted = acquireLock(hostWith({ acquire }), 'a', { waitMs: 0 }).then(Boolean, () => false);
      await clock.advance(20_000);
      return [count, await isGranted];
    }
    const reset = new UnavailableError('connection reset');
    expect(await tries(2, 10, reset)).to.deep.equal([3, true]);
    expect(await tries(9, 10, reset)).to.deep.equal([3, false]);
    expect(await tries(1, 5_000, new UnavailableError('no answer'))).to.deep.equal([1, false]);
    expect(await tries(1, 10, new UnavailableError('outage', { reason: 'STORE_UNAVAILABLE' }))).to.deep.equal([
      1,
      false,
    ]);
  });

  it('go on with a failing release after the block has ended, and wait for one that is only slow', async () => {
    let isReleased = false;
    const backAtMs = clock.nowMs() + 3_000;
    const failing = async (): Promise<boolean> => {
      if (clock.nowMs() < backAtMs) throw new UnavailableError('connection refused');
      isReleased = true;
      return true;
    };
    const slow = (): Promise<boolean> => runtime.sleep(3_000, undefined).then(() => true);
    const ended: string[] = [];
    for (const [name, release] of Object.entries({ failing, slow })) {
      void (await acquireLock(hostWith({ release }), 'a')).using(String).then(() => ended.push(name));
    }
    await clock.advance(2_100);
    expect([ended, isReleased]).to.deep.equal([['failing'], false]);
    await clock.advance(2_000);
    expect([ended, isReleased]).to.deep.equal([['failing', 'slow'], true]);
  });

  it('pass over two frozen servers, cancel the calls there, and stay at the third', async () => {
    const lock = await acquireLock(hostOf([() => SILENT, () => SILENT, () => 5]), 'a');
    expect(await keeps(lock, 2_500)).to.equal(true);
    expect([calls, openCalls]).to.deep.equal([[0, 1, 2], 0]);
    expect(await keeps(lock, 1_000)).to.equal(true);
    expect(calls.slice(3)).to.deep.equal([2]);
  });

  it('leave an overtaken call and its connection open if this process was blocked', async () => {
    const lock = await acquireLock(hostOf([() => SILENT, () => 5]), 'a');
    const extended = lock.extend();
    clock.stall(TTL_MS / 3);
    await Promise.all([extended, clock.advance(10)]);
    expect(openCalls).to.equal(1);
    await clock.advance(TTL_MS);
    expect(openCalls).to.equal(0);
  });

  it('take the late answer of the server that takes over from a frozen one', async () => {
    expect(await keeps(await acquireLock(hostOf([() => SILENT, () => 700]), 'a'), 10_000)).to.equal(true);
  });

  it('keep a lock although each of two balancers sends five calls in a row to a frozen replica', async () => {
    const balancer: Behaviour = (call) => (call < 5 ? SILENT : 5);
    expect(await keeps(await acquireLock(hostOf([balancer, balancer]), 'a'), 10_000)).to.equal(true);
  });

  it('keep a lock although a balancer sends eleven calls in a row to a frozen replica, again and again', async () => {
    const lock = await acquireLock(hostOf([(call) => (call % 20 < 11 ? SILENT : 5)]), 'a');
    expect(await keeps(lock, 60_000)).to.equal(true);
  });

  it('take a late answer, and then stop overlapping while all servers are slow', async () => {
    const lock = await acquireLock(hostOf([() => 600, () => 600]), 'a');
    expect(await keeps(lock, 1_600)).to.equal(true);
    expect(calls).to.deep.equal([0, 1]);
    expect(await keeps(lock, 30_000)).to.equal(true);
    expect(calls.slice(2)).to.have.length.below(23).and.not.include(1);
  });

  it('share one budget among the locks of a client, which time restores', async () => {
    const host = hostOf([() => SILENT]);
    for (const overlapping of [16, 1]) {
      calls = [];
      const locks = await Promise.all(Array.from({ length: 50 }, (_, index) => acquireLock(host, String(index))));
      const failures = Promise.all(locks.map((lock) => lock.extend().catch((error: unknown) => error)));
      await clock.advance(TTL_MS);
      expect(calls).to.have.length(50 + overlapping);
      for (const failure of await failures) expect(failure).to.be.instanceOf(UnavailableError);
    }
  });

  it('take the answer of a slow server while the other refuses connections', async () => {
    const lock = await acquireLock(hostOf([() => 900, () => new UnavailableError('refused')]), 'a');
    expect(await keeps(lock, 2_000)).to.equal(true);
    expect(lock.remainingMs()).to.be.above(1_500);
  });

  it('end at the first report of a loss, although another try is open', async () => {
    const lock = await acquireLock(hostOf([() => SILENT, () => new HoldfastError('LEASE_LOST', 'gone', false)]), 'a');
    const failure = lock.extend().catch((error: unknown) => error);
    await clock.advance(TTL_MS / 4);
    expect(await failure)
      .to.be.instanceOf(LeaseLostError)
      .and.include({ how: 'expired' });
    expect(openCalls).to.equal(0);
  });

  it('confirm a restored handle past a frozen server within its TTL', async () => {
    const host = hostOf([() => SILENT, () => 5]);
    const lock = restoreLock(host, (await acquireLock(host, 'a', { ttlMs: TTL_MS })).handOff());
    void lock.extend();
    await clock.advance(TTL_MS / 3);
    expect(lock.remainingMs()).to.be.above(0);
  });

  it('give a reacquired lock the sequencer and the few timers of a new one', async () => {
    const host = hostOf([() => new HoldfastError('LEASE_LOST', 'it has ended', false)]);
    const first = await acquireLock(host, 'a');
    const { sequencer } = first;
    const lock = restoreLock(host, first.handOff(), { reacquire: true });
    await lock.extend();
    expect(lock).to.include({ reacquired: true, sequencer });
    const delaysMs: number[] = [];
    runtime.after = (delayMs) => {
      delaysMs.push(delayMs);
      return { cancel: () => undefined };
    };
    expect(lock.signal.aborted).to.equal(false);
    expect(Math.min(...delaysMs)).to.be.within(100, 250);
  });

  it('repeat an acquisition after the delay that a full server asks for', async () => {
    const times: number[] = [];
    const host = hostOf([() => 5], async () => {
      if (times.push(clock.nowMs()) > 2) return GRANT;
      throw new LimitReachedError('full', { reason: 'LIMIT_REACHED', retryAfterMs: 700 });
    });
    const acquired = acquireLock(host, 'a');
    await clock.advance(2_000);
    expect((await acquired).token).to.equal(1n);
    expect(times.map((atMs) => atMs - (times[0] ?? 0))).to.deep.equal([0, 700, 1_400]);
  });
});

describe('the records of once', () => {
  it('repeat a Begin that a full server refuses', async () => {
    const clock = new VirtualClock();
    let refusals = 8;
    const begin = async (): Promise<unknown> => {
      if (refusals-- === 0) return { state: 'new' };
      throw errorFromFailure({ reason: 'STORE_UNAVAILABLE', message: 'server overloaded' } as Failure);
    };
    const records = new ServerRecords({ begin } as unknown as IntentCalls, clock);
    const attempt = { namespace: '', key: 'a', attemptId: 'id', token: 1n };
    const begun = records.begin(attempt, { fingerprint: '', clientName: '', takeOver: false });
    await clock.advance(10_000);
    expect(await begun).to.include({ state: 'new' });
  });
});
