const NEVER = Number.POSITIVE_INFINITY;

/** A string, a hash, a set, or the members of a sorted set. */
export type Stored = string | Map<string, string> | Set<string> | string[];

interface Kept {
  readonly value: Stored;
  /** On the node's wall clock. Infinity means no expiry. */
  readonly expiresAtMs: number;
}

/**
 * The keys of a model Redis. Expiries are wall clock times in whole milliseconds, so a clock step shortens or extends
 * them. An expired key is invisible, and is removed on access or by `sweep`.
 */
export class Keyspace {
  readonly #kept = new Map<string, Kept>();
  readonly #wallMs: () => number;

  constructor(wallMs: () => number) {
    this.#wallMs = wallMs;
  }

  /** Returns a string, or `undefined` if the key is absent or has another type. */
  get(key: string): string | undefined {
    const value = this.stored(key);
    return typeof value === 'string' ? value : undefined;
  }

  stored(key: string): Stored | undefined {
    return this.#live(key)?.value;
  }

  has(key: string): boolean {
    return this.#live(key) !== undefined;
  }

  /** Like PTTL: -1 if the key never expires, and -2 if it is absent. */
  expiresInMs(key: string): number {
    const kept = this.#live(key);
    if (kept === undefined) return -2;
    return kept.expiresAtMs === NEVER ? -1 : kept.expiresAtMs - this.#nowMs();
  }

  set(key: string, value: Stored, expiresInMs?: number): void {
    const expiresAtMs = expiresInMs === undefined ? NEVER : this.#nowMs() + Math.ceil(expiresInMs);
    this.#kept.set(key, { value, expiresAtMs });
  }

  /** Sets the value and keeps any expiry. */
  replace(key: string, value: Stored): void {
    this.#kept.set(key, { value, expiresAtMs: this.#live(key)?.expiresAtMs ?? NEVER });
  }

  delete(key: string): boolean {
    const there = this.has(key);
    this.#kept.delete(key);
    return there;
  }

  clear(): void {
    this.#kept.clear();
  }

  /** Replaces all keys by those of a primary. Expiries are replicated as times, not as durations. */
  copyFrom(primary: Keyspace): void {
    this.#kept.clear();
    for (const [key, kept] of primary.#kept)
      this.#kept.set(key, typeof kept.value === 'string' ? kept : structuredClone(kept));
  }

  /** Visible keys, oldest first. */
  keys(): readonly string[] {
    return [...this.#kept.keys()].filter((key) => this.has(key));
  }

  /** Active expiry: removes the expired keys for which `chosen` is true. */
  sweep(chosen: (key: string) => boolean): void {
    for (const [key, kept] of this.#kept) {
      if (this.#expired(kept) && chosen(key)) this.#kept.delete(key);
    }
  }

  #live(key: string): Kept | undefined {
    const kept = this.#kept.get(key);
    if (kept === undefined || !this.#expired(kept)) return kept;
    this.#kept.delete(key);
    return undefined;
  }

  #expired(kept: Kept): boolean {
    return kept.expiresAtMs !== NEVER && this.#nowMs() > kept.expiresAtMs;
  }

  #nowMs(): number {
    return Math.floor(this.#wallMs());
  }
}
