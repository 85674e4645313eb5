import type { Clock } from '../../../core/ports/index.js';
import type { IntentId } from '../../../idempotency/intent.js';
import type { IntentQuery, JobStore } from '../../../idempotency/intent-store.js';
import { isRetirement, type JobDeclaration, MAX_JOBS, MAX_JOBS_PER_IDENTITY } from '../../../idempotency/job-entry.js';
import { compareIds } from '../../../idempotency/key-ranges.js';
import type { JobChange, StoredJob } from './intent-log.js';

/** Keeps the entries of jobs in memory, and passes each change on to be written. */
export class EmbeddedJobs implements JobStore {
  /** In key order. Read at the first use. */
  #loaded: StoredJob[] | undefined;

  constructor(
    private readonly clock: Pick<Clock, 'wallMs'>,
    private readonly read: () => Iterable<StoredJob>,
    private readonly write: (changes: readonly JobChange[]) => Promise<void>,
    readonly newestRecords: JobStore['newestRecords'],
  ) {}

  async declare(declaration: JobDeclaration, lifeMs: number, fromMs = Infinity): Promise<boolean> {
    const { cron, everyMs, timeZone } = declaration;
    const nowMs = this.clock.wallMs();
    const expired = this.#remove(({ expiresAtMs }) => expiresAtMs <= nowMs);
    const entries = this.#entries;
    const known = entries.find((each) => isSameJob(each, declaration));
    const alike = entries.filter((each) => isRetirement(each) === isRetirement(declaration));
    const isCounted = known !== undefined && alike.includes(known);
    const { identity } = isCounted ? known : declaration;
    const owned = identity === '' ? 0 : alike.filter((each) => each.identity === identity).length;
    if (!isCounted && (alike.length >= MAX_JOBS || owned >= MAX_JOBS_PER_IDENTITY)) {
      await this.write(expired);
      return false;
    }
    const isUnchanged = known?.cron === cron && known.timeZone === timeZone && known.everyMs === everyMs;
    const firstDeclaredAtMs = isUnchanged ? known.firstDeclaredAtMs : Math.min(nowMs, fromMs);
    const entry = { ...declaration, identity, firstDeclaredAtMs, declaredAtMs: nowMs, expiresAtMs: nowMs + lifeMs };
    entries.splice(this.#indexFrom(entry), known ? 1 : 0, entry);
    await this.write([...expired, { id: entry, entry }]);
    return true;
  }

  async retire(id: IntentId): Promise<boolean> {
    const isLive = this.#entries.some((each) => isSameJob(each, id) && each.expiresAtMs > this.clock.wallMs());
    await this.write(this.#remove((each) => isSameJob(each, id)));
    return isLive;
  }

  async list({ after, keyPrefix, limit, namespace }: IntentQuery): Promise<readonly StoredJob[]> {
    const nowMs = this.clock.wallMs();
    const first = this.#indexFrom({ namespace, key: keyPrefix });
    const start = Math.max(first, after ? this.#indexFrom({ ...after, key: `${after.key}\0` }) : 0);
    const found: StoredJob[] = [];
    for (let index = start; index < this.#entries.length && found.length < limit; index += 1) {
      const entry = this.#entries[index] as StoredJob;
      const matches = [entry.namespace, ''].includes(namespace) && entry.key.startsWith(keyPrefix);
      // In one namespace, the keys with a prefix are adjacent.
      if (!matches && namespace !== '') break;
      if (matches && entry.expiresAtMs > nowMs) found.push(entry);
    }
    return found;
  }

  async now(): Promise<number> {
    return this.clock.wallMs();
  }

  get #entries(): StoredJob[] {
    this.#loaded ??= [...this.read()];
    return this.#loaded;
  }

  /** Returns the position of the first entry that does not sort before an id. */
  #indexFrom(id: IntentId): number {
    let [low, high] = [0, this.#entries.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compareIds(this.#entries[middle] as StoredJob, id) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #remove(matches: (entry: StoredJob) => boolean): readonly JobChange[] {
    const removed = new Set(this.#entries.filter(matches));
    this.#loaded = this.#entries.filter((each) => !removed.has(each));
    return [...removed].map((id) => ({ id, entry: undefined }));
  }
}

function isSameJob(one: IntentId, other: IntentId): boolean {
  return one.key === other.key && one.namespace === other.namespace;
}
