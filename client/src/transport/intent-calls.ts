import {
  type BatchResponse,
  type BeginRequest,
  type Intent,
  type IntentAttempt,
  type IntentFailure,
  type IntentResult,
  Intent_State as IntentState,
  type ListResponse,
  type SettleResponse,
} from '@holdfast/protocol';
import type { Clock } from '../session/ports.js';
import { IntentBatches } from './intent-batches.js';
import { notConnected, type ServerCall, type ServerConnection } from './server-connection.js';

/** An intent: the server's record for one idempotency key, with its latest attempt and that attempt's outcome. */
export interface ServerIntent {
  readonly namespace: string;
  readonly key: string;
  readonly state: 'new' | 'in_progress' | 'unknown' | 'done' | 'failed';
  readonly fingerprint: string;
  readonly begunAt: Date;
  readonly leaseId: string;
  readonly token: bigint;
  readonly clientName: string;
  readonly finishedAt: Date | undefined;
  /** The exit code of a command of `holdfast once`. Only in lists. */
  readonly exitCode?: number | undefined;
  /** The record's own retention period, as `holdfast once` sets it. Absent in lists. */
  readonly keepMs?: bigint | undefined;
  /** Absent in lists. */
  readonly result: { readonly json: string | undefined } | { readonly missing: string } | undefined;
  /** Absent in lists. */
  readonly failure: { readonly message: string; readonly json: string | undefined } | undefined;
}

/** A key's record, if any, and how long the server keeps finished records. */
export interface Lookup {
  readonly intent: ServerIntent | undefined;
  readonly keepMs: number | undefined;
}

/** Identifies an attempt, which is one run of the work for a key, by the lease that it runs under. */
export type ServerAttempt = IntentAttempt;
type Result = NonNullable<ServerIntent['result']>;

const STATES: ReadonlyMap<IntentState, ServerIntent['state']> = new Map([
  [IntentState.STATE_NEW, 'new'],
  [IntentState.STATE_IN_PROGRESS, 'in_progress'],
  [IntentState.STATE_DONE, 'done'],
  [IntentState.STATE_FAILED, 'failed'],
]);
const MS_PER_S = 1_000;
const NS_PER_MS = 1_000_000;

/**
 * Reads and writes the idempotency records that a server keeps for `client.once` and `holdfast intents`. Calls
 * `IdempotencyService` without retries. Methods reject with `HoldfastError` and take wall-clock deadlines.
 */
export class IntentCalls {
  readonly #batches: IntentBatches;
  /** Separate, so that their cancellation spares the write of an outcome. */
  readonly #withdrawals: IntentBatches;
  readonly #openWithdrawals = new Set<{ cancel(): void }>();
  #mayWithdraw = true;

  constructor(
    private readonly connected: () => Pick<ServerConnection, 'call'> | undefined,
    clock: Pick<Clock, 'wallMs' | 'atTurnEnd'>,
  ) {
    this.#batches = new IntentBatches(clock, (request, deadline) =>
      this.#call<BatchResponse>(deadline, (client, metadata, options, done) =>
        client.batch(request, metadata, options, done),
      ),
    );
    this.#withdrawals = new IntentBatches(clock, (request, deadline) =>
      this.#call<BatchResponse>(deadline, (client, metadata, options, done) => {
        const call = client.batch(request, metadata, options, (error, response) => {
          this.#openWithdrawals.delete(call);
          done(error, response);
        });
        if (this.#mayWithdraw) this.#openWithdrawals.add(call);
        else call.cancel();
        return call;
      }),
    );
  }

  get isConnected(): boolean {
    return this.connected() !== undefined;
  }

  async begin(attempt: ServerAttempt, beginning: Omit<BeginRequest, 'attempt'>): Promise<ServerIntent | undefined> {
    const answer = await this.#batches.enqueue({ $case: 'begin', value: { attempt, ...beginning } });
    return answer.$case === 'begin' ? serverIntent(answer.value.intent) : undefined;
  }

  async complete(attempt: ServerAttempt, result: Result): Promise<boolean> {
    const answer = await this.#batches.enqueue({ $case: 'complete', value: { attempt, result: wireResult(result) } });
    return answer.$case === 'complete' && answer.value.recorded;
  }

  async fail(attempt: ServerAttempt, failure: IntentFailure | undefined): Promise<boolean> {
    const answer = await this.#batches.enqueue({ $case: 'fail', value: { attempt, failure } });
    return answer.$case === 'fail' && answer.value.recorded;
  }

  /** Deletes the attempt's unfinished record. */
  async withdraw(attempt: ServerAttempt): Promise<void> {
    if (!this.#mayWithdraw) throw notConnected();
    await this.#withdrawals.enqueue({ $case: 'fail', value: { attempt, failure: undefined } });
  }

  /** Makes the running and all later calls of `withdraw` reject. */
  cancelWithdrawals(): void {
    this.#mayWithdraw = false;
    for (const call of this.#openWithdrawals) call.cancel();
  }

  async get(id: { readonly namespace: string; readonly key: string; readonly reusedBy?: string }): Promise<Lookup> {
    const answer = await this.#batches.enqueue({ $case: 'get', value: { ...id } });
    const { intent, keepMs } = answer.$case === 'get' ? answer.value : {};
    return { intent: serverIntent(intent), keepMs: keepMs === undefined ? undefined : Number(keepMs) };
  }

  /** Records an operator's finding about an attempt that never finished. No result means that the work was not done. */
  async settle(
    attempt: ServerAttempt,
    clientName: string,
    result: Result | undefined,
    deadline: number,
  ): Promise<{ readonly settled: boolean; readonly before: ServerIntent | undefined }> {
    const outcome =
      result === undefined
        ? ({ $case: 'notDone', value: {} } as const)
        : ({ $case: 'done', value: wireResult(result) } as const);
    const { settled, before } = await this.#call<SettleResponse>(deadline, (client, metadata, options, done) =>
      client.settle({ attempt, clientName, outcome }, metadata, options, done),
    );
    return { settled, before: serverIntent(before) };
  }

  /** Fetches one page of records. */
  async list(
    query: {
      readonly namespace: string;
      readonly keyPrefix: string;
      readonly unfinished: boolean;
      readonly pageToken: string;
      readonly pageSize?: number;
    },
    deadline: number,
  ): Promise<{ readonly intents: readonly ServerIntent[]; readonly nextPageToken: string }> {
    const { intents, nextPageToken } = await this.#call<ListResponse>(deadline, (client, metadata, options, done) =>
      client.list({ pageSize: 1_000, ...query }, metadata, options, done),
    );
    return { intents: intents.flatMap((intent) => serverIntent(intent) ?? []), nextPageToken };
  }

  async #call<Response>(deadline: number, begin: ServerCall<Response>): Promise<Response> {
    const connection = this.connected();
    if (connection === undefined) throw notConnected();
    return connection.call(deadline, begin);
  }
}

/** Converts a record back to its protocol form. */
export function wireIntent({ state, begunAt, finishedAt, result, ...rest }: ServerIntent): Intent {
  return {
    ...rest,
    state: [...STATES].find(([, name]) => name === state)?.[0] ?? IntentState.STATE_UNKNOWN,
    begunAt: timestampOf(begunAt),
    finishedAt: finishedAt && timestampOf(finishedAt),
    result: result && wireResult(result),
  };
}

function timestampOf(date: Date): Intent['begunAt'] {
  return { seconds: BigInt(Math.floor(date.getTime() / MS_PER_S)), nanos: date.getUTCMilliseconds() * NS_PER_MS };
}

/** Converts a record from its protocol form. */
export function serverIntent(intent: Intent | undefined): ServerIntent | undefined {
  if (intent === undefined) return undefined;
  const { state, begunAt, finishedAt, result, failure, ...rest } = intent;
  return {
    ...rest,
    state: STATES.get(state) ?? 'unknown',
    begunAt: dateOf(begunAt) ?? new Date(0),
    finishedAt: dateOf(finishedAt),
    result: result && readResult(result),
    failure: failure && { message: failure.message, json: failure.json },
  };
}

function wireResult(result: Result): IntentResult {
  if ('missing' in result) return { result: { $case: 'missing', value: result.missing } };
  return result.json === undefined ? {} : { result: { $case: 'json', value: result.json } };
}

function readResult({ result }: IntentResult): Result {
  if (result?.$case === 'missing') return { missing: result.value };
  return { json: result?.value };
}

function dateOf(timestamp: Intent['begunAt']): Date | undefined {
  return timestamp && new Date(Number(timestamp.seconds) * MS_PER_S + timestamp.nanos / NS_PER_MS);
}
