import { SystemClock } from '../runtime/system-clock.js';
import { OpenCursors } from './open-cursors.js';
import { raising, splitStatements } from './sql-text.js';

/** A cheap first test, so that most queries need not be split into statements. */
const KEYWORD = /\b(?:begin|start|commit|end|rollback|abort|prepare|savepoint|release)\b/i;
const CONTROL = /^(?:begin|start|commit|end|abort|prepare transaction|rollback(?!(?: work| transaction)? to\b))\b/;
const BEGIN = /^(?:begin|start)(?: work| transaction)?( [a-z ,]+)?$/;
const COMMIT = /^(?:commit|end)(?: work| transaction)?$/;
const ROLLBACK = /^(?:rollback|abort)(?: work| transaction)?$/;
const SAVEPOINT = /^(savepoint|release|rollback(?: work| transaction)? to)(?: savepoint)? (.+)$/;
/** A statement that is sent in place of a refused one. It raises an error, which fails the whole transaction. */
const REFUSAL = raising(
  'transaction control refused: Holdfast commits when the work returns. ' +
    'Nest one transaction at a time, with BEGIN and COMMIT as separate queries',
);
const CLOCK = new SystemClock();

/** The options of a query, or an object that runs the query itself, such as a cursor. */
interface Query {
  readonly text?: string;
  readonly callback?: unknown;
  handleError?(error: Error): void;
}

/** A point in a transaction. It is undone when the work rolls back to an earlier savepoint. */
export interface Step {
  isUndone: boolean;
}

/**
 * Wraps the pg client that the application's callback gets in a transaction that Holdfast commits. The work must commit
 * together with its idempotency record or fencing check. So a nested transaction becomes a savepoint, any other commit
 * fails, and a query after the end of the transaction is refused, because it would commit on its own.
 */
export class TransactionScope<Client extends { query(text: string): unknown }> {
  /** The client to pass to the application. */
  readonly client: Client;
  readonly cursors = new OpenCursors();
  readonly #steps: Step[] = [];
  /** The savepoints since the first step, each with the number of steps that precede it. */
  readonly #savepoints: { readonly name: string; readonly steps: number }[] = [];
  #nestedCount = 0;
  #isNested = false;
  #isMismatched = false;
  #isOpen = true;
  #isCancelled = false;

  constructor(private readonly connection: Client) {
    const query = this.#query.bind(this);
    this.client = new Proxy(connection, {
      get: (target, name) => {
        if (name === 'query') return query;
        // Ignore `release`: the pool's next user would commit the open transaction without its idempotency record.
        if (name === 'release') return () => undefined;
        const member: unknown = Reflect.get(target, name);
        return typeof member === 'function' && name !== 'constructor' ? member.bind(target) : member;
      },
    });
  }

  /** Refuses further queries. Returns false if the application has already rolled back. */
  close(): boolean {
    const wasOpen = this.#isOpen;
    this.#isOpen = false;
    return wasOpen;
  }

  /** Whether a `ROLLBACK` may have been meant for a nested transaction, although it has ended the whole one. */
  get isMismatched(): boolean {
    return this.#isMismatched;
  }

  markStep(): Step {
    const step = { isUndone: false };
    this.#steps.push(step);
    return step;
  }

  /** Like `close`, for work that is still running. */
  cancel(): void {
    this.#isCancelled = true;
    this.close();
  }

  #query(query: string | Query, ...rest: unknown[]): unknown {
    const sent = this.#isOpen ? this.#send(query, rest) : refuse(Object(query), rest);
    // Without a listener, the error of a refused stream would end the process.
    if (this.#isCancelled) Object(sent).on?.('error', () => undefined);
    if (!(sent instanceof Promise)) return sent;
    const result: Promise<unknown> = sent.catch((error: unknown) => {
      // A cancellation fails all pending queries, but work that awaits them in turn handles only the first failure.
      if (this.#isCancelled) result.catch(() => undefined);
      throw error;
    });
    return result;
  }

  #send(query: string | Query, rest: readonly unknown[]): unknown {
    const { text = '', callback } = typeof query === 'string' ? { text: query, callback: undefined } : query;
    if (typeof query !== 'string') this.cursors.add(query);
    const rewritten = KEYWORD.test(text) ? this.#rewrite(text) : text;
    if (rewritten === REFUSAL) this.#isMismatched = true;
    if (rewritten === `release ${this.#savepoint}`) return this.#release(rewritten, [...rest, callback]);
    const replacement = typeof query === 'string' ? rewritten : { text: rewritten, callback };
    return Reflect.apply(this.connection.query, this.connection, [rewritten === text ? query : replacement, ...rest]);
  }

  /** Each nested transaction has its own savepoint, so that one that failed to begin cannot undo earlier work. */
  get #savepoint(): string {
    return `savepoint holdfast_nested_${this.#nestedCount}`;
  }

  /**
   * Commits a nested transaction. If that fails, some libraries send a `ROLLBACK` for it and others do not. So the next
   * one ends the whole transaction, in case it comes from the application, but does not count as deliberate.
   */
  #release(text: string, parameters: readonly unknown[]): unknown {
    const released = Promise.resolve(this.connection.query(text)).catch((error: unknown) => {
      this.#isMismatched = true;
      throw error;
    });
    const callback = parameters.find((each) => typeof each === 'function');
    if (callback === undefined) return released;
    return void released.then(callback.bind(undefined, null), callback.bind(undefined));
  }

  /** Notes a statement that sets, releases or rolls back to a savepoint, and returns that statement. */
  #follow(statement: string): string {
    const [, verb, name] = SAVEPOINT.exec(statement) ?? [];
    if (name === undefined || this.#steps.length === 0) return statement;
    const savepoints = this.#savepoints;
    const index = savepoints.findLastIndex((each) => each.name === name);
    if (verb === 'savepoint') savepoints.push({ name, steps: this.#steps.length });
    else if (verb === 'release') savepoints.length = Math.max(0, index);
    else {
      for (const step of this.#steps.slice(savepoints[index]?.steps)) step.isUndone = true;
      savepoints.length = index + 1;
    }
    return statement;
  }

  #rewrite(text: string): string {
    const statements = splitStatements(text);
    const control = statements.find((statement) => CONTROL.test(statement));
    if (control === undefined) {
      for (const statement of statements) this.#follow(statement);
      return text;
    }
    if (statements.length > 1) return REFUSAL;
    if (this.#isNested) {
      if (!COMMIT.test(control) && !ROLLBACK.test(control)) return REFUSAL;
      this.#isNested = false;
      return this.#follow(`${COMMIT.test(control) ? 'release' : 'rollback to'} ${this.#savepoint}`);
    }
    if (ROLLBACK.test(control)) {
      this.#isOpen = false;
      return text;
    }
    const begin = BEGIN.exec(control);
    if (begin === null) return REFUSAL;
    this.#isNested = true;
    this.#nestedCount += 1;
    const savepoint = this.#follow(this.#savepoint);
    // `begin[1]` has the modes that follow BEGIN, such as an isolation level.
    return begin[1] === undefined ? savepoint : `set transaction${begin[1]}; ${savepoint}`;
  }
}

/** Fails a query as pg would: through its callback, through the query object, or as a promise. */
function refuse(query: Query, rest: readonly unknown[]): unknown {
  const error = new Error('transaction already ended: await every query before the work returns or rolls back');
  // A COPY stream has a `callback` that does nothing, so `handleError` goes first.
  const fail = [...rest, query.handleError?.bind(query), query.callback].find((each) => typeof each === 'function');
  if (fail === undefined) return Promise.reject(error);
  // Work that awaits a stream must get it before the error.
  CLOCK.atTurnEnd(() => fail(error));
  return query.handleError && query;
}
