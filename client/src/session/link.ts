import type { ServerFrame } from '@holdfast/protocol';
import { Alarm } from './alarms.js';
import type { SessionContext } from './context.js';
import { isPermanent } from './failures.js';
import type { Stream, StreamEnd, Transport } from './ports.js';
import { Timeout } from './timeout.js';

/** The maximum delay before the first reconnection attempt. */
const FIRST_PAUSE_MS = 10;
/** The base of the backoff, which doubles with each round over all targets. */
const PAUSE_MS = 50;
/** The cap on a server's retry delay, which applies only when there is a single target. */
const MAX_ADVISED_PAUSE_MS = 30_000;
/**
 * A proxy that allows one call per connection sends a GOAWAY at the start of every stream. The first is followed at
 * once, and the others after pauses that grow to four minutes.
 */
const DISMISSAL_PAUSE_MS = 500;
const MAX_DOUBLINGS = 9;
/** The gRPC status code. */
const UNAVAILABLE = 14;

/** The connection events that the session handles. */
export interface LinkEvents {
  /** A new stream is connected and needs `Open`. The current stream, if any, stays in use. */
  connected(stream: Stream): void;
  /** A server has accepted the new stream. Frames from earlier streams are ignored from now on. */
  attached(stream: Stream): void;
  received(frames: readonly ServerFrame[]): void;
  /** The stream is gone and another will be tried. */
  broken(end: StreamEnd): void;
  /** A connection attempt failed before a server accepted it. */
  unreachable(end: StreamEnd): void;
  /** A move was cancelled, because the current stream has answered after all. */
  stayed(): void;
  /** All targets, or the server that had accepted the session, rejected it permanently. */
  refused(end: StreamEnd): void;
}

interface Connection {
  readonly target: number;
  stream: Stream | undefined;
  hasSentOpen: boolean;
  openedAtMs: number | undefined;
  /** The server that answered `Open`. */
  serverId?: string;
  /** Whether the move that made this attempt was cancelled after `Open` had been sent. */
  isCancelled?: boolean;
  /** Whether a GOAWAY came before the server had answered `Open`. */
  isDismissed?: boolean;
}

/** The old stream of a drain is dropped once attempts in a row have been refused `attempts` times, or for `limitMs`. */
interface Leaving {
  readonly attempts: number;
  readonly limitMs: number;
  refusals: number;
  sinceMs: number;
}

/**
 * Keeps a session connected to one of the targets, the server addresses given to `connect`. After a disconnection it
 * tries each target once without backoff, then with capped, jittered backoff.
 *
 * A move replaces a stream that still works, for example because its server is draining (asking clients to leave). The
 * old stream stays in use until a server has accepted the new one, because a proxy accepts connections even when it has
 * no server behind it.
 *
 * A move whose only cause is silence is cancelled if the old stream answers before the new one takes over. The server
 * was then only slow, and finishing the move would discard the renewals that are still on their way.
 */
export class Link {
  /** The stream that a server accepted last. */
  #current: Connection | undefined;
  /** The connection being established. During a move it coexists with the current one. */
  #dialing: Connection | undefined;
  /** The move in progress, also between its attempts. */
  #move: 'none' | 'unless answered' | 'required' = 'none';
  #lastTarget = -1;
  /** The target that a move is leaving, which dialling skips; -1 if there is none. */
  #avoided = -1;
  #failures = 0;
  /** Set during a drain. */
  #leaving: Leaving | undefined;
  /** Targets that rejected the session permanently since it was last accepted. */
  readonly #refusing = new Set<number>();
  #wasAccepted = false;
  /** How many more refusals of the token are retried before a first connection. Each attempt reloads the token. */
  #tokenRetries = 1;
  /** How many accepted streams in a row were dismissed. */
  #dismissals = 0;
  readonly #leaveDismissed = new Alarm(() => {
    if (this.#current?.isDismissed) this.move();
  });
  #stopped = false;
  readonly #retry = new Alarm(() => this.#dial());
  readonly #attemptTimeout: Timeout;
  readonly #transport: Transport;

  constructor(
    private readonly ctx: SessionContext,
    transport: Transport,
    private readonly events: LinkEvents,
  ) {
    this.#transport = transport;
    this.#attemptTimeout = new Timeout(ctx.alarms, ctx.clock, () => this.#giveUpAttempt());
  }

  start(waitsForToken: boolean): void {
    if (waitsForToken) this.#tokenRetries = Number.POSITIVE_INFINITY;
    this.#dial();
  }

  /** The server has answered `Open` on the current stream. */
  opened(serverId: string): void {
    this.#attemptTimeout.stop();
    this.#refusing.clear();
    this.#wasAccepted = true;
    if (this.#current === undefined) return;
    this.#current.openedAtMs = this.ctx.clock.nowMs();
    this.#current.serverId = serverId;
    if (!this.#current.isDismissed) {
      this.#dismissals = 0;
      return;
    }
    const pauseMs = DISMISSAL_PAUSE_MS * (2 ** Math.min(this.#dismissals, MAX_DOUBLINGS) - 1);
    this.ctx.alarms.set(this.#leaveDismissed, this.ctx.clock.nowMs() + pauseMs);
    this.#dismissals += 1;
  }

  /** Drops the current stream and reconnects. With `keepsTarget`, tries the same target first, unless it is moving. */
  drop(message: string, { keepsTarget = false } = {}): void {
    const connection = this.#current;
    if (connection === undefined) return;
    if (keepsTarget && this.#move === 'none') this.#lastTarget = connection.target - 1;
    connection.stream?.end();
    this.#closed(connection, { statusCode: UNAVAILABLE, message, failure: undefined });
  }

  /**
   * Leaves a draining server, connecting elsewhere first. A single target is redialled, since it may be a load balancer
   * or accept a new connection. If that is refused, disconnects anyway: the server restarts sooner, which leaves more
   * time to resume the leases. A timeout is no refusal: the next server may only be busy, while the old stream still
   * extends the leases.
   */
  drain(): void {
    if (this.#current === undefined) return;
    this.#move = 'required';
    const { clock, options } = this.ctx;
    const { targetCount } = this.#transport;
    const wasStable = this.#wasStable(this.#current);
    if (wasStable) this.#failures = 0;
    const start = { refusals: 0, sinceMs: clock.nowMs() };
    // `preferFirst` starts over at the first target, but only from a stable stream: one open for `maxBackoffMs`. A
    // server that drains a younger stream is stopping, and the client would otherwise dial that server again and again.
    if (options.preferFirst && wasStable && this.#dialing === undefined) {
      this.#leaving ??= { attempts: targetCount, limitMs: targetCount * options.attemptTimeoutMs, ...start };
      this.#lastTarget = -1;
      this.ctx.alarms.clear(this.#retry);
      this.#dial();
      return;
    }
    this.#leaving ??= { attempts: targetCount - 1, limitMs: options.attemptTimeoutMs, ...start };
    this.move();
  }

  /** Opens a new connection, to another target if there is one, and keeps the current stream until that works. */
  move(kind: 'unless answered' | 'required' = 'required'): void {
    if (this.#current === undefined) return;
    if (this.#move !== 'required') this.#move = kind;
    if (this.#dialing !== undefined) return;
    if (this.#transport.targetCount > 1) this.#avoided = this.#current.target;
    this.ctx.alarms.clear(this.#retry);
    this.#dial();
  }

  /** Closes all streams and stops reconnecting. */
  stop(): void {
    this.#stopped = true;
    this.ctx.alarms.clear(this.#leaveDismissed);
    this.ctx.alarms.clear(this.#retry);
    this.#attemptTimeout.stop();
    this.#dialing?.stream?.end();
    this.#current?.stream?.end();
    this.#dialing = undefined;
    this.#current = undefined;
  }

  #dial(): void {
    const connection: Connection = {
      target: this.#nextTarget(),
      stream: undefined,
      hasSentOpen: false,
      openedAtMs: undefined,
    };
    this.#dialing = connection;
    this.#attemptTimeout.start(this.ctx.options.attemptTimeoutMs);
    connection.stream = this.#transport.open(connection.target, {
      ready: () => this.#ready(connection),
      receive: (frames) => {
        // The first message on a new stream makes it the current one, so both conditions can hold in turn.
        if (connection === this.#dialing) this.#accepted(connection, frames);
        if (connection === this.#current) this.events.received(frames);
        // This comes last, because the frames may have required the move.
        if (connection === this.#current && this.#move === 'unless answered') this.#cancelMove();
      },
      closing: () => {
        // A GOAWAY alone may come from a proxy, behind which the stream keeps working.
        if (connection === this.#current) this.move();
        else connection.isDismissed = true;
      },
      closed: (end) => this.#closed(connection, end),
    });
  }

  #nextTarget(): number {
    const { targetCount } = this.#transport;
    const next = (this.#lastTarget + 1) % targetCount;
    this.#lastTarget = next === this.#avoided ? (next + 1) % targetCount : next;
    return this.#lastTarget;
  }

  #ready(connection: Connection): void {
    if (connection !== this.#dialing || connection.stream === undefined) return;
    connection.hasSentOpen = true;
    this.#attemptTimeout.start(this.ctx.options.attemptTimeoutMs);
    this.events.connected(connection.stream);
  }

  #cancelMove(): void {
    this.#move = 'none';
    // If `Open` has reached the current server, it has ended the old stream. Only the reply tells where it went.
    if (this.#dialing?.hasSentOpen) this.#dialing.isCancelled = true;
    else this.#stay();
  }

  /** Handles the first message of a new stream, which takes over unless the session can stay where it is. */
  #accepted(connection: Connection, [first]: readonly ServerFrame[]): void {
    const current = this.#current;
    const isElsewhere = current && first?.kind?.$case === 'opened' && first.kind.value.serverId !== current.serverId;
    if (connection.isCancelled && isElsewhere && this.#move !== 'required') this.#stay();
    else this.#takeOver(connection);
  }

  /** Ends the attempts of a cancelled move, and starts another move if the server has fallen silent again. */
  #stay(): void {
    this.ctx.alarms.clear(this.#retry);
    this.#attemptTimeout.stop();
    this.#dialing?.stream?.end();
    this.#dialing = undefined;
    this.#lastTarget = this.#current?.target ?? -1;
    this.#avoided = -1;
    this.#failures = 0;
    this.events.stayed();
    if (this.#move !== 'none') this.move(this.#move);
  }

  #takeOver(connection: Connection): void {
    if (connection.stream === undefined) return;
    const old = this.#current;
    this.#dialing = undefined;
    this.#current = connection;
    this.#move = 'none';
    this.#avoided = -1;
    this.#leaving = undefined;
    this.events.attached(connection.stream);
    old?.stream?.end();
  }

  /** Abandons a connection attempt that timed out while connecting or waiting for the reply to `Open`. */
  #giveUpAttempt(): void {
    const connection = this.#dialing ?? this.#current;
    if (connection === undefined) return;
    connection.stream?.end();
    const { attemptTimeoutMs } = this.ctx.options;
    const target = this.#transport.targetName(connection.target);
    const message = `${target} did not answer within ${attemptTimeoutMs} ms`;
    this.#closed(connection, { statusCode: UNAVAILABLE, message, failure: undefined }, true);
  }

  #closed(connection: Connection, end: StreamEnd, hasTimedOut = false): void {
    if (this.#stopped || (connection !== this.#current && connection !== this.#dialing)) return;
    const wasCurrent = connection === this.#current;
    // The new stream has reached the same server and replaced the old one there. The reply to its `Open` is coming.
    if (wasCurrent && this.#dialing?.hasSentOpen && end.failure?.reason === 'SESSION_SUPERSEDED') {
      this.#takeOver(this.#dialing);
      return;
    }
    if (!wasCurrent && this.#current !== undefined && this.#move === 'none') {
      this.#stay();
      return;
    }
    if (wasCurrent) {
      // Only the connection may have failed, so leases that cannot move try their own server first.
      if (this.ctx.isPinned && this.#leaving === undefined) this.#lastTarget = connection.target - 1;
      this.#current = undefined;
      this.#move = 'none';
      this.#avoided = -1;
      this.#leaving = undefined;
    } else {
      this.#dialing = undefined;
    }
    if (this.#dialing === undefined) this.#attemptTimeout.stop();
    if (this.#current === undefined && !this.#mayRetry(end) && this.#recordRejection(connection)) {
      this.events.refused(end);
      return;
    }
    if (this.#wasStable(connection)) this.#failures = 0;
    // Plan a retry unless an attempt is running or already planned. An alarm that is not set has a negative index.
    if (this.#dialing === undefined && this.#retry.index < 0) this.#scheduleRetry(end);
    if (wasCurrent) {
      this.events.broken(end);
      return;
    }
    this.events.unreachable(end);
    if (this.#recordDrainFailure(hasTimedOut)) {
      this.drop(`server draining, and no other server is reachable: ${end.message}`);
    }
  }

  /** Returns whether another attempt at the same target may succeed, and counts a refusal of the token. */
  #mayRetry(end: StreamEnd): boolean {
    if (!isPermanent(end, this.#wasAccepted)) return true;
    if (end.failure?.reason !== 'UNAUTHENTICATED') return false;
    this.#tokenRetries -= 1;
    return this.#tokenRetries >= 0;
  }

  /** Counts a failed attempt to leave a draining server, and returns whether to stop trying. */
  #recordDrainFailure(hasTimedOut: boolean): boolean {
    const leaving = this.#leaving;
    if (leaving === undefined) return false;
    const nowMs = this.ctx.clock.nowMs();
    if (hasTimedOut) {
      leaving.refusals = 0;
      leaving.sinceMs = nowMs;
      return false;
    }
    leaving.refusals += 1;
    return leaving.refusals >= leaving.attempts || nowMs - leaving.sinceMs >= leaving.limitMs;
  }

  /**
   * Records a permanent rejection and returns whether it is final: every target rejected the session, or one that had
   * accepted it did.
   */
  #recordRejection({ openedAtMs, target }: Connection): boolean {
    this.#refusing.add(target);
    return openedAtMs !== undefined || this.#refusing.size >= this.#transport.targetCount;
  }

  /** Whether the stream lasted long enough to reset the backoff. */
  #wasStable({ openedAtMs }: Connection): boolean {
    return openedAtMs !== undefined && this.ctx.clock.nowMs() - openedAtMs >= this.ctx.options.maxBackoffMs;
  }

  #scheduleRetry({ failure }: StreamEnd): void {
    const { clock, options, random } = this.ctx;
    const { targetCount } = this.#transport;
    const rounds = Math.floor(this.#failures / targetCount);
    const ceilingMs = Math.min(options.maxBackoffMs, PAUSE_MS * 2 ** Math.min(rounds, 30));
    const jittered = ceilingMs * (0.5 + 0.5 * random.unit());
    const ownMs = rounds === 0 ? Math.min(FIRST_PAUSE_MS, options.maxBackoffMs) * random.unit() : jittered;
    const advisedMs = targetCount > 1 ? 0 : Math.min(failure?.retryAfterMs ?? 0, MAX_ADVISED_PAUSE_MS);
    this.#failures += 1;
    this.ctx.alarms.set(this.#retry, clock.nowMs() + Math.max(ownMs, advisedMs));
  }
}
