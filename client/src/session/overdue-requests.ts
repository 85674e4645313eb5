import type { SessionContext } from './context.js';
import { Timeout } from './timeout.js';

/** A server answers a request, or reports its queue position, well within this time. */
const OVERDUE_MS = 1_000;
/** How long the server then has to answer a heartbeat. */
const PROBE_MS = 1_500;

/**
 * Detects a frozen server while a request waits for its reply. Regular heartbeats take three intervals to do so, which
 * is longer than many waits. A slow reply alone proves nothing, because the store may be slow. After a silence this
 * class therefore sends an extra heartbeat, the probe, and reports the server only if the probe gets no reply either.
 *
 * A queued request expects no reply, so for that request the silence begins with an unanswered regular heartbeat.
 * Waiting at a server that answers therefore costs no message.
 */
export class OverdueRequests {
  #step: 'idle' | 'watching' | 'probing' | 'reported' = 'idle';
  #hasHeard = false;
  readonly #timeout: Timeout;

  constructor(
    private readonly ctx: SessionContext,
    private readonly events: {
      /** Returns how long the oldest unanswered heartbeat has waited; 0 if there is none. */
      readonly silentMs: () => number;
      /** Called to send a heartbeat now, because the reply to a request or to a regular heartbeat is overdue. */
      readonly probe: (overdue: 'request' | 'heartbeat') => void;
      /** Called when the server has not answered that heartbeat either. */
      readonly silent: () => void;
    },
  ) {
    this.#timeout = new Timeout(ctx.alarms, ctx.clock, () => this.#check());
  }

  /** Records that a request was sent. */
  onRequest(): void {
    if (this.#step === 'idle' || this.#step === 'reported') this.#begin('watching', OVERDUE_MS);
  }

  /** Records that a message arrived. */
  onMessage(): void {
    this.#hasHeard = true;
    // The session stays at this server after all, where the request may still be unanswered.
    if (this.#step === 'reported') this.#begin('watching', OVERDUE_MS);
  }

  stop(): void {
    this.#step = 'idle';
    this.#timeout.stop();
  }

  #begin(step: 'watching' | 'probing', forMs: number): void {
    this.#step = step;
    this.#hasHeard = false;
    this.#timeout.start(forMs);
  }

  #check(): void {
    const answers = this.#answers();
    const patienceMs = answers === 'later' ? this.#queuedPatienceMs() : 0;
    if (answers === 'none') this.stop();
    else if (this.#hasHeard || patienceMs > 0) this.#begin('watching', patienceMs || OVERDUE_MS);
    else if (this.#step === 'watching') {
      this.#begin('probing', PROBE_MS);
      this.events.probe(answers === 'due' ? 'request' : 'heartbeat');
    } else {
      this.#step = 'reported';
      this.events.silent();
    }
  }

  /** Returns how much longer queued requests wait for the reply to a heartbeat. */
  #queuedPatienceMs(): number {
    const silentMs = this.events.silentMs();
    // With one address, a move may end the stream of a server that is only slow, so leases keep their own timeline.
    if (silentMs === 0 || (this.ctx.hasOneTarget && this.ctx.hasLeases)) return OVERDUE_MS;
    return Math.max(0, Math.ceil(OVERDUE_MS - silentMs));
  }

  /** Returns whether a reply is `due` now, only expected `later` because the requests are queued, or not expected. */
  #answers(): 'none' | 'later' | 'due' {
    const { clock, replies, requests, unconfirmed } = this.ctx;
    if (replies.size > 0) return 'due';
    const nowMs = clock.nowMs();
    let answers: 'none' | 'later' = 'none';
    for (const request of requests.values()) {
      const { stage } = request;
      if (stage.kind === 'held' || unconfirmed.has(request)) continue;
      // A cancelled or released request waits for the server's confirmation.
      if (stage.kind === 'givenUp') return 'due';
      // Position 0 means that the server has not yet reported a place in the queue.
      if (stage.acquisition.view.position === 0 || stage.acquisition.waitEndsMs <= nowMs) return 'due';
      answers = 'later';
    }
    return answers;
  }
}
