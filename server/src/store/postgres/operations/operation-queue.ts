import type { Answered } from '../../../core/ports/index.js';
import { type CallSource, type PendingCall, QUEUE_FULL } from '../call-queue.js';
import { STEP_MS } from '../failover/database-clock.js';
import { numbersIn, type Row } from '../sql-call.js';
import type { Caller, Operation } from './operation.js';
import type { ResourceTurn, ResourceTurns } from './resource-turns.js';

/** Maximum requests per call. Splitting lets the database run one batch while the server handles another's results. */
const MAX_BATCH = 128;
/** Maximum tries for a request that the database rejects as late, because of a delay or a clock jump. */
const MAX_TRIES = 5;
/** The default queue limit, for requests on held leases. It is high because all leases may be extended at once. */
const MAX_QUEUED_FOR_HOLDERS = 1_048_576;

interface Entry<Request, Answer> {
  readonly request: Request;
  readonly index: number;
  readonly answered: Answered<Answer>;
  turn: ResourceTurn | undefined;
  /** How many times the database has refused the request as late. */
  tries: number;
  /** How many times another transaction had the row locked. */
  timesBusy: number;
}

export interface OperationQueuePorts {
  readonly caller: Caller;
  readonly turns: ResourceTurns;
  readonly nowMs: () => number;
  /** The longest that a call may take to reach the database. */
  readonly deadlineMs: number;
  /** Calls back after a heartbeat, with whether it proves that the database's clock has not jumped since `sinceMs`. */
  readonly afterHeartbeat: (again: (isSteady: boolean) => void, sinceMs?: number) => void;
  /** Calls back after a delay, then dispatches any calls that are ready. */
  readonly after: (delayMs: number, again: () => void) => void;
  /** Returns why grants are paused, if this server knows of a pause. */
  readonly pause: () => string | undefined;
}

/**
 * Queues the requests of one operation of the PostgreSQL store, such as acquire, and hands them to the `Dispatcher` in
 * batches. A request becomes ready when it gets its turn on its resources.
 *
 * A request that gets no result row had no effect, for one of three reasons:
 *
 * - busy: another transaction had its row locked. It is retried after the operation's `busyPausesMs`, if there are any.
 * - late: a granting call carries the latest database time at which it may start, about `STEP_MS` after it is sent. The
 *   call missed that time, or the database may have lost leases. It is retried as a `#slowCall` after a heartbeat, the
 *   call in which this server reads the database's clock and checks for lost leases.
 * - paused: the database grants nothing for now. It fails, or counts as late if this server has not seen the pause yet.
 */
export class OperationQueue<Request, Answer> implements CallSource {
  readonly changesLeases = true;
  readonly #ready = new Set<Entry<Request, Answer>>();
  /** These go first: retries, and requests that an extension or release of their resource may be waiting for. */
  readonly #hurried = new Set<Entry<Request, Answer>>();
  /** Calls have been arriving late, for example because they queue at a pooler. */
  #isSlow = false;

  constructor(
    private readonly operation: Operation<Request, Answer>,
    private readonly ports: OperationQueuePorts,
    private readonly maxQueued = MAX_QUEUED_FOR_HOLDERS,
  ) {}

  get hasCall(): boolean {
    return this.#ready.size + this.#hurried.size > 0;
  }

  add(request: Request, index: number, answered: Answered<Answer>): void {
    const problem = this.#ready.size < this.maxQueued ? this.operation.problem(request) : QUEUE_FULL;
    if (problem !== undefined) {
      answered(index, this.operation.failed(problem));
      return;
    }
    const entry: Entry<Request, Answer> = { request, index, answered, turn: undefined, tries: 0, timesBusy: 0 };
    // The first callback runs when the request's turn comes, the second when a later request starts to wait for it. A
    // request with such `followers` is hurried.
    entry.turn = this.ports.turns.enter(
      this.operation.resources(request),
      () => void (entry.turn?.followers === undefined ? this.#ready : this.#hurried).add(entry),
      () => void (this.#ready.delete(entry) && this.#hurried.add(entry)),
      this.operation.isJoinable?.(request),
    );
  }

  /** Builds the result for a request that fails without being sent. */
  refusal(message: string): Answer {
    return this.operation.failed(message);
  }

  /** Takes the next batch as a call. */
  next(): PendingCall {
    const { maxBatch = MAX_BATCH } = this.operation;
    const entries: Entry<Request, Answer>[] = [];
    for (const queue of [this.#hurried, this.#ready]) {
      for (const entry of queue) {
        if (entries.length === maxBatch) break;
        queue.delete(entry);
        entries.push(entry);
      }
    }
    const requests = entries.map(({ request }) => request);
    if (this.#isSlow || entries.some(({ tries }) => tries > 0)) return this.#slowCall(entries, requests);
    return {
      call: this.operation.call(requests, this.ports.caller),
      answered: (rows) => this.#read(entries, rows),
      failed: (message) => this.#fail(entries, message),
    };
  }

  /**
   * Builds a granting call that may start up to `deadlineMs` late. That allowance could hide a forward jump of the
   * database's clock, which would end the previous lease up to `deadlineMs` early. The result is therefore withheld
   * until a heartbeat rules out a jump, or else until `deadlineMs` after the call was sent.
   */
  #slowCall(entries: readonly Entry<Request, Answer>[], requests: readonly Request[]): PendingCall {
    const { caller, deadlineMs, nowMs, after, afterHeartbeat } = this.ports;
    const sentAtMs = nowMs();
    const whenSafe = (deliver: () => void): void => {
      // `STEP_MS` is the delay that an ordinary call is allowed.
      this.#isSlow = nowMs() - sentAtMs > STEP_MS;
      afterHeartbeat((isSteady) => (isSteady ? deliver() : after(sentAtMs + deadlineMs - nowMs(), deliver)), sentAtMs);
    };
    return {
      call: this.operation.call(requests, { ...caller, grantConditions: () => caller.grantConditions(deadlineMs) }),
      answered: (rows) => whenSafe(() => this.#read(entries, rows)),
      failed: (message) => whenSafe(() => this.#fail(entries, message)),
    };
  }

  #read(entries: readonly Entry<Request, Answer>[], rows: readonly Row[]): void {
    const answers: (Answer | undefined)[] = entries.map(() => undefined);
    let blockingReason: string | null | undefined;
    for (const row of rows) {
      const answer = this.operation.answer(row);
      // The first column lists the 1-based indexes of the row's requests. Index 0 gives the reason (`late` or `paused`)
      // why nothing was granted. A request's first row is its result.
      for (const at of numbersIn(row[0] ?? '')) {
        const entry = entries[at - 1];
        if (at === 0) blockingReason = row[1];
        else if (entry !== undefined) answers[at - 1] ??= isFunction(answer) ? answer(entry.request) : answer;
      }
    }
    if (answers.includes(undefined)) this.#handleMissing(entries, answers, blockingReason);
    this.#answer(entries, answers);
  }

  /** Retries or fails the requests for which the database returned no row. */
  #handleMissing(
    entries: readonly Entry<Request, Answer>[],
    answers: (Answer | undefined)[],
    blockingReason: string | null | undefined,
  ): void {
    const rest = entries.filter((_, index) => answers[index] === undefined);
    const pause = this.ports.pause();
    if (blockingReason === 'paused' && pause !== undefined) this.#fail(rest, pause);
    else if (blockingReason !== undefined) this.#retryLate(rest);
    else if (this.operation.busyPausesMs !== undefined) this.#retryBusy(rest);
    else for (const [index, { request }] of entries.entries()) answers[index] ??= this.operation.busy(request);
  }

  #retryBusy(entries: readonly Entry<Request, Answer>[]): void {
    for (const entry of entries) {
      const pauseMs = this.operation.busyPausesMs?.[entry.timesBusy];
      entry.timesBusy += 1;
      if (pauseMs === undefined) this.#answer([entry], [this.operation.busy(entry.request)]);
      else this.ports.after(pauseMs, () => void this.#hurried.add(entry));
    }
  }

  /** Retries requests that had no effect, after a heartbeat has refreshed the estimate of the database's clock. */
  #retryLate(entries: readonly Entry<Request, Answer>[]): void {
    this.#isSlow = true;
    for (const entry of entries) entry.tries += 1;
    const lasting = entries.filter(({ tries }) => tries < MAX_TRIES);
    this.ports.afterHeartbeat(() => {
      for (const entry of lasting) this.#hurried.add(entry);
    });
    this.#fail(
      entries.filter(({ tries }) => tries >= MAX_TRIES),
      'database too slow: the call repeatedly started after its deadline; check its load and clock',
    );
  }

  #fail(entries: readonly Entry<Request, Answer>[], message: string): void {
    this.#answer(
      entries,
      entries.map(() => this.operation.failed(message)),
    );
  }

  /** Delivers results. Entries without a result stay pending. */
  #answer(entries: readonly Entry<Request, Answer>[], answers: readonly (Answer | undefined)[]): void {
    for (const [index, { turn }] of entries.entries()) {
      if (turn !== undefined && answers[index] !== undefined) this.ports.turns.leave(turn);
    }
    for (const [at, { index, answered }] of entries.entries()) {
      const answer = answers[at];
      if (answer !== undefined) answered(index, answer);
    }
  }
}

function isFunction<Request, Answer>(
  answer: Answer | ((request: Request) => Answer),
): answer is (request: Request) => Answer {
  return typeof answer === 'function';
}
