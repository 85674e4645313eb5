import type { Clock, Timer } from '../../core/ports/index.js';
import type { CommitStall } from '../../core/ports/nodes.js';
import { connectionError } from './connection/connection-error.js';
import type { Row, SqlCall } from './sql-call.js';

const INTERVAL_MS = 1_000;
/** The interval while commits wait, so that the server is ready again soon after they complete. */
const RETRY_MS = 100;
/** How many probes in a row must meet an obstacle. A vacuum or a migration locks a table for a moment. */
const OBSTRUCTED_PROBES = 3;
/** The database is too slow if this many probes in a row each take longer than `SLOW_MS`. */
const SLOW_PROBES = 3;
export const SLOW_MS = 500;
/** Well below `SLOW_MS`, so that of two similar servers, one cannot count as fast and the other as slow. */
const FAST_MS = 250;
/**
 * Writes this server's row 0 of `holdfast.commits`, which no other call uses. Only a write makes a commit wait. Setting
 * `synchronous_commit` makes a `CommitCounter` count the call, so that even an idle server notices a lagging standby.
 */
const COMMIT = `select holdfast.grant_obstacle(),
  holdfast.count_commit($1, 0, 0, 0), set_config('synchronous_commit', 'on', true)`;
/** PostgreSQL shows the waits of a role's own sessions without any privilege. */
const FIND_WAIT: SqlCall = {
  text: `select wait_event_type, wait_event, current_setting('synchronous_standby_names') from pg_stat_activity
    where usename = current_user and state = 'active' and wait_event is not null
      and (wait_event = 'SyncRep' or query like '%holdfast.count_commit%')
    order by wait_event = 'SyncRep' desc, query_start limit 1`,
  values: [],
};

export interface CommitProbeOptions {
  readonly serverId: string;
  readonly callDeadlineMs: number;
  readonly clock: Pick<Clock, 'after' | 'nowMs'>;
  readonly events: { tooSlow?(tookMs: number): void };
}

/**
 * Makes a synchronous test commit once a second, to learn whether commits complete. A commit that fails after waiting
 * for at least half of `callDeadlineMs` sets `stall`, and the server reports that it is not ready until one succeeds.
 *
 * The same call tests the tables that a grant needs. A locked table, a missing privilege or a refused write sets
 * `obstacle`. The server stays ready, because it may still be able to extend leases, and no other server is better off.
 *
 * The server's heartbeats to the database cannot serve as the test, because they rarely write. Neither can the calls of
 * clients, because a balancer sends none to a server that is not ready.
 */
export class CommitProbe {
  /** Called after each fast commit that has met no obstacle. */
  onFast: (() => void) | undefined;
  readonly #call: SqlCall;
  #isStalled = false;
  #waitsFor: string | undefined;
  #obstacle: string | undefined;
  #obstructedProbes = 0;
  #slowProbes = 0;
  #tookMs = 0;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(
    private readonly options: CommitProbeOptions,
    private readonly ask: (call: SqlCall) => Promise<readonly Row[]>,
    private readonly database: { readonly isConnected: boolean },
  ) {
    this.#call = { text: COMMIT, values: [options.serverId] };
    // Starts between two heartbeats, so that both can use one connection.
    this.#schedule(INTERVAL_MS / 2);
  }

  /** Set from a commit that has timed out until one completes. */
  get stall(): CommitStall | undefined {
    return this.#isStalled ? { waitsFor: this.#waitsFor } : undefined;
  }

  /** Why grants keep failing, although the database answers. */
  get obstacle(): string | undefined {
    return this.#obstructedProbes >= OBSTRUCTED_PROBES ? this.#obstacle : undefined;
  }

  /** How long the latest commit took, if commits complete but keep being slow. */
  get slowMs(): number | undefined {
    return this.#slowProbes >= SLOW_PROBES ? this.#tookMs : undefined;
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #schedule(delayMs: number): void {
    if (!this.#stopped) this.#timer = this.options.clock.after(delayMs, () => void this.#probe());
  }

  async #probe(): Promise<void> {
    let hasWaited = false;
    // The database shows the cause only while the commit is waiting.
    this.#timer = this.options.clock.after(this.options.callDeadlineMs / 2, () => {
      hasWaited = true;
      // While commits are slow but complete, extensions need the connection more.
      if (this.#slowProbes === 0) void this.#findCause();
    });
    try {
      const sentAtMs = this.options.clock.nowMs();
      const [row] = await this.ask(this.#call);
      this.#recordDuration(this.options.clock.nowMs() - sentAtMs);
      this.#recordObstacle(row?.[0] ?? undefined);
      this.#isStalled = false;
      this.#waitsFor = undefined;
      if (this.#tookMs < FAST_MS && this.#obstacle === undefined) this.onFast?.();
    } catch (error) {
      // The pool reports a lost connection.
      if (!hasWaited && this.database.isConnected)
        this.#recordObstacle(`writes fail: ${connectionError(error).message}`);
      this.#isStalled ||= hasWaited;
      this.#slowProbes = 0;
    }
    this.#timer.cancel();
    this.#schedule(this.#isStalled ? RETRY_MS : INTERVAL_MS);
  }

  #recordDuration(tookMs: number): void {
    this.#tookMs = Math.round(tookMs);
    this.#slowProbes = tookMs > SLOW_MS ? this.#slowProbes + 1 : 0;
    if (this.#slowProbes === SLOW_PROBES) this.options.events.tooSlow?.(this.#tookMs);
  }

  #recordObstacle(obstacle: string | undefined): void {
    this.#obstacle = obstacle;
    this.#obstructedProbes = obstacle === undefined ? 0 : this.#obstructedProbes + 1;
  }

  async #findCause(): Promise<void> {
    const [row] = await this.ask(FIND_WAIT).catch(() => []);
    if (row !== undefined) this.#waitsFor = describeWait(row);
  }
}

function describeWait([type, event, standbys]: Row): string {
  if (event === 'SyncRep') return `a synchronous standby (synchronous_standby_names is '${standbys}')`;
  return `${/^wal/i.test(event ?? '') ? 'the disk' : 'the database'} (wait event ${type}: ${event})`;
}
