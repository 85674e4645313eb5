import type { CoreContext } from '../core-context.js';
import type { ResourceKey } from '../names.js';
import type { HoldersAnswer } from '../ports/index.js';
import { KEYS_PER_READ, type StoreReader, takeFirst } from '../storage/store-reader.js';
import { Deadline } from '../structures/timer-queue.js';

/** Changes within this time are merged, so that a busy name costs little more than a quiet one. */
export const COALESCE_MS = 20;
/** Slow reads, as of thousands of readers, are spaced by this many times their duration, up to `MAX_SPACING_MS`. */
const READ_SPACING = 5;
const MAX_SPACING_MS = 250;

/** Decides when a feed reads the holders of its keys: oldest first, one batch at a time, with a pause between two. */
export class ReadQueue {
  /** The keys to read, oldest first, each with the feed's tick at which it was queued. */
  readonly #queued = new Map<ResourceKey, number>();
  /** The keys that join `#queued` after a delay. */
  readonly #delayed = new Map<ResourceKey, Deadline<ResourceKey>>();
  readonly #nextBatch = new Deadline<ReadQueue>(this, (queue) => queue.#readBatch());
  #readsInFlight = 0;
  /** No read starts before this time, unless a full batch is queued. */
  #pausedUntilMs = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  constructor(
    private readonly ctx: CoreContext,
    private readonly reader: StoreReader,
    private readonly currentTick: () => number,
    /** Called when the read of a key begins. Returns the function that takes its answer. */
    private readonly onRead: (key: ResourceKey) => (answer: HoldersAnswer) => void,
  ) {}

  /** The tick at which the oldest key was queued, or the current tick if the queue is empty. */
  get oldestTick(): number {
    const [tick = this.currentTick()] = this.#queued.values();
    return tick;
  }

  add(key: ResourceKey): void {
    if (!this.#queued.has(key)) this.#queued.set(key, this.currentTick());
    this.#scheduleBatch();
  }

  /** Adds a key after a delay, which replaces the key's earlier delay. */
  addAfter(key: ResourceKey, delayMs: number): void {
    const deadline =
      this.#delayed.get(key) ??
      new Deadline(key, () => {
        this.#delayed.delete(key);
        this.add(key);
      });
    this.#delayed.set(key, deadline);
    this.ctx.timers.set(deadline, this.ctx.nowMs() + delayMs);
  }

  /** Starts no more reads, and ignores the answers to those in flight. */
  close(): void {
    this.#isClosed = true;
    for (const deadline of [this.#nextBatch, ...this.#delayed.values()]) this.ctx.timers.cancel(deadline);
  }

  #scheduleBatch(): void {
    if (this.#isClosed || this.#queued.size === 0 || this.#readsInFlight > 0 || this.#nextBatch.isPending) return;
    const nowMs = this.ctx.nowMs();
    // A full batch gains nothing by waiting.
    const atMs = this.#queued.size >= KEYS_PER_READ ? nowMs : Math.max(nowMs, this.#pausedUntilMs);
    this.ctx.timers.set(this.#nextBatch, atMs);
  }

  #readBatch(): void {
    const { watchCoalesceMs = COALESCE_MS } = this.ctx.settings;
    const startMs = this.ctx.nowMs();
    for (const [key] of takeFirst(this.#queued, KEYS_PER_READ)) {
      this.#readsInFlight += 1;
      const onAnswer = this.onRead(key);
      this.reader.read(key, (answer) => {
        if (this.#isClosed) return;
        this.#readsInFlight -= 1;
        onAnswer(answer);
        const spacingMs = Math.min(MAX_SPACING_MS, READ_SPACING * (this.ctx.nowMs() - startMs));
        this.#pausedUntilMs = startMs + Math.max(watchCoalesceMs, spacingMs);
        this.#scheduleBatch();
      });
    }
  }
}
