import type { Intent, IntentId } from '../idempotency/intent.js';
import { compareBytes } from '../idempotency/key-ranges.js';
import { type IntentChange, type IntentLog, indexTimeOf } from '../store/embedded/intents/intent-log.js';

/** Keeps idempotency records in memory. */
export class MemoryIntents implements IntentLog {
  readonly #intents = new Map<string, Intent>();

  read(id: IntentId): Intent | undefined {
    return this.#intents.get(mapKey(id));
  }

  /** Yields the records in key order, from `start` inclusive. `bytes` is the stored size, which only limits a page. */
  *from(start: IntentId): Iterable<{ readonly intent: Intent; readonly bytes: number }> {
    const first = mapKey(start);
    for (const [at, intent] of [...this.#intents].sort(([one], [other]) => compareBytes(one, other))) {
      if (compareBytes(at, first) >= 0) yield { intent, bytes: 0 };
    }
  }

  *finishedBy(atMs: number, fromMs = 0): Iterable<{ readonly id: IntentId; readonly endedAtMs: number }> {
    for (const intent of this.#intents.values()) {
      const endedAtMs = indexTimeOf(intent);
      if (endedAtMs !== undefined && endedAtMs >= fromMs && endedAtMs <= atMs) yield { id: intent, endedAtMs };
    }
  }

  write(changes: readonly IntentChange[]): Promise<void> {
    for (const { id, intent } of changes) {
      if (intent === undefined) this.#intents.delete(mapKey(id));
      else this.#intents.set(mapKey(id), intent);
    }
    return Promise.resolve();
  }
}

/** Builds a map key. Neither part can contain the separator. */
function mapKey({ namespace, key }: IntentId): string {
  return `${namespace}\u0000${key}`;
}
