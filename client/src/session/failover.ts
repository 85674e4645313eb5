import { Alarm } from './alarms.js';
import type { SessionContext } from './context.js';

/**
 * The base pause between moves, less up to half as jitter. It is long because the store may be down for all servers.
 */
const PAUSE_MS = 10_000;
const MAX_DOUBLINGS = 2;
/** A move this long after the previous one belongs to a new outage. */
const NEW_OUTAGE_MS = 60_000;
/** Each server gets this share of the shortest remaining validity to confirm a lease, but at least `MIN_PAUSE_MS`. */
const VALIDITY_SHARE = 1 / 3;
const MIN_PAUSE_MS = 100;
/** The longest pause between the first moves of an outage, which let waiters and watches try several servers. */
const OUTAGE_PAUSE_MS = 3_000;
/** The limit on quick moves. Each move gives every lease a new ownership secret, and a request can list only eight. */
const MAX_URGENT_MOVES = 6;
/** Leases come and go, so a planned move is reconsidered this often. */
const RECHECK_MS = 1_000;

/**
 * Decides when a session leaves a server that cannot reach its store. A move opens a new connection and resumes the
 * session's leases there. A balancer may route the new connection to the same server, so a session with leases keeps
 * moving until a server confirms one of them: quickly at first, while the leases can be saved, and then with backoff.
 */
export class Failover {
  /** Moves since a server last confirmed a lease. */
  #moves = 0;
  #movedAtMs = Number.NEGATIVE_INFINITY;
  /** The backoff after the last move, with its jitter. */
  #pauseMs = 0;
  #isOutage = false;
  readonly #alarm = new Alarm(() => {
    if (this.#shortestValidityMs() < Number.POSITIVE_INFINITY) this.#moveIfDue();
  });

  constructor(
    private readonly ctx: SessionContext,
    private readonly move: () => void,
  ) {}

  /** Starts moving: the current server has an `outage`, or has only failed one request because of its store. */
  start(cause: 'outage' | 'failed request'): void {
    this.#isOutage ||= cause === 'outage';
    // A negative index means that the alarm is not set, so no move is planned yet.
    if (this.#alarm.index < 0) this.#moveIfDue();
  }

  /** Stops moving: the current server has granted, extended or resumed a lease, so it reaches its store. */
  confirm(): void {
    this.#moves = 0;
    this.#isOutage = false;
    this.ctx.alarms.clear(this.#alarm);
  }

  #moveIfDue(): void {
    const { alarms, clock, random } = this.ctx;
    const nowMs = clock.nowMs();
    const expiresAtMs = nowMs + this.#shortestValidityMs();
    if (nowMs >= this.#nextMoveAtMs(expiresAtMs)) {
      if (nowMs - this.#movedAtMs > NEW_OUTAGE_MS) this.#moves = 0;
      this.#pauseMs = PAUSE_MS * 2 ** Math.min(this.#moves, MAX_DOUBLINGS) * (0.5 + 0.5 * random.unit());
      this.#moves += 1;
      this.#movedAtMs = nowMs;
      this.move();
    }
    alarms.set(this.#alarm, Math.min(Math.ceil(this.#nextMoveAtMs(expiresAtMs)), nowMs + RECHECK_MS));
  }

  /**
   * Returns the time of the last move plus a pause. For the first `MAX_URGENT_MOVES`, the pause is a share of the time
   * from that move to `expiresAtMs`, the earliest lease deadline. It is capped at `OUTAGE_PAUSE_MS` in an outage, and
   * at the backoff after a mere failed request. Later moves always wait for the whole backoff.
   */
  #nextMoveAtMs(expiresAtMs: number): number {
    if (this.#moves >= MAX_URGENT_MOVES) return this.#movedAtMs + this.#pauseMs;
    const validityShareMs = Math.max(MIN_PAUSE_MS, (expiresAtMs - this.#movedAtMs) * VALIDITY_SHARE);
    return this.#movedAtMs + Math.min(validityShareMs, this.#isOutage ? OUTAGE_PAUSE_MS : this.#pauseMs);
  }

  /** Returns `Infinity` if the session has no lease to save. */
  #shortestValidityMs(): number {
    let shortestMs = Number.POSITIVE_INFINITY;
    for (const { stage } of this.ctx.requests.values()) {
      if (stage.kind !== 'held' || !stage.lease.isLive || stage.lease.isRevoked) continue;
      shortestMs = Math.min(shortestMs, stage.lease.deadline.remainingMs(this.ctx.clock));
    }
    return shortestMs;
  }
}
