import { SessionRequest, SessionResponse } from '@holdfast/protocol';
import { expect } from 'chai';
import { OPTIONS } from '#support/client/harness.js';
import { CoreRig, CountingRandom, SETTINGS } from '#support/core-rig.js';
import { acquireEntry, grantee } from '#support/stores/store-entries.js';
import type { VirtualClock } from '#support/virtual-clock.js';
import { type SupervisedLease, Supervisor } from '../../client/src/cli/run/supervisor.js';
import { Client } from '../../client/src/client.js';
import { UnavailableError } from '../../client/src/errors.js';
import { HttpLockServer } from '../../client/src/fetch/http-lock-server.js';
import type { Lease } from '../../client/src/locks/lease.js';
import type { Stream, StreamHandler, Timer, Transport } from '../../client/src/session/ports.js';
import { abortMarginMs, defaultKillAfterMs, maxStopMs } from '../../client/src/timeline.js';
import { readFailure } from '../../client/src/transport/failure-details.js';
import { acquireLock } from '../../client/src/unary/acquire-lock.js';
import type { LockHandle } from '../../client/src/unary/lock-handle.js';
import type { LockServer, Runtime } from '../../client/src/unary/ports.js';
import { ServerRotation } from '../../client/src/unary/server-rotation.js';
import { ServerCore } from '../../server/src/core/server-core.js';
import { decodeMessage } from '../../server/src/rpc/lease/frame-decoder.js';
import { encodeMessage } from '../../server/src/rpc/lease/frame-encoder.js';

// The limits that docs/reference/guarantees.md states.
const TTLS_MS = [1_000, 3_000, 12_000, 30_000, 60_000, 300_000];
const MOST_LEASES = 2_000;
const slowestAnswerMs = (ttlMs: number): number => Math.floor(Math.min(ttlMs / 30, 1_000));
const longestKillAfterMs = (ttlMs: number): number => maxStopMs(ttlMs) - abortMarginMs(ttlMs);

/** Returns moments that are spread evenly over a period. */
const moments = (count: number, periodMs: number): number[] =>
  Array.from({ length: count }, (_, index) => Math.floor((periodMs * (index + 0.9)) / count));

/** Two replicas of one store in virtual time. The first one can freeze. */
class Replicas implements Transport, Runtime {
  targetCount = 2;
  /** The time to connect, if a proxy accepts connections sooner than the replicas answer. */
  connectMs: number | undefined;
  readonly #rigs = CoreRig.several(2);
  readonly stores = this.#rigs.map(({ store }) => store);
  readonly telemetries = this.#rigs.map(({ telemetry }) => telemetry);
  heartbeats = 0;
  readonly clock = (this.#rigs[0] as CoreRig).clock;
  readonly streams: { readonly target: number; readonly handler: StreamHandler }[] = [];
  readonly warnings: string[] = [];
  /** The signals that supervised commands have got. */
  readonly signals: string[] = [];
  readonly #cores: readonly ServerCore[];
  /** Timers that are due together share one of the clock's, which would be slow with thousands. */
  readonly #timers = new Map<number, Set<() => void>>();
  #thawsAtMs = 0;

  constructor(
    public answerMs: number,
    canMove = true,
  ) {
    this.#cores = this.#rigs.map(({ quotas, settings, store, telemetry }, index) => {
      Object.defineProperty(store, 'capabilities', { value: { ...store.capabilities, resumeAfterRestart: canMove } });
      // Without jitter, a server renews as late as it can.
      const random = Object.assign(new CountingRandom(index * 1_000_000), { unit: () => 0 });
      const limits = { ...SETTINGS.limits, maxTtlMs: Math.max(...TTLS_MS) };
      // A server's turns do not wait for those of the client.
      const { nowMs, wallMs } = this;
      const clock = { nowMs, wallMs, after: this.after.bind(this), atTurnEnd: queueMicrotask };
      return new ServerCore({ ...settings, limits }, { clock, quotas, random, store, telemetry });
    });
  }

  readonly nowMs = (): number => this.clock.nowMs();
  readonly wallMs = (): number => this.clock.wallMs();
  readonly newKey = (): string => '1';
  readonly targetName = String;

  after(delayMs: number, callback: () => void): Timer {
    const atMs = Math.ceil(this.nowMs() + Math.max(0, delayMs));
    const due = this.#timers.get(atMs) ?? new Set();
    if (!this.#timers.has(atMs)) {
      this.clock.after(atMs - this.nowMs(), () => {
        this.#timers.delete(atMs);
        for (const each of due) each();
      });
    }
    this.#timers.set(atMs, due.add(callback));
    return { cancel: () => void due.delete(callback) };
  }

  sleep(delayMs: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      this.after(delayMs, resolve);
      signal?.addEventListener('abort', () => resolve());
    });
  }

  freeze(forMs = Number.POSITIVE_INFINITY): void {
    this.#thawsAtMs = this.nowMs() + forMs;
  }

  #frozenForMs(target: number): number {
    return target === 0 ? Math.max(0, this.#thawsAtMs - this.nowMs()) : 0;
  }

  open(target: number, handler: StreamHandler): Stream {
    this.streams.push({ target, handler });
    const answer = (deliver: () => void): void => void this.after(this.#frozenForMs(target) + this.answerMs, deliver);
    const server = (this.#cores[target] as ServerCore).connect({
      send: (frame) => answer(() => handler.receive(SessionResponse.decode(encodeMessage([frame])).frames)),
      end: () => undefined,
    });
    if (this.connectMs === undefined) answer(() => handler.ready());
    else this.after(this.connectMs, () => handler.ready());
    return {
      send: (frames) => {
        const message = decodeMessage(SessionRequest.encode({ frames: [...frames] }).finish(), frames.length);
        if (message.kind === 'refused') throw new Error(message.failure.message);
        this.heartbeats += message.frames.filter(({ kind }) => kind === 'heartbeat').length;
        this.after(this.#frozenForMs(target), () => server.receive(message.frames, this.nowMs()));
      },
      end: () => void this.after(this.#frozenForMs(target), () => server.closed()),
    };
  }

  async connect(marginMs?: number): Promise<Client> {
    const ports = { clock: this.clock, random: new CountingRandom(), transport: this, readFailure };
    const warn = (_code: string, message: string): void => void this.warnings.push(message);
    const client = new Client({ ...ports, warn, engaged: () => undefined }, { ...OPTIONS, abortMarginMs: marginMs });
    await Promise.all([client.open(10_000), this.clock.advance(2 * this.answerMs)]);
    return client;
  }

  async leases(client: Client, count: number, ttlMs: number): Promise<Lease[]> {
    const leases = Array.from({ length: count }, (_, index) => client.acquire(`${ttlMs}/${index}`, { ttlMs }));
    await this.clock.advance(this.answerMs);
    return await Promise.all(leases);
  }

  async handles(count: number, ttlMs: number): Promise<LockHandle[]> {
    const grant = { token: 1n, slot: 0, slots: [], leaseId: 'id', validMs: ttlMs * 0.99 - 5, revokeRequested: false };
    const silence = new UnavailableError('no answer');
    const servers = [0, 1].map(
      (target): LockServer => ({
        acquire: async () => grant,
        release: async () => true,
        extend: async (_request, { signal, timeoutMs }) => {
          const isFrozen = this.#frozenForMs(target) > 0;
          await this.sleep(isFrozen ? timeoutMs : this.answerMs, signal);
          if (isFrozen || signal?.aborted) throw silence;
          return grant;
        },
      }),
    );
    const rotation = new ServerRotation(servers, this);
    const host = { servers: rotation, runtime: this, timeoutMs: 5_000, namespace: '', clientName: '' };
    const handles = await Promise.all(Array.from({ length: count }, () => acquireLock(host, 'a', { ttlMs })));
    for (const handle of handles) handle.keepAlive(new AbortController().signal);
    return handles;
  }

  /** Supervises a command that has the longest `--kill-after` that causes no warning. */
  supervise(lease: Pick<SupervisedLease, 'remainingMs'>, ttlMs: number): void {
    const ignore = (): void => undefined;
    const supervised = { remainingMs: () => lease.remainingMs(), revoked: false, on: ignore, off: ignore };
    const command = { signalAll: (signal: string) => this.signals.push(signal) };
    // An answer at the very moment of SIGTERM may come second.
    new Supervisor(supervised, command, this.clock, longestKillAfterMs(ttlMs) - 1, ignore).start();
  }
}

describe('a lease that its holder loses in an outage of the store', () => {
  const reactions: Record<string, (lease: Lease, client: Client) => unknown> = {
    releases: (lease) => lease.release(),
    'closes its client': (_, client) => client.close(),
    'works on': () => undefined,
  };
  const outages = [
    { targetCount: 1, hints: false },
    { targetCount: 2, hints: false },
    { targetCount: 2, hints: true },
  ];

  for (const [reaction, react] of Object.entries(reactions)) {
    it(`counts as lost once if the holder ${reaction}, whether or not the replicas hear of its moves`, async () => {
      for (const outage of outages) {
        for (const ttlMs of [3_000, 30_000]) {
          const replicas = Object.assign(new Replicas(1), { targetCount: outage.targetCount });
          const client = await replicas.connect();
          const [lease] = await replicas.leases(client, 1, ttlMs);
          lease?.signal.addEventListener('abort', () => react(lease, client));
          for (const store of replicas.stores) [store.unavailable, store.servers.hints] = [true, outage.hints];
          await replicas.clock.advance(ttlMs + SETTINGS.limits.graceMs);
          const ends = replicas.telemetries.flatMap((each) => each.ends).filter((end) => end !== 'moved');
          const logged = replicas.telemetries
            .flatMap(({ events }) => events)
            .filter(({ kind }) => kind === 'lease_lost');
          expect([ends, logged.length], JSON.stringify({ ...outage, ttlMs })).to.deep.equal([['expired'], 1]);
        }
      }
    });
  }
});

describe('a client that lists a frozen and a healthy replica', () => {
  async function expectNoLoss(replicas: Replicas, held: (Lease | LockHandle)[], ttlMs: number, freezeMs: number) {
    if (held.length === 1) replicas.supervise(held[0] as Lease | LockHandle, ttlMs);
    await replicas.clock.advance(freezeMs);
    replicas.freeze();
    await replicas.clock.advance(ttlMs);
    const lost = held.filter((each) => each.remainingMs() === 0).length;
    expect([lost, replicas.signals], `${held.length} held, frozen after ${freezeMs} ms`).to.deep.equal([0, []]);
  }

  for (const ttlMs of TTLS_MS) {
    const answersMs = [1, slowestAnswerMs(ttlMs)];
    // The number of leases, and of moments to try. Leases crowd most at the shortest TTL and at the slowest answer.
    const sizes: [number, number][] = [
      [1, 6],
      [40, 2],
    ];
    if (ttlMs === 1_000 || ttlMs === 30_000) sizes.push([MOST_LEASES, 1]);
    const runs = sizes.flatMap(([count, tries]) =>
      answersMs
        .slice(-tries)
        .flatMap((answerMs) => moments(tries, ttlMs / 2).map((freezeMs) => ({ answerMs, count, freezeMs, tries }))),
    );

    it(`loses no lease of a session and stops no command, with a TTL of ${ttlMs} ms`, async () => {
      expect(defaultKillAfterMs(ttlMs)).to.be.below(longestKillAfterMs(ttlMs));
      for (const { answerMs, count, freezeMs, tries } of runs) {
        // The grant falls anywhere between two heartbeats.
        for (const idleMs of moments(Math.ceil(tries / 2), ttlMs / 6)) {
          const replicas = new Replicas(answerMs);
          const client = await replicas.connect();
          await replicas.clock.advance(idleMs);
          await expectNoLoss(replicas, await replicas.leases(client, count, ttlMs), ttlMs, freezeMs);
          expect(replicas.streams.map(({ target }) => target)).to.deep.equal([0, 1]);
        }
      }
    });

    it(`loses no lock handle and stops no command, with a TTL of ${ttlMs} ms`, async () => {
      for (const { answerMs, count, freezeMs } of runs) {
        const replicas = new Replicas(answerMs);
        await expectNoLoss(replicas, await replicas.handles(count, ttlMs), ttlMs, freezeMs);
      }
    });
  }

  it('keeps a short lease that it took after a long one', async () => {
    for (const freezeMs of moments(12, 3_000)) {
      const replicas = new Replicas(100);
      const client = await replicas.connect();
      const held = [...(await replicas.leases(client, 1, 60_000)), ...(await replicas.leases(client, 1, 3_000))];
      await expectNoLoss(replicas, held, 3_000, freezeMs);
    }
  });

  it('warns once of an abort margin that leaves no time to move', async () => {
    const replicas = new Replicas(1);
    const client = await replicas.connect(7_000);
    await replicas.leases(client, 1, 30_000);
    expect(replicas.warnings).to.deep.equal([]);
    await replicas.leases(client, 2, 15_000);
    expect(replicas.warnings).to.have.length(1);
    expect(replicas.warnings[0]).to.match(/^abortMarginMs too long for failover: .* at most 3500,/);
  });
});

describe('a session with a queued request', () => {
  /** Queues a request behind a stored lease that outlasts the tests. */
  async function queue(replicas: Replicas, client: Client): Promise<void> {
    replicas.stores[0]?.acquire([acquireEntry('taken', grantee('other', { ttlMs: 300_000 }))], () => undefined);
    void client.acquire('taken', { waitMs: 200_000 }).catch(() => undefined);
    await replicas.clock.advance(2_000);
  }

  it('leaves a frozen replica 2.5 s after its next heartbeat, with or without leases', async () => {
    for (const leases of [0, 1]) {
      for (const freezeMs of moments(12, 10_000)) {
        const replicas = new Replicas(1);
        const client = await replicas.connect();
        await replicas.leases(client, leases, 30_000);
        await queue(replicas, client);
        await replicas.clock.advance(freezeMs);
        replicas.freeze();
        await replicas.clock.advance(7_510);
        expect(replicas.streams, `${leases} leases, frozen after ${freezeMs} ms`).to.have.length(2);
      }
    }
  });

  it('sends no more heartbeats than an idle session', async () => {
    const [idle, waiting] = [new Replicas(900), new Replicas(900)];
    await idle.connect();
    await queue(waiting, await waiting.connect());
    await waiting.clock.advance(5_000);
    for (const replicas of [idle, waiting]) {
      replicas.heartbeats = 0;
      await replicas.clock.advance(60_000);
    }
    expect([idle.heartbeats, waiting.heartbeats]).to.deep.equal([12, 12]);
  });

  it('stays at a replica whose store takes 4 s to extend its lease', async () => {
    const replicas = new Replicas(1);
    const client = await replicas.connect();
    const [lease] = await replicas.leases(client, 1, 30_000);
    await queue(replicas, client);
    for (const store of replicas.stores) store.answerDelayMs = () => 4_000;
    await replicas.clock.advance(60_000);
    expect([lease?.state, replicas.streams.length]).to.deep.equal(['held', 1]);
  });

  it('keeps its lease and its stream if its only server answers 4 s late', async () => {
    const replicas = Object.assign(new Replicas(1), { targetCount: 1, connectMs: 1 });
    const client = await replicas.connect();
    const [lease] = await replicas.leases(client, 1, 30_000);
    await queue(replicas, client);
    replicas.answerMs = 4_000;
    await replicas.clock.advance(60_000);
    expect([lease?.state, replicas.streams.length]).to.deep.equal(['held', 1]);
  });
});

describe('a session with a lease and an unanswered request', () => {
  /** Acquires for 40 s over stores with these delays. Returns the lease's state and the replicas that were dialled. */
  async function acquireFrom(startMs: number, delaysMs: readonly number[]): Promise<unknown> {
    const replicas = new Replicas(1);
    const client = await replicas.connect();
    const [lease] = await replicas.leases(client, 1, 30_000);
    await replicas.clock.advance(startMs);
    for (const [index, store] of replicas.stores.entries()) store.answerDelayMs = () => delaysMs[index] ?? 0;
    for (let turn = 0; turn < 20; turn += 1) {
      void client.acquire(`new ${turn}`).catch(() => undefined);
      await replicas.clock.advance(2_000);
    }
    return [lease?.state, replicas.streams.map(({ target }) => target)];
  }

  it('stays at its replica if every store call takes 3 s', async () => {
    for (const startMs of moments(6, 15_000))
      expect(await acquireFrom(startMs, [3_000, 3_000]), `from ${startMs} ms`).to.deep.equal(['held', [0]]);
  });

  it('leaves a replica whose store calls hang', async () => {
    for (const startMs of moments(6, 15_000))
      expect(await acquireFrom(startMs, [60_000, 0]), `from ${startMs} ms`).to.deep.equal(['held', [0, 1]]);
  });
});

describe('a session whose answers are a third of the TTL late', () => {
  for (const [where, setup] of [
    ['its only server', { targetCount: 1 }],
    ['one of two servers', {}],
    ['one of two servers whose proxies connect at once', { connectMs: 1 }],
  ] as const) {
    it(`keeps its lease at ${where}`, async () => {
      for (const ttlMs of [1_000, 6_000, 30_000]) {
        for (const slowFromMs of moments(7, ttlMs / 2)) {
          const replicas = Object.assign(new Replicas(1), setup);
          const client = await replicas.connect();
          await replicas.clock.advance(slowFromMs);
          const [lease] = await replicas.leases(client, 1, ttlMs);
          await replicas.clock.advance(slowFromMs);
          replicas.answerMs = 0.33 * ttlMs;
          await replicas.clock.advance(3 * ttlMs);
          expect(lease?.remainingMs(), `TTL ${ttlMs} ms, slow from ${slowFromMs} ms`).to.be.above(0);
        }
      }
    });
  }
});

describe('a session whose leases cannot move', () => {
  it('waits for a server that stalls for two fifths of the TTL, even while a request is overdue', async () => {
    for (const freezeMs of moments(24, 12_000)) {
      const replicas = new Replicas(1, false);
      const client = await replicas.connect();
      const [lease] = await replicas.leases(client, 1, 12_000);
      await replicas.clock.advance(freezeMs);
      replicas.freeze(4_800);
      await Promise.all([client.acquire('other'), replicas.clock.advance(12_000)]);
      expect([lease?.state, replicas.streams.length], `frozen after ${freezeMs} ms`).to.deep.equal(['held', 1]);
    }
  });

  it('leaves a frozen server while it holds nothing', async () => {
    const replicas = new Replicas(1, false);
    const client = await replicas.connect();
    replicas.freeze();
    const [lease] = await Promise.all([client.acquire('a'), replicas.clock.advance(3_000)]);
    expect(lease.state).to.equal('held');
  });

  it('tries its own server first after a broken connection, and then the next', async () => {
    const replicas = new Replicas(1, false);
    await replicas.leases(await replicas.connect(), 1, 12_000);
    replicas.freeze();
    replicas.streams[0]?.handler.closed({ statusCode: 14, message: 'reset', failure: undefined });
    await replicas.clock.advance(4_000);
    expect(replicas.streams.map(({ target }) => target)).to.deep.equal([0, 0, 1]);
  });
});

describe('a process that works in blocking steps', () => {
  it('keeps its lease and its server if no step exceeds a fifth of the TTL', async () => {
    for (const stepMs of [500, 1_300, 1_900, 2_100, 2_400]) {
      for (const startMs of moments(24, 6_000)) {
        const replicas = new Replicas(1);
        const [lease] = await replicas.leases(await replicas.connect(), 1, 12_000);
        await replicas.clock.advance(startMs);
        for (let workedMs = 0; workedMs < 24_000; workedMs += stepMs) await step(replicas.clock, stepMs);
        expect(lease?.remainingMs(), `steps of ${stepMs} ms from ${startMs} ms`).to.be.above(0);
        expect(replicas.streams).to.have.length(1);
      }
    }
  });

  for (const ttlMs of [1_300, 2_000, 12_000]) {
    for (const every of [1, 2, 7]) {
      it(`keeps a lock handle of ${ttlMs} ms with such steps, if 1 in ${every} calls needs a further turn`, async () => {
        for (const stepMs of [24, 9, 6, 5].map((parts) => Math.floor(ttlMs / parts))) {
          for (const startMs of moments(12, 0.31 * ttlMs)) {
            const replicas = new Replicas(1);
            const [handle] = await replicas.handles(1, ttlMs);
            await replicas.clock.advance(startMs);
            for (let turn = 0; turn * stepMs < 3 * ttlMs; turn += 1) {
              replicas.answerMs = turn % every === 0 ? stepMs + 1 : 1;
              await step(replicas.clock, stepMs);
            }
            expect(handle?.remainingMs(), `steps of ${stepMs} ms from ${startMs} ms`).to.be.above(0);
          }
        }
      });
    }
  }

  /** One turn of the event loop: timers and input, then the step, and only then the client's end-of-turn callbacks. */
  async function step(clock: VirtualClock, forMs: number): Promise<void> {
    clock.runDue();
    await new Promise(setImmediate);
    clock.stall(forMs);
    await clock.settle();
  }

  for (const kind of ['lease', 'lock handle']) {
    const hold = async (replicas: Replicas): Promise<(Lease | LockHandle)[]> =>
      kind === 'lease' ? replicas.leases(await replicas.connect(), 1, 3_000) : replicas.handles(1, 3_000);

    it(`is told how long it was blocked if that costs a ${kind}, whether or not timers have run since`, async () => {
      for (const haveTimersRun of [false, true]) {
        const replicas = new Replicas(1);
        const [held] = await hold(replicas);
        replicas.clock.stall(5_000);
        if (haveTimersRun) replicas.clock.runDue();
        expect(() => held?.assertHeld()).to.throw(/the event loop was blocked.* at least 4[5-9]\d\d ms/);
      }
    });

    it(`is not blamed for a ${kind} that it loses long after a stall`, async () => {
      const replicas = new Replicas(1);
      const [held] = await hold(replicas);
      replicas.clock.stall(1_000);
      await replicas.clock.advance(3_000);
      replicas.answerMs = 10_000;
      await replicas.clock.advance(3_000);
      expect(() => held?.assertHeld()).to.throw(/not extended in time: (it has expired|no server)/);
    });
  }

  it('reads the answer to a call whose timeout passed during a step, and otherwise times out on time', async () => {
    const runtime = new Replicas(1);
    const fetch = async (_url: string, { signal }: { signal: AbortSignal }) => {
      await runtime.sleep(5_500, signal);
      signal.throwIfAborted();
      return { status: 200, text: async () => '{"validMs":"30000"}' };
    };
    const server = new HttpLockServer('http://localhost', { fetch, runtime, token: undefined });
    const extend = () => server.extend({ key: '', namespace: '' }, { timeoutMs: 5_000, signal: undefined });
    const blocked = extend();
    runtime.clock.stall(6_000);
    runtime.clock.runDue();
    expect(await blocked).to.include({ validMs: 30_000 });
    const [failure] = await Promise.all([extend().catch(String), runtime.clock.advance(5_000)]);
    expect(failure).to.include('no answer within 5000 ms');
  });
});
