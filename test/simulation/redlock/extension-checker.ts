import type { SimProcess } from '#support/sim-process.js';
import {
  type ExtendVote,
  keysOf,
  type LockValue,
  type NodeAdoptEntry,
  type NodeExtendEntry,
  type RepairEntry,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { valueAt } from './split-by-key.js';

/** Tolerances for clock drift and rounding. */
const DRIFT = 0.012;
const ROUNDED_MS = 2;

/** A server's adoptions by key, with the older values that a node may still have. */
export type Adopted = Map<string, NodeAdoptEntry>;

export type Sleeper = Pick<SimProcess, 'sleptMs'>;

/** One extension or adoption, sent to all nodes. */
interface Round {
  /** When it was first sent, or when a node answered if the server was suspended and could not measure the delay. */
  sentMs: number;
  readonly server: Sleeper | undefined;
  readonly expiryMs: number;
  /** The older values of a lease that this server has adopted. */
  readonly older: readonly string[];
  /** The nodes that confirmed the lease. */
  readonly confirmedBy: Set<string>;
}

export interface ExtensionCheckerPorts {
  readonly size: number;
  readonly quorum: number;
  /** The run has no clock faults. */
  readonly hasExactClocks: boolean;
  nowMs(): number;
  violated(guarantee: string, what: string, lock: string): void;
}

/**
 * Checks extensions and repairs against the nodes' actual votes:
 * - a lease is repaired only after a quorum of other nodes confirmed it in one round, and only until that round's
 *   expiry (S4);
 * - a lease is not reported lost while a quorum may still have it, unless its caller has released its key (L6);
 * - every extension of an adopted lease presents the older values that a node may still have (S6).
 */
export class ExtensionChecker {
  readonly #rounds = new WeakMap<NodeExtendEntry, Round>();
  /** By node and value: the rounds in which the node reported the lease missing. */
  readonly #missed = new Map<string, Round[]>();
  /** By value and lock: when each node has refused it last. */
  readonly #refusedMs = new Map<string, Map<string, number>>();
  /** The node and value pairs that were confirmed. */
  readonly #confirmed = new Set<string>();

  /** The values, by lock, whose lock key a node has reported as released. */
  readonly #retired = new Set<string>();

  constructor(private readonly ports: ExtensionCheckerPorts) {}

  get nowMs(): number {
    return this.ports.nowMs();
  }

  /** Records entries that a server sends or resends. */
  sent(entries: readonly (NodeExtendEntry | NodeAdoptEntry)[], adopted: Adopted, server?: Sleeper): void {
    for (const entry of entries) {
      if ('presented' in entry) adopted.set(entry.key, entry);
      if (this.#rounds.has(entry)) continue;
      const adoption = adopted.get(entry.key);
      const isPlain = !('presented' in entry) && adoption?.value === entry.value;
      const older = isPlain ? adoption.presented : [];
      const { expiryMs } = entry;
      this.#rounds.set(entry, { sentMs: this.ports.nowMs(), server, expiryMs, older, confirmedBy: new Set() });
    }
  }

  /** Records a vote. `there` is the key's previous value. */
  voted(node: string, entry: NodeExtendEntry | NodeAdoptEntry, vote: ExtendVote, there: string | undefined): void {
    const round = this.#rounds.get(entry);
    if (round === undefined) return;
    const { key, value } = entry;
    const about = `${node} ${valueAt(key, value)}`;
    if (vote.kind === 'ok') {
      round.confirmedBy.add(node);
      this.#confirmed.add(about);
      return;
    }
    if (vote.kind === 'fault' || vote.kind === 'masked') return;
    if (round.server !== undefined && round.server.sleptMs >= round.sentMs) round.sentMs = this.ports.nowMs();
    this.#refused(node, valueAt(key, value));
    if (vote.kind === 'lost' && vote.isRetired)
      for (const each of keysOf(entry)) this.#retired.add(valueAt(each, value));
    if (vote.kind === 'missing') this.#missed.set(about, [...(this.#missed.get(about) ?? []), round]);
    else if (there !== undefined && round.older.includes(there) && !this.#confirmed.has(about)) {
      const what = `${node} has ${there}, and is asked for ${value} as if it knew of the adoption`;
      this.ports.violated('S6', what, key);
    }
  }

  /** Checks a repair that lasts `forMs` of true time. */
  repaired(node: string, { key, value }: RepairEntry, forMs: number): void {
    const { hasExactClocks, quorum } = this.ports;
    const rounds = this.#missed.get(`${node} ${valueAt(key, value)}`) ?? [];
    const votes = rounds.map(({ confirmedBy }) => confirmedBy.size - (confirmedBy.has(node) ? 1 : 0));
    if (!votes.some((count) => count >= quorum)) {
      const what = `${node} has repaired ${value}, which is confirmed by ${Math.max(0, ...votes)} others`;
      this.ports.violated('S4', `${what}, where a quorum is ${quorum}`, key);
      return;
    }
    const untilMs = Math.max(...rounds.map(({ sentMs, expiryMs }) => sentMs + expiryMs * (1 + DRIFT)));
    const longerMs = this.ports.nowMs() + forMs - untilMs - ROUNDED_MS;
    if (!hasExactClocks || longerMs <= 0) return;
    this.ports.violated(
      'S4',
      `${node} has repaired ${value} for ${longerMs.toFixed(1)} ms more than is left of it`,
      key,
    );
  }

  /** Checks an extension or adoption that the store answered with "lost". */
  lost(key: string, value: LockValue, calledMs: number): void {
    const { quorum, size } = this.ports;
    const refusals = [...(this.#refusedMs.get(valueAt(key, value))?.values() ?? [])].filter(
      (atMs) => atMs >= calledMs,
    ).length;
    if (refusals > size - quorum || this.#retired.has(valueAt(key, value))) return;
    const what = `${value} was reported lost after refusals by ${refusals} of ${size} nodes`;
    this.ports.violated('L6', `${what}: a quorum may have it`, key);
  }

  #refused(node: string, value: string): void {
    const known = this.#refusedMs.get(value) ?? new Map<string, number>();
    this.#refusedMs.set(value, known);
    known.set(node, this.ports.nowMs());
  }
}
