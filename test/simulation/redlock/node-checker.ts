import { findReader, isShared, maskOf, type StoredReader, sharersIn } from '#support/redlock/lock-values.js';
import type { ModelRedis, Witness } from '#support/redlock/model-redis.js';
import { NODE_KEYS } from '#support/redlock/node-keys.js';
import type { CopyStep } from '../../../server/src/store/redlock/coordinator/nodes/copy-steps.js';
import type {
  BatchOperation,
  BatchOperations,
  BatchReply,
  ControlCommand,
  ControlReply,
  ExtendVote,
  LockValue,
  NodeAcquireEntry,
  NodeAdoptEntry,
  NodeBatch,
  NodeExtendEntry,
  NodeHandOffEntry,
  NodeReleaseEntry,
  NodeToken,
  RepairEntry,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { readRecord } from '../../../server/src/store/redlock/node/scripts/control-scripts.js';
import { isReadLock, splitByKey, votesByKey } from './split-by-key.js';

/** A key's state before or after a script. For a read lock, the state of the entry's own reader. */
interface KeyState {
  readonly value: string | undefined;
  readonly expiresInMs: number;
  readonly others?: readonly StoredReader[];
}

/** The history of a key, which survives the node's data loss. */
interface Memory {
  /** The greatest token it ever accepted. */
  accepted: NodeToken;
  /** The greatest token that it accepted as part of a quorum. A copy need not restore any other. */
  chosen: NodeToken;
  /** When each value was released. A released value must not return. */
  readonly overMs: Map<string, number>;
}

/** A batch entry with its vote and the key's state before and after. */
type Step = {
  readonly [V in BatchOperation]: {
    readonly operation: V;
    readonly entry: BatchOperations[V]['entry'];
    readonly vote: BatchOperations[V]['vote'];
    readonly before: KeyState;
    readonly after: KeyState;
  };
}[BatchOperation];

/** The operations that create or extend a lock. */
const TAKES: ReadonlySet<BatchOperation> = new Set(['acquire', 'hand_off', 'extend', 'adopt']);

export interface NodeCheckerPorts {
  nowMs(): number;
  readonly windowMs: number;
  /** The longest lease that any node has accepted, and who accepted each proposal. Shared by all node checkers. */
  readonly leases: { longestMs: number; readonly proposals: Map<string, Set<Memory>> };
  violated(guarantee: string, what: string, lock: string): void;
  /** Reports a stored value and its expiry by the node's clock. */
  stands(key: string, value: LockValue, expiresInMs: number): void;
  /** Reports a vote on an extension or adoption. `there` is the key's previous value. */
  voted(entry: NodeExtendEntry | NodeAdoptEntry, vote: ExtendVote, there: string | undefined): void;
  /** Reports a repair and its expiry by the node's clock. */
  repaired(entry: RepairEntry, expiresInMs: number): void;
  /** Reports that a server suspended the node's vote after a clock jump or data loss. */
  unadmitted(): void;
}

/**
 * Checks the rules of a single Redis node, which catches faults long before two clients collide:
 * - accepted tokens increase, even across data loss, and are too recent to predate such a loss (S2);
 * - after data loss, the node accepts nothing until all earlier leases have expired or a copy is complete (S1);
 * - only its owner changes or deletes a lock, and an accepting vote means that the lock is stored (S1);
 * - an expiry is never shortened (S3);
 * - a released lock does not return (S4).
 */
export class NodeChecker implements Witness {
  readonly #locks = new Map<string, Memory>();
  #forgotMs = Number.NEGATIVE_INFINITY;
  /** The last accept before the last data loss. It may be much earlier if the node was not a voter. */
  #lastTakenMs = Number.NEGATIVE_INFINITY;
  /** The node's highest clock reading at an accept since its last data loss. */
  #latestUs = Number.NEGATIVE_INFINITY;
  /** The expiry of each current lock, and the latest expiry among the lost ones. */
  readonly #standUntilMs = new Map<string, number>();
  #forgottenUntilMs = 0;
  /** The last accept since the last data loss. */
  #takenMs: number | undefined;
  /** Whether the node has lost data that no complete copy has replaced. */
  #lacksData = false;

  constructor(
    private readonly redis: ModelRedis,
    private readonly ports: NodeCheckerPorts,
  ) {}

  forgot(): void {
    this.#lacksData = true;
    // Nothing is lost before the first grant, so a cluster that is declared new may vote at once.
    if (this.ports.leases.longestMs === 0 || this.#takenMs === undefined) return;
    this.#lastTakenMs = this.#takenMs;
    this.#takenMs = undefined;
    this.#forgotMs = this.ports.nowMs();
    this.#latestUs = Number.NEGATIVE_INFINITY;
    this.#forgottenUntilMs = Math.max(this.#forgottenUntilMs, ...this.#standUntilMs.values());
    this.#standUntilMs.clear();
  }

  command(command: ControlCommand, run: () => ControlReply): ControlReply {
    const reply = run();
    if (command.kind === 'reset') this.forgot();
    if (command.kind === 'retag') this.ports.unadmitted();
    if (command.kind === 'copy' && reply.kind === 'done' && !('refusal' in reply.outcome)) this.#copied(command.input);
    return reply;
  }

  #copied(input: CopyStep): void {
    if (input.step !== 'write') return;
    const { copied, keys } = this.redis;
    for (const { key, leases } of input.locks ?? []) {
      if (keys.has(NODE_KEYS.record)) this.#report('S1', key, 'let a copy replace a lock while it could vote');
      for (const { value } of leases) copied.values.add(value);
    }
    if (input.floorUs === undefined) return;
    copied.atMs = this.ports.nowMs();
    for (const memory of this.#lacksData ? this.#locks.values() : []) {
      memory.accepted = memory.chosen;
      for (const [value, atMs] of memory.overMs) if (atMs <= this.#forgotMs) memory.overMs.delete(value);
    }
    this.#lacksData = false;
  }

  #noteProposal(key: string, token: NodeToken): void {
    const { proposals } = this.ports.leases;
    const record = readRecord(this.redis.keys.get(NODE_KEYS.record) ?? '');
    const id = `${record?.key} ${key} ${token}`;
    const acceptors = (proposals.get(id) ?? new Set<Memory>()).add(this.#memoryOf(key));
    proposals.set(id, acceptors);
    if (acceptors.size >= (record?.quorum ?? 1))
      for (const each of acceptors) each.chosen = Math.max(each.chosen, token);
  }

  batch<V extends BatchOperation>(batch: NodeBatch<V>, run: () => BatchReply<V>): BatchReply<V> {
    const entries = splitByKey(batch.entries);
    const before = entries.map((entry) => this.#stateFor(batch.operation, entry));
    const reply = run();
    if (reply.kind === 'not_member') {
      entries.forEach((entry, index) => {
        this.#unchanged(entry.key, before[index], this.#stateFor(batch.operation, entry), batch.operation);
      });
    }
    if (reply.kind !== 'votes') return reply;
    if (TAKES.has(batch.operation) && reply.votes.some(({ kind }) => kind === 'ok')) this.#takenMs = this.ports.nowMs();
    for (const { key } of entries) this.#noteEnd(key, this.#read(key));
    const votes = votesByKey(batch.entries, reply.votes);
    if (TAKES.has(batch.operation)) this.#noteStands(batch.operation, entries, votes);
    entries.forEach((entry, index) => {
      const [vote, was] = [votes[index], before[index]];
      if (vote === undefined || was === undefined) return;
      const step = {
        operation: batch.operation,
        entry,
        vote,
        before: was,
        after: this.#stateFor(batch.operation, entry),
      } as Step;
      this.#trace(step);
      const others = entries.length === 1 ? entries : entries.filter(({ key }) => key === entry.key);
      if (others.length === 1) {
        this.#judge(step);
        this.#leavesOthers(step);
      }
      // Several entries for one key cannot be told apart. Only releases are checked in that case.
      else if (step.operation === 'release')
        this.#released(step, (others as readonly NodeReleaseEntry[]).flatMap(valuesOf));
    });
    return reply;
  }

  #noteEnd(key: string, { value, expiresInMs }: KeyState): void {
    if (value === undefined) this.#standUntilMs.delete(key);
    else this.#standUntilMs.set(key, this.ports.nowMs() + expiresInMs / this.redis.rate);
  }

  #trace({ operation, entry, vote, before, after }: Step): void {
    if (operation === 'extend' || operation === 'adopt') this.ports.voted(entry, vote, before.value);
    else if (operation === 'repair' && vote.kind === 'ok') this.ports.repaired(entry, after.expiresInMs);
  }

  #noteStands(
    operation: BatchOperation,
    entries: readonly { readonly key: string }[],
    votes: readonly { readonly kind: string }[],
  ): void {
    entries.forEach((entry, index) => {
      if (votes[index]?.kind !== 'ok') return;
      const { key } = entry;
      const { value, expiresInMs } = this.#stateFor(operation, entry);
      if (value !== undefined) this.ports.stands(key, value as LockValue, expiresInMs);
    });
  }

  #read(key: string): KeyState {
    return { value: this.redis.keys.get(key), expiresInMs: this.redis.keys.expiresInMs(key) };
  }

  /** Reads a key's state for an entry. An exclusive request sees all readers as one value. */
  #stateFor(operation: BatchOperation, entry: { readonly key: string }): KeyState {
    const whole = this.#read(entry.key);
    const isAlone =
      operation === 'forget' || operation === 'hand_off' || (operation === 'acquire' && !isReadLock(entry));
    if (!isShared(whole.value) || isAlone) return whole;
    const nowUs = Math.max(this.redis.clockUs, Number(this.redis.keys.get(NODE_KEYS.lastGrant) ?? 0));
    const sharers = sharersIn(whole.value, nowUs);
    const values = operation === 'release' ? withMasks(valuesOfAny(entry)) : valuesOfAny(entry);
    const own = findReader(sharers, values);
    const others = sharers.filter((sharer) => findReader([sharer], values) === undefined);
    return { value: own?.value, expiresInMs: own === undefined ? -2 : (own.endsUs - nowUs) / 1_000, others };
  }

  /** Checks that an operation on one reader leaves the other readers unchanged. */
  #leavesOthers({ entry: { key }, before, after }: Step): void {
    const endsUs = (sharer: StoredReader): number | undefined =>
      after.others?.find(({ value }) => value === sharer.value)?.endsUs;
    const changed = before.others?.find((sharer) => endsUs(sharer) !== sharer.endsUs);
    if (changed !== undefined) this.#report('S1', key, `changed ${changed.value} with the lease of another one`);
  }

  #judge(step: Step): void {
    const { after, before, vote } = step;
    switch (step.operation) {
      case 'acquire':
        if (vote.kind === 'ok') this.#accepted(step.entry, before, after, []);
        else this.#refused(step);
        return;
      case 'hand_off':
        if (vote.kind === 'ok') this.#accepted(step.entry, before, after, withMasks(step.entry.from));
        else this.#refused(step);
        return;
      case 'extend':
      case 'adopt': {
        if (vote.kind !== 'ok') {
          this.#refused(step);
          return;
        }
        const { key, value } = step.entry;
        const known = step.operation === 'adopt' ? [value, ...step.entry.presented] : [value];
        this.#ownedBy(key, before, known);
        this.#has(key, value, after);
        if (after.expiresInMs < before.expiresInMs)
          this.#report('S3', key, 'let a lock expire sooner than it would have');
        return;
      }
      case 'release':
        this.#released(step, step.entry.values);
        return;
      case 'repair':
        if (vote.kind === 'ok') {
          this.#has(step.entry.key, step.entry.value, after);
          this.#stands(step.entry.key, step.entry.value, before, [], this.#mayReturn(step.entry));
        } else this.#refused(step);
        return;
      case 'read':
      case 'scan':
      case 'free_slots':
        this.#refused(step);
        return;
      case 'forget':
        return;
    }
  }

  #accepted(
    entry: NodeAcquireEntry | NodeHandOffEntry,
    before: KeyState,
    after: KeyState,
    from: readonly LockValue[],
  ): void {
    const { key, value, expiryMs } = entry;
    const { leases } = this.ports;
    leases.longestMs = Math.max(leases.longestMs, expiryMs);
    const memory = this.#memoryOf(key);
    const token = tokenOf(value);
    if (token <= memory.accepted) this.#report('S2', key, `accepted ${token} after ${memory.accepted}`);
    this.#latestUs = Math.max(this.#latestUs, this.redis.clockUs);
    const behindUs = this.#latestUs - token;
    if (behindUs > 1_000 * this.ports.windowMs) {
      this.#report('S2', key, `accepted ${token}, which is ${(behindUs / 1_000).toFixed()} ms old`);
    }
    const nowMs = this.ports.nowMs();
    const sinceMs = nowMs - this.#lastTakenMs;
    if (this.#lacksData && (nowMs < this.#forgottenUntilMs || sinceMs < 2 * this.ports.windowMs)) {
      this.#report('S1', key, `accepted ${token} ${sinceMs.toFixed()} ms after an accept that it has since lost`);
    }
    memory.accepted = Math.max(memory.accepted, token);
    this.#noteProposal(key, token);
    this.#has(key, value, after);
    this.#stands(key, value, before, from);
  }

  /**
   * Whether a late duplicate of a repair may harmlessly restore a released value: the ballot is still what the repair
   * read, or the node has lost its record of the release.
   */
  #mayReturn({ key, value, ballot, token }: RepairEntry): boolean {
    if (ballot !== undefined) return ballot >= token;
    const overMs = this.#memoryOf(key).overMs.get(value);
    return overMs !== undefined && overMs <= this.#forgotMs;
  }

  /** Checks that a new value replaced nothing, or one of the values in `from`. */
  #stands(key: string, value: LockValue, before: KeyState, from: readonly LockValue[], mayReturn = false): void {
    this.#ownedBy(key, before, from);
    if (!mayReturn && this.#memoryOf(key).overMs.has(value))
      this.#report('S4', key, `has ${value} again, which was released there`);
  }

  #released({ entry: { key }, vote, before, after }: Step, values: readonly LockValue[]): void {
    const whole: readonly string[] = values.filter((value) => !value.endsWith(':'));
    const isNamed = (there: string): boolean =>
      withMasks(values).some((value) => value === there || (value.endsWith(':') && there.startsWith(value)));
    if (before.value !== undefined && !isNamed(before.value) && after.value !== before.value) {
      this.#report('S1', key, `deleted ${before.value} where ${values.join(' or ')} was released`);
    }
    if (vote.kind === 'fault') return;
    if (after.value !== undefined && isNamed(after.value)) {
      this.#report('S4', key, `answered that ${values.join(' or ')} is ${vote.kind}, and still has ${after.value}`);
    }
    for (const value of whole) this.#memoryOf(key).overMs.set(value, this.ports.nowMs());
  }

  #ownedBy(key: string, { value }: KeyState, known: readonly string[]): void {
    if (value === undefined || known.includes(value)) return;
    this.#report('S1', key, `took the lock of ${value} for that of ${known.join(' or ') || 'nobody'}`);
  }

  /** Checks that an accepted value is stored. */
  #has(key: string, value: LockValue, after: KeyState): void {
    if (after.value !== value) this.#report('S1', key, `confirmed ${value}, but stores ${after.value}`);
  }

  #refused({ entry, before, after, operation }: Step): void {
    this.#unchanged(entry.key, before, after, operation);
  }

  #unchanged(key: string, before: KeyState | undefined, after: KeyState, operation: BatchOperation): void {
    if (before?.value === after.value && before?.expiresInMs === after.expiresInMs) return;
    this.#report('S1', key, `changed a lock, though it refused to ${operation}`);
  }

  #memoryOf(key: string): Memory {
    const known = this.#locks.get(key);
    if (known !== undefined) return known;
    const fresh = { accepted: 0, chosen: 0, overMs: new Map<string, number>() };
    this.#locks.set(key, fresh);
    return fresh;
  }

  #report(guarantee: string, key: string, what: string): void {
    this.ports.violated(guarantee, `${this.redis.id} ${what}`, key);
  }
}

function valuesOf({ values }: NodeReleaseEntry): readonly LockValue[] {
  return values;
}

/** A holder may release or hand off its own mask. */
function withMasks(values: readonly LockValue[]): readonly LockValue[] {
  return [...values, ...values.map(maskOf)];
}

function valuesOfAny(entry: {
  readonly key: string;
  readonly value?: LockValue;
  readonly values?: readonly LockValue[];
  readonly presented?: readonly LockValue[];
}): readonly LockValue[] {
  const { presented = [], value, values = [] } = entry;
  return value === undefined ? values : [value, ...presented];
}

function tokenOf(value: LockValue): NodeToken {
  return Number(value.slice(value.lastIndexOf(':') + 1));
}
