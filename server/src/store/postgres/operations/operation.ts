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

/** Two times on the database's clock that bound an extension or adoption. */
export interface ExtensionLimits {
  /** The TTL counts from this time if the call runs later. It must not be before the call is sent. */
  readonly latestStartMs: number;
  /** The call fails without effect after this time: nobody waits for it any more, or the clock has jumped. */
  readonly deadlineMs: number;
}

/** The calling server's parameters, common to all operations. */
export interface Caller extends ExpiryRule {
  readonly serverId: string;
  /** Returns the conditions for a call that is sent now. `delayMs` lets the call start that much later. */
  grantConditions(delayMs?: number): GrantConditions;
  /** Returns the limits for a call that is sent now. */
  extensionLimits(): ExtensionLimits;
}

/** Returns the first parameters of every granting function. */
export function grantParameters(caller: Caller): readonly string[] {
  const { latestMs, longestMs, seen } = caller.grantConditions();
  return [caller.serverId, String(latestMs), String(longestMs), seen];
}

/**
 * Returns the condition that applies the `ExtensionLimits`. Without them, a late call on an old primary could keep a
 * lease beyond the pause of the new one, and a return to the old primary would revive that lease.
 */
export function inTime(caller: Caller): Clause {
  const { latestStartMs, deadlineMs } = caller.extensionLimits();
  // The subquery depends on no row, so PostgreSQL runs it before the function. The deadline is checked on the function's
  // rows, so the time spent waiting for locks counts too.
  const text = (start: string, deadline: string): string =>
    `(select set_config('holdfast.latest_start_ms', ${start}, true) <> '') and holdfast.require_in_time(${deadline})`;
  return { name: 'timed', values: [String(latestStartMs), String(deadlineMs)], text };
}

/** The SQL implementation of one `LeaseStore` operation. */
export interface Operation<Request, Answer> {
  /** The most requests in one call, if that differs from the queue's default. */
  readonly maxBatch?: number;
  /** Returns the resources that a request may change. */
  resources(request: Request): readonly ResourceKey[];
  /** Whether the request may run together with others of its kind on its only resource. */
  isJoinable?(request: Request): boolean;
  /** Validates a request, so that an invalid one cannot fail its whole batch. */
  problem(request: Request): string | undefined;
  /** Builds one statement for a batch of requests, which have distinct resources unless they are joinable. */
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
