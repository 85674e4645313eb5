import type { Random } from './ports.js';

const SECRET_BYTES = 16;
const POOL_BYTES = 4_096;
/** The maximum number of secrets in a request, including the current one. */
const MAX_SECRETS = 8;
const NONE: readonly Buffer[] = [];

/**
 * Generates secrets: the 16 random bytes with which a request proves that it owns its lease. They are cut from a pool,
 * which is twenty times cheaper than fetching 16 bytes at a time.
 */
export class SecretSource {
  #pool: Buffer = Buffer.alloc(0);
  #used = 0;

  constructor(private readonly random: Random) {}

  /** Discards the pool, which the copies of a snapshot share. */
  renew(): void {
    this.#used = this.#pool.length;
  }

  next(): Buffer {
    if (this.#used + SECRET_BYTES > this.#pool.length) {
      const bytes = this.random.bytes(POOL_BYTES);
      this.#pool = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
      this.#used = 0;
    }
    const secret = this.#pool.subarray(this.#used, this.#used + SECRET_BYTES);
    this.#used += SECRET_BYTES;
    return secret;
  }
}

/**
 * The secrets used for one request, which gets a new secret with every retry and every reconnection. The client cannot
 * know which of them reached the store, so it sends them all until a server confirms one. A single Redis node may keep
 * an old secret even after that. When full, the history keeps the last confirmed secret and the newest ones.
 */
export class SecretHistory {
  #current: Buffer;
  #earlier: readonly Buffer[] = NONE;
  /** How many of the oldest secrets are superseded. They can be dropped at `#outdatedAtMs`. */
  #replaced = 0;
  #outdatedAtMs = 0;

  constructor(first: Buffer) {
    this.#current = first;
  }

  /** The newest secret. */
  get current(): Buffer {
    return this.#current;
  }

  /** The earlier secrets, oldest first. */
  get earlier(): Buffer[] {
    return [...this.#earlier];
  }

  /** Makes a new secret current and prunes the history. */
  add(secret: Buffer, nowMs: number): void {
    if (nowMs >= this.#outdatedAtMs) {
      this.#earlier = this.#earlier.slice(this.#replaced);
      this.#replaced = 0;
    }
    const earlier = [...this.#earlier, this.#current];
    if (earlier.length >= MAX_SECRETS) {
      // Drop the oldest secret if it is superseded. Otherwise it is the one last confirmed, or the request's first, and
      // the store may well have it, so drop the second oldest.
      earlier.splice(this.#replaced > 0 ? 0 : 1, 1);
      this.#replaced = Math.max(0, this.#replaced - 1);
    }
    this.#earlier = earlier;
    this.#current = secret;
  }

  /**
   * Records that the store has the current secret. Earlier secrets are kept until `outdatedAtMs`: Redis nodes outside
   * the quorum may still hold them, and a server needs them to release or replace those entries.
   */
  confirmed(outdatedAtMs: number): void {
    this.#replaced = this.#earlier.length;
    this.#outdatedAtMs = outdatedAtMs;
  }
}
