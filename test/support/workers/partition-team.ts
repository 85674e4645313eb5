import { eventually, PATIENCE_MS } from '../deadline.js';
import { Actor } from './actor.js';
import type { PartitionEvent } from './worker-protocol.js';

export type PartitionWorker = Actor<{ readonly kind: 'leave' }, PartitionEvent>;
type Report = Extract<PartitionEvent, { kind: 'owns' }>;

const isReport = (event: PartitionEvent): event is Report => event.kind === 'owns';

/** Worker processes that share one group of partitions, and all that they have reported. */
export class PartitionTeam {
  readonly #workers: PartitionWorker[] = [];

  constructor(
    private readonly address: string,
    private readonly count: number,
    private readonly ttlMs: number,
  ) {}

  async start(name: string): Promise<PartitionWorker> {
    const args = [name, this.address, 'outbox', String(this.count), String(this.ttlMs)];
    const worker: PartitionWorker = new Actor(name, new URL('./partition-worker-main.ts', import.meta.url), args);
    this.#workers.push(worker);
    await worker.next('ready');
    return worker;
  }

  /** Waits until these workers own all partitions, in shares that differ by at most one. Returns their partitions. */
  balanced(workers: readonly PartitionWorker[]): Promise<readonly (readonly string[])[]> {
    const seen = workers.map(({ said }) => said.length);
    return eventually(PATIENCE_MS, `even shares among ${workers.map(({ name }) => name)}`, () => {
      const reports = workers.map(({ said }, index) => said.slice(seen[index]).findLast(isReport));
      const shares = reports.map((report) => report?.owned.map(({ partition }) => partition) ?? []);
      const sizes = shares.map(({ length }) => length);
      const isWhole = new Set(shares.flat()).size === this.count && shares.flat().length === this.count;
      return isWhole && Math.max(...sizes) - Math.min(...sizes) <= 1 ? shares : undefined;
    });
  }

  /** Returns the partitions that a worker owned at a time when a later owner had already started. */
  overlaps(): readonly string[] {
    const reports = this.#workers.flatMap(({ said }) => said.filter(isReport)).sort((a, b) => a.atMs - b.atMs);
    const [highest, overlaps] = [new Map<string, bigint>(), new Set<string>()];
    for (const { partition, token } of reports.flatMap(({ owned }) => owned)) {
      if (BigInt(token) < (highest.get(partition) ?? 0n)) overlaps.add(partition);
      else highest.set(partition, BigInt(token));
    }
    return [...overlaps];
  }

  async kill(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.kill()));
  }
}
