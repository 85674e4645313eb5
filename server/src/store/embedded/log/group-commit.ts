import { invariant } from '../../../core/invariant.js';
import type { Clock } from '../../../core/ports/index.js';
import type { CommitLog, LogBatch } from './commit-log.js';

const SETTLED = Promise.resolve();

export interface CommitStats {
  /** Grants, hand-offs and adoptions since the previous commit. */
  readonly grants: number;
  /** Resources written or deleted. */
  readonly resources: number;
  readonly tookMs: number;
}

/** The pending changes, and the number of grants among them. */
export interface Drained {
  readonly batch: LogBatch;
  readonly grants: number;
}

type State =
  /** No commit is running or requested. */
  | { readonly kind: 'idle' }
  /** A commit starts at the end of the present microtask queue, so that one turn's calls share it. */
  | { readonly kind: 'scheduled' }
  | { readonly kind: 'committing'; readonly settled: Promise<void> }
  /** A commit failed. The disk state is unknown after a failed fsync, so it is never retried. */
  | { readonly kind: 'stopped'; readonly error: Error };

export interface GroupCommitOptions {
  readonly log: CommitLog;
  readonly clock: Pick<Clock, 'nowMs'>;
  /** Takes the changes for the next commit. Returns `undefined` if there are none. */
  readonly drain: () => Drained | undefined;
  readonly onCommit: (stats: CommitStats) => void;
  /** Called once, at the first failure. */
  readonly onFailure: (error: Error) => void;
}

/**
 * Writes the embedded store's changes to its log, one commit at a time, so that many operations share one disk flush.
 * Changes made during a commit are batched into the next, which starts right after it. Commits are numbered from 1; a
 * change made now is durable after commit `next`.
 */
export class GroupCommit {
  #state: State = { kind: 'idle' };
  #started = 0;
  #startedAtMs = 0;
  #durable = 0;
  /** The promises for the running commit and for the next one. Each exists only once a caller waits for it. */
  #inFlight: PromiseWithResolvers<void> | undefined;
  #upcoming: PromiseWithResolvers<void> | undefined;
  #upcomingWanted = false;

  constructor(private readonly options: GroupCommitOptions) {}

  /** The number of the commit that will include changes made now. */
  get next(): number {
    return this.#started + 1;
  }

  /** The error that stopped commits, if any. */
  get failure(): Error | undefined {
    return this.#state.kind === 'stopped' ? this.#state.error : undefined;
  }

  /** The number of the last commit that is durable. */
  get durable(): number {
    return this.#durable;
  }

  /** How long the running commit has taken so far; 0 if there is none. */
  get runningMs(): number {
    return this.#state.kind === 'committing' ? this.options.clock.nowMs() - this.#startedAtMs : 0;
  }

  isDurable(commit: number): boolean {
    return commit <= this.#durable;
  }

  /** Resolves when that commit is durable, starting it if need be; rejects when the log has failed. */
  whenDurable(commit: number): Promise<void> {
    if (this.isDurable(commit)) return Promise.resolve();
    if (this.#state.kind === 'stopped') return Promise.reject(this.#state.error);
    if (commit === this.#started) {
      this.#inFlight ??= Promise.withResolvers();
      return this.#inFlight.promise;
    }
    this.#upcoming ??= Promise.withResolvers();
    this.schedule();
    return this.#upcoming.promise;
  }

  /** Schedules a commit without waiting for it. */
  schedule(): void {
    this.#upcomingWanted = true;
    if (this.#state.kind !== 'idle') return;
    this.#state = { kind: 'scheduled' };
    // Use a promise, because fake timer libraries replace `queueMicrotask`.
    void SETTLED.then(() => this.#start());
  }

  /** Stops permanently and rejects all waiters. */
  stop(error: Error): void {
    if (this.#state.kind === 'stopped') return;
    this.#state = { kind: 'stopped', error };
    this.#inFlight?.reject(error);
    this.#upcoming?.reject(error);
    this.#inFlight = undefined;
    this.#upcoming = undefined;
    this.options.onFailure(error);
  }

  /** Commits the remaining changes. Resolves when no commit is running, even after a failure. */
  async flush(): Promise<void> {
    this.schedule();
    while (this.#state.kind === 'scheduled' || this.#state.kind === 'committing') {
      await (this.#state.kind === 'committing' ? this.#state.settled : Promise.resolve());
    }
  }

  #start(): void {
    if (this.#state.kind === 'stopped') return;
    const drained = this.#upcomingWanted ? this.options.drain() : undefined;
    this.#upcomingWanted = false;
    if (drained === undefined) {
      invariant(this.#upcoming === undefined, 'S6', 'an answer waits for a commit that has nothing to write');
      this.#state = { kind: 'idle' };
      return;
    }
    this.#started += 1;
    this.#inFlight = this.#upcoming;
    this.#upcoming = undefined;
    this.#state = { kind: 'committing', settled: this.#commit(drained) };
  }

  async #commit({ batch, grants }: Drained): Promise<void> {
    this.#startedAtMs = this.options.clock.nowMs();
    try {
      await this.options.log.append(batch);
    } catch (error) {
      this.stop(error instanceof Error ? error : new Error(String(error)));
      return;
    }
    if (this.#state.kind === 'stopped') return;
    this.#durable = this.#started;
    this.#inFlight?.resolve();
    this.#inFlight = undefined;
    const tookMs = this.options.clock.nowMs() - this.#startedAtMs;
    this.options.onCommit({ grants, resources: batch.changes.length, tookMs });
    this.#start();
  }
}
