import type { Intent, IntentAttempt, IntentId, IntentOutcome } from '../../../idempotency/intent.js';
import { outcomeFromJson } from '../../../idempotency/outcome-json.js';
import { plainArray, type Row, textArray } from '../sql-call.js';

/** The SQL functions read an empty string as no outcome. */
const NOTHING = '';

export function idColumns(ids: readonly IntentId[]): readonly string[] {
  return [textArray(ids.map(({ namespace }) => namespace)), textArray(ids.map(({ key }) => key))];
}

/** Encodes attempts (runs of an idempotent operation, each under a lease) as array parameters, one array per field. */
export function attemptColumns(attempts: readonly IntentAttempt[]): readonly string[] {
  return [
    textArray(attempts.map(({ leaseId }) => leaseId)),
    plainArray(attempts.map(({ token }) => token)),
    textArray(attempts.map(({ identity }) => identity)),
  ];
}

/**
 * Encodes an outcome as JSON, which escapes the characters that PostgreSQL text cannot store. A record's own
 * retention period comes first, where `holdfast.own_keep_ms` reads it.
 */
export function outcomeText(outcome: IntentOutcome | undefined, keepMs?: number): string {
  return outcome === undefined && keepMs === undefined ? NOTHING : JSON.stringify({ keepMs, ...outcome });
}

/** Returns the state column of a result row. */
export function stateOf(row: Row): string {
  return row[1] ?? '';
}

/** Parses an intent (idempotency record) from a result row, whose first columns are an index and a state. */
export function intentOf(row: Row): Intent {
  const [namespace, key, fingerprint, begunMs, leaseId, token, identity, clientName, finishedMs, outcome] =
    row.slice(2);
  const stored = JSON.parse(outcome ?? '{}') as IntentOutcome & Pick<Intent, 'keepMs'>;
  return {
    namespace: namespace ?? '',
    key: key ?? '',
    fingerprint: fingerprint ?? '',
    begunAtMs: Math.round(Number(begunMs)),
    leaseId: leaseId ?? '',
    token: BigInt(token ?? 0),
    identity: identity ?? '',
    clientName: clientName ?? '',
    ...(stored.keepMs && { keepMs: stored.keepMs }),
    end:
      finishedMs == null || outcome == null
        ? undefined
        : { atMs: Math.round(Number(finishedMs)), outcome: outcomeFromJson(stored) },
  };
}
