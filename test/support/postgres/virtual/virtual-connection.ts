import { ConnectionError, connectionError } from '../../../../server/src/store/postgres/connection/connection-error.js';
import type { Row, SqlCall } from '../../../../server/src/store/postgres/sql-call.js';
import type { SimProcess } from '../../sim-process.js';
import { fixedAnswerTo } from './connection-statements.js';
import type { SqlResult } from './sql-engine.js';

/** The network between one server and the database. */
export interface DatabaseLink {
  readonly process: SimProcess;
  /** Returns how long the next message takes, or `undefined` if it is lost. A hint is another server's notification. */
  delayMs(kind: 'request' | 'answer' | 'hint'): number | undefined;
}

/** Stands in for the store's `Connection`. A call under way still runs after the connection has ended. */
export class VirtualConnection {
  onNotification: ((payload: string) => void) | undefined;
  isOver = false;
  /** The database has ended the connection. If the server has missed that, its next statement fails. */
  isReset = false;
  #reject: ((error: ConnectionError) => void) | undefined;
  readonly #generation: number;

  constructor(
    readonly link: DatabaseLink,
    readonly options: { readonly deadlineMs: number },
    private readonly execute: (call: SqlCall, done: (result: SqlResult) => void) => void,
    private readonly onClosed: (error: ConnectionError) => void,
  ) {
    this.#generation = link.process.generation;
  }

  isProcess(): boolean {
    return true;
  }

  async ask(call: SqlCall): Promise<readonly Row[]> {
    if (this.isOver) throw new ConnectionError('the connection was closed', undefined);
    const fixed = this.isReset ? undefined : fixedAnswerTo(call, '1');
    return fixed ?? (await this.#exchange(call));
  }

  /** Sends a message from the database to the server. */
  deliver(kind: 'answer' | 'hint', receive: () => void): void {
    const { process } = this.link;
    const delayMs = this.isOver ? undefined : this.link.delayMs(kind);
    if (delayMs === undefined) return;
    process.schedule(process.world.nowMs + delayMs, this, () => this.isOver || receive(), this.#generation);
  }

  drop(why: string): void {
    if (this.isOver) return;
    this.isOver = true;
    const error = new ConnectionError(why, undefined);
    this.#reject?.(error);
    this.onClosed(error);
  }

  async close(): Promise<void> {
    this.drop('the store is closed');
  }

  #exchange(call: SqlCall): Promise<readonly Row[]> {
    const { process } = this.link;
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      const overdue = process.after(this.options.deadlineMs, () => this.drop('it does not answer'));
      const answer = (result: SqlResult): void =>
        this.deliver('answer', () => {
          overdue.cancel();
          if (result instanceof Error) reject(connectionError(result));
          else resolve(result);
        });
      const delayMs = this.link.delayMs('request');
      if (delayMs !== undefined) process.world.after(delayMs, () => this.execute(call, answer));
    });
  }
}
