import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { FinalError } from '@holdfast/client';
import { postgresOnce } from '@holdfast/client/postgres';
import { expect } from 'chai';
import pg from 'pg';
import { awaitAll, eventually, PATIENCE_MS } from '#support/deadline.js';
import { type PgBouncer, startPgBouncer } from '#support/postgres/pgbouncer.js';
import { endPool, PostgresServer, type TestDatabase } from '#support/postgres/postgres-server.js';
import { pathWith, SQLALCHEMY_PATHS } from '#support/sdks/clients.js';
import { BUILD_LIMIT_MS } from '#support/sdks/java.js';
import { Fingerprint } from '../../../client/src/once/fingerprint.js';
import { COMPLETION_MISSING } from '../../../client/src/once/intent.js';
import { isSampled } from '../../../client/src/once/key.js';
import {
  Caller,
  callerCommand,
  createTables,
  type Outcome,
  once,
  STACKS,
  type Stack,
  type Step,
  sequencerOf,
} from './once-callers.js';

const PAID = { result: 'paid', replayed: false };
const REPLAYED = { result: 'paid', replayed: true };
/** The barrier's error, or that of a JPA transaction that is marked for a rollback. */
const BARRED = /the work of once has not finished|UnexpectedRollback/;
const REPEATABLE_READ: Step = ['sql', 'set transaction isolation level repeatable read'];
const SESSIONS: readonly Stack[] = ['SqlAlchemy', 'AsyncSqlAlchemy'];

let database: TestDatabase;
let pool: pg.Pool;

/** One driver or framework with a new key. */
class Trial {
  readonly key: string;
  readonly pay: Step;

  constructor(
    readonly caller: Caller,
    readonly stack: Stack,
  ) {
    this.key = `${stack}/${randomUUID()}`;
    this.pay = ['pay', this.key];
  }

  run(...steps: readonly Step[]): Promise<Outcome> {
    return this.caller.run(this.stack, steps);
  }

  runToPause(...steps: readonly Step[]): Promise<() => Promise<Outcome>> {
    return this.caller.runToPause(this.stack, steps);
  }

  async commits(steps: readonly Step[], ...answers: Outcome['answers']): Promise<void> {
    expect(await this.run(...steps)).to.deep.equal({ answers, caught: [] });
  }

  async fails(error: RegExp, ...steps: readonly Step[]): Promise<void> {
    expect((await this.run(...steps)).error).to.match(error);
  }

  async has(payments: number, records = payments, key = this.key): Promise<void> {
    const count = (table: string): string => `(select count(*)::int from ${table} where key = $1)`;
    const text = `select ${count('payments')} as payments, ${count('holdfast_once.intents')} as records`;
    expect((await pool.query(text, [key])).rows).to.deep.equal([{ payments, records }]);
  }

  /** Checks that nothing is committed, and that a retry then pays. */
  async paysAtTheRetry(): Promise<void> {
    await this.has(0);
    await this.commits([once(this.key)], PAID);
    await this.has(1);
  }

  /** Starts a duplicate, and resolves when that has looked the key up. */
  async startWaiter(): Promise<{ readonly outcome: Promise<Outcome> }> {
    const name = randomUUID();
    const outcome = this.run(['sql', `set local application_name = '${name}'`], once(this.key, { wait: 60 }));
    await backend(name, "query like '%holdfast_once.claim%' and state = 'idle in transaction'");
    return { outcome };
  }

  /** Begins an attempt as TypeScript's `client.once` does. Only a transactional attempt has a `keep`. */
  async begin(keep?: string): Promise<string> {
    const fingerprint = new Fingerprint({ order: 42 }).text;
    const row = { namespace: 'default', key: this.key, fingerprint, client: '', attempt: randomUUID(), token: 7, keep };
    await pool.query('select holdfast_once.begin($1, false)', [JSON.stringify([row])]);
    return JSON.stringify(row);
  }

  async update(change: string): Promise<void> {
    await pool.query(`update holdfast_once.intents set ${change} where key = $1`, [this.key]);
  }
}

function backend(name: string, condition: string): Promise<number> {
  const text = `select pid from pg_stat_activity where application_name = $1 and ${condition}`;
  return eventually(PATIENCE_MS, condition, async () => (await pool.query(text, [name])).rows[0]?.pid);
}

function assertLimits(statement: string, pause: string): Step {
  const limits = "current_setting('statement_timeout'), current_setting('idle_in_transaction_session_timeout')";
  return ['sql', `do $$ begin assert (${limits}) = ('${statement}', '${pause}'); end $$`];
}

const SCENARIOS: Readonly<Record<string, (trial: Trial) => Promise<void>>> = {
  async 'pays once, replays the result, and refuses another fingerprint'(t) {
    const result = { text: "\0 😀 %s :name $1 ? {fn} ' \\", list: [1, null, true] };
    await t.commits([once(t.key, { result })], { result, replayed: false });
    await t.commits([once(t.key), once(t.key)], { result, replayed: true }, { result, replayed: true });
    await t.fails(/KeyReused.*key reused/, once(t.key, { fingerprint: { order: 43 } }));
    await t.has(1);
  },

  async 'refuses autocommit before the work'(t) {
    expect((await t.caller.run(t.stack, [once(t.key)], true)).error).to.match(/no transaction/);
    await t.paysAtTheRetry();
  },

  async 'refuses bad arguments before the work'(t) {
    const calls = [{ key: '' }, { namespace: '' }, { namespace: 'a\nb' }, { wait: -1 }, { keep: 59 }];
    const steps = calls.map((call): Step => ['attempt', [once(t.key, call)]]);
    const { caught } = await t.run(...steps);
    expect(caught.map((error) => /invalid (\w+)/.exec(error)?.[1])).to.deep.equal(calls.flatMap(Object.keys));
    await t.has(0);
  },

  async 'says what to run if the schema is missing'(t) {
    const hide: Step = ['sql', 'alter schema holdfast_once rename to hidden'];
    await t.fails(/records schema missing.*records-schema\.sql/, hide, once(t.key));
    await t.has(0);
  },

  async 'rolls back with the caller'(t) {
    await t.fails(/the work failed/, once(t.key), ['attempt', [['rollback']]], ['fail']);
    await t.paysAtTheRetry();
  },

  async 'commits nothing if the work fails, also if the caller catches that'(t) {
    await t.fails(/the work failed|has not finished|UnexpectedRollback/, once(t.key, { work: [t.pay, ['fail']] }));
    await t.fails(BARRED, ['attempt', [once(t.key, { work: [t.pay, ['fail']] })]]);
    await t.fails(BARRED, ['attempt', [once(t.key, { work: [t.pay, ['cancel']] })]]);
    await t.fails(BARRED, ['attempt', [once(t.key, { work: [t.pay, ['fail']] })]], once(t.key));
    await t.paysAtTheRetry();
  },

  async 'commits nothing if the work commits'(t) {
    await t.fails(BARRED, once(t.key, { work: [t.pay, ['commit']] }));
    await t.run(['attempt', [once(t.key, { work: [t.pay, ['attempt', [['commit']]]] })]]);
    await t.paysAtTheRetry();
  },

  async 'commits nothing if the work rolls back and writes again'(t) {
    await t.fails(/transaction ended/, once(t.key, { work: [t.pay, ['rollback']] }));
    // asyncpg is in autocommit after a rollback.
    if (t.stack !== 'Asyncpg') {
      await t.run(['attempt', [once(t.key, { work: [['rollback'], t.pay] })]]);
      await t.fails(BARRED, ['attempt', [once(t.key, { work: [['rollback'], t.pay, ['fail']] })]]);
    }
    // The guard marks the new transaction as `once` does.
    const fence: Step = ['fence', sequencerOf(t.key, 1), t.key];
    if (t.stack !== 'Asyncpg') await t.run(['attempt', [once(t.key, { work: [t.pay, ['rollback'], fence] })]]);
    if (SESSIONS.includes(t.stack)) await t.fails(BARRED, once(t.key, { work: [['rollback'], t.pay, ['commit']] }));
    await t.paysAtTheRetry();
  },

  async 'commits nothing if the work rolls back to an earlier savepoint'(t) {
    const before: Step[] = [
      ['fence', sequencerOf(t.key, 1), t.key],
      ['sql', 'savepoint early'],
    ];
    const { caught } = await t.run(...before, ['attempt', [once(t.key, { work: [['sql', 'rollback to early']] })]]);
    expect(caught.join()).to.match(/transaction ended/);
    await t.paysAtTheRetry();
  },

  async 'lets the caller carry on after a rollback to a savepoint'(t) {
    const failure: Step = ['attempt', [['savepoint', [once(t.key, { work: [t.pay, ['fail']] })]]]];
    const { answers, error } = await t.run(failure, once(t.key));
    // JPA would still have the first payment, and write it later.
    if (t.stack.startsWith('SpringJpa')) {
      expect(error).to.match(BARRED);
      return t.paysAtTheRetry();
    }
    expect({ answers, error }).to.deep.equal({ answers: [PAID], error: undefined });
    await t.has(1);
  },

  async 'lets the work use savepoints'(t) {
    const work: Step[] = [
      ['attempt', [['savepoint', [['sql', 'select 1 / 0']]]]],
      ['savepoint', [t.pay]],
    ];
    expect(await t.run(once(t.key, { work }))).to.deep.include({ answers: [PAID] });
    await t.has(1);
  },

  async 'keeps payment and record together if an SQL error is swallowed'(t) {
    const swallow: Step = ['attempt', [['sql', 'select 1 / 0']]];
    // This driver undoes only the failed statement.
    if (t.stack === 'JdbcAutosave') {
      await t.run(once(t.key, { work: [t.pay, swallow] }), swallow);
      return t.has(1);
    }
    await t.fails(/aborted/, once(t.key, { work: [t.pay, swallow] }));
    const { error } = await t.run(once(t.key), swallow);
    if (t.stack.startsWith('Spring')) expect(error).to.match(/transaction not committed/);
    if (t.stack.includes('SqlAlchemy')) expect(error).to.match(/aborted/);
    await t.paysAtTheRetry();
  },

  async "sends an ORM's pending changes before the record"(t) {
    await t.commits([once(t.key), ['clear']], PAID);
    await t.has(1);
  },

  async 'commits nothing with a result that it cannot record'(t) {
    for (const call of [{ isInvalid: true }, { result: 'é'.repeat(32_768) }]) {
      expect((await t.run(['attempt', [once(t.key, call)]])).caught.join()).to.match(/invalid result/);
    }
    if (STACKS.python.some((stack) => stack === t.stack))
      await t.fails(/TypeError: FinalError not recorded/, once(t.key, { work: [t.pay, ['refuse']] }));
    if (STACKS.go.some((stack) => stack === t.stack))
      await t.fails(/^call refused: FinalError not recorded/, once(t.key, { work: [t.pay, ['refuse']] }));
    await t.has(0);
    const result = 'é'.repeat(32_767);
    await t.commits([once(t.key, { result })], { result, replayed: false });
  },

  async 'makes a duplicate wait, and replays to it'(t) {
    const resume = await t.runToPause(once(t.key, { work: [t.pay, ['pause']] }));
    await t.fails(/InProgress.*in progress/, once(t.key, { wait: 0.05 }));
    const { outcome } = await t.startWaiter();
    expect(await resume()).to.deep.equal({ answers: [PAID], caught: [] });
    expect(await outcome).to.deep.equal({ answers: [REPLAYED], caught: [] });
    await t.has(1);
  },

  async 'lets a waiting duplicate pay if its predecessor rolls back'(t) {
    const resume = await t.runToPause(once(t.key), ['pause'], ['rollback']);
    const { outcome } = await t.startWaiter();
    await resume();
    expect(await outcome).to.deep.equal({ answers: [PAID], caught: [] });
    await t.has(1);
  },

  async 'replays without blocking, and without setting limits'(t) {
    await t.commits([once(t.key)], PAID);
    const resume = await t.runToPause(once(t.key), assertLimits('0', '0'), ['pause']);
    await t.commits([once(t.key, { wait: 0 })], REPLAYED);
    expect(await resume()).to.deep.equal({ answers: [REPLAYED], caught: [] });
  },

  async 'pays once above read committed'(t) {
    for (const level of ['repeatable read', 'serializable']) {
      const [key, isolate]: [string, Step] = [`${t.key}/${level}`, ['sql', `set transaction isolation level ${level}`]];
      const stale = await t.runToPause(isolate, ['sql', 'select 1'], ['pause'], ['attempt', [once(key)]]);
      const first = await t.runToPause(REPEATABLE_READ, once(key), ['pause']);
      await t.fails(/InProgress/, isolate, once(key, { wait: 3_600 }));
      expect(await first()).to.deep.equal({ answers: [PAID], caught: [] });
      expect((await stale()).caught.join()).to.match(/could not serialize/);
      await t.commits([isolate, once(key)], REPLAYED);
      await t.has(1, 1, key);
    }
  },

  async 'nests calls for different keys, but not for the same one'(t) {
    const { caught } = await t.run(['attempt', [once(t.key, { work: [t.pay, once(t.key)] })]]);
    expect(caught.join()).to.match(/InProgress/);
    const unfinished: Step = ['attempt', [once(`${t.key}/fee`, { work: [t.pay, ['fail']] })]];
    await t.fails(BARRED, once(t.key, { work: [unfinished] }));
    // The inner call gets the number of the barrier that the rollback has removed.
    if (t.stack !== 'Asyncpg') await t.run(['attempt', [once(t.key, { work: [['rollback'], unfinished] })]]);
    await t.has(0);
    await t.commits([once(t.key, { work: [t.pay, once(`${t.key}/fee`)] })], PAID, PAID);
    await t.has(1);
    await t.has(1, 1, `${t.key}/fee`);
  },

  async 'serves more keys in a transaction than a driver needs to prepare its statements'(t) {
    const keys = Array.from({ length: 12 }, (_, index) => `${t.key}/${index}`);
    await t.commits(
      keys.map((key) => once(key)),
      ...keys.map(() => PAID),
    );
  },

  async 'ends the wait of two callers that take two keys in opposite orders'(t) {
    const other = `${t.key}/other`;
    const patient = await t.runToPause(once(t.key), ['pause'], once(other, { wait: 60 }));
    const hasty = await t.runToPause(once(other), ['pause'], once(t.key, { wait: 0.1 }));
    const [winner, loser] = await Promise.all([patient(), hasty()]);
    expect(loser.error).to.match(/InProgress/);
    expect(winner).to.deep.equal({ answers: [PAID, PAID], caught: [] });
    await t.has(1);
    await t.has(1, 1, other);
  },

  async 'works before, after and around the guard, whose limits it keeps'(t) {
    const fence = (token: number): Step => ['fence', sequencerOf(t.key, token), t.key];
    const guardLimits = assertLimits('1min', '1min');
    await t.commits([fence(2), once(`${t.key}/after`), guardLimits], PAID);
    await t.commits([once(`${t.key}/before`), assertLimits('30s', '600001ms'), fence(2), guardLimits], PAID);
    await t.commits([once(`${t.key}/around`, { work: [fence(2), ['pay', `${t.key}/around`]] }), guardLimits], PAID);
    for (const place of ['after', 'before', 'around']) await t.has(1, 1, `${t.key}/${place}`);
    await t.fails(/LeaseLost/, once(t.key), fence(1));
    await t.paysAtTheRetry();
  },

  async 'allows a long pause only while no work runs, and keeps a limit of the caller'(t) {
    const [short, long] = [assertLimits('30s', '30001ms'), assertLimits('30s', '600001ms')];
    const outer = once(`${t.key}/outer`, { work: [short, once(`${t.key}/inner`), short] });
    await t.commits([once(t.key), long, outer, long], PAID, PAID, PAID);
    const own: Step = ['sql', "set local idle_in_transaction_session_timeout = '30s'"];
    await t.commits([own, once(`${t.key}/own`), assertLimits('30s', '30s')], PAID);
  },

  async 'replays after the answer to a commit was lost'(t) {
    // This commit is on disk, and waits for a standby that does not exist.
    const name = randomUUID();
    const settings = [`set local application_name = '${name}'`, 'set local synchronous_commit = on'];
    const outcome = t.run(...settings.map((text): Step => ['sql', text]), once(t.key));
    await pool.query('select pg_terminate_backend($1)', [await backend(name, "wait_event = 'SyncRep'")]);
    expect(await outcome).to.have.property('error');
    await t.commits([once(t.key)], REPLAYED);
    await t.has(1);
  },

  async 'keeps namespaces apart, and a record for its time'(t) {
    await t.commits([once(t.key), once(t.key, { namespace: "shop's", keep: 40 * 86_400 })], PAID, PAID);
    const days = 'round(extract(epoch from expires_at - now()) / 86400)::int as days';
    const text = `select namespace, ${days} from holdfast_once.intents where key = $1 order by 1`;
    expect((await pool.query(text, [t.key])).rows).to.deep.equal([
      { namespace: 'default', days: 7 },
      { namespace: "shop's", days: 40 },
    ]);
    await t.update('expires_at = now()');
    await t.commits([once(t.key, { fingerprint: { order: 43 } })], PAID);
  },

  async "replays TypeScript's failures and missing results"(t) {
    const options = { fingerprint: { order: 42 } };
    const refuse = (): Promise<never> => Promise.reject(new FinalError('no funds', { cents: 5 }));
    await Promise.allSettled([postgresOnce(pool).once(t.key, options, refuse)]);
    await t.fails(/Final\w+: no funds/, once(t.key));
    await t.update(`message = '${COMPLETION_MISSING}'`);
    await t.fails(/OutcomeUnknown/, once(t.key));
    await t.update("state = 'done', result = null, message = 'it is too large'");
    await t.fails(/ResultMissing.*it is too large/, once(t.key));
    await t.update('message = null');
    await t.commits([once(t.key)], { result: null, replayed: true });
    await t.has(0, 1);
  },

  async "replaces TypeScript's unfinished transactional attempt, which then cannot complete"(t) {
    const attempt = await t.begin('1 day');
    await t.commits([once(t.key)], PAID);
    const completion = `set local holdfast.guard = 'on'; select holdfast_once.complete('${attempt}', '1 day')`;
    expect(await pool.query(completion).catch(({ code }) => code)).to.equal('HF001');
    await t.has(1);
  },

  async "never replaces TypeScript's unfinished external attempt"(t) {
    const resume = await t.runToPause(['attempt', [once(t.key, { work: [t.pay, ['pause']] })]]);
    await t.begin();
    expect((await resume()).caught.join()).to.match(/InProgress/);
    await t.fails(/InProgress/, once(t.key, { wait: 0.05 }));
    await t.update("begun_at = now() - interval '11 minutes'");
    await t.fails(/OutcomeUnknown/, once(t.key));
    await t.has(0, 1);
  },
};

/** After an `attempt`, the caller has ignored the call's error, and commits with a context that has not ended. */
const GO_SCENARIOS: typeof SCENARIOS = {
  async 'commits nothing after a panic that follows a rollback'(t) {
    await t.fails(BARRED, ['attempt', [once(t.key, { work: [['rollback'], t.pay, ['cancel']] })]]);
    await t.paysAtTheRetry();
  },

  async 'commits nothing if the context ends in the work, also if the work ignores that'(t) {
    const expire: Step = ['expire', 0];
    await t.fails(BARRED, ['attempt', [once(t.key, { work: [t.pay, expire] })]]);
    await t.fails(BARRED, ['attempt', [once(t.key, { work: [expire, ['ignore', [t.pay]]] })]]);
    await t.fails(BARRED, ['attempt', [once(t.key, { work: [['rollback'], t.pay, expire] })]]);
    // The library cannot roll back to its savepoint either.
    await t.fails(BARRED, ['attempt', [['savepoint', [once(t.key, { work: [t.pay, expire] })]]]]);
    await t.paysAtTheRetry();
  },

  async 'keeps payment and record together whenever the context ends'(t) {
    for (let turn = 0; turn < 30; turn++) {
      const key = `${t.key}/${turn}`;
      await t.run(['attempt', [['expire', 0.0002 * 1.25 ** turn], once(key)]]);
      expect(await t.run(once(key, { wait: 60 }))).not.to.have.property('error');
      await t.has(1, 1, key);
    }
  },

  async 'ends a wait with its context'(t) {
    const resume = await t.runToPause(once(t.key), ['pause']);
    const { answers, caught } = await t.run(['attempt', [['expire', 0.3], once(t.key, { wait: 3_600 })]]);
    expect({ answers, errors: caught.length }).to.deep.equal({ answers: [], errors: 1 });
    expect(await resume()).to.deep.equal({ answers: [PAID], caught: [] });
    await t.has(1);
  },

  async 'commits nothing if rows are open before the call, or after the work'(t) {
    const open: Step = ['openRows'];
    const calls: Step[][] = [
      [open, once(t.key)],
      [once(t.key, { work: [t.pay, open] })],
      [once(t.key, { work: [open, ['ignore', [t.pay]]] })],
      // The rollback removes the barrier, and the rows keep the call from raising another.
      [once(t.key, { work: [['rollback'], t.pay, open] })],
    ];
    for (const steps of calls) {
      const { caught } = await t.run(['attempt', steps]);
      expect(caught.join()).to.match(/close the transaction's rows|already a query being processed/);
    }
    await t.paysAtTheRetry();
  },

  async "commits nothing if the work calls the library's Rollback"(t) {
    const { caught } = await t.run(['attempt', [once(t.key, { work: [t.pay, ['abort'], ['ignore', [t.pay]]] })]]);
    expect(caught.join()).to.match(/already been committed or rolled back|tx is closed/);
    await t.paysAtTheRetry();
  },

  async 'shares the fate of a nested transaction around the call'(t) {
    expect(await t.run(['attempt', [['savepoint', [once(t.key), ['fail']]]]])).not.to.have.property('error');
    await t.has(0);
    await t.commits([['savepoint', [once(t.key, { work: [['savepoint', [t.pay]]] })]], once(t.key)], PAID, REPLAYED);
    await t.has(1);
  },

  async 'keeps a record for centuries with Forever'(t) {
    await t.commits([once(t.key, { keep: Number.MAX_SAFE_INTEGER })], PAID);
    await t.update("expires_at = expires_at - interval '200 years'");
    await t.commits([once(t.key)], REPLAYED);
  },
};

interface Setup {
  readonly title: string;
  readonly language: 'python' | 'go' | 'java';
  readonly stacks?: readonly Stack[];
  readonly isPooled?: boolean;
  readonly env?: NodeJS.ProcessEnv;
  readonly mavenFlags?: readonly string[];
}

const SETUPS: readonly Setup[] = [
  { title: 'Python', language: 'python' },
  { title: 'Python through PgBouncer', language: 'python', isPooled: true },
  ...SQLALCHEMY_PATHS
    // The usual Python has 2.1.
    .filter((path) => !path.endsWith('-2.1'))
    .map((path): Setup => {
      const env = pathWith(path);
      return {
        title: `Python with ${basename(path)}`,
        language: 'python',
        stacks: ['SqlAlchemyCore', ...SESSIONS],
        env,
      };
    }),
  { title: 'Go', language: 'go' },
  {
    title: 'Go through PgBouncer',
    language: 'go',
    // The others need prepared statements, or here equal one of these.
    stacks: ['Sql', 'Pq', 'PgxCacheDescribe', 'PgxExec', 'PgxSimple', 'Gorm'],
    isPooled: true,
  },
  { title: 'Java', language: 'java' },
  { title: 'Java through PgBouncer', language: 'java', isPooled: true },
  {
    title: 'Java with Boot 3.5',
    language: 'java',
    stacks: ['SpringJdbc', 'SpringJpa', 'SpringJpaInView'],
    mavenFlags: ['-Dboot.version=3.5.16'],
  },
];

describe("once in the caller's transaction,", () => {
  let server: PostgresServer;
  let folder: string;

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-once-'));
    const settings = ['max_connections=150', 'synchronous_standby_names=absent', 'synchronous_commit=local'];
    server = await PostgresServer.start({ settings });
    database = await server.newDatabase();
    await createTables(database);
    pool = new pg.Pool({ connectionString: database.url });
  });
  after(async () => {
    await endPool(pool);
    await database.stop();
    await server.stop();
    rmSync(folder, { recursive: true });
  });

  for (const { env, isPooled, language, mavenFlags = [], stacks = STACKS[language], title } of SETUPS) {
    describe(`in ${title}${isPooled ? '' : ' (nightly)'},`, () => {
      let bouncer: PgBouncer | undefined;
      let caller: Caller;

      /** Runs a scenario with all drivers and frameworks at once. */
      async function inEachStack(scenario: (trial: Trial) => Promise<void>): Promise<void> {
        const failures: string[] = [];
        const run = (stack: Stack): Promise<unknown> =>
          scenario(new Trial(caller, stack)).catch(({ actual, stack: trace }) =>
            failures.push(`${stack}: ${trace}\nactual: ${JSON.stringify(actual)}`),
          );
        await awaitAll(stacks.map(run));
        if (failures.length > 0) expect.fail(failures.join('\n'));
      }

      before(async function () {
        this.timeout(BUILD_LIMIT_MS);
        if (isPooled) bouncer = await startPgBouncer(server, 3 * stacks.length);
        const command = await callerCommand(language, folder, ...mavenFlags);
        const url = database.url.replace(`:${server.port}`, `:${bouncer?.port ?? server.port}`);
        caller = new Caller(command(url), isPooled ? { IS_POOLED: '1' } : env);
      });
      after(async () => {
        await caller.child.kill();
        await bouncer?.stop();
      });

      for (const [name, scenario] of Object.entries(SCENARIOS)) it(name, () => inEachStack(scenario));

      if (language === 'go' && !isPooled) {
        for (const [name, scenario] of Object.entries(GO_SCENARIOS)) it(name, () => inEachStack(scenario));
      }

      // One stack at a time, because a purge also takes the records of the others, and may not have committed yet.
      it('deletes expired records', async () => {
        for (const stack of stacks) {
          const t = new Trial(caller, stack);
          await t.commits([once(t.key)], PAID);
          await t.update('expires_at = now()');
          const sampled = Array.from({ length: 10_000 }, (_, index) => `${t.key}/${index}`).find(isSampled) ?? '';
          await t.commits([once(sampled)], PAID);
          await t.has(1, 1, sampled);
          await t.has(1, 0);
        }
      });

      if (isPooled) {
        it('leaves no cursor, limit or lock on a pooled connection', () =>
          inEachStack(async (t) => {
            const traces = `select from pg_cursors where name like 'holdfast' || chr(37)
              union all select from pg_locks where locktype = 'advisory'`;
            const check: Step = ['sql', `do $$ begin assert not exists (${traces}); end $$`];
            // Three transactions for each stack occupy the whole pool.
            const open = [1, 2, 3].map(() => t.runToPause(check, assertLimits('0', '0'), ['pause']));
            for (const resume of await Promise.all(open)) expect(await resume()).not.to.have.property('error');
          }));
      } else if (stacks === STACKS[language]) {
        it('ends a frozen caller after 30 s, so that a duplicate pays', () =>
          inEachStack(async (t) => {
            const thaw = await t.runToPause(once(t.key, { work: [t.pay, ['pause']] }));
            await t.commits([once(t.key, { wait: 60 })], PAID);
            expect(await thaw()).to.have.property('error');
            await t.has(1);
          }));
      }
    });
  }
});
