import { expect } from 'chai';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { newLeaseDatabase } from '#support/postgres/postgres-stores.js';
import { NEEDS_STANDBY } from '../../../server/src/store/postgres/failover/commit-counter.js';

const CEILING_MS = 600_000;

/** The rules of the schema, with a promotion that is simulated by recording an earlier timeline. */
describe('the pause after a PostgreSQL promotion', () => {
  let database: TestDatabase;
  let current: string;
  let old: string;

  const sql = async (text: string, ...values: readonly unknown[]) =>
    (await database.client.query(text, [...values])).rows;
  const heartbeat = (server: string, known: string, stepped = false) =>
    sql(`select holdfast.heartbeat($1, 'row', 0, ${CEILING_MS}, '0/0', $2, $3, 0)`, server, stepped, known);
  const count = (acknowledged: number, next: number) =>
    sql(`select holdfast.count_commit('a', 1, $1, $2)`, acknowledged, next);
  const leftMs = async (): Promise<number> => (await sql(`select holdfast.hindrance(1e300, 1, '0/0') as ms`))[0].ms;
  const isWhole = async (): Promise<boolean> => (await leftMs()) > CEILING_MS / 2;
  const passThreeSeconds = () => sql(`update holdfast.promotion set noticed_at = noticed_at - interval '3 s'`);

  /** Counts as 0, however much later than the caller the function reads the clock. */
  const NOT_AHEAD = -60_000;

  async function confirm(server: string, { left = old, aheadMs = NOT_AHEAD, objects = false, commits = 0 } = {}) {
    const oldClock = 'extract(epoch from clock_timestamp()) * 1000 - $4';
    const call = `select missed from holdfast.confirm_promotion($1, $2, $3, ${oldClock}, $5, '{1}', $6)`;
    return (await sql(call, server, current, left, aheadMs, objects, [commits]))[0]?.missed;
  }

  /** Lets both servers arrive from a primary with that identity. */
  async function promote(from = old): Promise<void> {
    await sql('update holdfast.state set identity = $1', from);
    for (const server of ['a', 'b']) await heartbeat(server, from);
    await passThreeSeconds();
  }

  async function confirmAll(left = old): Promise<void> {
    for (const server of ['a', 'b']) await confirm(server, { left });
  }

  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
    current = (await sql('select holdfast.identity()'))[0].identity;
    old = current.replace('/00000001/', '/00000000/');
  });
  after(() => database.stop());
  beforeEach(async () => {
    await database.clear();
    await sql('truncate holdfast.servers, holdfast.commits, holdfast.promotion, holdfast.token_bound');
    for (const server of ['a', 'b']) await heartbeat(server, '');
  });

  it('ends when every server has confirmed, also one that has joined since (S1)', async () => {
    await promote();
    await heartbeat('new', '');
    await confirmAll();
    expect(await isWhole()).to.equal(true);
    await confirm('new', { left: '' });
    expect(await isWhole()).to.equal(false);
    await heartbeat('a', old);
    expect(await isWhole(), 'after a delayed heartbeat').to.equal(false);
  });

  it('is one whole pause after the clock was set back by a day', async () => {
    await sql(`insert into holdfast.leases (namespace, name, expires_at) values ('', 'a', now() + interval '1 day')`);
    for (const correct of [() => heartbeat('a', current), () => sql(`select holdfast.lower_ceiling('1 s')`)]) {
      await sql(`update holdfast.state set resumes_at = now() + interval '1 day'`);
      await correct();
      expect(await leftMs()).to.be.within(CEILING_MS - 30_000, CEILING_MS + 3_000);
    }
  });

  it('lasts for the 3 s in which servers may use the old primary (S1)', async () => {
    await promote();
    await sql(`update holdfast.promotion set noticed_at = clock_timestamp() + interval '1 min'`);
    await confirmAll();
    expect(await isWhole()).to.equal(true);
  });

  it('stays whole if a server stops before it has confirmed (S1)', async () => {
    await promote();
    await sql(`delete from holdfast.servers where id = 'b'`);
    await confirm('a');
    expect(await isWhole()).to.equal(true);
  });

  it('stays whole if a server unregisters before any heartbeat has found the promotion (S1)', async () => {
    await sql('update holdfast.state set identity = $1', old);
    await sql(
      `begin; set local session_replication_role = replica; delete from holdfast.servers where id = 'b'; commit`,
    );
    await heartbeat('a', old);
    await passThreeSeconds();
    await confirm('a');
    expect(await isWhole()).to.equal(true);
  });

  it('stays whole if a commit is missing, whatever the new primary has committed since (S1)', async () => {
    await count(0, 1);
    await promote();
    await count(2, 3);
    expect(await confirm('a', { commits: 3 })).to.equal(true);
    await confirmAll();
    expect(await isWhole()).to.equal(true);
  });

  it('does not miss a commit that was never acknowledged', async () => {
    await count(0, 1);
    await count(1, 3);
    await count(1, 2);
    await promote();
    expect(await confirm('a', { commits: 3 })).to.equal(false);
  });

  it('stays whole after anything but a plain promotion (S1)', async () => {
    const causes: Readonly<Record<string, () => Promise<unknown>>> = {
      objection: () => confirm('a', { objects: true }),
      'clock jump': () => heartbeat('a', current, true),
      'lost registration': () => heartbeat('c', old).then(() => confirm('c')),
      'server from another primary': () => heartbeat('a', current.replace('/00000001/', '/00000007/')),
      restore: () =>
        sql('select holdfast.accept_restore()').then(() => confirmAll().then(() => heartbeat('a', current))),
    };
    for (const [name, cause] of Object.entries(causes)) {
      await sql(`update holdfast.state set resumes_at = '-infinity'; delete from holdfast.servers where id = 'c'`);
      await promote();
      await cause();
      await confirmAll();
      expect(await isWhole(), name).to.equal(true);
    }
  });

  it('stays whole for another cluster, other tables, an earlier timeline, or without the WAL functions (S1)', async () => {
    for (const from of [`1${old}`, `${old}0`, current.replace('/00000001/', '/00000002/')]) {
      await sql(`update holdfast.state set resumes_at = '-infinity'`);
      await promote(from);
      await confirmAll(from);
      expect(await isWhole(), from).to.equal(true);
    }
    expect(await sql(`select holdfast.is_promotion('-/1/5/6', '-/2/5/6')`)).to.deep.equal([{ is_promotion: false }]);
  });

  it('stays whole if it was running before the promotion (S1)', async () => {
    await heartbeat('a', current, true);
    await promote();
    await confirmAll();
    expect(await isWhole()).to.equal(true);
  });

  it('stays whole if no server has read the clock of the old primary (S3)', async () => {
    await promote();
    await confirmAll('');
    expect(await isWhole()).to.equal(true);
  });

  it('lengthens the leases by as much as the clock may be ahead, once, and revives none (S3, S4)', async () => {
    const AHEAD_MS = 100_000;
    await sql(`insert into holdfast.leases (namespace, name, expires_at)
        values ('', 'expired', now() - interval '1 ms'), ('', 'held', now() + interval '1 min');
      insert into holdfast.shares (namespace, name, token, hash, expires_at)
        select namespace, name, 1, gen_random_uuid(), expires_at from holdfast.leases`);
    const expiries = async (): Promise<readonly number[]> => {
      const rows = await sql(`select name, expires_at from holdfast.leases
        union all select name, expires_at from holdfast.shares order by 1`);
      return rows.map((row) => row.expires_at.getTime());
    };
    const before = await expiries();
    await promote();
    await confirm('a', { aheadMs: AHEAD_MS });
    await confirm('b');
    await confirmAll();
    const added = (await expiries()).map((ms, at) => Math.round((ms - (before[at] ?? 0)) / AHEAD_MS));
    expect(added).to.deep.equal([0, 0, 1, 1]);
    expect(await leftMs(), 'the pause that covers the expired lease').to.be.within(AHEAD_MS / 2, AHEAD_MS * 1.5);
  });

  describe('after a commit with a lower bound on the clock', () => {
    const countAt = (aheadMs: number, { identity = current, isSetBack = false } = {}) => {
      const earliest = 'extract(epoch from clock_timestamp()) * 1000 + $2';
      return sql(`select holdfast.count_commit_at('a', 1, 0, 1, $1, ${earliest}, $3)`, identity, aheadMs, isSetBack);
    };
    const age = (ms: number) => sql(`update holdfast.commits set set_back_at = set_back_at - $1 * interval '1 ms'`, ms);

    async function staysWhole(): Promise<boolean> {
      await sql(`update holdfast.state set resumes_at = '-infinity'`);
      await promote();
      await confirmAll();
      return await isWhole();
    }

    it('stays whole for one TTL ceiling after the clock was set back, by the clock as it was (S1)', async () => {
      await countAt(CEILING_MS);
      await countAt(-1);
      await age(1.5 * CEILING_MS);
      expect(await staysWhole()).to.equal(true);
      await age(0.5 * CEILING_MS + 1);
      expect(await staysWhole()).to.equal(false);
    });

    it('stays whole if only a heartbeat has found the clock set back (S1)', async () => {
      await countAt(-1, { isSetBack: true });
      expect(await staysWhole()).to.equal(true);
    });

    it('ends early if the bound held, or was that of another primary', async () => {
      await countAt(-1);
      await countAt(CEILING_MS, { identity: old });
      expect(await staysWhole()).to.equal(false);
    });
  });

  describe('with --postgres-trusted-failover', () => {
    const NOW_MS = 'extract(epoch from clock_timestamp()) * 1000';
    const beat = (server: string, known: string) =>
      sql(`select holdfast.trusting_heartbeat($1, 'row', 0, ${CEILING_MS}, '0/0', false, $2, 0)`, server, known);
    const passFiveSeconds = () => sql(`update holdfast.promotion set noticed_at = noticed_at - interval '5 s'`);

    /** Confirms for a server that reached the new primary 5 s ago, whose clock is behind the old one by `behindMs`. */
    async function trust(server: string, { left = old, aheadMs = NOT_AHEAD, behindMs = 0, commits = 0 } = {}) {
      const call = `holdfast.trusting_confirmation($1, $2, $3, ${NOW_MS} - $4, false, '{1}', $5, ${NOW_MS} - 5000 + $6)`;
      return (await sql(`select missed from ${call}`, server, current, left, aheadMs, [commits], behindMs))[0]?.missed;
    }

    /** Lets only one server arrive from the old primary. */
    async function survive(server: string): Promise<void> {
      await sql('update holdfast.state set identity = $1', old);
      await beat(server, old);
    }

    beforeEach(async () => {
      for (const server of ['a', 'b']) await beat(server, '');
    });

    it('ends without a silent server after 5 s, and not before (S1)', async () => {
      await survive('a');
      await sql(`update holdfast.promotion set noticed_at = clock_timestamp() - interval '3 s'`);
      await trust('a');
      expect(await isWhole()).to.equal(true);
      await passFiveSeconds();
      await trust('a');
      expect(await leftMs()).to.equal(0);
    });

    it('stays whole if a server lacks the option, also one that has joined or left since (S1)', async () => {
      const strict = () => heartbeat('strict', '');
      const unregister = () => sql(`delete from holdfast.servers where id = 'strict'`);
      const arrive = () => survive('a');
      for (const steps of [
        [strict, arrive],
        [arrive, strict],
        [strict, arrive, unregister],
      ]) {
        await sql(`update holdfast.state set resumes_at = '-infinity'`);
        for (const step of steps) await step();
        await passFiveSeconds();
        await trust('a');
        expect(await isWhole(), steps.map(({ name }) => name).join()).to.equal(true);
        await unregister();
      }
    });

    it('stays whole if no server of the old primary survives (S1)', async () => {
      await sql('update holdfast.state set identity = $1', old);
      await beat('new', '');
      await passFiveSeconds();
      await trust('new', { left: '' });
      expect(await isWhole()).to.equal(true);
      expect(await sql('select ended from holdfast.promotion')).to.deep.equal([{ ended: false }]);
    });

    it('stays whole if one survivor misses a commit and another does not (S1)', async () => {
      await survive('a');
      await beat('b', old);
      expect(await trust('b', { commits: 1 })).to.equal(true);
      await passFiveSeconds();
      await trust('a');
      expect(await isWhole()).to.equal(true);
    });

    it('lasts until the new clock has passed the old one, even beyond the whole pause (S2)', async () => {
      for (const [behindMs, commits] of [
        [100_000, 0],
        [2 * CEILING_MS, 0],
        [2 * CEILING_MS, 1],
      ] as const) {
        await sql(`update holdfast.state set resumes_at = '-infinity'; truncate holdfast.token_bound`);
        await survive('a');
        await passFiveSeconds();
        await trust('a', { behindMs, commits });
        await heartbeat('a', current);
        await sql(`select holdfast.lower_ceiling('1 s')`);
        expect(await leftMs()).to.be.within(behindMs - 30_000, behindMs);
      }
    });

    it('lengthens the leases of silent servers by as much as the clock may be ahead (S3)', async () => {
      await sql(
        `insert into holdfast.leases (namespace, name, expires_at) values ('', 'held', now() + interval '1 min')`,
      );
      await survive('a');
      await passFiveSeconds();
      await trust('a', { aheadMs: 100_000 });
      expect(await sql(`select from holdfast.leases where expires_at > now() + interval '2 min'`)).to.have.length(1);
      expect(await leftMs()).to.be.within(70_000, 130_000);
    });

    it('starts again for a silent server that returns only if it misses a commit (S1)', async () => {
      await survive('b');
      await passFiveSeconds();
      await trust('b');
      await beat('a', old);
      expect(await trust('a')).to.equal(false);
      expect(await leftMs()).to.equal(0);
      expect(await trust('a', { commits: 1 })).to.equal(true);
      expect(await isWhole()).to.equal(true);
    });

    it('starts again for a server that returns from another cluster, or brings a second promotion (S1)', async () => {
      const returns = [() => beat('b', `1${old}`), () => survive('b')];
      for (const comeBack of returns) {
        await sql(`update holdfast.state set resumes_at = '-infinity'`);
        await survive('a');
        await passFiveSeconds();
        await trust('a');
        await comeBack();
        expect(await isWhole()).to.equal(true);
      }
    });
  });

  it('is decided by counters that cover every function with a synchronous commit', async () => {
    const functions = await sql(`select proname, prosrc like '%''synchronous_commit'', ''on''%' as is_synchronous
      from pg_proc where pronamespace = 'holdfast'::regnamespace and proname not in ('count_commit', 'confirm_promotion')`);
    expect(functions).to.have.length.above(20);
    for (const { proname, is_synchronous } of functions) {
      expect(NEEDS_STANDBY.test(`select * from holdfast.${proname}($1)`), proname).to.equal(is_synchronous);
    }
  });
});
