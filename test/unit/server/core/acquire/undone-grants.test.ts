import { expect } from 'chai';
import { CountingRandom, hash, ManualClient, RecordedTelemetry, request, SETTINGS } from '#support/core-rig.js';
import { ModelDatabase } from '#support/postgres/model-database.js';
import { ModelPostgresStore } from '#support/postgres/model-postgres-store.js';
import { UnaryLockCaller, type Wanted } from '#support/unary-lock-caller.js';
import { VirtualClock } from '#support/virtual-clock.js';
import type { AcquireRequest } from '../../../../../server/src/core/frames.js';
import { EXCLUSIVE, permitOf, SHARED } from '../../../../../server/src/core/model/lock-kind.js';
import { ServerCore } from '../../../../../server/src/core/server-core.js';

const TTL_MS = 10_000;
const PAUSE_MS = 20_000;
const ANSWER_MS = 10;
const WAIT = { ttlMs: TTL_MS, waitMs: 50_000 };

describe('core: a failover that brings back an ended grant', () => {
  let clock: VirtualClock;
  let database: ModelDatabase;
  let servers: number;

  beforeEach(async () => {
    clock = new VirtualClock();
    database = new ModelDatabase(() => clock.wallMs(), SETTINGS);
    servers = 0;
  });

  /** Starts a server that hears nothing from the others. */
  function startServer() {
    servers += 1;
    const serverId = `server ${servers}`;
    const store = new ModelPostgresStore(serverId, database, {
      call: (run) => void clock.after(ANSWER_MS, run()),
      announce: () => undefined,
    });
    const random = new CountingRandom(servers * 1_000_000);
    const core = new ServerCore(
      { ...SETTINGS, serverId },
      { store, clock, random, telemetry: new RecordedTelemetry() },
    );
    return { core, clock, caller: new UnaryLockCaller(core, clock) };
  }

  /** Stops replication. The returned function fails over, and so loses every write since. */
  async function stopReplication(): Promise<() => void> {
    await clock.advance(1);
    const atMs = clock.nowMs() - 0.5;
    return () => database.failOver(clock.nowMs() - atMs, PAUSE_MS);
  }

  async function answerOf(call: Promise<string>, withinMs = 1_000): Promise<string> {
    await clock.advance(withinMs);
    return await call;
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
        await clock.advance(100);
        // The grant never reaches the client. Another server may undo it, which the failover would lose.
        const [lost] = client.heard.splice(0).filter((frame) => frame.kind === 'granted');
        expect(lost).to.not.equal(undefined);
        (await stopReplication())();
        const again = request('a', { ...WAIT, ...use, hash: hash('next'), earlierHashes: [hash('a')] });
        client.moveTo(where === 'another server' ? second : first, [{ requestId, request: again, stage: 'open' }]);
        for (let beat = 0; beat < 25; beat += 1) {
          if (database.pauseLeftMs > 0) expect(client.all('granted')).to.deep.equal([]);
          client.heartbeat();
          await clock.advance(1_000);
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
      let grantedAtMs = 0;
      database.observer = () => {
        grantedAtMs ||= clock.nowMs();
      };
      await answerOf(first.caller.acquire(wanted, 'key', WAIT));
      await answerOf(first.caller.release(wanted, 'key'));
      database.failOver(clock.nowMs() - grantedAtMs - 1, PAUSE_MS);
      expect(database.held).to.not.deep.equal([]);
      const repeated = second.caller.acquire(wanted, 'key', { ...WAIT, withinMs: 2_000 });
      expect(await answerOf(repeated, 3_000)).to.equal('ASK_AGAIN');
      expect(await answerOf(second.caller.extend(wanted, 'key'))).to.equal('LEASE_LOST');
    });

    it(`does not deliver ${kind} that the old primary granted, but has not confirmed (S1)`, async () => {
      database.observer = () => {
        database.observer = undefined;
        clock.after(1, () => database.failOver(0, PAUSE_MS));
      };
      const call = startServer().caller.acquire(wanted, 'key', { ...WAIT, withinMs: 2_000 });
      expect(await answerOf(call, 3_000)).to.equal('ASK_AGAIN');
    });

    it(`lets the holder of ${kind} extend it, repeat its Acquire and release it (S6)`, async () => {
      const [first, second] = [startServer(), startServer()];
      await clock.advance(TTL_MS);
      const terms = { ...WAIT, ...(use === EXCLUSIVE && { holdLeastMs: TTL_MS }) };
      const token = await answerOf(first.caller.acquire(wanted, 'key', terms));
      (await stopReplication())();
      expect(await answerOf(second.caller.acquire(wanted, 'key', terms))).to.equal(token);
      expect(await answerOf(startServer().caller.extend(wanted, 'key'))).to.equal(token);
      expect(await answerOf(second.caller.release(wanted, 'key'))).to.equal('released');
    });

    it(`does not give ${kind} back to a released key at a server that has started since (S4)`, async () => {
      const { caller } = startServer();
      await answerOf(caller.acquire(wanted, 'key', WAIT));
      const failOver = await stopReplication();
      await answerOf(caller.release(wanted, 'key'));
      failOver();
      expect(await answerOf(caller.acquire(wanted, 'key', WAIT))).to.equal('LEASE_LOST');
      const delayed = startServer().caller.acquire(wanted, 'key', { ...WAIT, withinMs: 2_000 });
      expect(await answerOf(delayed, 3_000)).to.equal('ASK_AGAIN');
    });
  }
});
