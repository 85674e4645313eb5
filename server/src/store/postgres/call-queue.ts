import { ConnectionError } from './connection/connection-error.js';
import type { Row, SqlCall } from './sql-call.js';

/** The maximum length of a queue. Further requests fail at once. */
export const MAX_QUEUED = 65_536;
export const QUEUE_FULL = 'database overloaded: too many calls are waiting for it';

/** A SQL call with its result callbacks. */
export interface PendingCall {
  readonly call: SqlCall;
  answered(rows: readonly Row[]): void;
  failed(message: string): void;
}

/** A queue of calls that the dispatcher polls. */
export interface CallSource {
  /** Whether `next` would return a call. */
  readonly hasCall: boolean;
  /** Whether the calls change leases. Such calls fail while the server's database heartbeat is overdue. */
  readonly changesLeases?: boolean;
  next(): PendingCall;
}

/** Combines queues that change leases into one source, whose turns they take in rotation. */
export function inRotation(...queues: readonly (CallSource & { readonly changesLeases: true })[]): CallSource {
  const sources: CallSource[] = [...queues];
  return {
    changesLeases: true,
    get hasCall() {
      return sources.some(hasCall);
    },
    next: () => nextInTurn(sources),
  };
}

/** Takes a call from the first source that has one, and moves that source to the end. */
export function nextInTurn(sources: CallSource[]): PendingCall {
  const [source] = sources.splice(sources.findIndex(hasCall), 1) as [CallSource];
  sources.push(source);
  return source.next();
}

export function hasCall(source: CallSource): boolean {
  return source.hasCall;
}

export interface CallQueueOptions<Request> {
  /** Builds one statement. If it is for a batch, the first column of each row is the 1-based index of its request. */
  readonly call: (requests: readonly Request[]) => SqlCall;
  /** Default: 1, which sends each request alone and gives it all rows. */
  readonly maxBatch?: number;
  /** Whether the queue uses only one connection at a time. Requests that arrive meanwhile share the next batch. */
  readonly isSerial?: boolean;
  /** Called when there are new requests. */
  readonly pump: () => void;
}

interface Entry<Request> {
  readonly request: Request;
  readonly resolve: (rows: readonly Row[]) => void;
  readonly reject: (error: Error) => void;
}

/**
 * Queues SQL requests that need no order and no retries, such as reads and notifications. The `Dispatcher` takes them
 * with `next` when a connection is free, up to `maxBatch` in one statement.
 */
export class CallQueue<Request> implements CallSource {
  readonly #entries: Entry<Request>[] = [];
  #isWaitingForAnswer = false;

  constructor(private readonly options: CallQueueOptions<Request>) {}

  get hasCall(): boolean {
    return this.#entries.length > 0 && !this.#isWaitingForAnswer;
  }

  /** Returns the rows of a request. Rejects with a `ConnectionError` if its call fails. */
  ask(request: Request): Promise<readonly Row[]> {
    const rows = this.#add(request);
    this.options.pump();
    return rows;
  }

  /** Like `ask`, for requests that should share a call. */
  askAll(requests: readonly Request[]): Promise<readonly (readonly Row[])[]> {
    const rows = Promise.all(requests.map((request) => this.#add(request)));
    this.options.pump();
    return rows;
  }

  next(): PendingCall {
    const { call, isSerial = false, maxBatch = 1 } = this.options;
    const entries = this.#entries.splice(0, maxBatch);
    this.#isWaitingForAnswer = isSerial;
    return {
      call: call(entries.map(({ request }) => request)),
      answered: (rows) => {
        this.#isWaitingForAnswer = false;
        const byEntry = entries.map((): Row[] => []);
        for (const row of rows) byEntry[maxBatch === 1 ? 0 : Number(row[0]) - 1]?.push(row);
        for (const [index, { resolve }] of entries.entries()) resolve(byEntry[index] as Row[]);
      },
      failed: (message) => {
        this.#isWaitingForAnswer = false;
        const error = new ConnectionError(message, undefined);
        for (const { reject } of entries) reject(error);
      },
    };
  }

  #add(request: Request): Promise<readonly Row[]> {
    return new Promise((resolve, reject) => {
      if (this.#entries.length < MAX_QUEUED) this.#entries.push({ request, resolve, reject });
      else reject(new ConnectionError(QUEUE_FULL, undefined));
    });
  }
}

/** Creates a queue of whole statements. */
export function statementQueue(options: Pick<CallQueueOptions<SqlCall>, 'isSerial' | 'pump'>): CallQueue<SqlCall> {
  return new CallQueue({ ...options, call: ([call]) => call as SqlCall });
}
