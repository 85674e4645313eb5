import type { Clock, Timer } from '../session/ports.js';
import type { IntentAttempt, IntentRecords } from './records.js';

export const MAX_WITHDRAWALS = 10_000;
const RETRY_FOR_MS = 300_000;
const PAUSE_MS = 500;
/** Exceeds the deadline of a `Begin`, which can still write the record after an early withdrawal has found none. */
const BEGIN_ENDS_WITHIN_MS = 6_000;
/** One batch at the server. A database that is down gets no more calls than this between two pauses. */
const ROUND_SIZE = 50;
/** A pg pool has no timeout of its own, and one stalled database must not hold up the records in another. */
const ROUND_TIMEOUT_MS = 15_000;

interface Entry {
  readonly records: IntentRecords;
  readonly attempt: IntentAttempt;
  readonly addedMs: number;
  dueMs: number;
}

/**
 * Deletes the records of a client's abandoned attempts in the background. Such a record would report an unknown outcome
 * for work that never began. Calls go in rounds, and the process can exit between two rounds.
 */
export class Withdrawals {
  /** By attempt id, in the order of their latest tries. */
  readonly #entries = new Map<string, Entry>();
  /** Stays set during its round. */
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(private readonly clock: Pick<Clock, 'after' | 'nowMs'>) {}

  /**
   * Withdraws an attempt, and resolves to whether the first try was acknowledged. The attempt must not have called its
   * work or sent a takeover, and must never be used again.
   */
  async add(records: IntentRecords, attempt: IntentAttempt, { isAwaited = false } = {}): Promise<boolean> {
    if (records.withdraw === undefined) return false;
    const entry = { records, attempt, addedMs: this.clock.nowMs(), dueMs: 0 };
    if (!this.#isClosed && this.#entries.size < MAX_WITHDRAWALS) this.#entries.set(attempt.attemptId, entry);
    this.#schedule(PAUSE_MS);
    return await this.#try(entry, isAwaited);
  }

  /** Returns the attempt with this id if its withdrawal is pending. */
  find(attemptId: string): IntentAttempt | undefined {
    return this.#entries.get(attemptId)?.attempt;
  }

  /** Makes a last try for each pending attempt, and resolves to whether all were acknowledged in time. */
  async close(timeoutMs: number): Promise<boolean> {
    this.#isClosed = true;
    this.#timer?.cancel();
    const hasWorked = this.#entries.size === 0 || (await this.#tryAll([...this.#entries.values()], timeoutMs));
    this.#entries.clear();
    return hasWorked;
  }

  #schedule(delayMs: number): void {
    if (!this.#isClosed && this.#entries.size > 0) this.#timer ??= this.clock.after(delayMs, () => void this.#round());
  }

  async #round(): Promise<void> {
    const nowMs = this.clock.nowMs();
    for (const [id, { addedMs }] of this.#entries) if (nowMs - addedMs > RETRY_FOR_MS) this.#entries.delete(id);
    const due = [...this.#entries.values()].filter(({ dueMs }) => dueMs <= nowMs);
    const hasWorked = await this.#tryAll(due.slice(0, ROUND_SIZE), ROUND_TIMEOUT_MS);
    this.#timer = undefined;
    this.#schedule(hasWorked && due.length > ROUND_SIZE ? 0 : PAUSE_MS);
  }

  /** Resolves to whether all were acknowledged in time. */
  #tryAll(entries: readonly Entry[], timeoutMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const timeout = this.clock.after(timeoutMs, () => resolve(false));
      void Promise.all(entries.map((entry) => this.#try(entry))).then((answers) => {
        timeout.cancel();
        resolve(answers.every(Boolean));
      });
    });
  }

  async #try(entry: Entry, isAwaited = false): Promise<boolean> {
    const { addedMs, attempt, records } = entry;
    const sentMs = this.clock.nowMs();
    // A later `add` of the same attempt replaces its entry.
    const remove = (): boolean =>
      this.#entries.get(attempt.attemptId) === entry && this.#entries.delete(attempt.attemptId);
    if (remove()) this.#entries.set(attempt.attemptId, entry);
    try {
      await records.withdraw?.(attempt, isAwaited);
    } catch {
      return false;
    }
    entry.dueMs = addedMs + BEGIN_ENDS_WITHIN_MS;
    if (sentMs >= entry.dueMs) remove();
    return true;
  }
}
