import { createHash } from 'node:crypto';
import type { Client } from '../client.js';
import {
  FinalError,
  type HoldfastError,
  InProgressError,
  KeyReusedError,
  NothingDoneError,
  OutcomeUnknownError,
  ResultMissingError,
  WaitTimeoutError,
} from '../errors.js';
import type { Lease } from '../lease.js';
import { checkOptions, type OptionKeys } from '../option-keys.js';
import { checkName, invalid, MAX_NAME_BYTES } from '../options.js';
import type { Clock } from '../session/ports.js';
import { afterLoss } from '../under-lease.js';
import { Attempt, isTransactional } from './attempt.js';
import { differences, fingerprintOf } from './fingerprint.js';
import type { LeaseReturns } from './lease-returns.js';
import type { OnceAnswer, OnceOptions } from './options.js';
import type { IntentAttempt, IntentFailure, IntentRecord, IntentRecords, IntentResult } from './records.js';
import { decodeJson, encodeResult } from './result.js';

/** What of a client a call of `once` needs. */
export interface OnceHost {
  readonly client: Client;
  /** Where intents are recorded by default; `undefined` where there is no server that could. */
  readonly records: IntentRecords | undefined;
  readonly namespace: string;
  readonly clock: Clock;
  readonly returns: LeaseReturns;
  /** How long the holder of a lost lease may take to wind down. */
  readonly patienceMs: (ttlMs: number) => number;
}

const ONCE_OPTIONS: OptionKeys<OnceOptions<unknown>> = {
  records: true,
  fingerprint: true,
  ifUnknown: true,
  waitMs: true,
  ttlMs: true,
  signal: true,
  under: true,
};

/** What `Client.once` does. */
export async function once<Result>(
  host: OnceHost,
  key: string,
  options: OnceOptions<Result>,
  work: (attempt: Attempt) => Result | PromiseLike<Result>,
): Promise<OnceAnswer<Result>> {
  checkName('key', key);
  const { ifUnknown, records = host.records } = checkOptions('once', options, ONCE_OPTIONS);
  if (typeof records?.begin !== 'function')
    throw invalid('records', records, 'a home of records: postgresRecords(pool)');
  if (ifUnknown !== undefined && typeof ifUnknown !== 'function' && ifUnknown !== 'fail' && ifUnknown !== 'retry')
    throw invalid('ifUnknown', ifUnknown, "'fail', 'retry' or a function");
  if (typeof work !== 'function') throw invalid('fn', work, 'a function that does the work');
  return new OnceCall(host, key, { ...options, records }, work).run();
}

type Finished = Extract<IntentRecord, { readonly finishedAt: Date }>;

/** One call of `once`: from the look at what is recorded of the key to the answer. */
class OnceCall<Result> {
  readonly #records: IntentRecords;
  readonly #fingerprint: string;

  constructor(
    private readonly host: OnceHost,
    private readonly key: string,
    private readonly options: OnceOptions<Result> & { readonly records: IntentRecords },
    private readonly work: (attempt: Attempt) => Result | PromiseLike<Result>,
  ) {
    this.#records = options.records;
    this.#fingerprint = fingerprintOf(options.fingerprint);
  }

  async run(): Promise<OnceAnswer<Result>> {
    // Repetitions of what is finished need no lease, and do not get in each other's way.
    const known = await this.#find();
    if (known !== undefined) return this.#replay(known);
    const lease = await this.#acquire();
    const overdue = afterLoss(lease, this.host.clock, this.host.patienceMs(lease.ttlMs));
    let answer: OnceAnswer<Result> | undefined;
    try {
      // What the record says counts, also when the lease was lost on the way.
      answer = await Promise.race([this.#underLease(lease), overdue.promise]);
      return answer;
    } finally {
      overdue.cancel();
      // With an answer nobody needs the lease any more; without one, whoever tries again at once is to get it.
      if (answer !== undefined) this.host.returns.add(lease);
      else await lease.release();
    }
  }

  async #acquire(): Promise<Lease> {
    const { signal, ttlMs, under, waitMs } = this.options;
    this.host.returns.giveBack();
    try {
      return await this.host.client.acquire(leaseName(this.key), { signal, ttlMs, under, waitMs });
    } catch (error) {
      if (!(error instanceof WaitTimeoutError)) throw error;
      throw new InProgressError(`${this.key} is in progress: ${error.message}`, { resource: this.key, cause: error });
    }
  }

  async #underLease(lease: Lease): Promise<OnceAnswer<Result>> {
    const { namespace } = this.host;
    const id: IntentAttempt = { namespace, key: this.key, attemptId: lease.id, token: lease.token };
    const attempt = new Attempt(this.key, lease, id, this.#records);
    const { ifUnknown = isTransactional(this.#records) ? 'retry' : 'fail' } = this.options;
    let record = await this.#begin(id, ifUnknown === 'retry');
    if (record.state === 'unknown' && typeof ifUnknown === 'function') {
      const verdict = await ifUnknown(attempt);
      record = await this.#begin(id, true);
      if (record.state === 'new' && verdict.done) return this.#complete(id, verdict.result, true);
    }
    if (record.state === 'done' || record.state === 'failed') return this.#replay(record);
    if (record.state === 'unknown') throw this.#unknown(record);
    if (record.state === 'in_progress') throw this.#overtaken(record);
    // Whoever has been stopped since the grant must not begin.
    lease.assertHeld();
    return this.#work(attempt, id);
  }

  async #work(attempt: Attempt, id: IntentAttempt): Promise<OnceAnswer<Result>> {
    let result: Result;
    try {
      result = await this.work(attempt);
    } catch (error) {
      return await this.#threw(error, attempt, id);
    }
    const { completion } = attempt;
    if (completion !== undefined) {
      if (completion.isCommitted())
        return { result: asRecorded(completion.recorded, completion.result), replayed: false };
      const record = await this.#look();
      const known = finished(record);
      if (known !== undefined) return this.#answer(known, attempt);
      throw record?.attemptId === id.attemptId ? this.#notCommitted() : this.#overtaken(record);
    }
    const answer = await this.#complete(id, result, false);
    if (isTransactional(this.#records) && this.options.ifUnknown === undefined) throw this.#notInTransaction();
    return answer;
  }

  /** An error says nothing of what has happened: the connection may have broken in the middle of a commit. */
  async #threw(error: unknown, attempt: Attempt, id: IntentAttempt): Promise<OnceAnswer<Result>> {
    if (attempt.completion !== undefined) {
      const known = await this.#find().catch(() => undefined);
      if (known !== undefined) return this.#answer(known, attempt);
    }
    if (error instanceof FinalError) {
      // Who comes too late has no say: somebody else's answer may be another one.
      if (!(await this.#records.fail(id, failureOf(error, this.#records.maxResultBytes)))) return this.#recorded();
    } else if (error instanceof NothingDoneError) {
      await this.#records.fail(id, undefined).catch(() => undefined);
    }
    throw error;
  }

  async #complete(id: IntentAttempt, result: Result, replayed: boolean): Promise<OnceAnswer<Result>> {
    const encoded = encodeResult(result, this.#records.maxResultBytes);
    const isRecorded = await this.#records.complete(id, encoded).catch((cause: unknown) => {
      const text = `the work of ${this.key} is done, and that could not be recorded: ${String(cause)}`;
      throw new OutcomeUnknownError(text, undefined, { resource: this.key, cause });
    });
    return isRecorded ? { result: asRecorded(encoded, result), replayed } : this.#recorded();
  }

  /** The answer of whoever has overtaken this attempt. */
  async #recorded(): Promise<OnceAnswer<Result>> {
    const record = await this.#look();
    const known = finished(record);
    if (known !== undefined) return this.#replay(known);
    throw this.#overtaken(record);
  }

  /** What is recorded, if the work is finished. */
  async #find(): Promise<Finished | undefined> {
    return finished(await this.#look());
  }

  async #look(): Promise<IntentRecord | undefined> {
    const { namespace } = this.host;
    const record = await this.#records.find({ namespace, key: this.key });
    if (record !== undefined) this.#refuseOther(record);
    return record;
  }

  async #begin(id: IntentAttempt, takeOver: boolean): Promise<IntentRecord> {
    const { name: clientName } = this.host.client;
    const record = await this.#records.begin(id, { fingerprint: this.#fingerprint, clientName, takeOver });
    this.#refuseOther(record);
    return record;
  }

  /** The answer after the function: its own work, or that of whoever was faster. */
  #answer(record: Finished, attempt: Attempt): OnceAnswer<Result> {
    if (record.attemptId !== attempt.lease.id || record.state !== 'done') return this.#replay(record);
    return { result: asRecorded(record.result, attempt.completion?.result), replayed: false };
  }

  #replay(record: Finished): OnceAnswer<Result> {
    const { finishedAt } = record;
    const details = { resource: this.key };
    if (record.state === 'failed') {
      const { json, message } = record.failure;
      throw new FinalError(message, decodeJson(json), { ...details, replayed: true });
    }
    const { result } = record;
    if ('missing' in result) {
      const text = `${this.key} was done at ${finishedAt.toISOString()}, but its result was not kept: ${result.missing}`;
      throw new ResultMissingError(text, finishedAt, details);
    }
    return { result: decodeJson(result.json) as OnceAnswer<Result>['result'], replayed: true };
  }

  #refuseOther({ begunAt, fingerprint }: IntentRecord): void {
    if (fingerprint === this.#fingerprint) return;
    const differs = differences(fingerprint, this.#fingerprint);
    const what = differs.length === 0 ? '' : ` (other: ${differs.join(', ')})`;
    const text = `${this.key} was begun at ${begunAt.toISOString()} for something else${what}; new work needs a new key`;
    throw new KeyReusedError(text, differs, begunAt, { resource: this.key });
  }

  #unknown({ begunAt }: IntentRecord): HoldfastError {
    const text =
      `an attempt at ${this.key}, begun first at ${begunAt.toISOString()}, never said how it ended: its work may have been done. ` +
      'Look, and settle it; or say `ifUnknown`: `retry` for work that may be repeated, or a function that looks';
    return new OutcomeUnknownError(text, begunAt, { resource: this.key });
  }

  /** This attempt has no part in the record any more. */
  #overtaken(record: IntentRecord | undefined): HoldfastError {
    const details = { resource: this.key };
    if (record !== undefined) return new InProgressError(`a later attempt at ${this.key} has taken over`, details);
    return new OutcomeUnknownError(
      `the record of ${this.key} has expired, or was deleted, under way`,
      undefined,
      details,
    );
  }

  #notCommitted(): HoldfastError {
    const text = `the transaction that completes ${this.key} was not committed when the function returned; try again`;
    return new NothingDoneError(text, { resource: this.key });
  }

  #notInTransaction(): Error {
    return new TypeError(
      `${this.key} is done and recorded, but apart from each other: call attempt.complete(tx, result) in the transaction that does ` +
        'the work, or say `ifUnknown` for what does its work elsewhere',
    );
  }
}

function finished(record: IntentRecord | undefined): Finished | undefined {
  return record?.state === 'done' || record?.state === 'failed' ? record : undefined;
}

function asRecorded<Result>(recorded: IntentResult, result: unknown): OnceAnswer<Result>['result'] {
  return ('missing' in recorded ? result : decodeJson(recorded.json)) as OnceAnswer<Result>['result'];
}

function failureOf({ data, message }: FinalError, maxBytes: number): IntentFailure {
  const recorded = encodeResult(data, maxBytes);
  return { message, json: 'json' in recorded ? recorded.json : undefined };
}

/** Leases have shorter names than keys. */
export function leaseName(key: string): string {
  const name = `intent:${key}`;
  return Buffer.byteLength(name) <= MAX_NAME_BYTES ? name : `intent:${createHash('sha256').update(key).digest('hex')}`;
}
