import type { ResourceKey } from '../names.js';
import type { Clock, HoldersAnswer, LeaseInspection } from '../ports/index.js';

export const KEYS_PER_READ = 200;

type OnAnswer = (answer: HoldersAnswer) => void;

/** Batches reads of holders and runs one batch at a time, so that they cannot crowd out lease operations. */
export class StoreReader {
  readonly #queued = new Map<ResourceKey, OnAnswer[]>();
  #isBusy = false;

  constructor(
    private readonly inspection: Pick<LeaseInspection, 'holders'>,
    private readonly clock: Pick<Clock, 'atTurnEnd'>,
  ) {}

  /** The answer comes from a read that starts after this call. */
  read(key: ResourceKey, onAnswer: OnAnswer): void {
    this.#queued.getOrInsert(key, []).push(onAnswer);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isBusy || this.#queued.size === 0) return;
    this.#isBusy = true;
    this.clock.atTurnEnd(() => this.#readBatch());
  }

  #readBatch(): void {
    const batch = takeFirst(this.#queued, KEYS_PER_READ);
    void this.inspection.holders(batch.map(([key]) => key)).then((answers) => {
      this.#isBusy = false;
      // The answers are in the order of the batch, whose entries are [key, listeners].
      for (const [index, answer] of answers.entries()) for (const onAnswer of batch[index]?.[1] ?? []) onAnswer(answer);
      this.#schedule();
    });
  }
}

/** Removes and returns the oldest entries of a map. */
export function takeFirst<Key, Value>(from: Map<Key, Value>, limit: number): readonly [Key, Value][] {
  const taken: [Key, Value][] = [];
  for (const entry of from) {
    if (taken.length === limit) break;
    from.delete(entry[0]);
    taken.push(entry);
  }
  return taken;
}
