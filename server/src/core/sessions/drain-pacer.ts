import type { CoreContext } from '../core-context.js';
import type { Session } from '../model/lease-request.js';
import type { Timer } from '../ports/clock.js';
import type { DrainPacing } from '../session-api.js';
import type { CoreStreamHandler } from './stream-handler.js';

/** Even a slow server accepts this many TLS sessions within the 3 s after which a client gives up an attempt. */
const MOVING_AT_ONCE = 32;
/** Until one has arrived, so few move that even a slow server takes one within `ARRIVAL_MS`. */
const MOVING_AT_FIRST = 4;
/** So few sessions are not worth a longer drain. */
const FEW = 96;
const ROUND_MS = 250;
/** A session that stays for longer, such as that of a paused client, no longer counts as moving. */
const MOVE_MS = 1_500;
/** How long pacing waits for a session to arrive elsewhere. */
const ARRIVAL_MS = 1_000;
/** The last session is asked this long before the limit: time for one failed attempt and another. */
const LAST_MOVE_MS = 5_000;

/**
 * Asks the sessions of a stopping server to move: some at first, and then one for each that has left. Asked together,
 * thousands would time out at the next server and make twice as many attempts, so that more would miss the drain's end.
 * Asks all the rest at once if no session arrives at another server, or if one has left and not arrived. Such clients
 * wait for this server's restart, which must then come as soon as possible.
 */
export class DrainPacer {
  readonly #unasked: Set<CoreStreamHandler>;
  /** The time at which each moving stream was asked. */
  readonly #moving = new Map<CoreStreamHandler, number>();
  /** The sessions with requests that were asked, and that no other server has announced yet. */
  readonly #awaited = new Set<Session>();
  readonly #beganAtMs: number;
  readonly #endsAtMs: number;
  #arrivedAtMs: number | undefined;
  #askedInRound = 0;
  #timer: Timer | undefined;

  constructor(
    private readonly ctx: CoreContext,
    streams: readonly CoreStreamHandler[],
    /** The time from the start of the current round to the drain's limit. */
    private remainingMs: number,
    private readonly pacing: DrainPacing,
  ) {
    // Sessions with requests go first. They have most to lose, and the next server announces only their moves.
    this.#unasked = new Set([...streams.filter(({ busySession }) => busySession), ...streams]);
    this.#beganAtMs = ctx.nowMs();
    this.#endsAtMs = this.#beganAtMs + remainingMs;
  }

  onEnded(stream: CoreStreamHandler): void {
    this.#unasked.delete(stream);
    this.#moving.delete(stream);
    // Before the first arrival, a client that leaves may have found no other server.
    if (this.#arrivedAtMs !== undefined) this.ask(0);
  }

  /** Asks enough further sessions that the last one will be asked in time. */
  runRound(): void {
    for (const [stream, atMs] of this.#moving) if (this.ctx.nowMs() - atMs >= MOVE_MS) this.#moving.delete(stream);
    const roundsLeft = (this.remainingMs - LAST_MOVE_MS) / ROUND_MS;
    const isPaced = this.#areArriving() && this.pacing.hasOtherServer() && roundsLeft > 1 && this.#unasked.size > FEW;
    this.#timer = this.ctx.ports.clock.after(ROUND_MS, () => {
      this.remainingMs = Math.max(0, this.#endsAtMs - this.ctx.nowMs());
      this.runRound();
    });
    const due = this.#arrivedAtMs === undefined ? 0 : this.#unasked.size / roundsLeft - this.#askedInRound;
    this.ask(isPaced ? due : Infinity);
    this.#askedInRound = 0;
  }

  /** Asks `count` sessions, or more if too few are moving. */
  ask(count: number): void {
    const untilCount = this.#askedInRound + count;
    const atOnce = this.#arrivedAtMs === undefined ? MOVING_AT_FIRST : MOVING_AT_ONCE;
    for (const stream of this.#unasked) {
      if (this.#askedInRound >= untilCount && this.#moving.size >= atOnce) return;
      this.#unasked.delete(stream);
      this.#moving.set(stream, this.ctx.nowMs());
      if (stream.busySession !== undefined) this.#awaited.add(stream.busySession);
      this.#askedInRound += 1;
      stream.drain(Math.ceil(this.remainingMs));
    }
    this.#timer?.cancel();
    this.pacing.onAllAsked();
  }

  /** Whether a session has lately arrived at another server, and none with requests has been without a server for long. */
  #areArriving(): boolean {
    const sinceMs = this.ctx.nowMs() - ARRIVAL_MS;
    for (const session of this.#awaited) {
      const { detachedAtMs = Infinity, movedAtMs, requests } = session;
      if (movedAtMs >= this.#beganAtMs) this.#arrivedAtMs = Math.max(movedAtMs, this.#arrivedAtMs ?? movedAtMs);
      if (movedAtMs >= this.#beganAtMs || requests.size === 0) this.#awaited.delete(session);
      else if (detachedAtMs <= sinceMs) return false;
    }
    return (this.#arrivedAtMs ?? this.#beganAtMs) > sinceMs;
  }
}
