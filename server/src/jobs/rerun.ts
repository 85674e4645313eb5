import { type BeginRerunRequest, type BeginRerunResponse, Intent_State as WireState } from '@holdfast/protocol';
import { intentName } from '../access/intent-names.js';
import { printable } from '../core/failure.js';
import type { Answer } from '../handlers/handler.js';
import type { IntentContext } from '../handlers/intents/intent-context.js';
import { begunIntent } from '../handlers/intents/single-intent.js';
import { attemptOf, wireIntent } from '../handlers/intents/wire-intent.js';
import { checkAttempt, checkClientName, invalid } from '../idempotency/intent-validation.js';
import { jobName, parseTickKey } from '../idempotency/job-entry.js';
import type { JobCatalog } from './job-catalog.js';

/** Answers `BeginRerun`. This is the only call that makes a finished record unfinished, and only a tick's failed one. */
export async function beginRerun(
  request: BeginRerunRequest,
  jobs: JobCatalog,
  { authorizer, count, identity, leases }: Pick<IntentContext, 'authorizer' | 'count' | 'identity' | 'leases'>,
): Promise<Answer<BeginRerunResponse>> {
  const { clientName, takeOver } = request;
  const attempt = attemptOf(request.attempt, identity);
  const { key, namespace } = attempt;
  const failure =
    authorizer.checkRateLimit(identity) ??
    checkAttempt(attempt) ??
    checkClientName(clientName) ??
    authorizer.checkPermission(identity, ['acquire'], { namespace, name: intentName(key) });
  if (failure !== undefined) return { failure };
  const tick = parseTickKey(key);
  if (tick === undefined) return { failure: invalid('attempt.key', printable(key), 'the key of a tick') };
  const found = await jobs.store.find(attempt);
  // `begin` could find that this record has just expired, and would then let the tick run again.
  if (found?.end?.outcome.kind === 'done') return { response: { intent: wireIntent(found, WireState.STATE_DONE) } };
  const unrecorded = found === undefined && (await jobs.judgeUnrecorded({ namespace, key: tick.job }, tick.atMs));
  if (unrecorded === 'notExpected' || (unrecorded === 'mayHaveExpired' && !takeOver)) {
    const fact = `${jobName(tick.job)} has no record of ${new Date(tick.atMs).toISOString()}`;
    const message =
      unrecorded === 'notExpected'
        ? `no such tick: ${fact}, and has not missed a tick at that time; holdfast jobs NAME lists the ticks that can be rerun`
        : `outcome unknown: ${fact}, but it may have expired; if the work was not done, rerun it with --if-unknown retry`;
    return { failure: { reason: 'ORDER_REFUSED', message } };
  }
  // The lease is checked after the read, so that a delayed call cannot reopen the record of a later rerun.
  const lost = await leases.checkHeld(attempt);
  if (lost !== undefined) return { failure: lost };
  if (found?.end !== undefined && found.leaseId !== attempt.leaseId)
    await jobs.store.reopen(attempt, clientName, found.leaseId);
  const begun = await jobs.store.begin(attempt, { fingerprint: found?.fingerprint ?? '', clientName, takeOver });
  count(begun.state, attempt);
  return { response: { intent: begunIntent(begun) } };
}
