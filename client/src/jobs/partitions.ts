import { inspect } from 'node:util';
import { checkOptions, type OptionKeys } from '../arguments/option-keys.js';
import {
  abortReason,
  checkInteger,
  checkName,
  checkSignal,
  checkTtl,
  checkWork,
  invalid,
  MAX_WAIT_MS,
} from '../arguments/validation.js';
import { ClientClosedError, HoldfastError, LeaseLostError, WaitTimeoutError } from '../errors.js';
import { elect } from '../locks/campaign.js';
import type { Lease } from '../locks/lease.js';
import { runWithLease } from '../locks/leases-in-use.js';
import { whenAborted } from '../runtime/abort-watch.js';
import type { Timer } from '../session/ports.js';
import type { LeaseState } from '../session/request-state.js';
import { type JobHost, pause } from './host.js';
import { digestOf, GroupNames, GroupView, precedence, shareOf } from './partition-group.js';

const MAX_PARTITIONS = 10_000;
/** The mean pause between two passes, in which a worker compares its partitions with its share and corrects them. */
const PASS_MS = 200;
/** The most partition requests that a worker has in flight. */
const MAX_REQUESTS = 64;
/** For this long after a join or departure, shares are computed over all workers, even those with other lists. */
const SETTLE_MS = 2_000;
/** A function that still runs this long after its lease has ended is stuck. */
const STUCK_MS = 2_000;
/** How long a new worker without a TTL of its own waits for the group to settle. */
const DEFAULT_JOIN_WAIT_MS = 30_000;
/** Marks an acquire as new work, which a client that is closing refuses. */
const NEW_WORK = { continuesWork: false };
const DEFAULT_RETRY_MS = 1_000;
const MAX_RETRY_MS = 30_000;

/** Options of `runPartitions`. */
export interface PartitionOptions {
  /** The TTL of this worker's leases: how long its partitions stay idle after a crash. Default: the server's. */
  readonly ttlMs?: number | undefined;
  /** Leaves the group. The call resolves when all functions have returned. */
  readonly signal?: AbortSignal | undefined;
  /**
   * The pause before a function that has ended is called again, in milliseconds. It doubles with each consecutive
   * failure, up to 30 s. Default 1,000.
   */
  readonly retryDelayMs?: number | undefined;
  /**
   * Receives what a function threw, the loss of a partition's lease, a function that does not return after that, and
   * failures to acquire a partition. Default: a process warning.
   */
  readonly onError?: ((error: unknown, partition: string) => void) | undefined;
}

/** Works on a partition until `lease.signal` aborts. */
export type PartitionFunction = (partition: string, lease: Lease) => unknown;

/** @internal */
export interface PartitionHost extends JobHost {
  /** Keeps a view of the names with a prefix current, through any outage. */
  watch(view: GroupView, prefix: string, signal: AbortSignal): AsyncIterable<GroupView>;
}

const PARTITION_OPTIONS: OptionKeys<PartitionOptions> = {
  ttlMs: true,
  signal: true,
  retryDelayMs: true,
  onError: true,
};

/** Works as a member of a group until the signal aborts or the client closes. @internal */
export async function runPartitions(
  host: PartitionHost,
  group: string,
  partitions: number | readonly string[],
  options: PartitionOptions | undefined,
  fn: PartitionFunction | undefined,
): Promise<void> {
  const settings = checkOptions('runPartitions', options, PARTITION_OPTIONS);
  const { onError, retryDelayMs, signal, ttlMs } = settings;
  const maxNameBytes = host.limits()?.maxNameBytes;
  const names = new GroupNames(checkName('group', group, maxNameBytes));
  const list = checkPartitions(partitions);
  for (const each of list) checkName('partitions', names.partition(each), maxNameBytes, "a partition's lock name");
  if (ttlMs !== undefined) checkTtl(ttlMs, host.limits());
  if (retryDelayMs !== undefined) checkInteger('retryDelayMs', retryDelayMs, 1, MAX_RETRY_MS);
  if (onError !== undefined && typeof onError !== 'function') throw invalid('onError', onError, 'a function');
  checkSignal(signal);
  checkWork('fn', fn, 'a function to run for each partition');
  if (host.closing.aborted) throw abortReason(host.closing);
  const count = typeof partitions === 'number' ? String(partitions) : undefined;
  if (!signal?.aborted) await new PartitionWorker(host, names, list, count, settings, fn).run();
}

function checkPartitions(value: unknown): readonly string[] {
  if (typeof value === 'number') {
    return Array.from({ length: checkInteger('partitions', value, 1, MAX_PARTITIONS) }, (_, index) => String(index));
  }
  if (!Array.isArray(value) || value.length === 0 || value.length > MAX_PARTITIONS) {
    throw invalid('partitions', value, `a count, or a list of 1 to ${MAX_PARTITIONS} names`);
  }
  const list = [...value].map((each: unknown) => checkName('partitions', each, Infinity, 'a partition'));
  if (new Set(list).size < list.length) throw invalid('partitions', value, 'a list without duplicates');
  return list;
}

/** A partition that this worker is requesting, working on or giving up. */
interface Task {
  lease?: Lease;
  hasStarted: boolean;
  isEnding: boolean;
  isInFunction: boolean;
}

/**
 * One `client.runPartitions` call. The worker announces itself by holding a membership lock, and watches the group's
 * locks to compute its share: the number of partitions that it should own. It takes free partitions up to its share,
 * and gives up those beyond it. An outdated view is harmless, because a function runs only under its partition's lease,
 * and a worker with a count looks for other counts with a new watch before it starts. client/src/jobs/README.md has the
 * rules.
 */
class PartitionWorker {
  readonly #id: string;
  readonly #digest: string;
  readonly #view: GroupView;
  readonly #stopping = new AbortController();
  readonly #tasks = new Map<string, Task>();
  readonly #running = new Set<Promise<void>>();
  #failure: { readonly error: unknown } | undefined;
  /** Aborts to give up the membership; `undefined` while this worker neither has nor requests it. */
  #member: AbortController | undefined;
  /** Until this time, a new worker joins only a settled group: one that has finished rebalancing. */
  #joinsByMs: number;
  #hasView = false;
  #hasWarned = false;
  /** How many functions have outlived their leases by `STUCK_MS`. */
  #stuckCount = 0;
  /** The group's members at the last pass, to notice a join or departure. */
  #workerIds = '';
  /** When `SETTLE_MS` will have passed since the last join or departure. */
  #settlesAtMs = 0;
  /** After a transient failure to acquire, no partition is requested before this time. */
  #takesFromMs = Number.NEGATIVE_INFINITY;
  /** Whether anything has happened since the last pass. */
  #needsPass = false;

  constructor(
    private readonly host: PartitionHost,
    private readonly names: GroupNames,
    private readonly partitions: readonly string[],
    /** Set if the partitions were given as a count. */
    private readonly count: string | undefined,
    private readonly options: PartitionOptions,
    private readonly fn: PartitionFunction,
  ) {
    this.#id = Buffer.from(host.random.bytes(8)).toString('hex') + (count === undefined ? '' : `-of-${count}`);
    this.#digest = digestOf(partitions);
    this.#view = new GroupView(names);
    this.#joinsByMs = host.clock.nowMs() + (options.ttlMs ?? DEFAULT_JOIN_WAIT_MS);
  }

  async run(): Promise<void> {
    const { host } = this;
    const { signal } = this.#stopping;
    const cleanups = [host.closing, this.options.signal].map((each) => each && whenAborted(each, () => this.#stop()));
    this.#track(this.#followGroup());
    while (!signal.aborted) {
      this.#updateMembership();
      if (this.#needsPass) this.#pass();
      await pause(host, PASS_MS * (0.5 + host.random.unit()), signal);
    }
    for (const cleanup of cleanups) cleanup?.();
    await Promise.all(this.#running);
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  async #followGroup(): Promise<void> {
    for await (const _ of this.host.watch(this.#view, this.names.prefix, this.#stopping.signal)) {
      this.#hasView = true;
      this.#needsPass = true;
      this.#updateMembership();
    }
  }

  /**
   * Joins or leaves the group. A worker with a stuck function leaves: it cannot take that partition again, and while it
   * has a share, the others would not take the partition either. A new worker waits for the group to settle. A crashed
   * member keeps the group unsettled, so a crash loop cannot fill it with dead members whose shares nobody works on.
   */
  #updateMembership(): void {
    if (this.#stopping.signal.aborted || this.#stuckCount > 0) {
      this.#member?.abort();
      return;
    }
    if (this.#member !== undefined) return;
    // Once the wait for a settled group has run out, the worker joins regardless.
    const mayJoin = this.host.clock.nowMs() >= this.#joinsByMs;
    if (!mayJoin && !(this.#hasView && this.#view.isSettled(this.#digest, this.partitions))) return;
    this.#joinsByMs = Number.NEGATIVE_INFINITY;
    this.#member = new AbortController();
    this.#track(this.#beMember(this.#member.signal));
  }

  /** Holds the membership lock until it is lost or `leave` aborts. */
  async #beMember(leave: AbortSignal): Promise<void> {
    const terms = { ttlMs: this.options.ttlMs, value: this.#digest, waitMs: MAX_WAIT_MS, signal: leave };
    try {
      // `elect` repeats the acquire after every timeout and outage.
      const lease = await elect(() => this.host.acquire(this.names.worker(this.#id), terms, NEW_WORK), leave);
      await anyAborted(lease.signal, leave);
      await lease.finish();
    } catch (error) {
      if (!leave.aborted) throw error;
    } finally {
      this.#member = undefined;
    }
  }

  #pass(): void {
    const nowMs = this.host.clock.nowMs();
    const share = this.#share(nowMs);
    // Another pass is needed when either period ends, even if nothing else happens.
    this.#needsPass = nowMs < Math.max(this.#settlesAtMs, this.#takesFromMs);
    if (share === undefined) return;
    const active = [...this.#tasks.values()].filter(({ isEnding }) => !isEnding);
    // Give up pending requests first, then the partitions held longest. Otherwise a worker in a crash loop would get
    // the same partitions each time.
    const leaving = active.toSorted(
      (one, other) => Number(one.lease !== undefined) - Number(other.lease !== undefined),
    );
    for (const task of leaving.slice(0, Math.max(0, active.length - share))) this.#end(task, 'another worker takes it');
    if (nowMs < this.#takesFromMs) return;
    const requests = active.filter(({ lease }) => lease === undefined).length;
    const free = this.partitions.filter((each) => !this.#tasks.has(each) && this.#view.ownerOf(each) === undefined);
    const room = this.#mustCheck() ? 1 - active.length : MAX_REQUESTS - requests;
    const wanted = Math.min(share - active.length, room, free.length);
    if (wanted <= 0 || this.#waitsFor(this.#rivalIn(this.#view))) return;
    // Random choices keep the workers from all asking for the same partitions.
    for (let left = wanted; left > 0; left -= 1) {
      const [partition] = free.splice(Math.floor(this.host.random.unit() * free.length), 1);
      this.#track(this.#own(partition as string));
    }
  }

  /** Returns how many partitions this worker should have; `undefined` if it should keep what it has. */
  #share(nowMs: number): number | undefined {
    const members = this.#view.workers();
    const aheadOf = precedence(members);
    if (this.#waitsFor(aheadOf({ id: this.#id, digest: this.#digest }))) return 0;
    const workers = members.filter((member) => aheadOf(member) === undefined);
    const ids = workers.map(({ id }) => id);
    if (ids.join() !== this.#workerIds) this.#settlesAtMs = nowMs + SETTLE_MS;
    this.#workerIds = ids.join();
    // If all workers are stuck, each can still take the partitions that the others have lost.
    if (this.#stuckCount > 0) return ids.length === 0 ? this.partitions.length : undefined;
    if (!ids.includes(this.#id)) return undefined;
    if (nowMs < this.#settlesAtMs) return shareOf(this.#id, workers, this.partitions.length);
    // Workers with another list may not know the free partitions, so the workers with this list divide everything that
    // those others do not hold.
    const peers = workers.filter(({ digest }) => digest === this.#digest);
    const others = new Set(workers.filter(({ digest }) => digest !== this.#digest).map(({ id }) => id));
    return shareOf(
      this.#id,
      peers,
      this.partitions.filter((each) => !others.has(this.#view.ownerOf(each) ?? '')).length,
    );
  }

  #rivalIn(view: GroupView): string | undefined {
    return this.count && view.rivalOf(this.count, this.#digest);
  }

  /** Whether there is a worker to wait for. Warns of the first one. */
  #waitsFor(id: string | undefined): boolean {
    if (id !== undefined && !this.#hasWarned) {
      this.#hasWarned = true;
      const why = `has the count ${this.count} here, and takes no partition beside worker ${id}, whose count may differ`;
      this.host.warn('HOLDFAST_WORKER_WAITING', `worker waiting: ${this.names.group} ${why}`);
    }
    return id !== undefined;
  }

  /** Whether workers with another count may have started, because this worker has no partition that keeps them out. */
  #mustCheck(): boolean {
    const isWorking = ({ hasStarted, lease }: Task): boolean => hasStarted && (lease?.remainingMs() ?? 0) > 0;
    return this.count !== undefined && ![...this.#tasks.values()].some(isWorking);
  }

  /** The view can lag, but a new watch reads the store. So of two workers that start at once, one sees the other. */
  async #isFreeOfRivals({ signal }: Lease): Promise<boolean> {
    try {
      for await (const view of this.host.watch(new GroupView(this.names), this.names.prefix, signal))
        return this.#rivalIn(view) === undefined;
    } catch (error) {
      if (!signal.aborted) this.#fail(error);
    }
    return false;
  }

  /** Requests a partition and, if it is granted, works on it until it is given up or lost. */
  async #own(partition: string): Promise<void> {
    const task: Task = { hasStarted: false, isEnding: false, isInFunction: false };
    this.#tasks.set(partition, task);
    const terms = { waitMs: 0, ttlMs: this.options.ttlMs, value: this.#id, signal: this.#stopping.signal };
    try {
      const lease = await this.host
        .acquire(this.names.partition(partition), terms, NEW_WORK)
        .catch((error: unknown) => {
          this.#onRefusal(error, partition);
        });
      if (lease === undefined) return;
      task.lease = lease;
      if (!task.isEnding && this.#mustCheck() && !(await this.#isFreeOfRivals(lease))) task.isEnding = true;
      task.hasStarted = !task.isEnding;
      this.#needsPass = true;
      // Unlike `using`, this waits for the function after a loss, so that a second one cannot start beside it.
      const stopWatching = this.#watchLoss(partition, task, lease);
      if (task.hasStarted) await runWithLease(lease, () => this.#work(partition, task, lease));
      stopWatching();
      await lease.finish();
    } finally {
      this.#tasks.delete(partition);
      this.#needsPass = true;
    }
  }

  /** Reports the loss of a lease, and a function that outlives it. Call the result when the function has returned. */
  #watchLoss(partition: string, task: Task, lease: Lease): () => void {
    let timer: Timer | undefined;
    let isStuck = false;
    const onStuck = (): void => {
      if (!task.isInFunction) return;
      isStuck = true;
      this.#stuckCount += 1;
      this.#needsPass = true;
      const remedy = 'this worker takes no new share until it does; make it stop when lease.signal aborts';
      this.#report(new Error(`function stuck: it has not returned since its lease ended, and ${remedy}`), partition);
    };
    const onState = (state: LeaseState, loss: LeaseLostError | undefined): void => {
      // Closing the client ends the leases on purpose.
      if (state === 'held' || state === 'atRisk' || loss?.how === 'closed') return;
      timer = this.host.clock.after(STUCK_MS, onStuck);
      if (loss === undefined) return;
      task.isEnding = true;
      this.#needsPass = true;
      this.#report(loss, partition);
    };
    lease.on('state', onState);
    return () => {
      lease.off('state', onState);
      timer?.cancel();
      if (isStuck) this.#stuckCount -= 1;
    };
  }

  #onRefusal(error: unknown, partition: string): void {
    if (error instanceof WaitTimeoutError || this.#stopping.signal.aborted) return;
    const nowMs = this.host.clock.nowMs();
    if (!(error instanceof HoldfastError && error.retryable)) this.#fail(error);
    else if (nowMs >= this.#takesFromMs) {
      this.#takesFromMs = nowMs + DEFAULT_RETRY_MS;
      this.#report(error, partition);
    }
  }

  async #work(partition: string, task: Task, lease: Lease): Promise<void> {
    const { host, options } = this;
    const { retryDelayMs = DEFAULT_RETRY_MS } = options;
    const { signal } = lease;
    // Reading `signal` again checks the lease against the clock.
    for (let failures = 0; !lease.signal.aborted;) {
      const startMs = host.clock.nowMs();
      task.isInFunction = true;
      try {
        await this.fn.call(undefined, partition, lease);
        failures = 0;
      } catch (error) {
        if (!isCancellation(error, lease)) this.#report(error, partition);
        // A function that ran for long before it failed starts the backoff again.
        failures = host.clock.nowMs() - startMs < MAX_RETRY_MS ? failures + 1 : 1;
      }
      task.isInFunction = false;
      await pause(host, Math.min(MAX_RETRY_MS, retryDelayMs * 2 ** Math.max(0, failures - 1)), signal);
      if (lease.state === 'released') return;
    }
  }

  /** Asks a function to return. Its lease stays held until it has. */
  #end(task: Task, why: string): void {
    task.isEnding = true;
    task.lease?.abortSignal(new DOMException(`partition given up: ${why}`, 'AbortError'));
  }

  #stop(): void {
    this.#stopping.abort();
    this.#updateMembership();
    for (const task of this.#tasks.values()) this.#end(task, 'this worker is leaving its group');
  }

  #fail(error: unknown): void {
    if (!this.#stopping.signal.aborted && !(error instanceof ClientClosedError)) this.#failure ??= { error };
    this.#stop();
  }

  #report(error: unknown, partition: string): void {
    const { onError } = this.options;
    const warning = `partition failed: ${this.names.partition(partition)}`;
    try {
      if (onError !== undefined) onError(error, partition);
      else process.emitWarning(warning, { code: 'HOLDFAST_PARTITION_FAILED', detail: inspect(error) });
    } catch (thrown) {
      this.#fail(thrown);
    }
  }

  /** Makes `run` wait for a promise. Its rejection ends the call. */
  #track(part: Promise<void>): void {
    const running = part.catch((error: unknown) => this.#fail(error));
    this.#running.add(running);
    void running.then(() => this.#running.delete(running));
  }
}

/** Whether a function only passed on the abort of its own lease's signal, or the loss of that lease. */
function isCancellation(error: unknown, lease: Lease): boolean {
  const { aborted, reason } = lease.signal;
  if (!aborted) return false;
  if (error instanceof LeaseLostError) return error.leaseId === lease.id;
  const { cause = reason, name }: { cause?: unknown; name?: unknown } = Object(error);
  return error === reason || (name === 'AbortError' && cause === reason);
}

/** Resolves when one of the signals has aborted. */
function anyAborted(...signals: readonly AbortSignal[]): Promise<void> {
  if (signals.some(({ aborted }) => aborted)) return Promise.resolve();
  return new Promise((resolve) => {
    const end = (): void => {
      for (const cleanup of cleanups) cleanup();
      resolve();
    };
    const cleanups = signals.map((signal) => whenAborted(signal, end));
  });
}
