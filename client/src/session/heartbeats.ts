import { heartbeatIntervalMs, heartbeatPatienceMs, MAX_UNANSWERED_HEARTBEATS, reserveMs } from '../timeline.js';
import { Alarm } from './alarms.js';
import type { SessionContext } from './context.js';
import { Deadline } from './deadline.js';
import { OverdueRequests } from './overdue-requests.js';
import type { SentAt } from './send-times.js';
import { afterReading } from './timeout.js';

/** How long send times are kept beyond the maximum TTL. A validity that counts from an older frame has ended anyway. */
const KEEP_SEND_TIMES_MS = 10_000;
/** The assumed maximum TTL if the server has reported no limits. */
const FIRST_MAX_TTL_MS = 60_000;
/** A server answers a heartbeat well within this time. */
const ANSWER_MS = 1_000;

/**
 * Sends the session's heartbeats, on which the server extends its leases, and detects an unresponsive server. Each
 * heartbeat carries the count and hash of the held leases, so that the server extends none that the client has dropped.
 */
export class Heartbeats {
  /** The sequence number of the last Granted, Lost or Resumed frame on this stream. Heartbeats acknowledge it. */
  pushSeen = 0n;
  #lastSentMs = 0;
  /** Heartbeats sent since the last message. Counted, not timed: after a stall, replies may merely be unread. */
  #unanswered = 0;
  readonly #alarm = new Alarm(() => this.#sendHeartbeat());
  /** When the oldest unanswered heartbeat was sent. */
  #silentSince: SentAt = { monotonicMs: 0, wallMs: 0 };
  /** When the stream last worked. The arrival of a message is no proof, because it may have waited in a snapshot. */
  #workedAt = this.#silentSince;
  readonly #silenceAlarm = new Alarm(() => this.#checkSilence());
  readonly #overdue: OverdueRequests;

  constructor(
    private readonly ctx: SessionContext,
    private readonly events: {
      /** Called before each heartbeat. */
      readonly beforeHeartbeat: () => void;
      /** Called when the server is unresponsive and the stream should be dropped. */
      readonly onTimeout: () => void;
      /** Called when the server seems frozen and another should be tried. The stream stays in use meanwhile. */
      readonly onSilence: () => void;
    },
  ) {
    this.#overdue = new OverdueRequests(ctx, {
      silentMs: () => this.#silentMs,
      probe: (overdue) => this.#probe(overdue),
      silent: events.onSilence,
    });
    ctx.outbox.onRequest = () => this.#overdue.onRequest();
  }

  /** Starts sending heartbeats once the server has answered `Open`. */
  start(): void {
    this.pushSeen = 0n;
    this.#lastSentMs = this.ctx.clock.nowMs();
    this.#workedAt = { monotonicMs: this.#lastSentMs, wallMs: this.ctx.clock.wallMs() };
    // A new server knows no TTL yet, and may freeze before it has announced a fitting interval.
    for (const { stage } of this.ctx.requests.values()) {
      if (stage.kind !== 'held') continue;
      this.ctx.intervalMs = Math.min(this.ctx.intervalMs, heartbeatIntervalMs(stage.lease.ttlMs));
    }
    this.#schedule();
  }

  stop(): void {
    this.ctx.alarms.clear(this.#alarm);
    this.ctx.alarms.clear(this.#silenceAlarm);
    this.#unanswered = 0;
    this.#overdue.stop();
  }

  /** Records that a message arrived. */
  onMessage(): void {
    this.#overdue.onMessage();
    if (this.#unanswered > 0) this.#workedAt = this.#silentSince;
    this.#unanswered = 0;
  }

  /** Whether, by either clock, a further heartbeat should have been answered by now. */
  get isAnswerOverdue(): boolean {
    return new Deadline(this.#workedAt, this.ctx.intervalMs + ANSWER_MS).remainingMs(this.ctx.clock) < 0;
  }

  /** Whether the server has had time to answer a heartbeat, and has not. */
  get isServerSilent(): boolean {
    return this.#silentMs >= ANSWER_MS;
  }

  get #silentMs(): number {
    return this.#unanswered === 0 ? 0 : this.ctx.clock.nowMs() - this.#silentSince.monotonicMs;
  }

  /** Adopts the server's heartbeat interval; 0 means unchanged. */
  updateInterval(intervalMs: number): void {
    if (intervalMs === 0 || intervalMs === this.ctx.intervalMs) return;
    this.ctx.intervalMs = intervalMs;
    // Reschedule only if a heartbeat is scheduled, which the alarm's index shows.
    if (this.#alarm.index >= 0) this.#schedule();
  }

  #schedule(): void {
    this.ctx.alarms.set(this.#alarm, this.#lastSentMs + this.ctx.intervalMs);
  }

  /** Tests the server with an extra heartbeat, unless an unanswered one already does so. */
  #probe(overdue: 'request' | 'heartbeat'): void {
    if (this.#unanswered === 0) this.#sendHeartbeat();
    // The first heartbeat may be waiting for a slow store. The server answers a second one without repeating that call.
    else if (overdue === 'heartbeat' && this.ctx.held.count > 0) this.#write();
  }

  #sendHeartbeat(): void {
    const { alarms, clock, limits, outbox, sendTimes } = this.ctx;
    this.events.beforeHeartbeat();
    if (!outbox.open) return;
    if (this.#unanswered >= MAX_UNANSWERED_HEARTBEATS) {
      this.events.onTimeout();
      return;
    }
    this.#unanswered += 1;
    this.#lastSentMs = clock.nowMs();
    if (this.#unanswered === 1) this.#silentSince = { monotonicMs: this.#lastSentMs, wallMs: clock.wallMs() };
    if (this.#unanswered === 1 && this.ctx.hasLeases) {
      // The first check comes at the shortest patience, so an answered heartbeat costs no pass over the leases.
      alarms.set(this.#silenceAlarm, this.#lastSentMs + heartbeatPatienceMs(this.ctx.intervalMs, 0));
    }
    sendTimes.prune(this.#lastSentMs - (limits?.maxTtlMs ?? FIRST_MAX_TTL_MS) - KEEP_SEND_TIMES_MS);
    this.#schedule();
    this.#write();
  }

  #write(): void {
    const { held, outbox } = this.ctx;
    const value = { pushSeen: this.pushSeen, heldCount: held.count, heldHash: held.hash };
    held.heartbeatSent(outbox.send({ $case: 'heartbeat', value }));
    outbox.flush();
  }

  /** Reports a silent server while the most urgent lease still has time to move. */
  #checkSilence(): void {
    if (this.#unanswered === 0) return;
    const { alarms, clock, intervalMs, requests } = this.ctx;
    const sinceMs = this.#silentSince.monotonicMs;
    let spareMs = Number.POSITIVE_INFINITY;
    for (const { spec, stage } of requests.values()) {
      if (stage.kind !== 'held' || spec.manualExtension || !stage.lease.isLive || stage.lease.isRevoked) continue;
      spareMs = Math.min(spareMs, stage.lease.deadline.monotonicMs - reserveMs(stage.lease.ttlMs) - sinceMs);
    }
    const leaveAtMs = sinceMs + heartbeatPatienceMs(intervalMs, spareMs);
    if (clock.nowMs() < leaveAtMs) {
      alarms.set(this.#silenceAlarm, leaveAtMs);
      return;
    }
    afterReading(clock, () => {
      if (this.#unanswered > 0 && this.#silentSince.monotonicMs === sinceMs) this.events.onSilence();
    });
  }
}
