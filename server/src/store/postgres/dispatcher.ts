import { chooseByPriority, type Overtakable } from '../../core/structures/priority.js';
import { type CallSource, hasCall, nextInTurn, type PendingCall, statementQueue } from './call-queue.js';
import { SLOW_MS } from './commit-probe.js';
import type { Connection } from './connection/connection.js';
import { ConnectionError, connectionError } from './connection/connection-error.js';
import { ConnectionPool, type ConnectionPoolOptions } from './connection/connection-pool.js';
import type { ClockFloor } from './failover/clock-floor.js';
import type { CommitCounter } from './failover/commit-counter.js';
import type { PrimaryMonitor } from './failover/primary-monitor.js';
import type { Row, SqlCall } from './sql-call.js';

/** SQLSTATEs worth retrying: serialization failure, deadlock and lock timeout. */
const RETRYABLE = /^(40001|40P01|55P03)$/;
const MAX_TRIES = 5;

/** The queues of calls, in three priority classes; see server/src/core/README.md. Queues of one class take turns. */
export interface CallSources {
  /** Highest priority: calls that keep or finish existing work, such as extensions and releases. */
  readonly keep: readonly CallSource[];
  /** Calls that start new work, such as acquires. */
  readonly new: readonly CallSource[];
  /** Lowest priority: listings, other reads and messages. */
  readonly rest: readonly CallSource[];
}

interface CallClass extends Overtakable {
  /** The source whose turn is next comes first. */
  readonly sources: CallSource[];
}

export interface DispatcherOptions extends Omit<ConnectionPoolOptions, 'changed'> {
  /** Calls wait while the hosts have not been checked recently, because another host may have become the primary. */
  readonly primaries: Pick<PrimaryMonitor, 'isFresh' | 'afterCheck' | 'rank'>;
  /** Returns why the calls that change leases must fail instead of being sent. */
  readonly refusal?: () => string | undefined;
  /** Counts the commits of calls, so that the server can tell whether a failover has lost any. */
  readonly commits?: CommitCounter | undefined;
  /** Lets the counted calls notice that the database's clock was set back. */
  readonly floor?: ClockFloor;
}

/** Assigns queued SQL calls to free connections by priority, and fails them while the database is unavailable. */
export class Dispatcher {
  readonly database: ConnectionPool;
  /** When the database last answered a call that took longer than `SLOW_MS`. */
  slowAnswerAtMs: number | undefined;
  readonly #resume = (): void => this.pump();
  readonly #urgent = statementQueue({ pump: this.#resume });
  readonly #classes: readonly CallClass[];
  #closed: ConnectionError | undefined;
  #inFlight = 0;
  /** Set by `close`, and called when no call is in flight any more. */
  #settled: (() => void) | undefined;

  constructor(
    private readonly options: DispatcherOptions,
    { keep, new: fresh, rest }: CallSources,
    /** Called after the results of each call have been delivered. */
    private readonly onAnswered: () => void,
  ) {
    this.#classes = [[this.#urgent, ...keep], [...fresh], [...rest]].map((sources) => ({ sources, overtaken: 0 }));
    this.database = new ConnectionPool({ ...options, changed: this.#resume });
  }

  /** Runs a rare call, such as a heartbeat, first within the highest priority class. Rejects if it fails. */
  ask(call: SqlCall): Promise<readonly Row[]> {
    return this.#urgent.ask(call);
  }

  /** Dispatches calls until none is left or the next one must wait. */
  pump(): void {
    while (this.#dispatchOne());
  }

  /** Waits for the calls under way, sends `lastCall` if a connection is left, and disconnects. */
  async close(lastCall?: SqlCall): Promise<void> {
    this.pump();
    if (this.#inFlight > 0) {
      await new Promise<void>((resolve) => {
        this.#settled = resolve;
      });
    }
    this.#closed = new ConnectionError('the store is closed', undefined);
    if (lastCall !== undefined)
      await this.database
        .take()
        ?.ask(lastCall)
        .catch(() => undefined);
    await this.database.close();
    this.pump();
  }

  /** Sends or fails the next call. Returns false if there is none, or if it has to wait. */
  #dispatchOne(): boolean {
    const { primaries, refusal } = this.options;
    // A fault fails every call. A refusal fails only the calls that change leases, and the others are still sent.
    const fault = (this.#closed ?? this.database.fault)?.message;
    const problem = fault ?? refusal?.();
    if (problem !== undefined) {
      const mustFail = (each: CallSource): boolean =>
        each.hasCall && (fault !== undefined || each.changesLeases === true);
      const source = this.#classes.flatMap(({ sources }) => sources).find(mustFail);
      source?.next().failed(problem);
      if (source !== undefined || fault !== undefined) return source !== undefined;
    }
    if (!primaries.isFresh) {
      primaries.afterCheck(this.#resume);
      return false;
    }
    const connection = this.database.take();
    if (connection === undefined) return false;
    const pending = this.#next();
    if (pending === undefined) this.database.release(connection);
    else void this.#run(pending, connection);
    return pending !== undefined;
  }

  #next(): PendingCall | undefined {
    // A class that was overtaken too often goes first, so that no class starves.
    const chosen = chooseByPriority(this.#classes.filter(({ sources }) => sources.some(hasCall)));
    if (chosen === undefined) return undefined;
    const { sources } = chosen;
    return this.#urgent.hasCall && sources.includes(this.#urgent) ? this.#urgent.next() : nextInTurn(sources);
  }

  async #run(pending: PendingCall, connection: Connection): Promise<void> {
    this.#inFlight += 1;
    const { clock } = this.options;
    const sentAtMs = clock.nowMs();
    let deliver: () => void;
    try {
      const send = (call: SqlCall): Promise<readonly Row[]> => answered(connection, call);
      const rows = await (this.options.commits?.count(pending.call, send, this.options.floor) ?? send(pending.call));
      if (clock.nowMs() - sentAtMs > SLOW_MS) this.slowAnswerAtMs = clock.nowMs();
      deliver = () => pending.answered(rows);
    } catch (error) {
      const { message } = connectionError(error);
      deliver = () => pending.failed(message);
    }
    this.#inFlight -= 1;
    this.database.release(connection);
    deliver();
    this.onAnswered();
    this.pump();
    if (this.#inFlight === 0) this.#settled?.();
  }
}

/** Runs a call, and repeats it after an error that is worth retrying. */
async function answered(connection: Connection, call: SqlCall): Promise<readonly Row[]> {
  for (let tries = 1; ; tries += 1) {
    try {
      return await connection.ask(call);
    } catch (error) {
      if (tries === MAX_TRIES || !RETRYABLE.test(connectionError(error).code ?? '')) throw error;
    }
  }
}
