import { HoldfastError, UnavailableError } from '../errors.js';
import type { Clock } from '../session/ports.js';
import type { IntentCalls, Lookup, ServerAttempt, ServerIntent } from '../transport/intent-calls.js';
import { OutageWait } from './outage-wait.js';
import type {
  BeginOptions,
  IntentAttempt,
  IntentFailure,
  IntentKey,
  IntentRecord,
  IntentRecords,
  IntentResult,
} from './records.js';
import { warnUnrecorded } from './result.js';

/** Leaves space for the other fields within the server's message size limit. */
const MAX_RESULT_BYTES = 60 * 1_024;
const MAX_MISSING_CHARACTERS = 300;
const MAX_MESSAGE_CHARACTERS = 1_300;
const MAX_FAILURE_BYTES = 56 * 1_024;
/** The timeout of each call. */
const CALL_TIMEOUT_MS = 5_000;
/** How long transient failures are retried at least. */
export const RETRY_FOR_MS = 20_000;

/** The result of `settle`. An intent is the server's record of one idempotency key. */
export interface Settled {
  /** False if there was nothing to settle: no record, or a finished one. */
  readonly settled: boolean;
  /** The record as it was before the call. */
  readonly before: ServerIntent | undefined;
}

/** Stores idempotency records on the server that the client is connected to. */
export class ServerRecords implements IntentRecords {
  readonly maxResultBytes = MAX_RESULT_BYTES;

  constructor(
    private readonly calls: IntentCalls,
    private readonly clock: Pick<Clock, 'nowMs' | 'wallMs' | 'after'>,
    private readonly clientName = '',
  ) {}

  async find(key: IntentKey, wait?: OutageWait): Promise<IntentRecord | undefined> {
    const { intent: found } = await this.lookUp(key, wait);
    // By its contract, `find` reports every unfinished record as in progress.
    return found && record(found.state === 'unknown' ? { ...found, state: 'in_progress' } : found);
  }

  /** A lookup carries no fingerprint, so only this call lets `holdfast doctor` name the client. It is tried once. */
  async reportReuse(key: IntentKey): Promise<void> {
    await this.calls.get({ ...key, reusedBy: this.clientName }).catch(() => undefined);
  }

  /** Reads a record as the server reports it, and how long the server keeps records. */
  lookUp(key: IntentKey, wait?: OutageWait): Promise<Lookup> {
    return this.#withRetries(() => this.read(key), wait);
  }

  /** Like `lookUp`, without retries. */
  read(key: IntentKey): Promise<Lookup> {
    return this.calls.get(key);
  }

  async begin(attempt: IntentAttempt, { fingerprint, clientName, takeOver }: BeginOptions): Promise<IntentRecord> {
    const beginning = { fingerprint, clientName, takeOver };
    const begun = await this.#withRetries(() => this.calls.begin(serverAttempt(attempt), beginning));
    if (begun === undefined) throw new HoldfastError('SERVER', 'invalid response: the server returned no record', true);
    return record(begun);
  }

  complete(attempt: IntentAttempt, result: IntentResult, wait?: OutageWait): Promise<boolean> {
    const kept = 'missing' in result ? { missing: result.missing.slice(0, MAX_MISSING_CHARACTERS) } : result;
    return this.#withRetries(() => this.calls.complete(serverAttempt(attempt), kept), wait);
  }

  fail(attempt: IntentAttempt, failure: IntentFailure | undefined, wait?: OutageWait): Promise<boolean> {
    // Truncate an oversized failure. Every replay gets the same truncated version.
    const kept = failure && {
      message: failure.message.slice(0, MAX_MESSAGE_CHARACTERS),
      json: Buffer.byteLength(failure.json ?? '') > MAX_FAILURE_BYTES ? undefined : failure.json,
    };
    if (kept?.json !== failure?.json)
      warnUnrecorded(attempt.key, 'error data', `it exceeds ${MAX_FAILURE_BYTES} bytes`);
    return this.#withRetries(() => this.calls.fail(serverAttempt(attempt), kept), wait);
  }

  /** Records an operator's decision on an unknown outcome. No result means that the work was not done. */
  settle(attempt: IntentAttempt, clientName: string, result: IntentResult | undefined): Promise<Settled> {
    return this.#withRetries((deadline) => this.calls.settle(serverAttempt(attempt), clientName, result, deadline));
  }

  /** Lists records page by page, without their results. */
  async *list(query: {
    /** Empty for all. */
    readonly namespace: string;
    readonly keyPrefix: string;
    readonly unfinished: boolean;
  }): AsyncGenerator<readonly ServerIntent[], void, undefined> {
    let pageToken = '';
    do {
      const page = await this.#withRetries((deadline) => this.calls.list({ ...query, pageToken }, deadline));
      yield page.intents;
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
  }

  /** Lists up to `pageSize` records with a prefix whose keys follow `afterKey`. Returns none only at the end. */
  async listAfter(
    namespace: string,
    keyPrefix: string,
    afterKey: string,
    pageSize: number,
  ): Promise<readonly ServerIntent[]> {
    const query = { namespace, keyPrefix, unfinished: false, pageSize };
    for (let pageToken = Buffer.from(`${namespace}\0${afterKey}`).toString('base64url'); ; ) {
      const page = await this.#withRetries((deadline) => this.calls.list({ ...query, pageToken }, deadline));
      if (page.intents.length > 0 || page.nextPageToken === '') return page.intents;
      pageToken = page.nextPageToken;
    }
  }

  /** Retries transient failures such as a server restart or a failover. All calls are idempotent. */
  #withRetries<Answer>(
    call: (deadline: number) => Promise<Answer>,
    wait = new OutageWait(this.clock, 0),
  ): Promise<Answer> {
    return wait.retry(() => call(this.clock.wallMs() + CALL_TIMEOUT_MS), isTransient, RETRY_FOR_MS);
  }
}

function isTransient(error: unknown): boolean {
  // `LEASE_LOST` can be temporary: after a failover, the new server may not have taken over the lease yet.
  return error instanceof UnavailableError || (error instanceof HoldfastError && error.code === 'LEASE_LOST');
}

function serverAttempt({ namespace, key, attemptId: leaseId, token }: IntentAttempt): ServerAttempt {
  return { namespace, key, leaseId, token };
}

function record(intent: ServerIntent): IntentRecord {
  const { fingerprint, begunAt, leaseId: attemptId, state, finishedAt = begunAt } = intent;
  const common = { fingerprint, begunAt, attemptId };
  switch (state) {
    case 'done':
      return { ...common, state, finishedAt, result: intent.result ?? { json: undefined } };
    case 'failed':
      return { ...common, state, finishedAt, failure: intent.failure ?? { message: 'it failed', json: undefined } };
    default:
      return { ...common, state };
  }
}
