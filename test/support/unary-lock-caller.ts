import { EXCLUSIVE, type LockKind } from '../../server/src/core/model/lock-kind.js';
import type { Clock } from '../../server/src/core/ports/index.js';
import type { ServerCore } from '../../server/src/core/server-core.js';
import type { HeldLock, Outcome, StillWaiting, UnaryLock } from '../../server/src/core/unary/unary-lock.js';
import { callerNamed } from '../../server/src/handlers/caller.js';
import { lockOf } from '../../server/src/handlers/locks/lock-key.js';

export interface UnaryCallOptions {
  readonly clientName?: string;
  readonly ttlMs?: number;
  readonly waitMs?: number;
  readonly waitedMs?: number;
  readonly holdLeastMs?: number;
  readonly maxHoldMs?: number;
  /** The call deadline. */
  readonly withinMs?: number;
}

/** A resource name for an exclusive lock, or a name with another lock kind. */
export type Wanted = string | readonly [name: string, use: LockKind];

/**
 * Calls one server's `LockService` logic without a network. Returns the token (and slot, for a permit) or the refusal
 * reason.
 */
export class UnaryLockCaller {
  /** Validity of the last granted lock, measured from its call. */
  lastValidMs = 0;
  /** Message of the last refusal. */
  lastMessage = '';
  /** Whether the last granted lock was revoked. */
  lastWasRevoked = false;
  /** Queue position of the last wait that continued. */
  lastPosition = 0;

  constructor(
    readonly core: ServerCore,
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly identity = '',
  ) {}

  acquire(
    wanted: Wanted,
    key: string,
    { waitMs = 0, withinMs = 60_000, ...times }: UnaryCallOptions = {},
  ): Promise<string> {
    const terms = { clientName: `client ${key}`, waitMs, ...times };
    const listening = { withinMs, onGone: () => undefined };
    return this.#describe(this.core.unary.acquire(this.#lock(wanted, key), terms, listening));
  }

  extend(wanted: Wanted, key: string, ttlMs?: number): Promise<string> {
    const terms = { clientName: `client ${key}`, ttlMs };
    return this.#describe(this.core.unary.extend(this.#lock(wanted, key), terms));
  }

  move(wanted: Wanted, key: string, newKey: string, token: bigint): Promise<string> {
    const move = { from: this.#lock(wanted, key), to: this.#lock(wanted, newKey), token };
    return this.#describe(this.core.unary.move(move, { clientName: `client ${newKey}` }));
  }

  release(wanted: Wanted, key: string, isLost = false): Promise<string> {
    return this.core.unary.release(this.#lock(wanted, key), isLost);
  }

  #lock(wanted: Wanted, key: string): UnaryLock {
    const [name, use] = typeof wanted === 'string' ? [wanted, EXCLUSIVE] : wanted;
    return lockOf(callerNamed(this.identity), 'default', [name], key, use);
  }

  async #describe(answer: Promise<Outcome<HeldLock | StillWaiting>>): Promise<string> {
    const calledAtMs = this.clock.nowMs();
    const outcome = await answer;
    if ('failure' in outcome) {
      this.lastMessage = outcome.failure.message;
      return outcome.failure.reason;
    }
    if ('position' in outcome) {
      this.lastPosition = outcome.position;
      return 'ASK_AGAIN';
    }
    this.lastWasRevoked = outcome.isRevoked;
    this.lastValidMs = outcome.fromMs + outcome.durationMs - calledAtMs;
    return [outcome.token, ...outcome.slots].join(' ');
  }
}
