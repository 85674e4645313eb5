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
/** The calls that fail within this time go to another server together, which limits the rate of new connections. */
const GATHER_MS = 50;

type RecordCall<Answer> = (calls: IntentCalls, deadline: number) => Promise<Answer>;

/** The result of `settle`. An intent is the server's record of one idempotency key. */
export interface Settled {
  /** False if there was nothing to settle: no record, or a finished one that stays. */
  readonly settled: boolean;
  /** The record as it was before the call. */
  readonly before: ServerIntent | undefined;
}

/** Stores idempotency records through the session's server, or through another if that one fails. */
export class ServerRecords implements IntentRecords {
  readonly maxResultBytes = MAX_RESULT_BYTES;
  #gathering: Promise<void> | undefined;

  constructor(
    private readonly calls: IntentCalls,
    private readonly clock: Pick<Clock, 'nowMs' | 'wallMs' | 'after'>,
    private readonly clientName = '',
    /** Makes calls on a connection of their own. */
    private readonly elsewhere?: IntentCalls,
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
    return this.#withRetries((calls) => calls.get(key), wait);
  }

  /** Like `lookUp`, without retries. */
  read(key: IntentKey): Promise<Lookup> {
    return this.#try((calls) => calls.get(key));
  }

  async begin(
    attempt: IntentAttempt,
    { fingerprint, clientName, takeOver, keepMs }: BeginOptions,
  ): Promise<IntentRecord> {
    const beginning = { fingerprint, clientName, takeOver, ...(keepMs && { keepMs: BigInt(keepMs) }) };
    const begun = await this.#withRetries((calls) => calls.begin(serverAttempt(attempt), beginning));
    if (begun === undefined) throw new HoldfastError('SERVER', 'invalid response: the server returned no record', true);
    if (keepMs && begun.state === 'new' && begun.keepMs === undefined) {
      const message = `keep not supported: the server would let ${attempt.key} expire; upgrade the server`;
      throw new HoldfastError('SERVER', message, false);
    }
    return record(begun);
  }

  complete(attempt: IntentAttempt, result: IntentResult, wait?: OutageWait): Promise<boolean> {
    const kept = 'missing' in result ? { missing: result.missing.slice(0, MAX_MISSING_CHARACTERS) } : result;
    return this.#writeOutcome((calls) => calls.complete(serverAttempt(attempt), kept), wait);
  }

  fail(attempt: IntentAttempt, failure: IntentFailure | undefined, wait?: OutageWait): Promise<boolean> {
    // Truncate an oversized failure. Every replay gets the same truncated version.
    const kept = failure && {
      message: failure.message.slice(0, MAX_MESSAGE_CHARACTERS),
      json: Buffer.byteLength(failure.json ?? '') > MAX_FAILURE_BYTES ? undefined : failure.json,
    };
    if (kept?.json !== failure?.json)
      warnUnrecorded(attempt.key, 'error data', `it exceeds ${MAX_FAILURE_BYTES} bytes`);
    return this.#writeOutcome((calls) => calls.fail(serverAttempt(attempt), kept), wait);
  }

  withdraw(attempt: IntentAttempt): Promise<void> {
    return this.#try((calls) => calls.withdraw(serverAttempt(attempt)), { outlivesSession: true });
  }

  /** Ends all withdrawals, whose calls to a silent server would keep the process alive after the client's close. */
  cancelWithdrawals(): void {
    this.calls.cancelWithdrawals();
    this.elsewhere?.cancelWithdrawals();
  }

  /** Records an operator's decision on an unknown outcome. No result means that the work was not done. */
  settle(attempt: IntentAttempt, clientName: string, result: IntentResult | undefined): Promise<Settled> {
    return this.#withRetries((calls, deadline) => calls.settle(serverAttempt(attempt), clientName, result, deadline));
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
      const page = await this.#withRetries((calls, deadline) => calls.list({ ...query, pageToken }, deadline));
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
    for (let pageToken = Buffer.from(`${namespace}\0${afterKey}`).toString('base64url'); ;) {
      const page = await this.#withRetries((calls, deadline) => calls.list({ ...query, pageToken }, deadline));
      if (page.intents.length > 0 || page.nextPageToken === '') return page.intents;
      pageToken = page.nextPageToken;
    }
  }

  /** Retries transient failures such as a server restart or a failover. All calls are idempotent. */
  #withRetries<Answer>(
    call: RecordCall<Answer>,
    wait = new OutageWait(this.clock, 0),
    mayPass = isTransient,
  ): Promise<Answer> {
    return wait.retry(() => this.#try(call), mayPass, RETRY_FOR_MS);
  }

  /** Also waits for a refusal to pass, because a key whose outcome is not written needs an operator. */
  #writeOutcome(call: RecordCall<boolean>, wait: OutageWait | undefined): Promise<boolean> {
    let refusedMs: number | undefined;
    return this.#withRetries(call, wait, (error) => {
      if (isTransient(error)) return true;
      refusedMs ??= this.clock.nowMs();
      return isPassingRefusal(error) && this.clock.nowMs() - refusedMs < RETRY_FOR_MS;
    });
  }

  /** Asks the session's server, and then another. Rejects with the error of the session's server if both fail. */
  async #try<Answer>(call: RecordCall<Answer>, { outlivesSession = false } = {}): Promise<Answer> {
    const ask = (calls: IntentCalls): Promise<Answer> => call(calls, this.clock.wallMs() + CALL_TIMEOUT_MS);
    try {
      return await ask(this.calls);
    } catch (error) {
      // A session without a connection is closed, or is already looking for another server.
      if (this.elsewhere === undefined || !(this.calls.isConnected || outlivesSession)) throw error;
      if (!(error instanceof UnavailableError || isPassingRefusal(error))) throw error;
      this.#gathering ??= new OutageWait(this.clock, 0).pause(GATHER_MS).then(() => {
        this.#gathering = undefined;
      });
      await this.#gathering;
      return await ask(this.elsewhere).catch(() => Promise.reject(error));
    }
  }
}

/** Whether an error is a refused token, as during its rotation, or comes from a proxy and so has no reason. */
function isPassingRefusal(error: unknown): boolean {
  return error instanceof HoldfastError && (error.reason === undefined || error.reason === 'UNAUTHENTICATED');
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
