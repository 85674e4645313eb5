import { FinalError, KeyReusedError, OutcomeUnknownError, ResultMissingError } from '../errors.js';
import { Fingerprint } from './fingerprint.js';
import { storedKey } from './key.js';
import type { OnceAnswer } from './options.js';
import type { OutageWait } from './outage-wait.js';
import type { IntentRecord, IntentRecords, IntentResult } from './records.js';
import { decodeJson, warnUnrecorded } from './result.js';

export type FinishedRecord = Extract<IntentRecord, { readonly finishedAt: Date }>;

/** The internal option through which the HTTP adapters pass a request as version 0.2.0 fingerprinted it. */
export const LEGACY_FINGERPRINT = Symbol.for('@holdfast/client.legacy-fingerprint');

/** The internal option through which the gRPC adapter passes the `DefaultsOf` its request. */
export const FINGERPRINT_DEFAULTS = Symbol.for('@holdfast/client.fingerprint-defaults');

/** The internal option through which the CLI receives a replayed result as JSON text. */
export const ON_REPLAY = Symbol('on-replay');

export const KEY_REUSED_ADVICE = "check the first request's outcome, because a new key would run the work again";

/**
 * The stored message for work that broke `requireCompletion`. The record counts as failed, because clients without that
 * option would repeat the work of an unfinished one. Replays recognise this exact text.
 */
export const COMPLETION_MISSING = 'outcome unknown: the work returned without a completion, and may have committed';

/**
 * The operation that one call stands for: its idempotency key, and the fingerprint (a hash) of its request. Reads the
 * key's stored record, checks that it belongs to the same request, and replays its outcome. Needs no lease.
 */
export class Intent {
  readonly key: string;
  /** The fingerprint to write. Stores compare it as text, so a matching record's own text replaces it. */
  fingerprint: string;
  readonly #request: Fingerprint;
  readonly #onReplay: ((json: string | undefined) => void) | undefined;

  constructor(
    private readonly records: IntentRecords,
    readonly namespace: string,
    key: string,
    options: { readonly fingerprint?: unknown },
  ) {
    this.key = storedKey(key);
    const defaultsOf = Reflect.get(options, FINGERPRINT_DEFAULTS);
    this.#request = new Fingerprint(options.fingerprint, Reflect.get(options, LEGACY_FINGERPRINT), defaultsOf);
    this.fingerprint = this.#request.text;
    this.#onReplay = Reflect.get(options, ON_REPLAY);
  }

  async find(wait?: OutageWait): Promise<IntentRecord | undefined> {
    const id = { namespace: this.namespace, key: this.key };
    const record = await this.records.find(id, wait);
    try {
      if (record !== undefined) this.checkFingerprint(record);
      return record;
    } catch (error) {
      await this.records.reportReuse?.(id);
      throw error;
    }
  }

  /** @throws KeyReusedError if the record belongs to another request. */
  checkFingerprint({ begunAt, fingerprint }: IntentRecord): void {
    if (fingerprint === this.fingerprint || this.#request.matches(fingerprint)) {
      this.fingerprint = fingerprint;
      return;
    }
    const differs = this.#request.conflicts(fingerprint);
    const what = differs.length === 0 ? '' : ` (different: ${differs.join(', ')})`;
    const text = `key reused: ${this.key} was begun at ${begunAt.toISOString()} for something else${what}`;
    throw new KeyReusedError(`${text}; ${KEY_REUSED_ADVICE}`, differs, begunAt, { resource: this.key });
  }

  /** Returns the recorded result or throws the recorded error. */
  replay<Result>(record: FinishedRecord): OnceAnswer<Result> {
    const details = { resource: this.key };
    if (record.state === 'failed') {
      const { json, message } = record.failure;
      if (message === COMPLETION_MISSING) throw new OutcomeUnknownError(message, record.begunAt, details);
      throw new FinalError(message, decodeJson(json), { ...details, replayed: true });
    }
    const { finishedAt, result } = record;
    if ('missing' in result) {
      const text = `result missing: ${this.key} was done at ${finishedAt.toISOString()}, but its result was not kept`;
      throw new ResultMissingError(`${text}: ${result.missing}`, finishedAt, details);
    }
    this.#onReplay?.(result.json);
    return this.answer(result, undefined, true);
  }

  /**
   * Returns a result as its replays will see it. Returns the original if it could not be recorded, or has a `bigint`,
   * which JSON cannot tell from a number.
   */
  answer<Result>(recorded: IntentResult, original: unknown, replayed = false): OnceAnswer<Result> {
    if ('missing' in recorded) warnUnrecorded(this.key, 'result', recorded.missing);
    const result = 'missing' in recorded || recorded.hasBigint ? original : decodeJson(recorded.json);
    return { result: result as OnceAnswer<Result>['result'], replayed };
  }
}

export function isFinished(record: IntentRecord | undefined): record is FinishedRecord {
  return record?.state === 'done' || record?.state === 'failed';
}
