import type pg from 'pg';
import type { TestDatabase } from '#support/postgres/postgres-server.js';
import type { Row, SqlCall } from '../../../server/src/store/postgres/sql-call.js';

const DEADLOCK = '40P01';
/** Counts the steps of a transaction, waits for the gate at the step that the session has chosen, and reads the clock. */
const STEP = `create function public.step() returns timestamptz language plpgsql as $$
declare
  steps constant int := set_config('race.steps', (current_setting('race.steps')::int - 1)::text, true);
begin
  if steps = 0 then
    perform pg_advisory_xact_lock_shared(1);
  end if;
  return clock_timestamp() + (current_setting('race.jump')::int[])[2 - sign(steps)] * interval '1 h';
end $$`;
const STATEMENT_START = `(statement_timestamp() + (current_setting('race.jump')::int[])[1] * interval '1 h')`;
const STATEMENT_STEP = `perform step() where current_setting('race.jump') = '{0,0,0}'; `;
/** The start of a statement of PL/pgSQL that can read or write a table. */
const STATEMENT =
  /(?<=(?:;|\bthen|\belse|\bloop|\bbegin)\n(?:\s|--.*)*)^ +(?=return query|(select|insert|update|delete|with|perform from) |\w+ := (array\(|holdfast))/gm;

/** By how many hours the clock is ahead before the step at which a call is stopped, at that step, and afterwards. */
export type Jump = readonly [before: number, at: number, after: number];
export const STEADY: Jump = [0, 0, 0];

/** The rows that a call returned, or `undefined` if it was rolled back for a deadlock or for its deadline. */
export type Result = readonly Row[] | undefined;

/** One connection, on which a call runs until it has ended or waits for a lock. */
class Lane {
  isWaiting = false;
  result: Promise<Result> = Promise.resolve([]);
  #onWait = (): void => undefined;
  #settings = '';

  constructor(readonly client: pg.Client) {
    client.on('notice', ({ message }) => message?.includes('still waiting') && this.#onWait());
  }

  async prepare(step: number, jump: Jump): Promise<void> {
    const settings = `set race.steps = ${step}; set race.jump = '{${jump}}'`;
    if (settings !== this.#settings) await this.client.query(settings);
    this.#settings = settings;
  }

  start({ text, values, plan }: SqlCall): Promise<void> {
    const types = { getTypeParser: () => (value: string) => value };
    this.result = this.client.query({ text, values: [...values], name: plan, rowMode: 'array', types }).then(
      ({ rows }) => rows,
      (error) =>
        error.code === DEADLOCK || /^database too slow/.test(error.message) ? undefined : Promise.reject(error),
    );
    return this.halt();
  }

  /** Resolves when the call has ended, or has begun to wait for another lock. */
  async halt(): Promise<void> {
    const waits = new Promise<boolean>((resolve) => {
      this.#onWait = () => resolve(true);
    });
    this.isWaiting = await Promise.race([waits, this.result.then(() => false)]);
  }
}

/** Runs up to three calls of the real SQL functions at once, in an order that the caller chooses. */
export class RaceTrack {
  private constructor(
    private readonly control: pg.Client,
    private readonly lanes: readonly Lane[],
  ) {}

  /**
   * Adds steps to the functions: one at each reading of the clock, which can lie between a statement's snapshot and its
   * row locks, and one before each statement of the `writers` unless the clock jumps.
   */
  static async open({ client, server, name }: TestDatabase, writers: readonly string[]): Promise<RaceTrack> {
    await client.query(STEP);
    const definitions = `select proname, pg_get_functiondef(oid) as text from pg_proc
      where pronamespace = 'holdfast'::regnamespace`;
    for (const { proname, text } of (await client.query(definitions)).rows) {
      const stepped = writers.includes(proname) ? text.replace(STATEMENT, STATEMENT_STEP) : text;
      await client.query(
        stepped.replaceAll('clock_timestamp()', 'step()').replaceAll('statement_timestamp()', STATEMENT_START),
      );
    }
    const clients = await Promise.all([1, 2, 3].map(() => server.client(name)));
    // PostgreSQL then reports every wait for a lock, so nothing has to poll or sleep.
    const settings = `set race.steps = 0; set race.jump = '{${STEADY}}'; set log_lock_waits = on; set deadlock_timeout = 1;
      set client_min_messages = log; set log_min_messages = panic`;
    for (const each of [client, ...clients]) await each.query(settings);
    return new RaceTrack(
      client,
      clients.map((each) => new Lane(each)),
    );
  }

  /** Runs the calls one after another. */
  async inTurn(calls: readonly SqlCall[]): Promise<Result[]> {
    const results: Result[] = [];
    await this.lanes[1].prepare(0, STEADY);
    for (const call of calls) {
      await this.lanes[1].start(call);
      results.push(await this.lanes[1].result);
    }
    return results;
  }

  /**
   * Stops the first call at a step, lets the second commit, and runs the third without committing. The first then goes
   * on, and the third commits once the first has ended or waits for it. Step 0 is before the call. Returns nothing if
   * there is no such step.
   */
  async race(step: number, calls: readonly (SqlCall | undefined)[], jump: Jump) {
    const [stopped, committed, open] = this.lanes;
    await this.control.query('select pg_advisory_lock(1)');
    await stopped.prepare(step, jump);
    for (const lane of [committed, open]) await lane.prepare(0, [jump[1], jump[1], jump[1]]);
    if (step > 0) await stopped.start(calls[0]);
    const hasStep = step === 0 || stopped.isWaiting;
    if (hasStep && calls[1]) await committed.start(calls[1]);
    if (hasStep && calls[2]) await open.client.query('begin').then(() => open.start(calls[2]));
    await Promise.all([
      step > 0 ? stopped.halt() : stopped.start(calls[0]),
      this.control.query('select pg_advisory_unlock(1)'),
    ]);
    if (!hasStep) return undefined;
    if (calls[2]) await open.result.then(() => open.client.query('commit'));
    const results = await Promise.all(calls.map((call, index) => call && this.lanes[index].result));
    return { results, secondWaited: calls[1] !== undefined && committed.isWaiting };
  }

  async close(): Promise<void> {
    await Promise.all(this.lanes.map(({ client }) => client.end()));
  }
}
