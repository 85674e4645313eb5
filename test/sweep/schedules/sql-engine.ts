import { hash } from 'node:crypto';
import pg from 'pg';
import { sharedPostgres } from '#support/postgres/postgres-server.js';
import { MIGRATIONS, sqlOf } from '../../../server/src/store/postgres/schema/migrations.js';
import type { Row, SqlCall } from '../../../server/src/store/postgres/sql-call.js';
import { Memo } from './memo.js';
import type { Run } from './run.js';

/** What the product's SQL reads from its surroundings, and the stand-ins that the schedule controls. */
const STAND_INS: readonly (readonly [RegExp, string])[] = [
  [/\b(clock_timestamp|statement_timestamp|now)\(\)/g, `to_timestamp(current_setting('sweep.ms')::float8 / 1000)`],
  [/pg_walfile_name\(pg_current_wal_lsn\(\)\)/g, `lpad(current_setting('sweep.timeline'), 8, '0')`],
  [/pg_postmaster_start_time\(\)/g, `to_timestamp(current_setting('sweep.timeline')::int)`],
  [/pg_is_in_recovery\(\)/g, `(current_setting('sweep.timeline') = '0')`],
  [/pg_current_wal_flush_lsn\(\)/g, `'0/1'::pg_lsn`],
  [/pg_control_system\(\)/g, '(select 1 as system_identifier) c'],
  [/\brandom\(\)/g, '1'],
  [/pg_(try_advisory_lock|advisory_unlock)\(/g, 'public.$1('],
  // The purge takes every free row, however young.
  [/interval '10 min'/g, `interval '-1 s'`],
];

/** Keeps advisory locks in a table, so that they are part of the contents. A session can take a lock repeatedly. */
const ADVISORY_LOCKS = `create unlogged table holdfast.advisory (key bigint, session text);
  create function public.try_advisory_lock(k bigint) returns boolean language plpgsql as $$ begin
    insert into holdfast.advisory select k, current_setting('sweep.session') where not exists (
      select from holdfast.advisory where key = k and session <> current_setting('sweep.session'));
    return found;
  end $$;
  create function public.advisory_unlock(k bigint) returns boolean language plpgsql as $$ begin
    delete from holdfast.advisory where ctid = (
      select min(ctid) from holdfast.advisory where key = k and session = current_setting('sweep.session'));
    return found;
  end $$`;
/** A server does not search a newer schema for missing parts, which would take most of a run's time. */
const NEWER_SCHEMA = 'insert into holdfast.migrations (version, needs_server) values (9999, 1)';
const TABLES = `select relname, relpersistence = 'u' from pg_class where relnamespace = 'holdfast'::regnamespace
  and relkind = 'r' and relname not in ('migrations', 'intents', 'lock_keys') order by 1`;
const AS_TEXT = { getTypeParser: () => (text: string) => text } as pg.CustomTypesConfig;
const VACUUM_EVERY = 400;

/** The rows of all tables, as one JSON text for each. */
export class Contents {
  readonly id: string;
  #state: Contents | undefined;
  readonly #parsed = new Map<string, readonly Record<string, string>[]>();

  constructor(readonly tables: Readonly<Record<string, string>>) {
    this.id = hash('sha1', Object.values(tables).join(), 'base64');
  }

  /** The same contents with only the table `state`. */
  get state(): Contents {
    const emptied = ([name, rows]: [string, string]) => [name, name === 'state' ? rows : '[]'];
    this.#state ??= new Contents(Object.fromEntries(Object.entries(this.tables).map(emptied)));
    return this.#state;
  }

  rows(table: string): readonly Record<string, string>[] {
    const rows = this.#parsed.get(table) ?? JSON.parse(this.tables[table] ?? '[]');
    this.#parsed.set(table, rows);
    return rows;
  }
}

/** One PostgreSQL host. A standby has timeline 0. */
export interface Database {
  contents: Contents;
  timeline: number;
}

export type SqlResult = readonly Row[] | pg.DatabaseError;

/** Runs the real SQL on given contents at a virtual time, so that one scratch database plays every host. */
export class SqlEngine {
  initial = new Contents({});
  #loaded = this.initial;
  #tables: readonly Row[] = [];
  #calls = 0;
  readonly #prepared = new Map<string, string>();
  readonly #memo = new Memo<readonly [SqlResult, Contents]>();

  private constructor(private readonly client: pg.Client) {}

  static async start(): Promise<SqlEngine> {
    const engine = new SqlEngine((await (await sharedPostgres()).newDatabase()).client);
    await engine.#createSchema();
    return engine;
  }

  async #createSchema(): Promise<void> {
    const schema = withStandIns(MIGRATIONS.map(sqlOf).join('\n'));
    const settings =
      'set sweep.ms = 0; set sweep.timeline = 1; set jit = off; set plan_cache_mode = force_generic_plan';
    this.#tables = (await this.#query([settings, schema, ADVISORY_LOCKS, NEWER_SCHEMA, TABLES])).at(-1) ?? [];
    const dumps = this.#tables.map(([name]) => `(select json_agg(t order by t) from holdfast.${name} t)`);
    const loads = this.#tables.map(
      ([name]) => `alter table holdfast.${name} set unlogged; prepare clear_${name} as delete from holdfast.${name};
        prepare fill_${name} as insert into holdfast.${name}
          select * from json_populate_recordset(null::holdfast.${name}, $1)`,
    );
    this.initial = this.#read(await this.#query([...loads, `prepare dump as select ${dumps}`, 'execute dump']));
  }

  stop(): Promise<void> {
    return this.client.end();
  }

  /** Returns what a standby has of these contents: nothing of the unlogged tables. */
  replicate({ tables }: Contents): Contents {
    const unlogged = this.#tables.filter(([, isUnlogged]) => isUnlogged === 't');
    return new Contents({ ...tables, ...Object.fromEntries(unlogged.map(([name]) => [name, '[]'])) });
  }

  /** Runs a call as one transaction. `session` owns the advisory locks that the call takes. */
  execute(
    run: Run,
    on: Database,
    call: SqlCall,
    atMs: number,
    session: string,
    done: (result: SqlResult) => void,
  ): void {
    const key = `${on.contents.id} ${on.timeline} ${atMs} ${session} ${call.plan ?? call.text} ${call.values}`;
    this.#memo.get(
      run,
      key,
      () => this.#compute(on, call, atMs, session),
      ([result, contents]) => {
        on.contents = contents;
        done(result);
      },
    );
  }

  async #compute(
    { contents, timeline }: Database,
    call: SqlCall,
    atMs: number,
    session: string,
  ): Promise<readonly [SqlResult, Contents]> {
    if (++this.#calls % VACUUM_EVERY === 0)
      await this.client.query(`vacuum ${this.#tables.map(([name]) => `holdfast.${name}`)}`);
    const loads = Object.entries(contents.tables)
      .filter(([name, rows]) => this.#loaded.tables[name] !== rows)
      .map(([name, rows]) => `execute clear_${name}; execute fill_${name}(${pg.escapeLiteral(rows)})`);
    // The rows are loaded without triggers, and in a transaction of their own: `extend` skips those that its own wrote.
    const statements =
      loads.length > 0 ? ['begin; set local session_replication_role = replica', ...loads, 'commit'] : [];
    statements.push(`set sweep.ms = ${atMs}; set sweep.timeline = ${timeline}; set sweep.session = '${session}'`);
    statements.push(`set holdfast.place = ''`);
    statements.push(await this.#statementOf(call));
    this.#loaded = contents;
    try {
      const results = await this.#query([...statements, 'execute dump']);
      return [results.at(-2) ?? [], this.#read(results)];
    } catch (error) {
      // Only an error that the product's SQL raises on purpose is an answer.
      if (error instanceof pg.DatabaseError && error.routine === 'exec_stmt_raise') return [error, contents];
      throw error;
    }
  }

  async #statementOf({ text, values }: SqlCall): Promise<string> {
    const name = this.#prepared.get(text) ?? `call_${this.#prepared.size}`;
    if (!this.#prepared.has(text)) await this.client.query(`prepare ${name} as ${withStandIns(text)}`);
    this.#prepared.set(text, name);
    return values.length === 0 ? `execute ${name}` : `execute ${name}(${values.map(pg.escapeLiteral)})`;
  }

  #read(results: readonly (readonly Row[])[]): Contents {
    const dump = results.at(-1)?.[0] ?? [];
    const next = new Contents(Object.fromEntries(this.#tables.map(([name], at) => [name, dump[at] ?? '[]'])));
    if (next.id !== this.#loaded.id) this.#loaded = next;
    return this.#loaded;
  }

  async #query(statements: readonly string[]): Promise<readonly (readonly Row[])[]> {
    const results = await this.client.query({ text: statements.join(';'), rowMode: 'array', types: AS_TEXT });
    return [results].flat().map(({ rows }) => rows);
  }
}

function withStandIns(sql: string): string {
  return STAND_INS.reduce((text, [pattern, standIn]) => text.replace(pattern, standIn), sql);
}
