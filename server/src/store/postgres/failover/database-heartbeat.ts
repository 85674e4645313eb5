import type { Clock, Timer } from '../../../core/ports/index.js';
import type { GrantConditions } from '../operations/operation.js';
import { callOf, type Row, type SqlCall } from '../sql-call.js';
import { WITH_STANDBY_CHECK } from './address-watch.js';
import { ClockFloor } from './clock-floor.js';
import type { CommitCounter } from './commit-counter.js';
import { DatabaseClock, type LocalTime, STEP_MS } from './database-clock.js';
import { isFailover, type Primary, primaryOf } from './lineage.js';

const INTERVAL_MS = 1_000;
/**
 * How long after a successful heartbeat the server may still change leases. Heartbeats renew the server's row in
 * `holdfast.servers` once it is 10 s old. The database deletes a row that is 5 minutes old, and may then lower the TTL
 * ceiling below this server's leases. Those 10 s, this time and the longest call deadline must fit into the 5 minutes.
 */
const REGISTERED_MS = 180_000;
/** How long a stopping server tries to confirm a promotion, which the database accepts only after 3 s. */
const LAST_CONFIRMATION_MS = 4_000;
const RETRY_MS = 250;
/** Finds a pause that still waits for server $1. `witnesses` are the servers registered on the old primary. */
const IS_AWAITED = `select from holdfast.promotion, holdfast.state
  where not ended and resumes_at > clock_timestamp() and $1 = any (witnesses) and $1 <> all (confirmed)`;

type Ask = (call: SqlCall) => Promise<readonly Row[]>;

/** What a heartbeat found. The database read its clock between `sentSinceBootMs` and `receivedAtMs`. */
interface Reading {
  readonly identity: string;
  readonly databaseMs: number;
  readonly sentSinceBootMs: number;
  readonly receivedAtMs: number;
  readonly isPaused: boolean;
}

const NO_READING: Reading = { identity: '', databaseMs: 0, sentSinceBootMs: 0, receivedAtMs: 0, isPaused: false };

export interface DatabaseHeartbeatOptions {
  readonly serverId: string;
  /** The lock scope, which all servers of a database should share. */
  readonly scope: string;
  readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  /** Keeps counting while the machine is suspended. */
  readonly sinceBootMs: () => number;
  readonly clockRateDrift: number;
  /** The longest that a lease of this server can last. */
  readonly longestMs: number;
  /** Throws if the primary that answered must not be used. */
  readonly confirm: (primary: Primary) => void;
  /** Counts this server's commits. Set if this server takes part in ending a pause early. */
  readonly commits?: CommitCounter | undefined;
  /** Whether the pause may also end without the servers that do not answer. Needs `commits`. */
  readonly trustsFailover?: boolean;
  /** Whether a second host has answered as a primary since that time. */
  readonly hasSeenRivalSince: (atMs: number) => boolean;
  readonly onCommitsLost: () => void;
  /** The database has standbys, and its commits wait for none. Called at each heartbeat. */
  readonly onAsynchronousStandby: () => void;
  /** The database has paused grants for all servers. */
  readonly onPaused: (leftMs: number) => void;
  /** This server has reached a promoted standby. */
  readonly onFailover: (pauseLeftMs: number) => void;
  readonly onClockJump: (byMs: number) => void;
  readonly onScopeMismatch: (otherScopes: string) => void;
}

/**
 * Detects that the database may have lost leases, through a failover, a restore or a clock jump. Every second it sends
 * `holdfast.heartbeat` what this server last saw: the database's identity, WAL position and clock. On a mismatch, that
 * function pauses all grants for the TTL ceiling, the longest lease that any server may have granted.
 *
 * With a commit counter, the server also confirms a promotion: it checks that the promoted standby has all of its
 * commits. The pause ends early once every server has confirmed.
 */
export class DatabaseHeartbeat {
  readonly floor: ClockFloor;
  readonly #clock: DatabaseClock;
  #primary: Primary | undefined;
  #isPausedByFailover = false;
  #clockJumpMs: number | undefined;
  /** The latest reading, with the database's flushed WAL position and its TTL ceiling. */
  #known = { ...NO_READING, flushed: '0/0', ceilingMs: '0' };
  /** The last reading of the previous database, such as the old primary after a failover. */
  #left = NO_READING;
  /** The latest time that the previous database's clock can have shown when this server reached the current one. */
  #arrivalMs = 0;
  /** The database that has been checked for this server's commits. */
  #checkedIdentity = '';
  #otherScopes: string | undefined;
  /** The database's clock jumped ahead, and the database has not been notified yet. */
  #stepped = false;
  #steppedAtMs = Number.NEGATIVE_INFINITY;
  #registeredAtMs = Number.POSITIVE_INFINITY;
  #pausedUntilMs = 0;
  #timer: Timer | undefined;
  /** The shared heartbeat that is under way, and the one that follows it. */
  #running: Promise<void> | undefined;
  #following: Promise<void> | undefined;

  constructor(private readonly options: DatabaseHeartbeatOptions) {
    this.#clock = new DatabaseClock(options.clockRateDrift);
    this.floor = new ClockFloor(options.clock, options.clockRateDrift);
  }

  /** Whether this server saw the failover that began the current pause. */
  get isPausedByFailover(): boolean {
    return this.#isPausedByFailover;
  }

  /** The size of the clock jump for which this server has reported the current pause, if it has. */
  get clockJumpMs(): number | undefined {
    return this.#clockJumpMs;
  }

  get pauseLeftMs(): number {
    return Math.max(0, this.#pausedUntilMs - this.options.clock.nowMs());
  }

  /** Set while the TTL ceiling may no longer cover this server, which must then neither grant nor extend. */
  get fault(): string | undefined {
    if (this.options.clock.nowMs() - this.#registeredAtMs < REGISTERED_MS) return undefined;
    return 'heartbeat overdue: the database has not confirmed this server for 3 minutes; run holdfast doctor';
  }

  /**
   * Returns the parameters of `holdfast.hindrance`, which repeats the heartbeat's checks inside each granting
   * transaction. `delayMs` is how long the call may take to reach the database.
   */
  grantConditions(delayMs = 0): GrantConditions {
    // The database refuses a call that starts after `latestMs`. While a jump is unreported, 0 makes it refuse all.
    const latestMs = this.#stepped ? 0 : this.#clock.latestMs(this.options.clock.nowMs() + delayMs);
    return { latestMs, longestMs: this.options.longestMs, seen: this.#known.flushed };
  }

  /** Returns the latest time that the database's clock can show now, unless it has jumped. */
  databaseNowMs(): number {
    return this.#clock.upperBoundMs(this.options.sinceBootMs());
  }

  /** Whether no jump of the database's clock was noticed since that time. */
  isSteadySince(atMs: number): boolean {
    return this.#steppedAtMs < atMs;
  }

  /** Sends one heartbeat. Rejects if the database does not answer. */
  async take(ask: Ask): Promise<void> {
    const [sent, { identity }] = [this.#now(), this.#known];
    const databaseMs = await this.#ask(ask);
    const jumpMs = this.#clock.observe(sent, this.#now(), databaseMs);
    if (jumpMs === undefined) return;
    // The database's clock has jumped. Report the jump with a second heartbeat at once, so that grants pause.
    this.#stepped = true;
    this.#steppedAtMs = this.options.clock.nowMs();
    // Another database has a clock of its own, and causes a pause anyway.
    if (identity === this.#known.identity) this.#clockJumpMs = jumpMs;
    this.options.onClockJump(jumpMs);
    await this.#ask(ask);
  }

  /**
   * Like `take`, but callers that arrive during a heartbeat share the next one. On a slow path every granting call needs
   * a heartbeat, and separate ones would occupy all connections ahead of the extensions.
   */
  takeShared(ask: Ask): Promise<void> {
    const begin = (): Promise<void> => {
      this.#following = undefined;
      this.#running = this.take(ask).finally(() => {
        this.#running = undefined;
      });
      return this.#running;
    };
    // The running heartbeat may have read the database's clock before the caller's own call did.
    this.#following ??= this.#running?.then(begin, begin);
    return this.#following ?? begin();
  }

  /** Sends heartbeats until `stop`. */
  start(ask: Ask): void {
    this.#timer = this.options.clock.after(INTERVAL_MS, () => {
      const again = (): void => {
        if (this.#timer !== undefined) this.start(ask);
      };
      this.takeShared(ask)
        .then(() => this.#confirmPromotion(ask))
        .then(again, again);
    });
  }

  /**
   * Stops the heartbeats, and confirms a promotion that waits for this server. Resolves with the call that unregisters
   * the server, which must be its last, or with `undefined` if the server must stay registered.
   */
  async stop(ask: Ask): Promise<SqlCall | undefined> {
    const { serverId, clock, commits } = this.options;
    this.#timer?.cancel();
    this.#timer = undefined;
    const untilMs = clock.nowMs() + LAST_CONFIRMATION_MS;
    while (commits !== undefined && (await this.#isAwaited(ask).catch(() => true))) {
      if (this.pauseLeftMs === 0 || clock.nowMs() >= untilMs) return undefined;
      await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve));
    }
    // The commit is asynchronous, so that the server's exit does not wait for a standby.
    const text = `delete from holdfast.servers where id = $1 returning set_config('synchronous_commit', 'off', true)`;
    return { text, values: [serverId] };
  }

  /** Looks for a promotion and tries to confirm it. Returns whether the pause still waits for this server. */
  async #isAwaited(ask: Ask): Promise<boolean> {
    await this.take(ask);
    await this.#confirmPromotion(ask);
    return this.pauseLeftMs > 0 && (await ask({ text: IS_AWAITED, values: [this.options.serverId] })).length > 0;
  }

  async #ask(ask: Ask): Promise<number> {
    const { serverId, scope, clock, trustsFailover } = this.options;
    const stepped = this.#stepped;
    const sent = this.#now();
    const memory = [String(stepped), this.#known.identity, this.#known.ceilingMs];
    const name = trustsFailover ? 'trusting_heartbeat' : 'heartbeat';
    const finishReading = this.floor.beginReading();
    const { latestMs, longestMs, seen } = this.grantConditions();
    const values = [serverId, scope, `${latestMs}`, `${longestMs}`, seen, ...memory];
    const [row = []] = await ask(callOf(name, values, WITH_STANDBY_CHECK));
    if (row.at(-1) === 't') this.options.onAsynchronousStandby();
    const [databaseMs, flushed, leftMs, ceilingMs, otherScopes, ...primary] = row;
    this.#follow(primaryOf(primary), Number(leftMs));
    const identity = primary[0] ?? '';
    finishReading(identity, Number(databaseMs));
    if (identity !== this.#known.identity) this.#arrive(identity);
    const reading = {
      identity,
      databaseMs: Number(databaseMs),
      sentSinceBootMs: sent.sinceBootMs,
      receivedAtMs: clock.nowMs(),
      isPaused: Number(leftMs) > 0,
    };
    this.#known = { ...reading, flushed: flushed ?? '0/0', ceilingMs: ceilingMs ?? '0' };
    this.#registeredAtMs = sent.awakeMs;
    if (stepped) this.#stepped = false;
    if (!reading.isPaused && this.isSteadySince(sent.awakeMs)) this.#clockJumpMs = undefined;
    this.#notePause(Number(leftMs));
    if (otherScopes != null && otherScopes !== this.#otherScopes) this.options.onScopeMismatch(otherScopes);
    this.#otherScopes = otherScopes ?? undefined;
    return reading.databaseMs;
  }

  /** Accepts the primary that has answered, and reports a failover. Throws if that primary must not be used. */
  #follow(primary: Primary, pauseLeftMs: number): void {
    this.options.confirm(primary);
    const previous = this.#primary;
    this.#primary = primary;
    if (previous === undefined || !isFailover(previous, primary)) return;
    this.#isPausedByFailover = true;
    this.options.onFailover(pauseLeftMs);
  }

  /** Remembers the database that this server has left. */
  #arrive(identity: string): void {
    this.#left = this.#known;
    this.#clockJumpMs = undefined;
    if (this.#left.identity === '') {
      this.#checkedIdentity = identity;
      return;
    }
    const elapsedMs = this.options.sinceBootMs() - this.#left.sentSinceBootMs;
    this.#arrivalMs = this.#left.databaseMs + elapsedMs * (1 + this.options.clockRateDrift) + STEP_MS;
  }

  /**
   * Tells the database whether this server knows of any reason not to end the pause early. Runs during a pause, and
   * once on a new primary whose pause has ended without this server.
   *
   * The call carries two bounds on the old primary's clock. From the lower one, `oldClockMs`, the database learns how
   * far its own clock may be ahead, and lengthens the leases by that much. The upper one, `#arrivalMs`, is sent only
   * with `trustsFailover`. Fencing tokens follow the clock, so grants then stay paused until the new clock has passed
   * any token that the old primary can have given to a server that does not answer.
   */
  async #confirmPromotion(ask: Ask): Promise<void> {
    const { serverId, clock, clockRateDrift, commits, trustsFailover, hasSeenRivalSince, onCommitsLost } = this.options;
    const current = this.#known.identity;
    if (commits === undefined || (this.pauseLeftMs === 0 && this.#checkedIdentity === current)) return;
    const { identity, databaseMs, receivedAtMs, isPaused } = this.#left;
    // The earliest time that the previous database's clock can show now.
    const oldClockMs = databaseMs + (clock.nowMs() - receivedAtMs) * (1 - clockRateDrift);
    // The server objects to an early end if the old primary was paused (the new one may lack that pause, because the
    // commits of heartbeats are not counted), after a clock jump, or if a second primary has answered.
    const objects = isPaused || this.#stepped || hasSeenRivalSince(receivedAtMs);
    const values = [serverId, current, identity, String(oldClockMs), String(objects), ...commits.parameters()];
    const [row] = await ask(
      trustsFailover
        ? callOf('trusting_confirmation', [...values, String(this.#arrivalMs)])
        : callOf('confirm_promotion', values),
    );
    if (row === undefined) return;
    const [missed, leftMs] = row;
    this.#checkedIdentity = current;
    this.#notePause(Number(leftMs));
    // `missed` means that the new primary lacks a commit that was acknowledged to this server.
    if (missed !== 't') return;
    commits.restart();
    onCommitsLost();
  }

  #notePause(leftMs: number): void {
    const wasPaused = this.pauseLeftMs > 0;
    this.#pausedUntilMs = this.options.clock.nowMs() + leftMs;
    if (leftMs === 0) this.#isPausedByFailover = false;
    if (!wasPaused && leftMs > 0) this.options.onPaused(leftMs);
  }

  #now(): LocalTime {
    return { awakeMs: this.options.clock.nowMs(), sinceBootMs: this.options.sinceBootMs() };
  }
}
