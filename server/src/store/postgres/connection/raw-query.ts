import type pg from 'pg';
import type { Row, SqlCall } from '../sql-call.js';

/** The protocol's DataRow message. */
interface DataRow {
  readonly fields: Row;
}

/** The internal methods of pg's connection that send protocol messages. */
interface Messages {
  readonly stream: { cork(): void; uncork(): void };
  /** Prepared statements by name. pg records a query's `name` and `text` here once it is parsed. */
  readonly parsedStatements: Readonly<Record<string, string>>;
  query(text: string): void;
  parse(statement: { readonly text: string; readonly name: string | undefined }): void;
  bind(portal: { readonly statement: string | undefined; readonly values: readonly string[] }): void;
  execute(portal: undefined): void;
  sync(): void;
}

/**
 * A lightweight pg query that returns raw text rows. pg's own query describes every column and copies every value,
 * which is slow for calls with hundreds of results.
 */
export class RawQuery implements pg.Submittable {
  readonly answer: Promise<readonly Row[]>;
  readonly name: string | undefined;
  readonly text: string;
  readonly #rows: Row[] = [];
  /** How many statements of the preamble have not completed. Their rows are not part of the answer. */
  #preambleLeft = 0;
  #resolve: (rows: readonly Row[]) => void = () => undefined;
  #reject: (error: unknown) => void = () => undefined;

  /**
   * With `usesPreparedStatements`, the call runs as a named prepared statement. If it has parameters, the statements of
   * `preamble` run first, in its transaction and round trip.
   */
  constructor(
    private readonly call: SqlCall,
    usesPreparedStatements: boolean,
    private readonly preamble: readonly string[],
  ) {
    this.name = usesPreparedStatements ? call.plan : undefined;
    this.text = call.text;
    this.answer = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  submit(connection: pg.Connection): void {
    const { name, text } = this;
    const { values, before } = this.call;
    const messages = connection as unknown as Messages;
    // Only the simple query protocol allows several statements, but it would leave out `before`.
    if (values.length === 0 && before === undefined) {
      messages.query(text);
      return;
    }
    messages.stream.cork();
    const preamble = [...this.preamble.map((each) => ({ text: each, values: [] })), ...(before ? [before] : [])];
    this.#preambleLeft = preamble.length;
    for (const statement of preamble) {
      messages.parse({ text: statement.text, name: undefined });
      messages.bind({ statement: undefined, values: statement.values });
      messages.execute(undefined);
    }
    if (name === undefined || messages.parsedStatements[name] === undefined) messages.parse({ text, name });
    messages.bind({ statement: name, values });
    messages.execute(undefined);
    messages.sync();
    messages.stream.uncork();
  }

  handleRowDescription(): void {
    // Callers decode the columns themselves.
  }

  handleDataRow({ fields }: DataRow): void {
    if (this.#preambleLeft === 0) this.#rows.push(fields);
  }

  handleCommandComplete(): void {
    // The transaction is not complete until ReadyForQuery.
    if (this.#preambleLeft > 0) this.#preambleLeft -= 1;
  }

  handleEmptyQuery(): void {
    // An empty query has no rows to collect.
  }

  handleReadyForQuery(): void {
    this.#resolve(this.#rows);
  }

  handleError(error: unknown): void {
    this.#reject(error);
  }
}
