import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { sharedPostgres, TestDatabase } from '#support/postgres/postgres-server.js';
import { addressOn, defaults, newLeaseDatabase, openStoreOn } from '#support/postgres/postgres-stores.js';
import { acquireEntry, adoptEntry, claims, grantee, hashOf, resource, TTL_MS } from '#support/stores/store-entries.js';
import { expectRising, StoreOperations, tokenOf } from '#support/stores/store-operations.js';
import type { Clock } from '../../../server/src/core/ports/index.js';
import { namesClockJump } from '../../../server/src/handlers/admin/doctor/past-outages.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import { diagnoseDatabase } from '../../../server/src/store/postgres/diagnosis.js';
import { CommitCounter } from '../../../server/src/store/postgres/failover/commit-counter.js';
import type { PostgresStore } from '../../../server/src/store/postgres/postgres-store.js';

/** The maximum TTL, which is also how long grants pause after possible data loss. */
const MAX_TTL_MS = 30_000;
/** A failover adds the time that servers may need to notice it. */
const DETECTION_MS = 3_000;
const DEADLINE_MS = 60_000;
const EXPIRIES = `select expires_at from holdfast.leases where name = 'a'
  union all select expires_at from holdfast.shares`;

describe('PostgreSQL data-loss detection', () => {
  let database: TestDatabase;
  const stores: PostgresStore[] = [];

  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
  });
  after(() => database.stop());

  afterEach(async () => {
    await Promise.all(stores.splice(0).map((store) => store.close()));
    await database.clear();
  });

  /** The store has one connection, because each new one sends a heartbeat. */
  async function open(changes: Parameters<typeof openStoreOn>[1] = {}): Promise<StoreOperations> {
    const store = await openStoreOn(database, { maxTtlMs: MAX_TTL_MS, clockMarginMs: 400, connections: 1, ...changes });
    stores.push(store);
    return new StoreOperations(() => store);
  }

  const passDetection = () =>
    database.client.query(`update holdfast.state set replaced_at = replaced_at - interval '${DETECTION_MS} ms'`);

  /** A process whose clocks can be set back, which looks like a database whose clock was set ahead. */
  function shiftedClocks() {
    const shift = { awakeMs: 0, sinceBootMs: 0 };
    const clock: Clock = { ...systemClock, nowMs: () => systemClock.nowMs() - shift.awakeMs };
    return { shift, clock, sinceBootMs: () => systemClock.nowMs() - shift.sinceBootMs };
  }

  /** Opens a store that sends no further heartbeat, and so does not notice a shift of its clocks. */
  async function openWithoutHeartbeats() {
    const { shift, clock, sinceBootMs } = shiftedClocks();
    const after = () => ({ cancel: () => undefined });
    return { shift, on: await open({ sinceBootMs, clock: { ...clock, after }, callDeadlineMs: DEADLINE_MS }) };
  }

  /** Expects a data-loss pause. Only that pause exceeds half the maximum TTL, which leaves slack for a slow machine. */
  function expectPause(answer: { readonly kind: string; readonly message?: string }): void {
    expect(answer.kind).to.equal('unavailable');
    const leftSeconds = Number(/nothing is granted for another (\d+) s$/.exec(answer.message ?? '')?.[1]);
    expect(leftSeconds * 1_000, answer.message).to.be.within(MAX_TTL_MS / 2, MAX_TTL_MS * 1.05 + DETECTION_MS);
  }

  it('pauses grants on all servers after a forward clock jump, and keeps existing leases (S1, S3)', async () => {
    const { shift, ...clocks } = shiftedClocks();
    const [here, there] = [await open(clocks), await open()];
    const token = await here.granted('a', grantee('h', { ttlMs: 10_000 }));
    await there.granted('b', grantee('g', { ttlMs: 10_000 }));
    shift.awakeMs = shift.sinceBootMs = 500;
    expectPause(await here.acquire('c', grantee('x')));
    expectPause(await there.acquire('c', grantee('x')));
    expectPause(await here.handOff('a', { secret: 'h', token }, grantee('x')));
    expect(await there.acquire('a', grantee('x'))).to.include({ kind: 'held' });
    expect(await here.extend('a', 'h', token)).to.equal('renewed');
    expect(await there.release('b', 'g')).to.equal('released');
  });

  it('names a clock jump and its size at the server that saw it, and only during its pause', async () => {
    const { shift, ...clocks } = shiftedClocks();
    const jumps: number[] = [];
    const events = { ...defaults(database.url).events, clockJumped: (byMs: number) => void jumps.push(byMs) };
    const here = await open({ ...clocks, events });
    shift.awakeMs = shift.sinceBootMs = 5_000;
    expectPause(await here.acquire('a', grantee('x')));
    const reason = () => stores[0]?.nodes.blockingReason() ?? '';
    expect(jumps).to.have.length(1);
    expect(jumps[0]).to.be.within(2_500, 5_000);
    expect(reason()).to.include(`jumped ahead by about ${Math.round(jumps[0] ?? 0)} ms, or a server's own machine was`);
    expect(namesClockJump(reason())).to.equal(true);

    await database.client.query(`update holdfast.state set resumes_at = now() - interval '1 s'`);
    await eventually(PATIENCE_MS, 'the end of the pause', () => reason() === '' || undefined);
    await database.client.query(`update holdfast.state set identity = 'another/00000001'`);
    expectPause(await here.acquire('a', grantee('x')));
    expect(reason()).to.include('database failover, restore or clock jump');
    expect(namesClockJump(reason())).to.equal(false);
  });

  it('is not triggered by a suspend of the local machine', async () => {
    const { shift, ...clocks } = shiftedClocks();
    const here = await open(clocks);
    shift.awakeMs = 5_000;
    await here.granted('a', grantee('h'));
  });

  it('pauses grants on all servers after a promotion or replacement', async () => {
    const here = await open();
    await here.granted('a', grantee('h', { ttlMs: 10_000 }));
    await database.client.query(`update holdfast.state set identity = 'another/00000001'`);
    expectPause(await here.acquire('b', grantee('x')));
    expect(await here.acquire('a', grantee('x'))).to.include({ kind: 'held' });
    expectPause(await (await open()).acquire('b', grantee('x')));
  });

  /** Lets all leases expire while a call waits for their table, as if the clock jumped during the call. */
  async function expireDuring<Answer>(call: () => Promise<Answer>): Promise<Answer> {
    await database.client.query('begin; lock table holdfast.leases in share mode');
    const answer = call();
    const waiting = `select from pg_locks where relation = 'holdfast.leases'::regclass and not granted`;
    await eventually(PATIENCE_MS, 'the call', async () => (await database.client.query(waiting)).rows[0]);
    await database.client.query(`update holdfast.shares set expires_at = clock_timestamp();
      update holdfast.leases set expires_at = clock_timestamp(); commit`);
    return answer;
  }

  it('does not end the pause by a time that no server has checked (S1)', async () => {
    await open();
    const results = await database.client.query(`update holdfast.state set resumes_at = clock_timestamp();
      select holdfast.hindrance('infinity', 0, '0/0') as ms`);
    expect(results[1].rows[0].ms).to.be.above(0);
  });

  it('does not forget a reader by a time that no server has checked (S1)', async () => {
    const { batch } = await open();
    const read = (who: string) => batch.acquire([{ ...acquireEntry('a', grantee(who)), claims: KINDS['a read lock'] }]);
    await read('first');
    tokenOf((await expireDuring(() => read('second')))[0]);
    await batch.release([{ resource: resource('a'), hashes: [hashOf('second')], mode: 'shared' }]);
    const [name, ...readers] = (await database.client.query(EXPIRIES)).rows;
    expect(readers).to.deep.equal([name]);
  });

  const KINDS = {
    'an exclusive lock': claims('a'),
    'a lock on two names': claims('a', 'b'),
    'a read lock': claims('a').map((claim) => ({ ...claim, mode: 'shared' as const })),
  };
  for (const [kind, wanted] of Object.entries(KINDS)) {
    it(`delivers no stored grant of ${kind} during a pause, but lets its holder resume (S1)`, async () => {
      const { batch } = await open();
      const acquire = async () => (await batch.acquire([{ ...acquireEntry('a', grantee('1')), claims: wanted }]))[0];
      const token = tokenOf(await acquire());
      const adopt = async (to: string, delivers: boolean) =>
        (await batch.adopt([{ ...adoptEntry('a', ['1'], token, grantee(to)), claims: wanted, delivers }]))[0]?.kind;
      expect(await adopt('1', true)).to.equal('adopted');
      await database.client.query(`update holdfast.state set identity = 'another/00000001'`);
      // No heartbeat has started the pause yet.
      expect(await adopt('2', true)).to.equal('unknown');
      expectPause(await acquire());
      await passDetection();
      expect([await adopt('1', true), await adopt('2', true)]).to.deep.equal(['lost', 'lost']);
      expect(await adopt('2', false)).to.equal('adopted');
    });

    it(`${kind} is not granted by a time that no server has checked (S1)`, async () => {
      const on = await open();
      await on.granted('a', grantee('h', { ttlMs: MAX_TTL_MS }));
      const acquire = async () => (await on.batch.acquire([{ ...acquireEntry('a', grantee('1')), claims: wanted }]))[0];
      expect(await expireDuring(acquire)).to.include({ kind: 'held' });
      expect(await acquire()).to.include({ kind: 'granted' });
    });

    /** Grants the lock, and returns a function that extends and then resumes it. */
    async function hold({ batch }: StoreOperations) {
      const token = tokenOf((await batch.acquire([{ ...acquireEntry('a', grantee('1')), claims: wanted }]))[0]);
      const shared = wanted[0]?.mode === 'shared' && { mode: 'shared' as const };
      const entry = { resource: resource('a'), hash: hashOf('1'), token, ttlMs: MAX_TTL_MS, ...shared };
      const resumed = grantee('1', { ttlMs: MAX_TTL_MS });
      return async () => [
        (await batch.extend([entry]))[0],
        (await batch.adopt([{ ...adoptEntry('a', ['1'], token, resumed), claims: wanted }]))[0]?.kind,
      ];
    }

    it(`${kind} is not extended or resumed while the old primary may be in use (S1)`, async () => {
      const here = await open();
      const keep = await hold(here);
      await database.client.query(`update holdfast.state set identity = 'another/00000001'`);
      await passDetection();
      expect(await keep(), 'before a heartbeat').to.deep.equal(['unknown', 'unknown']);
      expectPause(await here.acquire('c', grantee('x')));
      expect(await keep()).to.deep.equal(['unknown', 'unknown']);
      await passDetection();
      expect(await keep()).to.deep.equal(['renewed', 'adopted']);
    });

    it(`${kind} is extended at once after a failover that was declared lossless`, async () => {
      const keep = await hold(await open({ serverId: 'counting', commits: new CommitCounter('counting') }));
      await database.client.query(`update holdfast.state set identity = 'another/00000001'`);
      expect(await keep()).to.deep.equal(['renewed', 'adopted']);
    });

    for (const [title, lateMs] of [
      ['gets no more from a late call than from one in time (S1, S6)', 15_000],
      ['gets its whole TTL from a server that was just suspended (S3)', 0],
    ] as const) {
      it(`${kind} ${title}`, async () => {
        const { shift, on } = await openWithoutHeartbeats();
        const keep = await hold(on);
        Object.assign(shift, { awakeMs: 15_000, sinceBootMs: lateMs });
        const sentMs = Date.now() - lateMs;
        expect(await keep()).to.deep.equal(['renewed', 'adopted']);
        // A row lock that has just ended beside an older transaction leads to the slow path.
        const older = await database.server.client(database.name);
        await older.query('begin; select pg_current_xact_id()');
        await database.client.query('select from holdfast.leases for update');
        expect(await keep().finally(() => older.end())).to.deep.equal(['renewed', 'adopted']);
        for (const { expires_at } of (await database.client.query(EXPIRIES)).rows) {
          expect(expires_at - MAX_TTL_MS).to.be.within(sentMs, Date.now() - lateMs + 2 * DETECTION_MS);
        }
      });
    }

    // PostgreSQL does not promise to run the subquery of `inTime` before the function.
    for (const plan of ['custom', 'generic']) {
      it(`${kind} is lengthened only after the limit has been set, with a ${plan} plan (S1)`, async () => {
        const { client, name } = database;
        const { rows } = await client.query(`select pg_get_functiondef('holdfast.latest_start'::regproc) as text`);
        await client.query(`alter database ${name} set plan_cache_mode = force_${plan}_plan;
          create or replace function holdfast.latest_start() returns timestamptz language sql stable
            return to_timestamp(current_setting('holdfast.latest_start_ms')::float8 / 1000)`);
        try {
          const keep = await hold(await open());
          expect(await keep(), 'a call fails if it reads no limit').to.deep.equal(['renewed', 'adopted']);
        } finally {
          await client.query(`alter database ${name} reset plan_cache_mode; ${rows[0].text}`);
        }
      });
    }

    it(`${kind} is neither lengthened nor lost by a call after its deadline (S1, S6)`, async () => {
      const { shift, on } = await openWithoutHeartbeats();
      const keep = await hold(on);
      const expiries = async () => (await database.client.query(EXPIRIES)).rows;
      const before = await expiries();
      shift.sinceBootMs = 2 * DEADLINE_MS;
      expect(await keep()).to.deep.equal(['unknown', 'unknown']);
      expect(await expiries()).to.deep.equal(before);
      shift.sinceBootMs = 0;
      expect(await keep()).to.deep.equal(['renewed', 'adopted']);
    });

    it(`${kind} is only shortened to the TTL ceiling by forget, whatever the server's own limit (S1)`, async () => {
      await hold(await open());
      await open({ maxTtlMs: 1_000 });
      // The clock was set back by an hour.
      await database.age(-3_600_000);
      const forget = (always: boolean) => stores[1]?.nodes.forget(resource('a'), always);
      const message = 'a may be an active lease: it expires within 31 s';
      expect(await forget(false)).to.deep.equal({ kind: 'refused', message });
      for (const { expires_at } of (await database.client.query(EXPIRIES)).rows) {
        expect(expires_at - Date.now()).to.be.within(MAX_TTL_MS / 2, 31_000);
      }
      expect(await forget(true)).to.include({ kind: 'done' });
    });
  }

  it('does not confirm a repeated hand-off during a pause (S1)', async () => {
    const here = await open();
    const from = { secret: 'h', token: await here.granted('a', grantee('h')) };
    await here.handedOff('a', from, grantee('x'));
    await database.client.query(`update holdfast.state set identity = 'another/00000001'`);
    expectPause(await here.handOff('a', from, grantee('x')));
  });

  it('pauses grants on a stale copy, but not on the original', async () => {
    await (await open()).granted('a', grantee('h'));
    await Promise.all(stores.splice(0).map((store) => store.close()));
    await database.client.end();
    const { server, name } = database;
    const admin = await server.client();
    await admin.query(`create database ${name}_copy template ${name}`);
    await admin.end();
    await database.reconnect();
    const copy = new TestDatabase(server, `${name}_copy`, await server.client(`${name}_copy`), 'holdfast');
    const there = await openStoreOn(copy, { maxTtlMs: MAX_TTL_MS });
    expectPause(await new StoreOperations(() => there).acquire('b', grantee('x')));
    await there.close();
    await copy.stop();
    await (await open()).granted('b', grantee('x'));
  });

  it('pauses grants on a server that has seen a later WAL position', async () => {
    await open();
    const ask = async (call: string) => Object.values((await database.client.query(`select ${call}`)).rows[0])[0];
    expect(await ask(`holdfast.hindrance(1e300, 1, pg_current_wal_flush_lsn())`)).to.equal(0);
    expect(await ask(`holdfast.hindrance(1e300, 1, 'FFFF/0')`)).to.equal(null);
    expect(await ask(`left_ms from holdfast.heartbeat('other', null, 0, 1, 'FFFF/0', false, '', 0)`)).to.be.within(
      MAX_TTL_MS + DETECTION_MS,
      MAX_TTL_MS * 1.1 + DETECTION_MS,
    );
  });

  it('pauses for the longest TTL of any server', async () => {
    const here = await open({ maxTtlMs: TTL_MS });
    await open({ maxTtlMs: MAX_TTL_MS });
    await database.client.query(`update holdfast.state set identity = 'another/00000001'`);
    expectPause(await here.acquire('b', grantee('x')));
  });

  it('warns while tokens are ahead of the clock, also after their rows were purged', async () => {
    const findings = async () =>
      JSON.stringify(await diagnoseDatabase({ ...defaults(database.url), address: addressOn(database) }));
    await (await open()).granted('a', grantee('1'));
    expect(await findings()).not.to.include('ahead of the clock');
    for (const change of [
      'update holdfast.leases set token = token + 3600e6',
      'insert into holdfast.floors select namespace, token from holdfast.leases; delete from holdfast.leases',
    ]) {
      await database.client.query(change);
      expect(await findings()).to.match(/tokens are 3[56]\d\d s ahead of the clock/);
    }
  });

  it('is not triggered by the cleanup of an idle row, and tokens keep increasing (S2)', async () => {
    const here = await open();
    const first = await here.granted('a', grantee('1'));
    await here.granted('b', grantee('2'));
    await here.release('a', '1');
    // Simulate a clock that ran years ahead and was then corrected.
    const far = first * 2n;
    await database.client.query(
      `update holdfast.leases set token = ${far}, granted_at = now() - interval '1 h' where name = 'a'`,
    );
    const purge = `select * from holdfast.purge('', '', 10)`;
    expect((await database.client.query(purge)).rows).to.deep.equal([{ namespace: 'default', name: 'b', purged: '1' }]);
    const { rows } = await database.client.query('select name from holdfast.leases');
    expect(rows).to.deep.equal([{ name: 'b' }]);
    expectRising([far, await here.granted('a', grantee('3'))]);
  });
});
