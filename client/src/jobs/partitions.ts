import { inspect } from 'node:util';
import { whenAborted } from '../abort-watch.js';
import { ClientClosedError, HoldfastError, WaitTimeoutError } from '../errors.js';
import type { Lease } from '../lease.js';
import { checkOptions, type OptionKeys } from '../option-keys.js';
import { abortReason, checkInteger, checkName, checkSignal, invalid } from '../validation.js';
import { type JobHost, pause } from './host.js';
import { digestOf, GroupNames, GroupView, shareOf } from './partition-group.js';

const MAX_PARTITIONS = 10_000;
/** The mean pause between two passes. */
const PASS_MS = 200;
const MAX_REQUESTS = 64;
/** After a change of membership, workers with different partitions have this long to even out their shares. */
const SETTLE_MS = 2_000;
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
   * Receives what a function threw, the loss of a partition's lease, and failures to acquire one. Default: a process
   * warning.
   */
  readonly onError?: ((error: unknown, partition: string) => void) | undefined;
}

/** Works on a partition until `lease.signal` aborts. */
export type PartitionFunction = (partition: string, lease: Lease) => unknown;

/** @internal */
export interface PartitionHost extends JobHost {
  readonly maxNameBytes: number | undefined;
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
  const { onError, retryDelayMs, signal } = settings;
  const names = new GroupNames(checkName('group', group, host.maxNameBytes));
  const list = checkPartitions(partitions);
  for (const each of list) checkName('partitions', names.partition(each), host.maxNameBytes, "a partition's lock name");
  if (retryDelayMs !== undefined) checkInteger('retryDelayMs', retryDelayMs, 1, MAX_RETRY_MS);
  if (onError !== undefined && typeof onError !== 'function') throw invalid('onError', onError, 'a function');
  checkSignal(signal);
  if (typeof fn !== 'function') throw invalid('fn', fn, 'a function to run for each partition');
  if (host.closing.aborted) throw abortReason(host.closing);
  if (!signal?.aborted) await new PartitionWorker(host, names, list, settings, fn).run();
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
  isEnding: boolean;
}

/** Takes free partitions up to its share, and gives up those beyond it. Only the partitions' leases exclude others. */
class PartitionWorker {
  readonly #id: string;
  readonly #digest: string;
  readonly #view: GroupView;
  readonly #stopping = new AbortController();
  readonly #tasks = new Map<string, Task>();
  readonly #running = new Set<Promise<void>>();
  #failure: { readonly error: unknown } | undefined;
  #membership = '';
  #settlesAtMs = 0;
  #takesFromMs = Number.NEGATIVE_INFINITY;
  /** Whether anything has happened since the last pass. */
  #needsPass = false;

  constructor(
    private readonly host: PartitionHost,
    private readonly names: GroupNames,
    private readonly partitions: readonly string[],
    private readonly options: PartitionOptions,
    private readonly fn: PartitionFunction,
  ) {
    this.#id = Buffer.from(host.random.bytes(8)).toString('hex');
    this.#digest = digestOf(partitions);
    this.#view = new GroupView(names);
  }

  async run(): Promise<void> {
    const { host } = this;
    const { signal } = this.#stopping;
    const cleanups = [host.closing, this.options.signal].map((each) => each && whenAborted(each, () => this.#stop()));
    for (const part of [this.#stayMember(), this.#followGroup()]) this.#track(part.catch((error) => this.#fail(error)));
    while (!signal.aborted) {
      if (this.#needsPass) this.#pass();
      await pause(host, PASS_MS * (0.5 + host.random.unit()), signal);
    }
    for (const cleanup of cleanups) cleanup?.();
    await Promise.all(this.#running);
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /** Holds this worker's membership lock, and acquires it again after a loss. */
  async #stayMember(): Promise<void> {
    const options = { ttlMs: this.options.ttlMs, value: this.#digest, signal: this.#stopping.signal };
    for await (const { signal } of this.host.client.campaign(this.names.worker(this.#id), options)) {
      if (!signal.aborted) await new Promise<void>((resolve) => whenAborted(signal, resolve));
    }
  }

  async #followGroup(): Promise<void> {
    for await (const _ of this.host.watch(this.#view, this.names.prefix, this.#stopping.signal)) this.#needsPass = true;
  }

  #pass(): void {
    const nowMs = this.host.clock.nowMs();
    const share = this.#share(nowMs);
    this.#needsPass = nowMs < Math.max(this.#settlesAtMs, this.#takesFromMs);
    if (share === undefined) return;
    const active = [...this.#tasks.values()].filter(({ isEnding }) => !isEnding);
    for (const task of active.slice(share)) this.#end(task, 'another worker takes it over');
    if (nowMs < this.#takesFromMs) return;
    const requests = active.filter(({ lease }) => lease === undefined).length;
    const free = this.partitions.filter((each) => !this.#tasks.has(each) && this.#view.ownerOf(each) === undefined);
    // Random choices keep the workers from all asking for the same partitions.
    for (let left = Math.min(share - active.length, MAX_REQUESTS - requests, free.length); left > 0; left -= 1) {
      const [partition] = free.splice(Math.floor(this.host.random.unit() * free.length), 1);
      this.#track(this.#own(partition as string));
    }
  }

  /** Returns how many partitions this worker should have; `undefined` while it is not seen as a member. */
  #share(nowMs: number): number | undefined {
    const workers = this.#view.workers();
    const ids = workers.map(({ id }) => id);
    if (ids.join() !== this.#membership) this.#settlesAtMs = nowMs + SETTLE_MS;
    this.#membership = ids.join();
    if (!ids.includes(this.#id)) return undefined;
    if (nowMs < this.#settlesAtMs) return shareOf(this.#id, workers, this.partitions.length);
    // Workers with other lists may not know what is still free, so those with this list share all of it.
    const peers = workers.filter(({ digest }) => digest === this.#digest);
    const others = new Set(workers.filter(({ digest }) => digest !== this.#digest).map(({ id }) => id));
    return shareOf(
      this.#id,
      peers,
      this.partitions.filter((each) => !others.has(this.#view.ownerOf(each) ?? '')).length,
    );
  }

  /** Requests a partition and, if it is granted, works on it until it is given up or lost. */
  async #own(partition: string): Promise<void> {
    const task: Task = { isEnding: false };
    this.#tasks.set(partition, task);
    const options = { waitMs: 0, ttlMs: this.options.ttlMs, value: this.#id, signal: this.#stopping.signal };
    try {
      await this.host.client.using(this.names.partition(partition), options, async (lease) => {
        task.lease = lease;
        this.#needsPass = true;
        if (!task.isEnding) await this.#work(partition, lease);
      });
    } catch (error) {
      if (task.lease !== undefined) this.#report(error, partition);
      else this.#onRefusal(error, partition);
    } finally {
      this.#tasks.delete(partition);
      this.#needsPass = true;
    }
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

  async #work(partition: string, lease: Lease): Promise<void> {
    const { host, options } = this;
    const { retryDelayMs = DEFAULT_RETRY_MS } = options;
    const { signal } = lease;
    // Reading `signal` again checks the lease against the clock.
    for (let failures = 0; !lease.signal.aborted; ) {
      const startMs = host.clock.nowMs();
      try {
        await this.fn.call(undefined, partition, lease);
        failures = 0;
      } catch (error) {
        if (!signal.aborted || (error !== signal.reason && Object(error).name !== 'AbortError')) {
          this.#report(error, partition);
        }
        failures = host.clock.nowMs() - startMs < MAX_RETRY_MS ? failures + 1 : 1;
      }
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
    for (const task of this.#tasks.values()) this.#end(task, 'this worker is leaving its group');
  }

  #fail(error: unknown): void {
    if (!this.#stopping.signal.aborted && !(error instanceof ClientClosedError)) this.#failure ??= { error };
    this.#stop();
  }

  #report(error: unknown, partition: string): void {
    // Closing the client ends the leases on purpose.
    if (this.host.closing.aborted && error instanceof HoldfastError && error.code === 'LEASE_LOST') return;
    const { onError } = this.options;
    const warning = `partition failed: ${this.names.partition(partition)}`;
    try {
      if (onError !== undefined) onError(error, partition);
      else process.emitWarning(warning, { code: 'HOLDFAST_PARTITION_FAILED', detail: inspect(error) });
    } catch (thrown) {
      this.#fail(thrown);
    }
  }

  #track(running: Promise<void>): void {
    this.#running.add(running);
    void running.then(() => this.#running.delete(running));
  }
}
