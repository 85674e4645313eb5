import type { Clock, Random, Timer } from '../../../core/ports/index.js';
import type { PostgresAddress, PostgresHost } from '../connection/address.js';
import type { Connection } from '../connection/connection.js';
import { ConnectionError } from '../connection/connection-error.js';
import { AddressWatch } from './address-watch.js';
import { HostProbe } from './host-probe.js';
import { IDENTIFY_PRIMARY, Lineage, type Primary, primaryOf } from './lineage.js';

const INTERVAL_MS = 500;
/** A host that takes longer counts as unreachable in that round. Its late answer is still used. */
const ROUND_TIMEOUT_MS = 1_000;
/**
 * Calls are sent, and TTLs begin, only within this time of the start of the last completed round of host checks. The
 * pause in granting after a failover (`holdfast.pause_end`) allows 3 s for it, which leaves room for clock drift.
 */
export const DETECTION_MS = 2_700;

const ACCEPT = 'run "select holdfast.accept_restore()"';
const SUPERSEDED = `superseded primary: this server has seen a newer one; after a deliberate restore, ${ACCEPT} there`;
export const PRIMARY_CHANGED = 'primary changed: reconnecting to the new one';

export interface PrimaryMonitorOptions {
  readonly address: PostgresAddress;
  readonly callDeadlineMs: number;
  readonly clock: Clock;
  readonly random: Pick<Random, 'unit'>;
}

/**
 * Keeps all connections of a server on the newest primary: the one with the highest restore epoch and then, within one
 * PostgreSQL cluster, the highest timeline. Each connection passes `admit`, and is dropped when the primary changes.
 *
 * With several hosts, a round of checks asks them all. A round starts at most every `INTERVAL_MS` and lasts at most
 * `ROUND_TIMEOUT_MS`, so `isFresh` turns false only if this process stalls. The `Dispatcher` then holds back its calls
 * until a round ends. A server thus stops using an old primary within `DETECTION_MS` of a reachable host's promotion.
 */
export class PrimaryMonitor {
  /** Remembers which primary this server follows, and decides whether another is newer or superseded. */
  readonly #lineage = new Lineage();
  readonly #probes = new Map<string, HostProbe>();
  readonly #writable = new Map<string, Primary>();
  #connections: readonly Connection[] = [];
  readonly #waiting = new Set<() => void>();
  #checkedAt = { nowMs: Number.NEGATIVE_INFINITY, wallMs: 0 };
  #timer: Timer | undefined;
  #addressWatch: AddressWatch | undefined;
  #wasSplit = false;
  #rivalSeenAtMs: number | undefined;
  #closed = false;

  constructor(
    private readonly options: PrimaryMonitorOptions,
    /** Called when a second writable host appears. */
    private readonly onSplit?: (description: string) => void,
  ) {
    const { address, callDeadlineMs: deadlineMs, clock, random } = options;
    const hosts = new Map(address.hosts.map((host) => [nameOf(host), host]));
    // With one host there is no other to check, so no probes run and `isFresh` is always true.
    if (hosts.size < 2) return;
    for (const [name, host] of hosts) {
      const probed = { address: { ...address, hosts: [host] }, deadlineMs, clock, random };
      this.#probes.set(name, new HostProbe(probed, (primary) => this.#record(name, primary)));
    }
    void this.#checkHosts();
  }

  /** Whether the hosts were checked recently enough to send a call. */
  get isFresh(): boolean {
    return this.freshForMs >= 0;
  }

  /** For how much longer the last check of the hosts counts. The wall clock reveals a suspended machine. */
  get freshForMs(): number {
    if (this.#probes.size === 0 || this.#closed) return Number.POSITIVE_INFINITY;
    const { clock } = this.options;
    return DETECTION_MS - Math.max(clock.nowMs() - this.#checkedAt.nowMs, clock.wallMs() - this.#checkedAt.wallMs);
  }

  /**
   * Why a new server must not grant yet. The pause of an earlier failover may be over, so it does not cover the time that
   * this server needs to find the new primary.
   */
  get startDelay(): string | undefined {
    for (const [host, { hasResult }] of this.#probes) {
      if (!hasResult) return `checking the hosts: ${host} has not answered yet, and may be a newer primary`;
    }
    return undefined;
  }

  /** Describes the writable hosts if there are several. */
  get split(): string | undefined {
    if (countServers([...this.#writable.values()]) < 2) return undefined;
    const hosts = [...this.#writable].map(([name, primary]) =>
      this.#lineage.isSuperseded(primary) ? `${name} (superseded)` : name,
    );
    return `several writable primaries: ${hosts.join(', ')}`;
  }

  /** Whether a rival (a second primary) has answered since then. Unlike `split`, ignores a hung host's old answer. */
  hasSeenRivalSince(atMs: number): boolean {
    return this.#rivalSeenAtMs !== undefined && this.#rivalSeenAtMs >= atMs;
  }

  /** The hosts whose promotion would go unnoticed. */
  get unchecked(): readonly { readonly host: string; readonly problem: string }[] {
    return [...this.#probes].flatMap(([host, { problem }]) => (problem === undefined ? [] : [{ host, problem }]));
  }

  /** Returns the hosts with the current primary first. */
  rank(hosts: readonly PostgresHost[]): readonly PostgresHost[] {
    const isCurrent = (host: PostgresHost): boolean => {
      const primary = this.#writable.get(nameOf(host));
      return primary !== undefined && !this.#lineage.isSuperseded(primary);
    };
    return [...hosts.filter(isCurrent), ...hosts.filter((host) => !isCurrent(host))];
  }

  /** Calls back once, after the next round of checks. */
  afterCheck(callback: () => void): void {
    this.#waiting.add(callback);
  }

  /** Resolves when `startDelay` has ended, or this monitor is closed. */
  async waitForAllHosts(): Promise<void> {
    while (this.startDelay !== undefined && !this.#closed)
      await new Promise<void>((resolve) => this.afterCheck(resolve));
  }

  /** Rejects unless the connection leads to the newest primary, and drops the connection when that changes. */
  async admit(connection: Connection): Promise<void> {
    while (!this.isFresh) await new Promise<void>((resolve) => this.afterCheck(resolve));
    const [row] = await connection.ask(IDENTIFY_PRIMARY);
    if (row === undefined) throw new ConnectionError('it is read-only', undefined);
    const primary = primaryOf(row);
    const name = nameOf(connection.options.host);
    if (this.#probes.has(name)) this.#record(name, primary);
    const refusal = this.#refusal(primary);
    if (refusal !== undefined) throw new ConnectionError(refusal, undefined);
    this.#follow(primary);
    this.#connections = [...this.#connections.filter(({ isOver }) => !isOver), connection];
  }

  /** Throws if an admitted connection now leads to the wrong primary: a pooler can redirect it. */
  confirm(primary: Primary): void {
    const refusal = this.#refusal(primary);
    if (refusal !== undefined) {
      this.#dropAll(refusal);
      throw new ConnectionError(refusal, undefined);
    }
    this.#follow(primary);
  }

  /** Starts to watch the only host's address, which could move to that standby. Several hosts are checked anyway. */
  noteAsynchronousStandby(): void {
    const { address, callDeadlineMs: deadlineMs, clock } = this.options;
    const [host] = address.hosts;
    if (host === undefined || this.#probes.size > 0 || this.#closed) return;
    this.#addressWatch ??= new AddressWatch({
      ...{ address, host, deadlineMs, clock },
      onPrimary: (primary) => {
        if (this.#lineage.isSuccessor(primary)) this.#follow(primary);
      },
      onShutdown: (reason) => this.#dropAll(reason),
    });
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#addressWatch?.stop();
    this.#timer?.cancel();
    this.#wake();
    await Promise.all([...this.#probes.values()].map((probe) => probe.close()));
  }

  async #checkHosts(): Promise<void> {
    const { clock } = this.options;
    const startedAt = { nowMs: clock.nowMs(), wallMs: clock.wallMs() };
    await new Promise<void>((resolve) => {
      this.#timer = clock.after(ROUND_TIMEOUT_MS, resolve);
      void Promise.all([...this.#probes.values()].map((probe) => probe.check())).then(() => resolve());
    });
    this.#timer?.cancel();
    if (this.#closed) return;
    this.#checkedAt = startedAt;
    const pauseMs = Math.max(0, startedAt.nowMs + INTERVAL_MS - clock.nowMs());
    this.#timer = clock.after(pauseMs, () => void this.#checkHosts());
    const { split } = this;
    if (split !== undefined && !this.#wasSplit) this.onSplit?.(split);
    this.#wasSplit = split !== undefined;
    this.#wake();
  }

  #wake(): void {
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const callback of waiting) callback();
  }

  #record(name: string, primary: Primary | undefined): void {
    if (primary === undefined) {
      this.#writable.delete(name);
      return;
    }
    this.#writable.set(name, primary);
    if (this.#lineage.isSuccessor(primary)) this.#follow(primary);
    const tie = this.#tie();
    if (tie !== undefined) this.#dropAll(tie);
    this.#noteRival(primary);
  }

  #refusal(primary: Primary): string | undefined {
    if (this.#closed) return 'the store is closed';
    return this.#noteRival(primary);
  }

  /** Returns why a primary must not be used (superseded, or tied with another), and records the conflict's time. */
  #noteRival(primary: Primary): string | undefined {
    const conflict = this.#lineage.isSuperseded(primary) ? SUPERSEDED : this.#tie();
    if (conflict !== undefined) this.#rivalSeenAtMs = this.options.clock.nowMs();
    return conflict;
  }

  /** Describes writable hosts of which none is provably the newest. No host may be used then. */
  #tie(): string | undefined {
    const candidates = [...this.#writable.values()].filter((primary) => !this.#lineage.isSuperseded(primary));
    if (countServers(candidates) < 2) return undefined;
    return `${this.split}; stop the wrong one, or ${ACCEPT} on the right one`;
  }

  #follow(primary: Primary): void {
    if (this.#lineage.follow(primary)) this.#dropAll(PRIMARY_CHANGED);
  }

  #dropAll(reason: string): void {
    const connections = this.#connections;
    this.#connections = [];
    for (const connection of connections) connection.drop(reason);
  }
}

/** Counts PostgreSQL servers by their start times, because several addresses may lead to one server. */
function countServers(primaries: readonly Primary[]): number {
  return new Set(primaries.map(({ startedAt }) => startedAt)).size;
}

function nameOf({ host, port }: PostgresHost): string {
  return `${host}:${port}`;
}
