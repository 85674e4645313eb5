import { expect } from 'chai';
import { CountingRandom, hash, ManualClient, RecordedTelemetry, request, SETTINGS } from '#support/core-rig.js';
import { SqlEngine } from '#support/postgres/virtual/sql-engine.js';
import { VirtualDatabase } from '#support/postgres/virtual/virtual-database.js';
import { SeededRandom } from '#support/seeded-random.js';
import { SimProcess } from '#support/sim-process.js';
import { UnaryLockCaller, type Wanted } from '#support/unary-lock-caller.js';
import { World } from '#support/world.js';
import type { AcquireRequest } from '../../../server/src/core/frames.js';
import { EXCLUSIVE, permitOf, SHARED } from '../../../server/src/core/model/lock-kind.js';
import { ServerCore } from '../../../server/src/core/server-core.js';

const TTL_MS = 10_000;
const MAX_TTL_MS = 15_000;
const DELAYS_MS = { request: 0, answer: 10, hint: undefined };
/** Passes the next heartbeat, and the 3 s in which a new primary adopts no lease at all. */
const DETECTION_MS = 4_200;
const WAIT = { ttlMs: TTL_MS, waitMs: 50_000 };

describe('postgres: a failover that brings back an ended grant', () => {
  let engine: SqlEngine;
  let world: World;
  let database: VirtualDatabase;
  let servers: number;

  before(async () => {
    engine = await SqlEngine.start();
  });
  beforeEach(() => {
    world = new World(new SeededRandom(1));
    database = new VirtualDatabase(world, engine);
    servers = 0;
  });
  afterEach(() => database.close());

  const advance = (byMs: number) => world.runUntil(world.nowMs + byMs);

  /** Starts a server that hears nothing from the others. */
  function startServer() {
    servers += 1;
    const clock = new SimProcess(world, `server ${servers}`, { rate: 1, startMs: world.nowMs });
    const random = new CountingRandom(servers * 1_000_000);
    const link = { process: clock, delayMs: (kind: keyof typeof DELAYS_MS) => DELAYS_MS[kind] };
    const store = database.openStore(link, { random, maxTtlMs: MAX_TTL_MS });
    const core = new ServerCore(
      { ...SETTINGS, serverId: clock.runId },
      { store, clock, random, telemetry: new RecordedTelemetry() },
    );
    return { core, clock, caller: new UnaryLockCaller(core, clock) };
  }

  /** Fails over, and loses every write after that time. */
  async function failOver(replicatedMs = world.nowMs): Promise<void> {
    database.failOver(replicatedMs);
    await advance(DETECTION_MS);
  }

  /** Runs until the database has stored a grant, and returns that time. */
  async function untilGranted(): Promise<number> {
    await world.runUntil(world.nowMs + 1_000, () => database.held.length > 0);
    expect(database.held).to.not.deep.equal([]);
    return world.nowMs;
  }

  async function answerOf(call: Promise<string>, withinMs = 1_000): Promise<string> {
    await advance(withinMs);
    return await Promise.race([call, 'no answer']);
  }

  const SESSION_KINDS: Record<string, Partial<AcquireRequest>> = {
    'an exclusive lock': {},
    'a read lock': { isShared: true },
    'a permit': { permit: { of: 1 } },
    'a lock on two names': { names: ['a', 'b'] },
  };
  for (const [kind, use] of Object.entries(SESSION_KINDS)) {
    for (const where of ['the granting server', 'another server']) {
      it(`keeps an unanswered request for ${kind} waiting at ${where} (S1, S2)`, async () => {
        const [first, second] = [startServer(), startServer()];
        const client = new ManualClient(first, 'client', '01890000-0000-7000-8000-000000000001');
        client.open();
        const requestId = client.acquire('a', { ...WAIT, ...use });
        await advance(500);
        // The grant never reaches the client. Another server may undo it, which the failover would lose.
        const [lost] = client.heard.splice(0).filter((frame) => frame.kind === 'granted');
        expect(lost).to.not.equal(undefined);
        await failOver();
        const again = request('a', { ...WAIT, ...use, hash: hash('next'), earlierHashes: [hash('a')] });
        client.moveTo(where === 'another server' ? second : first, [{ requestId, request: again, stage: 'open' }]);
        for (let beat = 0; beat < 25; beat += 1) {
          if (database.isPaused) expect(client.all('granted')).to.deep.equal([]);
          client.heartbeat();
          await advance(1_000);
        }
        expect(client.all('granted')).to.have.length(1);
        expect(client.all('granted')[0]?.tokens).to.not.deep.equal(lost?.tokens);
      });
    }
  }

  const UNARY_KINDS = { 'an exclusive lock': EXCLUSIVE, 'a read lock': SHARED, 'a permit': permitOf(1) };
  for (const [kind, use] of Object.entries(UNARY_KINDS)) {
    const wanted: Wanted = ['a', use];

    it(`does not deliver ${kind} that is stored under a provisional hash (S1)`, async () => {
      const [first, second] = [startServer(), startServer()];
      const call = first.caller.acquire(wanted, 'key', WAIT);
      const grantedAtMs = await untilGranted();
      await answerOf(call);
      await answerOf(first.caller.release(wanted, 'key'));
      await failOver(grantedAtMs);
      expect(database.held).to.not.deep.equal([]);
      const repeated = second.caller.acquire(wanted, 'key', { ...WAIT, withinMs: 2_000 });
      expect(await answerOf(repeated, 3_000)).to.equal('ASK_AGAIN');
      expect(await answerOf(second.caller.extend(wanted, 'key'))).to.equal('LEASE_LOST');
    });

    it(`does not deliver ${kind} that the old primary granted, but has not confirmed (S1)`, async () => {
      // The confirmation reaches the new primary before this server has noticed the failover.
      database.keepsConnections = true;
      const [{ caller, clock }] = [startServer(), startServer()];
      const call = caller.acquire(wanted, 'key', { ...WAIT, withinMs: 2_000 });
      await untilGranted();
      clock.pause('sleep');
      await failOver();
      clock.resume();
      expect(await answerOf(call, 3_000)).to.equal('ASK_AGAIN');
    });

    it(`lets the holder of ${kind} extend it, repeat its Acquire and release it (S6)`, async () => {
      const [first, second] = [startServer(), startServer()];
      await advance(TTL_MS);
      const terms = { ...WAIT, ...(use === EXCLUSIVE && { holdLeastMs: TTL_MS }) };
      const token = await answerOf(first.caller.acquire(wanted, 'key', terms));
      await failOver();
      expect(await answerOf(second.caller.acquire(wanted, 'key', terms))).to.equal(token);
      expect(await answerOf(startServer().caller.extend(wanted, 'key'))).to.equal(token);
      expect(await answerOf(second.caller.release(wanted, 'key'))).to.equal('released');
    });

    it(`does not give ${kind} back to a released key at a server that has started since (S4)`, async () => {
      const { caller } = startServer();
      await answerOf(caller.acquire(wanted, 'key', WAIT));
      const beforeReleaseMs = world.nowMs - 1;
      await answerOf(caller.release(wanted, 'key'));
      await failOver(beforeReleaseMs);
      expect(await answerOf(caller.acquire(wanted, 'key', WAIT))).to.equal('LEASE_LOST');
      const delayed = startServer().caller.acquire(wanted, 'key', { ...WAIT, withinMs: 2_000 });
      expect(await answerOf(delayed, 3_000)).to.equal('ASK_AGAIN');
    });
  }
});
