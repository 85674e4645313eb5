import type { Intent, IntentAttempt, IntentOutcome } from './intent.js';
import type { BeginOptions, BeginState } from './intent-store.js';

/**
 * The result of a state transition of an intent: the record that lets the operation with an idempotency key happen only
 * once. Each run of the operation is an attempt, made under the key's lease. Without `next`, the record is unchanged.
 */
export interface Decision<Answer> {
  readonly answer: Answer;
  /** The new record. An `undefined` intent deletes it. */
  readonly next?: { readonly intent: Intent | undefined };
}

/** Decides whether an attempt may start its work. */
export function begin(
  record: Intent | undefined,
  attempt: IntentAttempt,
  { fingerprint, clientName, takeOver, keepMs }: BeginOptions,
  nowMs: number,
): Decision<BeginState> {
  const { namespace, key, leaseId, token, identity } = attempt;
  const latest = { namespace, key, leaseId, token, identity, clientName, end: undefined, ...(keepMs && { keepMs }) };
  if (record === undefined) {
    return { answer: 'new', next: { intent: { ...latest, fingerprint, begunAtMs: nowMs } } };
  }
  if (record.end !== undefined) return { answer: 'finished' };
  // The attempt has repeated its own call, and may still do the work.
  if (belongsTo(record, attempt)) return { answer: 'new' };
  // Fencing tokens increase with every grant, so the attempt with the lower token has lost the lease.
  if (record.token >= token) return { answer: 'in_progress' };
  // An earlier attempt never finished. Taking over requires the same parameters, which the fingerprint identifies.
  if (!takeOver || record.fingerprint !== fingerprint) return { answer: 'unknown' };
  return { answer: 'new', next: { intent: { ...record, ...latest } } };
}

/**
 * Records the outcome of an attempt, and answers whether the record now reflects that outcome. No outcome means that
 * the work had no effect, and deletes the record.
 */
export function finish(
  record: Intent | undefined,
  attempt: IntentAttempt,
  outcome: IntentOutcome | undefined,
  nowMs: number,
): Decision<boolean> {
  // Repeating a deletion succeeds.
  if (record === undefined) return { answer: outcome === undefined };
  if (!belongsTo(record, attempt)) return { answer: false };
  if (record.end !== undefined) return { answer: record.end.outcome.kind === outcome?.kind };
  return { answer: true, next: { intent: outcome && { ...record, end: { atMs: nowMs, outcome } } } };
}

/**
 * Records the outcome of an earlier attempt that never finished, as an operator has determined it. `attempt` is the
 * operator's own, under a newer lease. Answers whether this call, or an earlier copy of it, settled the record.
 *
 * A finished record with its own retention period may never expire, so the verdict "not done" deletes that too.
 */
export function settle(
  record: Intent | undefined,
  attempt: IntentAttempt,
  outcome: IntentOutcome | undefined,
  nowMs: number,
): Decision<boolean> {
  if (record === undefined) return { answer: false };
  const isCleared = record.keepMs !== undefined && outcome === undefined;
  if (record.end !== undefined && !isCleared) return { answer: belongsTo(record, attempt) };
  if (record.token >= attempt.token) return { answer: false };
  const { leaseId, token, identity } = attempt;
  const settled = outcome && { ...record, leaseId, token, identity, end: { atMs: nowMs, outcome } };
  return { answer: true, next: { intent: settled } };
}

/** Replaces the failed record of the lease `failedLeaseId` with that of a new attempt, for the rerun of a tick. */
export function reopen(
  record: Intent | undefined,
  attempt: IntentAttempt,
  clientName: string,
  failedLeaseId: string,
  nowMs: number,
): Decision<void> {
  if (record?.end?.outcome.kind !== 'failed' || record.leaseId !== failedLeaseId) return { answer: undefined };
  const { leaseId, token, identity } = attempt;
  const intent = { ...record, leaseId, token, identity, clientName, begunAtMs: nowMs, end: undefined };
  return { answer: undefined, next: { intent } };
}

/**
 * Whether the record belongs to this attempt. Lease ids are visible in listings, so the identity must match too, unless
 * the attempt began without authentication.
 */
function belongsTo(record: Intent, { leaseId, token, identity }: IntentAttempt): boolean {
  return (
    record.leaseId === leaseId && record.token === token && (record.identity === '' || record.identity === identity)
  );
}
