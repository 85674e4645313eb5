import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { addressOn, defaults, newLeaseDatabase, openIntentsOn } from '#support/postgres/postgres-stores.js';
import { useReplicatedPair } from '#support/postgres/replicated-pair.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { dryRun } from '../../../server/src/store/postgres/dry-run.js';
import type { PostgresIntents } from '../../../server/src/store/postgres/intents/postgres-intents.js';
import { describeIntentStore, type IntentsUnderTest, KEEP_MS } from '../contract/intent-store-contract.js';

describe('intents in a real PostgreSQL', () => {
  let database: TestDatabase;
  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
  });
  after(() => database.stop());

  const start = (): PostgresIntents => openIntentsOn(database, { keepMs: KEEP_MS });

  it('have a probe that works for a role that may not write PL/pgSQL', async () => {
    await database.client.query('revoke usage on language plpgsql from public');
    const store = start();
    try {
      await store.probe();
    } finally {
      await store.close();
      await database.client.query('grant usage on language plpgsql to public');
    }
  });

  it('identify their database with the ids that the role may read', async () => {
    const store = start();
    const functions = ['pg_control_system', 'pg_postmaster_start_time'];
    const idsWithout = async (...withheld: readonly string[]) => {
      await database.client.query(`revoke execute on function ${withheld} from public`);
      return await store
        .place()
        .finally(() => database.client.query(`grant execute on function ${withheld} to public`));
    };
    try {
      const { place, instance } = await store.place();
      expect(place).to.match(/^\d+\/\d+$/);
      expect(instance).to.match(/^oid \d+ of the PostgreSQL started at [\d-]+ [\d:]+\.\d{6} UTC$/);
      expect(await idsWithout('pg_control_system')).to.deep.equal({ place: undefined, instance });
      expect(await idsWithout('pg_postmaster_start_time')).to.deep.equal({ place, instance: undefined });
      expect(await idsWithout(...functions)).to.deep.equal({ place: undefined, instance: undefined });
    } finally {
      await store.close();
    }
  });

  it('have a probe that leaves no record, and fails if the table is locked or refuses rows', async () => {
    const store = start();
    const probe = () => store.probe().catch(({ message }: Error) => message);
    try {
      for (const [fault, repair, problem] of [
        ['begin; lock holdfast.intents in share mode', 'rollback', 'could not obtain lock'],
        [
          'alter table holdfast.intents add constraint no_rows check (false)',
          'alter table holdfast.intents drop constraint no_rows',
          'no_rows',
        ],
      ] as const) {
        expect(await probe()).to.equal(undefined);
        await database.client.query(fault);
        expect(await probe().finally(() => database.client.query(repair))).to.include(problem);
      }
      expect((await database.client.query('select from holdfast.intents')).rowCount).to.equal(0);
    } finally {
      await store.close();
    }
  });

  it('list the unfinished ones without reading the finished ones', async () => {
    const sql = async (text: string) => (await database.client.query(text)).rows;
    const fetched = async () =>
      Number(
        (
          await sql(`select idx_tup_fetch + seq_tup_read as count
      from pg_stat_xact_user_tables where relname = 'intents'`)
        )[0].count,
      );
    try {
      await sql(`begin;
        select holdfast.begin_intents(${KEEP_MS}, '{n}', array[k::text], '{f}', '{l}', '{1}', '{i}', '{c}', '{f}')
          from generate_series(1, 500) k;
        update holdfast.intents set finished_at = now(), outcome = '{"kind":"done"}' where key <> '99';
        analyze holdfast.intents`);
      const before = await fetched();
      expect(await sql(`select key from holdfast.list_intents(${KEEP_MS}, '', '', true, '', '', 50)`)).to.deep.equal([
        { key: '99' },
      ]);
      expect((await fetched()) - before).to.be.below(10);
    } finally {
      await sql('rollback');
    }
  });

  describeIntentStore('postgres', async (): Promise<IntentsUnderTest> => {
    const allowSweeps = () => database.client.query('grant execute on function holdfast.forget_intents to public');
    await database.client.query('revoke execute on function holdfast.forget_intents from public');
    let store = start();
    const restart = async (): Promise<void> => {
      await store.close();
      store = start();
    };
    const expired = `select from holdfast.intents where finished_at < now() - ${KEEP_MS} * interval '1 ms'`;
    return {
      get store() {
        return store;
      },
      passTime: async (ms) => {
        await database.client.query(`update holdfast.intents set finished_at = finished_at - ${ms} * interval '1 ms'`);
      },
      restart,
      swept: async () => {
        await allowSweeps();
        // The sweep runs shortly after the first request.
        await restart();
        await store.find({ namespace: 'default', key: 'any' });
        await eventually(PATIENCE_MS, 'a sweep', async () =>
          (await database.client.query(expired)).rowCount === 0 ? true : undefined,
        );
      },
      cleanUp: async () => {
        await store.close();
        await allowSweeps();
        await database.client.query('delete from holdfast.intents');
      },
    };
  });
});

const DAY_MS = 86_400_000;
const PAYMENT = { namespace: 'default', key: 'payment', leaseId: 'l', token: 1n, identity: '' };
const BEGINNING = { fingerprint: '', clientName: '', takeOver: false };

describe('the retention period in PostgreSQL', () => {
  const [SHORT, LONG] = [7 * DAY_MS, 90 * DAY_MS];
  /** The calls of released servers, each with what it answers while the record is kept. */
  const CALLS = {
    "state from holdfast.begin_intents($1, '{default}', '{payment}', '{f}', '{m}', '{2}', '{i}', '{c}', '{f}')":
      'finished',
    "recorded from holdfast.finish_intents($1, '{default}', '{payment}', '{m}', '{2}', '{i}', array[''])": false,
    "state from holdfast.settle_intent($1, 'default', 'payment', 'm', 2, '', '', '')": 'left',
    "state from holdfast.import_intents($1, '{default}', '{payment}', '{f}', '{0}', '{m}', '{2}', '{i}', '{c}', '{0}', '{x}')":
      'existing',
    "state from holdfast.find_intents($1, '{default}', '{payment}')": 'found',
    "state from holdfast.list_intents($1, '', '', false, '', '', 9)": 'found',
    'holdfast.forget_intents($1, 9)': 0,
  };
  let database: TestDatabase;
  const sql = (text: string) => database.client.query(text);
  const call = async (text: string, keepMs: number): Promise<unknown> =>
    (await database.client.query({ text: `select ${text}`, values: [keepMs], rowMode: 'array' })).rows[0]?.[0];
  const purge = (keepMs: number) => call('holdfast.forget_intents($1, 9)', keepMs);
  const pass = (time: string) => sql(`update holdfast.retentions set seen_at = seen_at - interval '${time}'`);

  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
  });
  beforeEach(() =>
    sql(`truncate holdfast.retentions, holdfast.intents;
      insert into holdfast.intents
        values ('default', 'payment', '', now(), 'l', 1, '', '', now() - interval '10 days', '{"kind":"done"}')`),
  );
  after(() => database.stop());

  it('is the longest that any call has brought (S7)', async () => {
    for (const first of Object.keys(CALLS)) {
      await sql('delete from holdfast.retentions');
      await call(first, LONG);
      for (const [text, kept] of Object.entries(CALLS))
        expect(await call(text, SHORT), `${text} after ${first}`).to.equal(kept);
      expect((await sql('select from holdfast.retentions')).rowCount).to.equal(2);
    }
  });

  it('falls once only a lower one has been in use for an hour, however long an outage has lasted', async () => {
    await purge(LONG);
    await pass('1 min');
    await purge(SHORT);
    await pass('3 days');
    expect(await purge(SHORT)).to.equal(0);
    await pass('55 min');
    expect(await purge(SHORT)).to.equal(0);
    await pass('6 min');
    expect(await purge(SHORT)).to.equal(1);
  });

  for (const isKeepDefault of [true, false]) {
    it(`is reported, and ${isKeepDefault ? 'kept by a server without' : 'lowered by a server with'} the flag`, async () => {
      await purge(LONG);
      await pass('3 days');
      const logged: number[] = [];
      const store = openIntentsOn(database, { keepMs: SHORT, isKeepDefault, onLongerKeep: (ms) => logged.push(ms) });
      await store.find(PAYMENT).finally(() => store.close());
      expect([store.keepMs, logged]).to.deep.equal([LONG, [LONG]]);
      await pass('61 min');
      expect(await purge(SHORT)).to.equal(isKeepDefault ? 0 : 1);
    });
  }

  it('deletes expired records if the clock was far ahead during the upgrade', async () => {
    await sql(`update holdfast.migrations set applied_at = now() + interval '1 year' where version = 24`);
    expect(await purge(SHORT)).to.equal(1);
  });

  it('deletes nothing in the background for a day after an upgrade (S7)', async () => {
    await sql(`update holdfast.migrations
      set applied_at = now() - case when version < 24 then interval '1 year' else interval '23 hours' end`);
    expect(await purge(SHORT)).to.equal(0);
    await sql(`update holdfast.migrations set applied_at = applied_at - interval '1 hour'`);
    expect(await purge(SHORT)).to.equal(1);
  });
});

describe('intents in a PostgreSQL with a standby', () => {
  const { pair, cleanups, sql, until, cutReplication } = useReplicatedPair();

  function open(ports: readonly number[], onSplit = (_cause: string): unknown => undefined): PostgresIntents {
    const hosts = ports.map((port) => ({ host: '127.0.0.1', port }));
    const store = openIntentsOn(pair.database, { address: { ...addressOn(pair.database), hosts }, onSplit });
    cleanups.push(() => store.close());
    return store;
  }

  it('can be read while the registration of a retention period waits for the standby', async () => {
    await cutReplication();
    const begin = "select holdfast.begin_intents(3600000, '{n}', '{k}', '{f}', '{l}', '{1}', '{i}', '{c}', '{f}')";
    void sql(pair.old, begin).catch(() => undefined);
    await until(pair.old, "select from pg_stat_activity where wait_event = 'SyncRep'");
    expect(await open([pair.old.port]).find(PAYMENT)).to.equal(undefined);
  });

  it('cause no warning of that standby if the default isolation is serializable', async () => {
    const { name, url } = pair.database;
    await sql(
      pair.old,
      `set synchronous_commit = remote_apply; alter database ${name} set default_transaction_isolation = serializable`,
    );
    const hosts = [pair.old, pair.standby].map(({ port }) => ({ host: '127.0.0.1', port }));
    const options = { ...defaults(url), address: { ...addressOn(pair.database), hosts } };
    expect(await dryRun(options, async (_, { unchecked }) => unchecked)).to.deep.equal([]);
  });

  it('can be read throughout a change of the primary', async () => {
    let hasChanged = false;
    const store = open([pair.old.port, pair.standby.port], () => (hasChanged = true));
    await store.find(PAYMENT);
    const read = async (): Promise<void> => {
      while (!hasChanged) await store.find(PAYMENT);
    };
    await Promise.all([read(), pair.standby.promote()]);
    expect(await store.find(PAYMENT)).to.equal(undefined);
  });

  it('are not read on an old primary while the new one has yet to answer (S7)', async () => {
    await pair.standby.promote();
    await open([pair.standby.port]).begin(PAYMENT, BEGINNING);
    const far = await TcpProxy.start(`127.0.0.1:${pair.standby.port}`);
    cleanups.push(() => far.stop());
    far.treat('down', { kind: 'hold' });
    // A round of host checks waits for 1 s.
    setTimeout(() => far.heal(), 2_000);
    const splits: string[] = [];
    const store = open([pair.old.port, Number(far.address.split(':')[1])], (cause) => splits.push(cause));
    expect(await store.find(PAYMENT)).to.include({ leaseId: 'l' });
    expect(splits.join()).to.include(`${pair.old.port} (superseded)`);
  });
});
