import { checkName, MAX_LABEL_BYTES } from '../core/acquire/request-check.js';
import { type Failure, printable } from '../core/failure.js';
import type { Intent, IntentAttempt, IntentId, IntentOutcome } from './intent.js';
import type { IntentQuery } from './intent-store.js';

const MAX_FINGERPRINT_BYTES = 2 * 1_024;
/** Leaves space for the rest of a record in a 64 KiB message. */
export const MAX_RESULT_BYTES = 60 * 1_024;
const MAX_MISSING_BYTES = 1_024;
const MAX_MESSAGE_BYTES = 4 * 1_024;
/** The end of the year 9999, the limit of a protobuf timestamp. */
const MAX_TIME_MS = 253_402_300_799_999;
const MIN_KEEP_MS = 1_000;
/** A thousand years. */
const MAX_KEEP_MS = 365_000 * 86_400_000;
const LEASE_ID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

/**
 * Validates the id of an idempotency record (intent). Like every check here, returns the failure, or `undefined` if the
 * input is valid. `within` prefixes the field names in errors, for example `attempt.`.
 */
export function checkId(within: string, { namespace, key }: IntentId): Failure | undefined {
  return checkName(`${within}namespace`, namespace, MAX_LABEL_BYTES) ?? checkName(`${within}key`, key, MAX_LABEL_BYTES);
}

/** Validates an attempt: one run of the operation, identified by the lease under which it runs. */
export function checkAttempt(attempt: IntentAttempt): Failure | undefined {
  const { leaseId, token } = attempt;
  const failure = checkId('attempt.', attempt);
  if (failure !== undefined) return failure;
  if (!LEASE_ID.test(leaseId)) return invalid('attempt.lease_id', printable(leaseId), 'the id of a lease');
  return token > 0n ? undefined : invalid('attempt.token', String(token), 'the fencing token of that lease');
}

/** Validates the filters of a listing, which reach the store as keys. */
export function checkQuery({
  namespace,
  keyPrefix,
  after,
}: Omit<IntentQuery, 'limit' | 'unfinished'>): Failure | undefined {
  return (
    checkOptional('namespace', namespace) ??
    checkOptional('key_prefix', keyPrefix) ??
    (after && checkId('page_token.', after))
  );
}

/** Validates a record that is to be imported. */
export function checkRecord(intent: Intent): Failure | undefined {
  const { begunAtMs, clientName, end, fingerprint, keepMs, leaseId } = intent;
  if (!LEASE_ID.test(leaseId)) return invalid('lease_id', printable(leaseId), 'the id of a lease');
  return (
    checkId('', intent) ??
    checkBeginning(fingerprint, clientName, keepMs) ??
    checkTime('begun_at', begunAtMs) ??
    (end && checkTime('finished_at', end.atMs)) ??
    checkOutcome(end?.outcome)
  );
}

function checkTime(field: string, atMs: number): Failure | undefined {
  return atMs >= 0 && atMs <= MAX_TIME_MS ? undefined : invalid(field, 'missing or out of range', '1970 to 9999');
}

function checkOptional(field: string, text: string): Failure | undefined {
  return text === '' ? undefined : checkName(field, text, MAX_LABEL_BYTES);
}

/** Validates the fields of `Begin`. The fingerprint is the client's text that identifies the operation's parameters. */
export function checkBeginning(fingerprint: string, clientName: string, keepMs?: number): Failure | undefined {
  if (keepMs !== undefined && (keepMs < MIN_KEEP_MS || keepMs > MAX_KEEP_MS))
    return invalid('keep_ms', String(keepMs), `${MIN_KEEP_MS} to ${MAX_KEEP_MS}`);
  if (fingerprint.includes('\0')) return invalid('fingerprint', 'text with a zero byte', 'text without');
  return checkBytes('fingerprint', fingerprint, MAX_FINGERPRINT_BYTES) ?? checkClientName(clientName);
}

export function checkClientName(clientName: string): Failure | undefined {
  return checkOptional('client_name', clientName);
}

/** Validates an outcome. A client whose result is too large sends `missing`, so the work still counts as done. */
export function checkOutcome(outcome: IntentOutcome | undefined): Failure | undefined {
  if (outcome === undefined) return undefined;
  if (outcome.kind === 'failed') {
    const { message, json = '' } = outcome;
    return (
      checkBytes('failure.message', message, MAX_MESSAGE_BYTES) ??
      checkJson('failure.json', json, MAX_RESULT_BYTES - MAX_MESSAGE_BYTES)
    );
  }
  if ('missing' in outcome) return checkBytes('result.missing', outcome.missing, MAX_MISSING_BYTES);
  return outcome.json === undefined ? undefined : checkJson('result.json', outcome.json, MAX_RESULT_BYTES);
}

/** Requires valid JSON, because clients in any language must be able to parse it. */
function checkJson(field: string, text: string, maxBytes: number): Failure | undefined {
  const failure = checkBytes(field, text, maxBytes);
  if (failure !== undefined || text === '') return failure;
  try {
    JSON.parse(text);
    return undefined;
  } catch {
    return invalid(field, printable(text), 'JSON text');
  }
}

function checkBytes(field: string, text: string, maxBytes: number): Failure | undefined {
  const bytes = Buffer.byteLength(text);
  return bytes <= maxBytes ? undefined : invalid(field, `${bytes} bytes long`, `at most ${maxBytes} bytes of UTF-8`);
}

export function invalid(field: string, value: string, limit: string): Failure {
  return { reason: 'FIELD_INVALID', message: `${field} is ${value}; allowed: ${limit}`, field, value, limit };
}
