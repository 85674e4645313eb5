import type { ResourceKey } from '../../../core/names.js';
import type { ExpiryRule } from '../../../core/storage/expiry-rule.js';
import type { Clause, Row, SqlCall } from '../sql-call.js';

/** The arguments of `holdfast.hindrance`, which checks that the database has lost no lease. */
export interface GrantConditions {
  /** The latest time on the database's clock at which the call may start. */
  readonly latestMs: number;
  /** The longest lease of this server. */
  readonly longestMs: number;
  /** The last WAL position that this server saw. */
  readonly seen: string;
}

/** The calling server's parameters, common to all operations. */
export interface Caller extends ExpiryRule {
  readonly serverId: string;
  /** Returns the conditions for a call that is sent now. `delayMs` lets the call start that much later. */
  grantConditions(delayMs?: number): GrantConditions;
  /** Returns the latest time on the database's clock at which an extension or adoption that is sent now may run. */
  extensionDeadlineMs(): number;
}

/** Returns the first parameters of every granting function. */
export function grantParameters(caller: Caller): readonly string[] {
  const { latestMs, longestMs, seen } = caller.grantConditions();
  return [caller.serverId, String(latestMs), String(longestMs), seen];
}

/**
 * Makes an extension or adoption fail without effect if it runs late. On an old primary, it could otherwise keep a lease
 * beyond the pause of the new one, and a return to the old primary would revive that lease.
 */
export function inTime(caller: Caller): Clause {
  // PostgreSQL checks the condition after the function has ended, so the time spent waiting for locks counts too.
  const text = (deadline: string): string => `holdfast.require_in_time(${deadline})`;
  return { name: 'timed', values: [String(caller.extensionDeadlineMs())], text };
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
