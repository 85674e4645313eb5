import {
  type Hash,
  keyParts,
  type LeaseId,
  type ResourceKey,
  type SessionId,
  sealedHash,
} from '../../../../core/names.js';
import type {
  AdoptAnswer,
  Claim,
  NodeLock,
  NodeReport,
  NodesOutcome,
  StoreMembers,
  StoreNodes,
} from '../../../../core/ports/index.js';
import type { Coordinator } from '../coordinator.js';
import type { Membership } from '../members/membership.js';
import type { ForgetVote } from './redis-node.js';

/** A `longerThanMs` that deletes the lock whatever its expiry. */
const ALWAYS = -1;
/** A `longerThanMs` that only reads the lock. */
const READ_ONLY = Number.POSITIVE_INFINITY;

/** Matches an exclusive lock's value, as `lockValue` writes it. */
const LEASE = /^([0-9a-f]{32}):(\d{1,16})$/;
/** Matches one reader's line in a read lock: its value and expiry. */
const READER = /^([0-9a-f]{32}):(\d{1,16}) \d+$/gm;
/** Sealing (see `seal`) needs a TTL, and nodes never lower an expiry. Asking for less than is left changes nothing. */
const SEAL_TTL_FRACTION = 0.8;
/** Empty holder fields, which make the nodes keep the stored holder when a lease is sealed. */
const UNKNOWN = { leaseId: '' as LeaseId, sessionId: '' as SessionId, clientName: '' };

/**
 * Implements the admin queries and commands for Redis nodes. Membership commands go to `Membership`. This class itself
 * reads a lock on every node, deletes a stuck lock (`forget`), and blocks extensions of a revoked lease (`seal`).
 */
export class NodeAdmin implements StoreNodes {
  constructor(
    private readonly membership: Membership,
    private readonly coordinator: Coordinator,
  ) {}

  get quorum(): number {
    return this.membership.voterSet.quorum;
  }

  get members(): StoreMembers {
    return this.membership;
  }

  blockingReason(): string | undefined {
    return this.membership.blockingReason();
  }

  canExtend(): boolean {
    return this.membership.canExtend();
  }

  report(): readonly NodeReport[] {
    return this.membership.report();
  }

  /** Starts a new cluster at once, without the usual wait for lost leases to expire. */
  declareNew(): Promise<NodesOutcome> {
    return this.membership.declareNew();
  }

  reset(nodeId: string): Promise<NodesOutcome> {
    return this.membership.reset(nodeId);
  }

  /** Deletes a stuck lock. Unless `always` is set, nodes keep a lock that may still be a valid lease. */
  async forget(resource: ResourceKey, always: boolean): Promise<NodesOutcome> {
    const { keys } = this.coordinator;
    const problem = keys.problemOf(resource, keys.keyOf(resource));
    if (problem !== undefined) return { kind: 'refused', message: problem };
    const longerThanMs = always ? ALWAYS : this.coordinator.foreignExpiryMs();
    return new Promise((resolve) => {
      this.coordinator.forget(resource, longerThanMs, (answers, absences) => {
        resolve(this.#outcome(resource, answers, absences));
      });
    });
  }

  async locks(resource: ResourceKey): Promise<readonly NodeLock[]> {
    const { keys } = this.coordinator;
    if (keys.problemOf(resource, keys.keyOf(resource)) !== undefined) return [];
    const votes = await this.#readLock(resource);
    return this.membership.report().map(({ id }, index) => nodeLock(id, votes[index]));
  }

  /**
   * Stops further extensions of a revoked lease, which then runs out. Nodes store a lease as `hash:token`, with the
   * hash of the holder's secret, and extend it only for that secret. Sealing uses `adopt`, the operation that moves a
   * lease to a new secret, to swap in a hash that no secret has. On a read lock, seals the readers with tokens from
   * `oldest` to `token`.
   */
  async seal(resource: ResourceKey, token: bigint, oldest = 0n): Promise<'sealed' | 'gone' | 'unknown'> {
    const votes = await this.#readLock(resource);
    const shared = matchesIn(votes, READER);
    const revoked = shared.filter(([, , reader = '0']) => BigInt(reader) >= oldest && BigInt(reader) <= token);
    if (revoked.length > 0) return this.#sealAll({ resource, mode: 'shared' }, revoked, longestOf(votes));
    // No reader matches, so look for an exclusive lease.
    const named = votes.filter((vote) => vote?.kind === 'kept' && LEASE.exec(vote.value)?.[2] === String(token));
    if (named.length === 0) return votes.filter(Boolean).length >= this.quorum ? 'gone' : 'unknown';
    return this.#sealAll({ resource, mode: 'exclusive' }, matchesIn(named, LEASE), longestOf(named));
  }

  /**
   * Seals the given leases, which may come from any node. Each hash gets its own seal. One lease can have several, and
   * under the seal of a caller whose move has failed, that caller's release would free the lease of its holder.
   */
  async #sealAll(
    claim: Claim,
    matches: readonly RegExpMatchArray[],
    leftMs: number,
  ): Promise<'sealed' | 'gone' | 'unknown'> {
    // Each match is `[line, hash, token]`. Keep each hash's greatest token; lower ones are left from earlier acquires.
    const byToken = matches.toSorted((one, other) => Number(one[2]) - Number(other[2]));
    const leases = new Map(byToken.map(([, hash = '', token = '']) => [hash as Hash, BigInt(token)]));
    // The TTL stays within that of the longest-lived lease.
    const ttlMs = Math.max(1, leftMs * SEAL_TTL_FRACTION);
    const requests = [...leases].map(([hash, token]) => {
      const grantee = { ...UNKNOWN, hash: sealedHash(hash), ttlMs };
      return { claims: [claim], presented: [hash], token, grantee };
    });
    const kinds = await new Promise<ReadonlySet<AdoptAnswer['kind']>>((resolve) => {
      const answers: AdoptAnswer['kind'][] = [];
      this.coordinator.adopt(requests, (_, { kind }) => {
        if (answers.push(kind) === requests.length) resolve(new Set(answers));
      });
    });
    if (kinds.has('unknown')) return 'unknown';
    return kinds.has('adopted') ? 'sealed' : 'gone';
  }

  /** Reads the lock on every node. The vote `kept` means that the node has the lock and did not delete it. */
  #readLock(resource: ResourceKey): Promise<readonly (ForgetVote | undefined)[]> {
    return new Promise((resolve) => this.coordinator.forget(resource, READ_ONLY, resolve));
  }

  #outcome(
    resource: ResourceKey,
    answers: readonly (ForgetVote | undefined)[],
    absences: readonly string[],
  ): NodesOutcome {
    const { name } = keyParts(resource);
    const count = (kind: ForgetVote['kind']): number => answers.filter((answer) => answer?.kind === kind).length;
    const unheard = absences.length === 0 ? '' : `; not asked: ${absences.join(', ')}`;
    const kept = answers.find((answer) => answer?.kind === 'kept');
    if (count('forgotten') > 0) {
      const message = `${name} was forgotten by ${count('forgotten')} of ${this.membership.size} nodes${unheard}`;
      return { kind: 'done', message };
    }
    // A node reports an empty value for data that it does not recognise as a lock.
    if (kept?.kind === 'kept' && kept.value === '') {
      const message = `${name} is not a lock: other programs use these keys, and it may be theirs; --always deletes it`;
      return { kind: 'refused', message: `${message}${unheard}` };
    }
    if (kept?.kind === 'kept') {
      const left = `it expires within ${Math.ceil(kept.expiresInMs / 1_000)} s`;
      return { kind: 'refused', message: `${name} may be an active lease: ${left}${unheard}` };
    }
    return { kind: 'refused', message: `no node has a lock of ${name}${unheard}` };
  }
}

function matchesIn(votes: readonly (ForgetVote | undefined)[], pattern: RegExp): readonly RegExpMatchArray[] {
  return votes.flatMap((vote) => (vote?.kind === 'kept' ? [...vote.value.matchAll(new RegExp(pattern, 'gm'))] : []));
}

function longestOf(votes: readonly (ForgetVote | undefined)[]): number {
  return Math.max(0, ...votes.map((vote) => (vote?.kind === 'kept' ? vote.expiresInMs : 0)));
}

/** Returns the tokens of a read lock's readers, oldest first. */
function tokensIn(value: string): readonly bigint[] {
  const tokens = [...value.matchAll(READER)].map(([, , token = '0']) => BigInt(token));
  return tokens.sort((one, other) => (one < other ? -1 : 1));
}

function nodeLock(id: string, vote: ForgetVote | undefined): NodeLock {
  if (vote?.kind === 'absent') return { id, state: 'free' };
  if (vote?.kind !== 'kept') return { id, state: 'unheard' };
  const { expiresInMs, value } = vote;
  const token = LEASE.exec(value)?.[2];
  const shared = tokensIn(value);
  return {
    id,
    state: 'held',
    token: token === undefined ? shared.at(-1) : BigInt(token),
    ...(shared.length > 0 && { shared }),
    endsInMs: expiresInMs < 0 ? undefined : expiresInMs,
  };
}
