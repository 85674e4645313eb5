import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import pg from 'pg';
import { MIGRATIONS, sqlOf } from '../../../../server/src/store/postgres/schema/migrations.js';
import type { Row, SqlCall } from '../../../../server/src/store/postgres/sql-call.js';
import { sharedPostgres } from '../postgres-server.js';
import { Contents, type Database } from './contents.js';

export type SqlEdit = readonly [pattern: RegExp, replacement: string];

/** What the product's SQL reads from its surroundings, and the stand-ins that a test controls. */
const STAND_INS: readonly SqlEdit[] = [
  [/\b(clock_timestamp|statement_timestamp|now)\(\)/g, `to_timestamp(current_setting('virtual.ms')::float8 / 1000)`],
  [/pg_walfile_name\(pg_current_wal_lsn\(\)\)/g, `lpad(current_setting('virtual.timeline'), 8, '0')`],
  [/pg_postmaster_start_time\(\)/g, `to_timestamp(current_setting('virtual.timeline')::int)`],
  [/pg_is_in_recovery\(\)/g, `(current_setting('virtual.timeline') = '0')`],
  [/pg_current_wal_flush_lsn\(\)/g, `'0/1'::pg_lsn`],
  [/pg_control_system\(\)/g, '(select 1 as system_identifier) c'],
  [/\(select oid from pg_database .*?\(\)\)|'holdfast.leases'::regclass::oid/g, '1'],
  [/\brandom\(\)/g, '1'],
  [/pg_(try_advisory_lock|advisory_unlock)\(/g, 'public.$1('],
  // A prepared statement has one command, and the engine already runs at this level.
  [/^set transaction isolation level read committed;/g, ''],
  // The order of a batch's answers would depend on the plan, and so on earlier runs.
  [/string_agg\(entry::text, ' '/g, '$& order by entry'],
  // Loading contents must fire no trigger.
  [/enable always trigger/g, 'enable trigger'],
  // The purge takes every free row, however young.
  [/interval '10 min'/g, `interval '-1 s'`],
  [/(?<=l\.expires_at < \S+) - interval '1 min'/g, ''],
];

/** Keeps advisory locks in a table, so that they are part of the contents. A session can take a lock repeatedly. */
const ADVISORY_LOCKS = `create unlogged table holdfast.advisory (key bigint, session text);
  create function public.try_advisory_lock(k bigint) returns boolean language plpgsql as $$ begin
    insert into holdfast.advisory select k, current_setting('virtual.session') where not exists (
      select from holdfast.advisory where key = k and session <> current_setting('virtual.session'));
    return found;
  end $$;
  create function public.advisory_unlock(k bigint) returns boolean language plpgsql as $$ begin
    delete from holdfast.advisory where ctid = (
      select min(ctid) from holdfast.advisory where key = k and session = current_setting('virtual.session'));
    return found;
  end $$`;
/** A server does not search a newer schema for missing parts, which would take most of a run's time. */
const NEWER_SCHEMA = 'insert into holdfast.migrations (version, needs_server) values (9999, 1)';
const TABLES = `select relname, relpersistence = 'p' from pg_class where relnamespace = 'holdfast'::regnamespace
  and relkind = 'r' and relname not in ('migrations', 'lock_keys') order by 1`;
const SETTINGS = `set virtual.ms = 0; set virtual.timeline = 1; set synchronous_commit = off; set jit = off;
  set plan_cache_mode = force_generic_plan`;
const AS_TEXT = { getTypeParser: () => (text: string) => text } as pg.CustomTypesConfig;
const VACUUM_EVERY = 400;

export type SqlResult = readonly Row[] | pg.DatabaseError;

/** The outcome of one call. */
export interface Transaction {
  readonly result: SqlResult;
  readonly contents: Contents;
  /** Whether the call changed a logged table, and made its commit synchronous. */
  readonly isFlushed: boolean;
}

/**
 * Runs the real SQL on given contents at a virtual time, so that one scratch database plays every host. Runs one call
 * at a time. An idle engine does not keep the process alive.
 */
export class SqlEngine {
  initial = new Contents({});
  #loaded = this.initial;
  #tables: readonly { readonly name: string; readonly isLogged: boolean }[] = [];
  #calls = 0;
  /** The settings of the last call that committed. */
  #place = '';
  readonly #prepared = new Map<string, string>();

  private constructor(private readonly client: pg.Client) {}

  /** Creates the schema. Each of `edits` must apply to its SQL. */
  static async start(edits: readonly SqlEdit[] = []): Promise<SqlEngine> {
    const schema = sqlOf(MIGRATIONS);
    for (const [pattern] of edits) assert.ok(schema.search(pattern) >= 0, `stale edit: the SQL has no ${pattern}`);
    const engine = new SqlEngine((await (await sharedPostgres()).newDatabase()).client);
    await engine.#createSchema(edited(schema, [...edits, ...STAND_INS]));
    return engine;
  }

  async #createSchema(schema: string): Promise<void> {
    const tables = (await this.#query([SETTINGS, schema, ADVISORY_LOCKS, NEWER_SCHEMA, TABLES])).at(-1) ?? [];
    this.#tables = tables.map(([name, isLogged]) => ({ name: String(name), isLogged: isLogged === 't' }));
    const dumps = this.#tables.map(({ name }) => `(select json_agg(t order by t) from holdfast.${name} t)`);
    const loads = this.#tables.map(
      ({ name }) => `alter table holdfast.${name} set unlogged, set (autovacuum_enabled = off);
        prepare clear_${name} as delete from holdfast.${name};
        prepare fill_${name} as insert into holdfast.${name}
          select * from json_populate_recordset(null::holdfast.${name}, $1)`,
    );
    const dump = `prepare dump as select ${dumps}, current_setting('synchronous_commit')
      where pg_current_xact_id_if_assigned() is not null`;
    this.initial = this.#read((await this.#query([...loads, dump, 'execute dump'])).at(-1)?.[0]);
  }

  /** Returns what a standby has of these contents: nothing of the unlogged tables. */
  replicate({ tables }: Contents): Contents {
    const unlogged = this.#tables.filter(({ isLogged }) => !isLogged);
    return new Contents({ ...tables, ...Object.fromEntries(unlogged.map(({ name }) => [name, '[]'])) });
  }

  /** Runs a call as one transaction. `session` owns the advisory locks that the call takes. */
  async execute({ contents, timeline }: Database, call: SqlCall, atMs: number, session = ''): Promise<Transaction> {
    if (++this.#calls % VACUUM_EVERY === 0)
      await this.#query([`vacuum ${this.#tables.map(({ name }) => `holdfast.${name}`)}`]);
    const loads = Object.entries(contents.tables)
      .filter(([name, rows]) => this.#loaded.tables[name] !== rows)
      .map(([name, rows]) => `execute clear_${name}; execute fill_${name}(${pg.escapeLiteral(rows)})`);
    // The rows are loaded without triggers, and in a transaction of their own: `extend` skips those that its own wrote.
    const statements =
      loads.length > 0 ? ['begin; set local session_replication_role = replica', ...loads, 'commit'] : [];
    const place = `set virtual.timeline = ${timeline}; set virtual.session = '${session}'; set holdfast.place = ''`;
    if (place !== this.#place) statements.push(place);
    statements.push(`set virtual.ms = ${atMs}`, await this.#statementOf(call));
    this.#loaded = contents;
    try {
      const [result = [], [dump] = []] = (await this.#query([...statements, 'execute dump'])).slice(-2);
      this.#place = place;
      const next = this.#read(dump);
      const changed = this.#tables.filter(({ name }) => next.tables[name] !== contents.tables[name]);
      return { result, contents: next, isFlushed: dump?.at(-1) === 'on' && changed.some(({ isLogged }) => isLogged) };
    } catch (error) {
      // Only an error that the product's SQL raises on purpose is an answer.
      if (!(error instanceof pg.DatabaseError && error.routine === 'exec_stmt_raise')) throw error;
      return { result: error, contents, isFlushed: false };
    }
  }

  async #statementOf({ text, values }: SqlCall): Promise<string> {
    const name = this.#prepared.get(text) ?? `call_${this.#prepared.size}`;
    if (!this.#prepared.has(text)) await this.#query([`prepare ${name} as ${edited(text, STAND_INS)}`]);
    this.#prepared.set(text, name);
    return values.length === 0 ? `execute ${name}` : `execute ${name}(${values.map(pg.escapeLiteral)})`;
  }

  /** A transaction that has written nothing has no dump. */
  #read(dump: Row | undefined): Contents {
    const next = dump && new Contents(Object.fromEntries(this.#tables.map(({ name }, at) => [name, dump[at] ?? '[]'])));
    if (next?.equals(this.#loaded) === false) this.#loaded = next;
    return this.#loaded;
  }

  async #query(statements: readonly string[]): Promise<readonly (readonly Row[])[]> {
    const socket = (this.client.connection.stream as Socket).ref();
    const query = { text: statements.join(';'), rowMode: 'array', types: AS_TEXT } as const;
    return [await this.client.query(query).finally(() => socket.unref())].flat().map(({ rows }) => rows);
  }
}

function edited(sql: string, edits: readonly SqlEdit[]): string {
  return edits.reduce((text, [pattern, replacement]) => text.replace(pattern, replacement), sql);
}
