// Converts between the protobuf messages of `IdempotencyService` and the server's types. An intent is the record of an
// operation that must happen once, and an attempt is one run of that operation.
import {
  type IntentAttempt as WireAttempt,
  type IntentFailure as WireFailure,
  type Intent as WireIntent,
  type IntentResult as WireResult,
  Intent_State as WireState,
} from '@holdfast/protocol';
import type { Failure } from '../../core/failure.js';
import { DEFAULT_NAMESPACE } from '../../core/sessions/sessions.js';
import type { Intent, IntentAttempt, IntentOutcome } from '../../idempotency/intent.js';
import { checkRecord, invalid } from '../../idempotency/intent-validation.js';

/** This many records with the longest results fit into gRPC's default response limit of 4 MiB. */
export const MAX_RECORDS = 50;

const MS_PER_S = 1_000;
const NS_PER_MS = 1_000_000;
/** How the result of a command begins. `holdfast.list_intents` has the same pattern. */
const EXIT_CODE = /^\{ ?"exitCode": ?(\d{1,3}) ?[,}]/;
/** An exit code as a member of an object, or else any string or bracket. */
const JSON_TOKEN = /(?:,\s*)?"exitCode"\s*:\s*(\d{1,3})\s*(?=[,}])|"(?:[^"\\]|\\.)*"|[{}[\]]/g;

/** Decodes an attempt. Missing fields become empty, which validation then rejects. */
export function attemptOf(wire: WireAttempt | undefined, identity: string): IntentAttempt {
  const { namespace = '', key = '', leaseId = '', token = 0n } = wire ?? {};
  return { namespace: namespaceOf(namespace), key, leaseId, token, identity };
}

export function namespaceOf(namespace: string): string {
  return namespace === '' ? DEFAULT_NAMESPACE : namespace;
}

/** Decodes a record's own retention period. */
export function ownKeep({ keepMs }: Pick<WireIntent, 'keepMs'>): Pick<Intent, 'keepMs'> {
  return keepMs === undefined ? {} : { keepMs: Number(keepMs) };
}

/** Decodes a success. `missing` says why the work's result could not be stored. An empty `json` is no result. */
export function doneOutcome(result: WireResult | undefined): IntentOutcome {
  switch (result?.result?.$case) {
    case 'missing':
      return { kind: 'done', missing: result.result.value };
    case 'json':
      return { kind: 'done', json: result.result.value || undefined };
    default:
      return { kind: 'done', json: undefined };
  }
}

export function failedOutcome(failure: WireFailure | undefined): IntentOutcome | undefined {
  return failure && { kind: 'failed', message: failure.message, json: failure.json || undefined };
}

/** Encodes a record. Listings leave out the outcome, except for a command's exit code. */
export function wireIntent(intent: Intent, state: WireState, withOutcome = true): WireIntent {
  const { namespace, key, fingerprint, begunAtMs, leaseId, token, clientName, keepMs, end } = intent;
  const outcome = withOutcome ? end?.outcome : undefined;
  return {
    namespace,
    key,
    state,
    fingerprint,
    leaseId,
    token,
    clientName,
    begunAt: timestamp(begunAtMs),
    finishedAt: end && timestamp(end.atMs),
    result: outcome?.kind === 'done' ? wireResult(outcome) : undefined,
    failure: outcome?.kind === 'failed' ? { message: outcome.message, json: outcome.json } : undefined,
    exitCode: withOutcome ? undefined : exitCodeOf(end?.outcome),
    keepMs: withOutcome && keepMs !== undefined ? BigInt(keepMs) : undefined,
  };
}

function exitCodeOf(outcome: IntentOutcome | undefined): number | undefined {
  const match = outcome?.kind === 'done' && 'json' in outcome && EXIT_CODE.exec(outcome.json ?? '');
  return match ? Number(match[1]) : undefined;
}

/** Moves the exit code of a valid, hand-written result to where listings read it. Parsing would round large numbers. */
export function withExitCodeFirst(outcome: IntentOutcome): IntentOutcome {
  const json = ('json' in outcome && outcome.json) || '';
  let depth = 0;
  for (const { 0: token, 1: exitCode, index } of json.matchAll(JSON_TOKEN)) {
    if (token === '{' || token === '[') depth += 1;
    if (token === '}' || token === ']') depth -= 1;
    if (exitCode === undefined || depth !== 1) continue;
    const before = json.slice(json.indexOf('{') + 1, index).trim();
    return {
      kind: 'done',
      json: `{"exitCode":${exitCode}${before && `,${before}`}${json.slice(index + token.length)}`,
    };
  }
  return outcome;
}

/** The state of a record for an observer. `isRunning`: its latest attempt still holds the lease. */
export function stateOf({ end }: Intent, isRunning: boolean): WireState {
  if (end !== undefined) return end.outcome.kind === 'done' ? WireState.STATE_DONE : WireState.STATE_FAILED;
  return isRunning ? WireState.STATE_IN_PROGRESS : WireState.STATE_UNKNOWN;
}

/** Decodes and validates an exported record. */
export function importedIntent(wire: WireIntent): Intent | Failure {
  const { key, fingerprint, leaseId, clientName, state, result, failure } = wire;
  const outcome = result === undefined ? failedOutcome(failure) : doneOutcome(result);
  const intent: Intent = {
    namespace: namespaceOf(wire.namespace),
    key,
    fingerprint,
    leaseId,
    clientName,
    identity: '',
    // Fencing tokens of two stores are not comparable, so a record that can still change gets token 0. Any new lease
    // can then take the record over or settle it, and the old attempt cannot finish it.
    token: outcome === undefined || wire.keepMs !== undefined ? 0n : wire.token,
    ...ownKeep(wire),
    begunAtMs: epochMs(wire.begunAt),
    end: outcome && { atMs: epochMs(wire.finishedAt), outcome },
  };
  // The declared state must be the one that follows from the record's outcome.
  if (state !== stateOf(intent, state === WireState.STATE_IN_PROGRESS) || (result && failure)) {
    return invalid('state', 'inconsistent', 'done with a result, failed with a failure, or unfinished with neither');
  }
  return checkRecord(intent) ?? intent;
}

function epochMs(time: WireIntent['begunAt']): number {
  return time === undefined ? Number.NaN : Number(time.seconds) * MS_PER_S + Math.floor(time.nanos / NS_PER_MS);
}

function wireResult(outcome: Extract<IntentOutcome, { kind: 'done' }>): WireResult {
  if ('missing' in outcome) return { result: { $case: 'missing', value: outcome.missing } };
  return outcome.json === undefined ? {} : { result: { $case: 'json', value: outcome.json } };
}

function timestamp(atMs: number): { readonly seconds: bigint; readonly nanos: number } {
  const wholeMs = Math.floor(atMs);
  const seconds = Math.floor(wholeMs / MS_PER_S);
  return { seconds: BigInt(seconds), nanos: (wholeMs - seconds * MS_PER_S) * NS_PER_MS };
}
