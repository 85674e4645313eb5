import { randomUUID } from 'node:crypto';
import { installGuard, installRecords } from '@holdfast/client/postgres';
import { expect } from 'chai';
import { PostgresServer, type TestDatabase } from '#support/postgres/postgres-server.js';
import { newLeaseDatabase } from '#support/postgres/postgres-stores.js';

const OTHERS = 10_000;
/** The names are long, so that a scan of an index shows in the pages even if it returns no row. */
const NAME = `lpad(n::text, 200, '0')`;
const LATER = `now() + interval '1 day'`;
const HASH = 'md5(n::text)::uuid';

/** The columns of each table that grows with the work, for the row `n` of another caller. */
const TABLES = {
  'holdfast.leases': `'default', ${NAME}, 1, ${LATER}, ${HASH}`,
  'holdfast.shares': `'default', ${NAME}, 1, ${HASH}, ${LATER}`,
  'holdfast.wants': `'default', ${NAME}, 'other', ${LATER}`,
  'holdfast.released_keys': `${HASH}, ${LATER}`,
  'holdfast.intents': `'default', case n % 2 when 0 then 'a' else 'z' end || ${NAME}, '', now(), '', 1, '', '', now(), '{}'`,
  'holdfast_once.intents': `'default', ${NAME}, '', now(), '', ${HASH}, 1, 'done', now(), ${LATER}`,
  'holdfast_guard.tokens': `'default', ${NAME}, 1`,
};

const pair = (value: string): string => `array[${value}, ${value}]`;

/** Returns the calls of one round. Many give a second name that they cannot serve, which runs the slow path. */
function callsOf(round: string): Record<string, string> {
  const [first, second] = [randomUUID(), randomUUID()].map((hash) => `'${hash}'::uuid`) as [string, string];
  const [spaces, texts, times] = ["'default'", "''", '60000'].map(pair);
  const names = (a: string, b: string): string => `${spaces}, array['${round} ${a}', '${round} ${b}']`;
  const token = (name: string): string =>
    pair(`(select token from holdfast.leases where (namespace, name) = ('default', '${round} ${name}'))`);
  const list = (hash: string): string => pair(`array[${hash}]::text`);
  const caller = `'server', 'infinity', 0, '0/0'`;
  const holder = `${texts}, ${texts}, ${texts}, ${times}, ${times}`;
  const grant = (hash: string): string => `${pair(hash)}, ${pair("'{}'")}, ${holder}, '{t, t}'`;
  const adoption = (a: string, b: string): string =>
    `'0/0', '{f, f}', '{1, 2}', '{1, 1}', ${names(a, b)}, ${list(first)}, ${token(a)}, ${pair(first)}, ${holder}`;
  const keys = `${spaces}, array['holdfast-job/${round}', '${round}']`;
  const listing = (filter: string): string => `list_intents(1e9, ${filter}, '', '', 5)`;
  const row = `{"namespace": "default", "key": "${round}", "attempt": "${randomUUID()}", "token": 1, "client": "",
    "fingerprint": "", "state": "done"}`;
  const server = {
    acquire: `acquire(${caller}, true, ${names('a', 'b')}, ${grant(first)})`,
    'acquire of a held name': `acquire(${caller}, true, ${names('a', 'c')}, ${grant(second)})`,
    extend: `extend(${names('a', 'none')}, ${pair(first)}, ${token('a')}, ${times})`,
    adopt_leases: `adopt_leases(${adoption('a', 'none')})`,
    hand_off: `hand_off(${caller}, ${names('a', 'none')}, ${pair(first)}, ${token('a')}, ${pair(second)}, ${holder})`,
    release: `release('server', ${names('a', 'none')}, ${list(second)}, ${token('a')}, '{t, f}')`,
    acquire_together: `acquire_together(${caller}, '{1}', '{2}', ${names('d', 'e')}, ${grant(first)})`,
    'acquire_together of a held name': `acquire_together(${caller}, '{1}', '{2}', ${names('a', 'd')}, ${grant(second)})`,
    acquire_shared: `acquire_shared(${caller}, '{1}', '{2}', ${names('f', 'g')}, ${grant(first)})`,
    'acquire_shared again': `acquire_shared(${caller}, '{1}', '{2}', ${names('f', 'g')}, ${grant(first)})`,
    'acquire_shared of a held name': `acquire_shared(${caller}, '{1}', '{2}', ${names('a', 'd')}, ${grant(second)})`,
    extend_shared: `extend_shared(${names('f', 'none')}, ${pair(first)}, ${token('f')}, ${times})`,
    adopt_shares: `adopt_shares(${adoption('f', 'none')})`,
    release_shared: `release_shared('server', ${names('f', 'none')}, ${list(first)}, ${token('f')}, '{f, f}')`,
    seal: `seal('default', '${round} g', (${token('g')})[1], 0)`,
    forget: `forget(${names('g', 'g')}, 'infinity')`,
    retired_keys: `retired_keys(array[${first}, ${second}])`,
    begin_intents: `begin_intents(1e9, ${keys}, ${texts}, ${texts}, '{1, 1}', ${texts}, ${texts}, '{f, f}')`,
    begin_kept_intents: `begin_kept_intents(1e9, ${keys}, ${texts}, ${texts}, '{1, 1}', ${texts}, ${texts}, '{f, f}',
      '{null, 60000}')`,
    find_intents: `find_intents(1e9, ${keys})`,
    'list of ticks': listing(`'default', 'holdfast-job/', false`),
    'list of ticks in all namespaces': listing(`'', 'holdfast-job/', false`),
    'list of unfinished records': listing(`'', '', true`),
    finish_intents: `finish_intents(1e9, ${keys}, ${texts}, '{1, 1}', ${texts}, ${pair("'{}'")})`,
    'a late record': `import_intents(1e9, '{default}', '{late ${round}}', '{f}', '{0}', '{l}', '{1}', '{i}', '{c}',
      array[extract(epoch from clock_timestamp()) * 1000 - 1e9 + 1], '{"{}"}'), pg_sleep(0.002)`,
    forget_intents: 'forget_intents(1e9, 10)',
  };
  const application = {
    claim: `claim('default', '${round}')`,
    begin: `begin('[${row}]', false)`,
    resume: `resume('${row}', true)`,
    find: `find('[${row}]')`,
    complete: `complete('${row}', '1 day')`,
    finish: `finish('${row}', '1 day')`,
    forget: `forget('${row}')`,
    purge: 'purge(10)',
  };
  return Object.fromEntries([
    ...Object.entries(server).map(([name, call]) => [name, `holdfast.${call}`]),
    ...Object.entries(application).map(([name, call]) => [`once ${name}`, `holdfast_once.${call}`]),
    ['guard', `holdfast_guard.pass('{${round}}', '{1}')`],
  ]);
}

describe("a call in PostgreSQL reads only its own rows, if the tables' statistics", () => {
  let server: PostgresServer;
  let database: TestDatabase;
  const sql = async (text: string) => (await database.client.query(text)).rows;
  const eachTable = async (statement: (table: string, columns: string) => string): Promise<void> => {
    for (const [table, columns] of Object.entries(TABLES)) await sql(statement(table, columns));
  };
  const fill = (count: number) =>
    eachTable((table, columns) => `insert into ${table} select ${columns} from generate_series(1, ${count}) n`);

  /** Makes every call, and returns those that have read more than a few rows or pages. */
  async function expensiveCalls(round: string): Promise<readonly string[]> {
    const READ = `select sum(pg_stat_get_xact_tuples_returned(oid))::int as rows,
      sum(pg_stat_get_xact_blocks_fetched(oid))::int as pages
      from pg_class where relnamespace::regnamespace::text like 'holdfast%'`;
    const expensive: string[] = [];
    await sql(`select holdfast.heartbeat('server', 'row', 0, 60000, '0/0', false, '', 0)`);
    for (const [name, call] of Object.entries(callsOf(round))) {
      await sql(`begin; set local holdfast.guard = 'on'`);
      const [[before], , [after]] = [await sql(READ), await sql(`select from ${call}`), await sql(READ)];
      await sql('commit');
      const [rows, pages] = [after.rows - before.rows, after.pages - before.pages];
      if (rows > 100 || pages > 250) expensive.push(`${name}: ${rows} rows, ${pages} pages`);
    }
    return expensive;
  }

  before(async () => {
    server = await PostgresServer.start({ settings: ['autovacuum=off'] });
  });
  beforeEach(async () => {
    database = await newLeaseDatabase(server);
    await installGuard(database.client);
    await installRecords(database.client);
  });
  afterEach(() => database.stop());
  after(() => server.stop());

  const HISTORIES: Record<string, () => Promise<unknown>> = {
    'were never gathered': async () => undefined,
    'say that they have no pages': () => sql('vacuum analyze'),
    'say that they have a few rows': () => fill(5).then(() => sql('vacuum analyze')),
    'say that their pages are empty': async () => {
      await fill(OTHERS);
      await sql('analyze');
      await eachTable((table) => `delete from ${table}`);
      await sql('vacuum (analyze, truncate false)');
    },
  };

  for (const [name, prepare] of Object.entries(HISTORIES)) {
    it(name, async () => {
      await prepare();
      // After five calls, a session may keep its plans.
      for (const round of 'abcdefg') await expensiveCalls(round);
      await eachTable((table) => `delete from ${table}`);
      await fill(OTHERS);
      expect(await expensiveCalls('kept'), 'with kept plans').to.deep.equal([]);
      await sql('discard plans');
      expect(await expensiveCalls('new'), 'with new plans').to.deep.equal([]);
    });
  }

  it('are current, and it looks up a lock as often for many readers as for one', async () => {
    const SCANS = `select pg_stat_get_xact_numscans('holdfast.leases_pkey'::regclass)::int as scans`;
    async function lookups(readers: number): Promise<Record<string, number>> {
      const each = (value: string): string => `array(select ${value} from generate_series(1, ${readers}) n)`;
      const hash = `md5('${readers} ' || n)::uuid`;
      const [ones, texts, times, hashes] = ['1', `''::text`, '6e4::float8', hash].map(each);
      const names = `${each(`'default'::text`)}, ${each(`'lock of ${readers}'::text`)}`;
      const holder = `${texts}, ${texts}, ${texts}, ${times}, ${times}`;
      const granted = await sql(`select token from holdfast.acquire_shared('server', 'infinity', 0, '0/0', ${each('n')},
        ${ones}, ${names}, ${hashes}, ${each(`'{}'::text`)}, ${holder}, ${each('false')}) order by entry`);
      const tokens = `'{${granted.map(({ token }) => token)}}'`;
      const lists = each(`array[${hash}]::text`);
      const calls = {
        renewed: `extend_shared(${names}, ${hashes}, ${tokens}, ${times})`,
        adopted: `adopt_shares('0/0', ${each('false')}, ${each('n')}, ${ones}, ${names}, ${lists}, ${tokens}, ${hashes}, ${holder})`,
      };
      const counts: Record<string, number> = {};
      for (const [outcome, call] of Object.entries(calls)) {
        await sql('begin');
        const [[before], rows, [after]] = [
          await sql(SCANS),
          await sql(`select * from holdfast.${call}`),
          await sql(SCANS),
        ];
        await sql('commit');
        expect(rows.map((row) => row.outcome)).to.deep.equal(Array(readers).fill(outcome));
        counts[outcome] = after.scans - before.scans;
      }
      return counts;
    }
    await sql(`select holdfast.heartbeat('server', 'row', 0, 60000, '0/0', false, '', 0)`);
    await fill(5).then(() => sql('analyze'));
    expect(await lookups(50)).to.deep.equal(await lookups(1));
  });
});
