import type { CoreContext } from '../core-context.js';
import type { SessionId } from '../names.js';
import { isBoolean, isNumber, isString, tupleOf } from '../peers/shapes.js';
import { jsonTopic, type Topic } from '../peers/topic.js';

/** The span of a wait that continues over several calls, on this server's clock. */
export interface Wait {
  readonly sinceMs: number;
  readonly untilMs: number;
}

type KeyWait = readonly [id: SessionId, waitedMs: number, leftMs: number, hasCall: boolean];

/**
 * Tells other servers that a caller's wait is paused at the sender or (`hasCall`) has continued there. Throttled
 * messages are sent at the end of the event-loop turn, and dropped beyond a rate limit.
 */
const KEY_WAITING: Topic<KeyWait> = {
  ...jsonTopic('key-waiting', tupleOf<KeyWait>(isString, isNumber, isNumber, isBoolean)),
  isThrottled: true,
};

/**
 * Remembers when the wait for a unary lock began and when it ends. The caller of such a lock has no session. It chooses
 * a random secret, the lock key ("key"), and sends it with every call. `id` is derived from the key, and has the type
 * `SessionId` because it is stored in place of a session's id.
 *
 * A long wait takes several `Acquire` calls, and is paused between them. Every server is told, because a load balancer
 * may send the next call to any, and the caller must keep its queue position.
 */
export class PausedWaits {
  /** Oldest first. */
  readonly #waits = new Map<SessionId, Wait & { readonly forgetAtMs: number }>();

  /** `onElsewhere` is called when another server reports a call of a key. */
  constructor(
    private readonly ctx: CoreContext,
    onElsewhere: (id: SessionId, wait: Wait, hasCall: boolean) => void,
  ) {
    ctx.peers.on(KEY_WAITING, ([id, waitedMs, leftMs, hasCall]) => {
      const nowMs = ctx.nowMs();
      const wait = { sinceMs: nowMs - waitedMs, untilMs: nowMs + leftMs };
      if (hasCall) this.forget(id);
      else this.#remember(id, wait);
      onElsewhere(id, wait, hasCall);
    });
  }

  get(id: SessionId): Wait | undefined {
    const wait = this.#waits.get(id);
    return wait !== undefined && wait.forgetAtMs > this.ctx.nowMs() ? wait : undefined;
  }

  /** Records that a key's last call has ended without an answer. */
  pause(id: SessionId, wait: Wait): void {
    this.#remember(id, wait);
    this.#announce(id, wait, false);
  }

  /** Records that a key's wait continues at this server, so that the previous one drops its request. */
  resume(id: SessionId, wait: Wait): void {
    this.forget(id);
    this.#announce(id, wait, true);
  }

  forget(id: SessionId): void {
    this.#waits.delete(id);
  }

  #announce(id: SessionId, { sinceMs, untilMs }: Wait, hasCall: boolean): void {
    const nowMs = this.ctx.nowMs();
    this.ctx.peers.send(KEY_WAITING, [id, Math.round(nowMs - sinceMs), Math.round(untilMs - nowMs), hasCall]);
  }

  #remember(id: SessionId, wait: Wait): void {
    const { limits, maxUnaryLocks } = this.ctx.settings;
    const nowMs = this.ctx.nowMs();
    this.#waits.delete(id);
    // Drop the expired waits, and the oldest ones while the table is full.
    for (const [oldest, { forgetAtMs }] of this.#waits) {
      if (forgetAtMs > nowMs && this.#waits.size < maxUnaryLocks) break;
      this.#waits.delete(oldest);
    }
    this.#waits.set(id, { ...wait, forgetAtMs: nowMs + limits.graceMs });
  }
}
