import type { ResourceKey } from '../../../core/names.js';
import type { ExpiryRule } from '../../../core/storage/expiry-rule.js';
import { type Row, type SqlCall, variantOf, withCondition } from '../sql-call.js';

/** The calling server's parameters, common to all operations. */
export interface Caller extends ExpiryRule {
  readonly serverId: string;
  /**
   * Returns the parameters with which a granting SQL function checks that the database has lost no lease: the latest
   * time at which the call may start, this server's longest lease, and the last WAL position that it saw. If a check
   * fails, the function grants nothing. `delayMs` lets the call start that much later.
   */
  grantParameters(delayMs?: number): readonly string[];
  /** Returns the latest time on the database's clock at which an extension or adoption that is sent now may run. */
  extensionDeadlineMs(): number;
}

/**
 * Makes an extension or adoption fail without effect if it runs late. On an old primary, it could otherwise keep a lease
 * beyond the pause of the new one, and a return to the old primary would revive that lease.
 */
export function inTime(call: SqlCall, caller: Caller): SqlCall {
  // PostgreSQL checks the condition after the function has ended, so the time spent waiting for locks counts too.
  const condition = `holdfast.require_in_time($${call.values.length + 1})`;
  return variantOf(call, 'timed', String(caller.extensionDeadlineMs()), (text) => withCondition(text, condition));
}

/** The SQL implementation of one `LeaseStore` operation. */
export interface Operation<Request, Answer> {
  /** Returns the resources that a request may change. */
  resources(request: Request): readonly ResourceKey[];
  /** Validates a request, so that an invalid one cannot fail its whole batch. */
  problem(request: Request): string | undefined;
  /** Builds one statement for a batch of requests on distinct resources. */
  call(requests: readonly Request[], caller: Caller): SqlCall;
  /**
   * Parses a row. Its first column lists the 1-based indexes of the requests that it applies to, separated by spaces. A
   * request's first row is its result. A row with index 0 explains why other requests have no row.
   */
  answer(row: Row): Answer | ((request: Request) => Answer);
  /** Returns the result for a request that got no row, because another transaction has its lease row locked. */
  busy(request: Request): Answer;
  /** Delays between retries before resorting to `busy`. The other transaction is usually about to commit. */
  readonly busyPausesMs?: readonly number[];
  /** Returns the result for a request whose outcome is unknown. */
  failed(message: string): Answer;
}

/** For requests that no caller retries. Giving up would leave the resource locked for a full TTL. */
export const LONG_RETRY_MS = [2, 5, 10, 25, 50, 100, 250, 500];
/** For extensions. A slow one delays the whole heartbeat response, and the next heartbeat retries anyway. */
export const SHORT_RETRY_MS = [2, 5, 10, 25, 50];
