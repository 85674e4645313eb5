/** What this server knows about the slots of one semaphore. It only guides requests; the store decides. */
export class SemaphoreSlots<Request extends { readonly lease: object | undefined }> {
  /** The number of waiters for each limit. There are several limits only while the semaphore is resized. */
  readonly waitersByLimit = new Map<number, number>();
  /** While the resource's retry timer runs, requests with a limit up to this one back off. */
  exhaustedLimit = 0;
  /** Where `next` starts. Moved at random when servers keep choosing the same slots. */
  firstChoice = 0;
  /** The local request that holds or is trying each slot. */
  readonly #users = new Map<number, Request>();
  /** Slots that are taken elsewhere, with the time at which they are worth trying again. */
  readonly #takenUntilMs = new Map<number, number>();
  /** For each scan in flight, the slots that were freed since it began. */
  readonly #scans = new Set<Set<number>>();
  /** The highest token seen for each slot. */
  readonly #tokens = new Map<number, bigint>();

  countWaiter(limit: number, change: 1 | -1): void {
    const count = (this.waitersByLimit.get(limit) ?? 0) + change;
    if (count === 0) this.waitersByLimit.delete(limit);
    else this.waitersByLimit.set(limit, count);
  }

  userOf(slot: number): Request | undefined {
    return this.#users.get(slot);
  }

  lastToken(slot: number): bigint {
    return this.#tokens.get(slot) ?? 0n;
  }

  recordToken(slot: number, token: bigint): void {
    this.#tokens.set(slot, token);
    this.#takenUntilMs.delete(slot);
  }

  /**
   * Chooses a slot from `lowest` on that has no user for whom `isThere` holds. Prefers one that is believed free, then the one that has
   * been worth trying again for longest, then one whose user may have released it at another server. Returns `undefined` if there is none.
   */
  next(of: number, nowMs: number, isThere: (user: Request) => boolean, lowest = 0): number | undefined {
    let next: number | undefined;
    let nextUntilMs = Infinity;
    let occupied: number | undefined;
    for (let step = 0; step < of; step += 1) {
      const slot = (this.firstChoice + step) % of;
      const user = this.#users.get(slot);
      if (slot < lowest || (user !== undefined && isThere(user))) continue;
      const untilMs = this.#takenUntilMs.get(slot);
      if (untilMs === undefined && user === undefined) return slot;
      if (untilMs === undefined) occupied ??= slot;
      if (untilMs === undefined || untilMs > nowMs || untilMs >= nextUntilMs) continue;
      next = slot;
      nextUntilMs = untilMs;
    }
    return next ?? occupied;
  }

  /** Makes every slot worth trying. */
  forgetTaken(): void {
    this.#takenUntilMs.clear();
  }

  /** Returns the next time at which a slot becomes worth trying again, or `Infinity`. */
  nextRetryMs(nowMs: number): number {
    let soonestMs = Infinity;
    for (const untilMs of this.#takenUntilMs.values()) if (untilMs > nowMs && untilMs < soonestMs) soonestMs = untilMs;
    return soonestMs;
  }

  take(slot: number, request: Request): void {
    this.#users.set(slot, request);
  }

  leave(slot: number, request: Request): void {
    if (this.#users.get(slot) !== request) return;
    this.#users.delete(slot);
    if (request.lease !== undefined) this.freed(slot);
  }

  freed(slot: number): void {
    this.#takenUntilMs.delete(slot);
    for (const freed of this.#scans) freed.add(slot);
  }

  /** Begins a scan at the store. The returned function ends it, with the free slots if the store could tell. */
  beginScan(of: number): (free: readonly number[] | undefined, takenUntilMs: number) => void {
    const freed = new Set<number>();
    this.#scans.add(freed);
    return (free, takenUntilMs) => {
      this.#scans.delete(freed);
      if (free === undefined) return;
      for (let slot = 0; slot < of; slot += 1) this.#takenUntilMs.set(slot, takenUntilMs);
      for (const slot of [...free, ...freed]) this.#takenUntilMs.delete(slot);
    };
  }
}
