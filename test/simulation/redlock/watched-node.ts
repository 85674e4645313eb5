import { ModelNode } from '#support/redlock/model-node.js';
import type { Hash, ResourceKey } from '../../../server/src/core/names.js';
import type {
  AcquireAnswer,
  AcquireEntry,
  AdoptAnswer,
  AdoptEntry,
  Answered,
  ExtendAnswer,
  ExtendEntry,
  Grantee,
  HandOffAnswer,
  HandOffEntry,
  ReleaseAnswer,
  ReleaseEntry,
} from '../../../server/src/core/ports/index.js';
import { LockKeys } from '../../../server/src/store/redlock/coordinator/keys.js';
import {
  type BatchOperation,
  type BatchReply,
  type ControlCommand,
  type ControlReply,
  lockValue,
  type NodeAcquireEntry,
  type NodeBatch,
  type NodeFault,
  type NodeHandOffEntry,
  type NodeId,
  type RepairEntry,
} from '../../../server/src/store/redlock/coordinator/nodes/redis-node.js';
import { RedlockStore } from '../../../server/src/store/redlock/coordinator/redlock-store.js';
import type { Adopted, ExtensionChecker, Sleeper } from './extension-checker.js';
import type { GrantChecker } from './grant-checker.js';
import type { LeftoverChecker } from './leftover-checker.js';
import type { ProposalChecker } from './proposal-checker.js';
import { splitByKey, valueAt, votesByKey } from './split-by-key.js';

const LOSSES: ReadonlySet<NodeFault['kind']> = new Set(['unreachable', 'timed_out', 'unverified']);
/** Operations whose node deadline is not shortened by the TTL of a lease. */
const WITHOUT_TTL: ReadonlySet<BatchOperation> = new Set(['forget', 'read']);

/** Replies later than this count as slow. */
const SLOW_MS = 20;

/** The checkers of one server process. */
export interface ServerCheckers {
  readonly leftovers: LeftoverChecker;
  readonly grants: GrantChecker;
  readonly proposals: ProposalChecker;
  readonly extensionChecker: ExtensionChecker;
  /** The server that last repaired each value. Shared by all servers. */
  readonly putBack: Map<string, LeftoverChecker>;
  readonly adopted: Adopted;
  readonly process: Sleeper;
}

/** A node connection that reports its calls to the checkers. Keeps the configured id even if it is misdirected. */
export class WatchedNode extends ModelNode {
  /** The entries that a duplicate of the current call could leave behind. */
  #sending: readonly (NodeAcquireEntry | NodeHandOffEntry | RepairEntry)[] = [];

  constructor(
    private readonly meant: NodeId,
    private readonly watches: ServerCheckers,
    ...[redis, settings, options]: ConstructorParameters<typeof ModelNode>
  ) {
    super(redis, settings, options);
  }

  override get id(): NodeId {
    return this.meant;
  }

  override batch<V extends BatchOperation>(batch: NodeBatch<V>, answered: (reply: BatchReply<V>) => void): void {
    const { redis } = this;
    const { adopted, grants, extensionChecker, leftovers, proposals } = this.watches;
    const sentMs = redis.world.nowMs();
    const entries = takes(batch) ? splitByKey(batch.entries) : [];
    leftovers.asked(entries);
    grants.sent(entries);
    proposals.sent(this.id, entries);
    if (keeps(batch)) extensionChecker.sent(splitByKey(batch.entries), adopted, this.watches.process);
    const putBack = repairs(batch) ? splitByKey(batch.entries) : undefined;
    for (const { key, value } of putBack ?? []) this.watches.putBack.set(valueAt(key, value), leftovers);
    this.#sending = putBack ?? entries;
    const settled = leftovers.sent(this.id, !WITHOUT_TTL.has(batch.operation));
    super.batch(batch, (reply) => {
      settled();
      if (entries.length === 0) answered(reply);
      else grants.deliver(this.id, entries, votesByKey(batch.entries, votesOf(reply)), () => answered(reply));
      this.#observe(reply, sentMs);
      if (reply.kind === 'votes' && reply.votes.some(({ kind }) => kind === 'fault')) leftovers.failed(redis);
    });
    this.#sending = [];
  }

  /** Sends an injected call that bypasses the server's checkers. */
  sendUnchecked<V extends BatchOperation>(batch: NodeBatch<V>, answered: (reply: BatchReply<V>) => void): void {
    super.batch(batch, answered);
  }

  /** Marks the current call as duplicated. */
  copied(): void {
    this.watches.leftovers.copied(this.#sending);
  }

  override command(command: ControlCommand, answered: (reply: ControlReply) => void): void {
    const sentMs = this.redis.world.nowMs();
    super.command(command, (reply) => {
      answered(reply);
      this.#observe(reply, sentMs);
    });
  }

  #observe(reply: BatchReply<BatchOperation> | ControlReply, sentMs: number): void {
    const { redis } = this;
    const { leftovers } = this.watches;
    // On a slow link or after a pause, releases may still be queued.
    if (redis.world.nowMs() > sentMs + SLOW_MS) leftovers.failed(redis);
    else if (reply.kind !== 'fault') leftovers.answered(redis, sentMs);
    else if (LOSSES.has(reply.fault.kind)) leftovers.lost(redis);
    else leftovers.failed(redis);
  }
}

function votesOf<V extends BatchOperation>(reply: BatchReply<V>): readonly { readonly kind: string }[] {
  return reply.kind === 'votes' ? reply.votes : [];
}

function takes(batch: NodeBatch<BatchOperation>): batch is NodeBatch<'acquire' | 'hand_off'> & {
  readonly entries: readonly (NodeAcquireEntry | NodeHandOffEntry)[];
} {
  return batch.operation === 'acquire' || batch.operation === 'hand_off';
}

function keeps(batch: NodeBatch<BatchOperation>): batch is NodeBatch<'extend' | 'adopt'> {
  return batch.operation === 'extend' || batch.operation === 'adopt';
}

function repairs(batch: NodeBatch<BatchOperation>): batch is NodeBatch<'repair'> {
  return batch.operation === 'repair';
}

/** The real Redis store, which also reports grants, losses and releases to the checkers. */
export class WatchedStore extends RedlockStore {
  readonly #keys: LockKeys;

  constructor(
    private readonly watches: ServerCheckers,
    ...parts: ConstructorParameters<typeof RedlockStore>
  ) {
    super(...parts);
    this.#keys = new LockKeys(parts[0].keyTemplate);
  }

  override acquire(entries: readonly AcquireEntry[], answered: Answered<AcquireAnswer>): void {
    super.acquire(entries, (index, answer) => {
      const entry = entries[index];
      if (answer.kind === 'granted' && entry !== undefined) {
        for (const { resource } of entry.claims) this.#granted(resource, entry.grantee, answer.token);
      }
      answered(index, answer);
    });
  }

  override handOff(entries: readonly HandOffEntry[], answered: Answered<HandOffAnswer>): void {
    for (const { from, resource } of entries) {
      this.watches.leftovers.released({ resource, hashes: [from.hash], token: from.token });
    }
    super.handOff(entries, (index, answer) => {
      const entry = entries[index];
      if (answer.kind === 'granted' && entry !== undefined) this.#granted(entry.resource, entry.to, answer.token);
      answered(index, answer);
    });
  }

  override extend(entries: readonly ExtendEntry[], answered: Answered<ExtendAnswer>): void {
    const calledMs = this.watches.extensionChecker.nowMs;
    super.extend(entries, (index, answer) => {
      const entry = entries[index];
      if (answer === 'lost' && entry !== undefined) this.#lost(entry.resource, entry.hash, entry.token, calledMs);
      answered(index, answer);
    });
  }

  override adopt(entries: readonly AdoptEntry[], answered: Answered<AdoptAnswer>): void {
    const calledMs = this.watches.extensionChecker.nowMs;
    super.adopt(entries, (index, answer) => {
      const entry = entries[index];
      if (answer.kind === 'lost' && entry !== undefined) {
        for (const { resource } of entry.claims) this.#lost(resource, entry.grantee.hash, entry.token, calledMs);
      }
      answered(index, answer);
    });
  }

  override release(entries: readonly ReleaseEntry[], answered: Answered<ReleaseAnswer>): void {
    for (const entry of entries) this.watches.leftovers.released(entry);
    super.release(entries, answered);
  }

  #granted(resource: ResourceKey, { hash, ttlMs }: Grantee, token: bigint): void {
    const [key, value] = [this.#keys.keyOf(resource), lockValue(hash, Number(token))];
    this.watches.leftovers.granted(key, value);
    this.watches.grants.granted(key, value, ttlMs);
  }

  #lost(resource: ResourceKey, hash: Hash, token: bigint, calledMs: number): void {
    this.watches.extensionChecker.lost(this.#keys.keyOf(resource), lockValue(hash, Number(token)), calledMs);
  }
}
