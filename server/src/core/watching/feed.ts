import { type CoreContext, storeUnavailable } from '../core-context.js';
import { isPermit, permitsKey, type ResourceKey, resourceKey, resourceParts } from '../names.js';
import type { HolderRecord, HoldersAnswer } from '../ports/index.js';
import { positionOf } from '../ports/inspection.js';
import { isUnreachable } from '../sessions/store-outage.js';
import type { StoreReader } from '../storage/store-reader.js';
import { HolderCache } from './holder-cache.js';
import { currentReport, leaseKey, type ReportedHolder, type WatchedHolder } from './holder-state.js';
import { ReadQueue } from './read-queue.js';
import type { Selector } from './selectors.js';
import { Watch, type WatchListener } from './watch.js';

export const TICK_MS = 1_000;

/** The pause between full checks against the store, which find the changes that no hint announced. */
const CHECK_TICKS = 3;
/** The pause after a listing is this many times its duration, within `CHECK_TICKS` and `MAX_CHECK_TICKS`. */
const LISTING_PAUSE_FACTOR = 9;
const MAX_CHECK_TICKS = 15;
const PAGE_SIZE = 5_000;

/** Watches fail when a read has not succeeded for this long. Counting ticks excuses a stall of this process. */
const FAIL_TICKS = 5;
/** Watches also fail when a check, or the backlog of changes, takes this long. */
const BACKLOG_TICKS = 30;
/** The pause before a read is repeated. */
const RETRY_MS = 250;
/** Stands for the listing among the unanswered reads. */
const LISTING = Symbol('listing');

/** A comparison of the whole selector with the store. */
interface Check {
  readonly startTick: number;
  /** Watches that were opened before the check began. They start when it ends, so they never see an older state. */
  readonly starting: readonly Watch[];
  /** The keys that remain to be read; `undefined` during the listing. */
  unread?: Set<ResourceKey>;
}

/**
 * Follows the holders of one name or prefix (a selector), and passes each change to all clients that watch it. Only the
 * store says who holds what. A hint, from a local lease or another server, just triggers a read, and may carry a report
 * with details of the holder. Hints can be lost, so the feed also checks the whole selector every few ticks.
 *
 * Hints and checks both put keys into `#reads`. Each answer updates the cache, whose changes go to the watches.
 */
export class Feed {
  readonly cache: HolderCache;
  readonly #watches = new Set<Watch>();
  readonly #reads: ReadQueue;
  /** Other servers' reports that await confirmation by the store. */
  readonly #reports = new Map<ResourceKey, Map<string, WatchedHolder>>();
  /** Keys whose update was postponed once to wait for a report. */
  readonly #postponed = new Set<ResourceKey>();
  /** The tick at which each unfinished read was first tried, oldest first. */
  readonly #unanswered = new Map<ResourceKey | typeof LISTING, number>();
  #problem: string | undefined;
  #ticks = 0;
  #check: Check | undefined;
  #nextCheckTick = 0;
  #permitsCheckedTick = 0;

  constructor(
    private readonly ctx: CoreContext,
    readonly selector: Selector,
    reader: StoreReader,
    /** Called when the last watch has ended. The feed cannot be used again. */
    private readonly onClosed: () => void,
  ) {
    this.cache = new HolderCache(ctx, selector);
    this.#reads = new ReadQueue(
      ctx,
      reader,
      () => this.#ticks,
      (key) => this.#beginRead(key),
    );
  }

  open(listener: WatchListener): Watch {
    const watch: Watch = new Watch(listener, () => {
      if (!this.#watches.delete(watch) || !this.#isClosed) return;
      this.#reads.close();
      this.onClosed();
    });
    this.#watches.add(watch);
    this.#startCheck();
    return watch;
  }

  /** The holders of a lock or semaphore may have changed. */
  hint(key: ResourceKey, report?: ReportedHolder): void {
    // A feed over all namespaces receives the hints for every key, so it has to filter by name itself.
    if (this.selector.namespace === '' && !resourceParts(key).name.startsWith(this.selector.name)) return;
    if (this.selector.lockOnly && isPermit(key)) return;
    if (report !== undefined) {
      const reports = this.#reports.get(key) ?? new Map<string, WatchedHolder>();
      const lease = leaseKey(report);
      this.#reports.set(key, reports.set(lease, currentReport(reports.get(lease), report) ?? report));
    }
    this.#reads.add(key);
  }

  /** `permitCheckTicks` is the desired pause between checks of a single name's permits. */
  tick(permitCheckTicks: number): void {
    this.#ticks += 1;
    if (this.#isStale()) {
      const failure = storeUnavailable(
        this.#problem ?? this.ctx.ports.store.nodes?.blockingReason() ?? 'a read timed out',
      );
      for (const watch of this.#watches) watch.fail(failure);
      return;
    }
    if (this.#unanswered.size === 0) this.#problem = undefined;
    const arePermitsDue = this.#ticks - this.#permitsCheckedTick >= Math.min(permitCheckTicks, MAX_CHECK_TICKS);
    if (this.#ticks >= this.#nextCheckTick) this.#startCheck(arePermitsDue);
    for (const { listener } of this.#watches) listener.onTick();
  }

  /** Whether the feed has fallen so far behind the store that its watches must fail. */
  #isStale(): boolean {
    const [tried = this.#ticks] = this.#unanswered.values();
    const queued = this.#reads.oldestTick;
    if (this.#ticks - tried >= FAIL_TICKS) return true;
    if (this.#ticks - Math.min(queued, this.#check?.startTick ?? queued) >= BACKLOG_TICKS) return true;
    // Fail early without a store connection, so that the caller can try another server.
    return this.#check !== undefined && isUnreachable(this.ctx.ports.store.nodes);
  }

  get #isClosed(): boolean {
    return this.#watches.size === 0;
  }

  #startCheck(withPermits = true): void {
    if (this.#check !== undefined) return;
    this.#check = { startTick: this.#ticks, starting: [...this.#watches].filter(({ hasStarted }) => !hasStarted) };
    this.#nextCheckTick = this.#ticks + CHECK_TICKS;
    if (withPermits) this.#permitsCheckedTick = this.#ticks;
    const lock = resourceKey(this.selector.namespace, this.selector.name);
    if (this.selector.isPrefix) void this.#checkListing(this.#check);
    else this.#checkKeys(this.#check, this.selector.lockOnly || !withPermits ? [lock] : [permitsKey(lock), lock]);
  }

  /** A listing can be older than concurrent reads, so it only selects the keys to read again. */
  async #checkListing(check: Check): Promise<void> {
    const { namespace, name: namePrefix } = this.selector;
    const startMs = this.ctx.nowMs();
    const records: HolderRecord[] = [];
    for (let hasMore = true; hasMore;) {
      const last = records.at(-1);
      const page = await this.ctx.ports.store.inspection.list({
        namespace,
        namePrefix,
        after: last && positionOf(last),
        limit: PAGE_SIZE,
      });
      if (this.#isClosed) return;
      if (page.kind === 'unknown') {
        this.#expectAnswer(LISTING);
        this.#problem = page.message;
        await new Promise<void>((resolve) => this.ctx.clock.after(RETRY_MS, resolve));
        if (this.#isClosed) return;
        continue;
      }
      this.#unanswered.delete(LISTING);
      records.push(...page.holders);
      hasMore = page.holders.length >= PAGE_SIZE;
    }
    this.#checkKeys(check, this.cache.differences(records));
    const pauseTicks = (LISTING_PAUSE_FACTOR * (this.ctx.nowMs() - startMs)) / TICK_MS;
    this.#nextCheckTick = this.#ticks + Math.min(MAX_CHECK_TICKS, Math.max(CHECK_TICKS, pauseTicks));
  }

  #checkKeys(check: Check, keys: Iterable<ResourceKey>): void {
    check.unread = new Set(keys);
    for (const key of check.unread) this.hint(key);
    this.#finishCheck();
  }

  /** Ends the check once all its keys are read, and sends the initial state to the watches that waited for it. */
  #finishCheck(): void {
    if (this.#check?.unread?.size !== 0) return;
    const starting = this.#check.starting.filter((watch) => this.#watches.has(watch));
    this.#check = undefined;
    for (const watch of starting) watch.start(this.cache.snapshot());
    if ([...this.#watches].some(({ hasStarted }) => !hasStarted)) this.#startCheck();
  }

  /** Notes that the read of a key begins, and returns the function that applies its answer. */
  #beginRead(key: ResourceKey): (answer: HoldersAnswer) => void {
    this.#expectAnswer(key);
    // This read counts only for the check that was under way, and the reports that had arrived, when it began.
    const unread = this.#check?.unread;
    const earlierReports = [...(this.#reports.get(key)?.keys() ?? [])];
    return (answer) => {
      if (!this.#apply(key, answer)) return;
      this.#discardReports(key, earlierReports);
      unread?.delete(key);
      this.#finishCheck();
    };
  }

  /** Returns false if the key has to be read again first. */
  #apply(key: ResourceKey, answer: HoldersAnswer): boolean {
    if (answer.kind === 'unknown') {
      this.#problem = answer.message;
      this.#reads.addAfter(key, RETRY_MS);
      return false;
    }
    this.#unanswered.delete(key);
    const holders = this.cache.describe(key, answer.holders, this.#reports.get(key));
    if (!this.#postponed.delete(key) && this.cache.awaitsReport(key, holders)) {
      this.#postponed.add(key);
      this.#reads.addAfter(key, RETRY_MS);
      return false;
    }
    // The store does not announce an expiry, so read again when a lease is due to expire before the next check.
    const expiryMs = answer.holders.reduce((least, { remainingMs }) => Math.min(least, remainingMs ?? least), Infinity);
    if (expiryMs < CHECK_TICKS * TICK_MS) this.#reads.addAfter(key, Math.max(1, Math.ceil(expiryMs)));
    const changes = this.cache.update(key, holders);
    if (changes.length > 0) for (const watch of this.#watches) watch.push(changes);
    return true;
  }

  #discardReports(key: ResourceKey, leases: readonly string[]): void {
    const reports = this.#reports.get(key);
    for (const lease of leases) reports?.delete(lease);
    if (reports?.size === 0) this.#reports.delete(key);
  }

  #expectAnswer(read: ResourceKey | typeof LISTING): void {
    if (!this.#unanswered.has(read)) this.#unanswered.set(read, this.#ticks);
  }
}
