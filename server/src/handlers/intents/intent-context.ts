import type { RecentProblems } from '../../core/diagnostics/recent-problems.js';
import type { Failure } from '../../core/failure.js';
import type { IntentAttempt } from '../../idempotency/intent.js';
import type { IntentEvent, IntentStore } from '../../idempotency/intent-store.js';
import type { Authorizer } from '../authorizer.js';
import type { Answer } from '../handler.js';
import type { AttemptLeases } from './attempt-leases.js';

/**
 * The caller and the dependencies of one call to `IdempotencyService`. That service keeps an intent for each
 * idempotency key: a record of the latest attempt to run the operation, and of its outcome.
 */
export interface IntentContext {
  readonly identity: string;
  readonly store: IntentStore;
  readonly leases: AttemptLeases;
  readonly authorizer: Authorizer;
  /** Refuses the tick of a scheduled job that must not begin. Default: every tick may. */
  readonly checkTick?: ((attempt: IntentAttempt, fingerprint: string) => Promise<Failure | undefined>) | undefined;
  /** Counts an event for the metrics. */
  readonly count: (event: IntentEvent, attempt?: IntentAttempt) => void;
  /** Remembers reused keys and refused calls for `holdfast doctor`. */
  readonly recent: Pick<RecentProblems, 'rejected' | 'reusedKey'>;
  /** Writes an admin command, whose name is `order`, to the audit log. */
  readonly auditCommand: (entry: { identity: string; order: string; request: object; outcome: string }) => void;
}

/** Runs an admin command, and writes it to the audit log however it ends. `success` is logged if it succeeds. */
export async function audited<Response>(
  { auditCommand, identity }: Pick<IntentContext, 'auditCommand' | 'identity'>,
  { order, request, success }: { readonly order: string; readonly request: object; readonly success: string },
  run: () => Promise<Answer<Response>>,
): Promise<Answer<Response>> {
  let outcome = 'the store did not answer';
  try {
    const answer = await run();
    outcome = 'failure' in answer ? answer.failure.message : success;
    return answer;
  } finally {
    auditCommand({ identity, order, request, outcome });
  }
}
