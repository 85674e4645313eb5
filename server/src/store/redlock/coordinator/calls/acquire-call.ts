import { type ResourceKey, readHolderText } from '../../../../core/names.js';
import type { AcquireAnswer, AcquireEntry, Random, StoredHolder } from '../../../../core/ports.js';
import { decodeMetadata, encodeMetadata } from '../inspection/metadata.js';
import type { CallTiming } from '../lease-timing.js';
import {
  type AcquireVote,
  isSharedValue,
  keysOf,
  type LeaseLocks,
  lockValue,
  type NodeAcquireEntry,
  type NodeToken,
  sharedValue,
} from '../nodes/redis-node.js';
import { isReader } from '../reader-window.js';
import { FAR_BALLOT, refusalText } from '../refusal-text.js';
import type { TrackedLeases } from '../tracked-leases.js';
import type { Voters } from '../voters.js';
import { type Actions, QuorumCall } from './quorum-call.js';

/** The maximum retry delay after a split vote: concurrent acquires left the lock without a holder. */
const CONTENDED_RETRY_MS = 20;
/** A reader that loses the ballot to another reader can still have the lock, so it gets more than two rounds. */
const READER_ROUNDS = 16;

/** A shared empty array, because most calls see only accepts. */
const NOTHING: readonly never[] = [];

type HeldVote = Extract<AcquireVote, { kind: 'held' }>;
type MineVote = Extract<AcquireVote, { kind: 'mine' }>;

/** The parameters of one acquire call. */
export interface AcquireParams extends CallTiming {
  readonly locks: LeaseLocks;
  readonly token: NodeToken;
  /** No correct clock explains a higher ballot, so one counts as a node fault and is not used for the next token. */
  readonly highestBallot: NodeToken;
  /** See `NodeAcquireEntry`. */
  readonly waitingSinceUs: number;
  /** 1 for the first round of votes. Retries follow a token that was too low, or a membership change. */
  readonly round: number;
}

/** Dependencies shared by all acquire calls. */
export interface AcquireCallPorts {
  readonly voters: Voters;
  readonly actions: Actions;
  readonly tracked: TrackedLeases;
  readonly random: Pick<Random, 'unit'>;
  /** Retries with a token greater than `above`. If `isOutdated`, first waits for the membership change to spread. */
  retryAcquire(call: AcquireCall, above: NodeToken, isOutdated: boolean): void;
  /** Called when this server acquires locks that it was waiting for. */
  onAcquired(locks: LeaseLocks): void;
}

/**
 * One call to acquire a lease, with one token. For a multi-resource lock each node sets all keys or none, so the
 * granting quorum stores every key under this token.
 *
 * Only accepts of this token count. A value left by an older secret of the same request is reported as `mine` if a
 * quorum stores it, and is otherwise deleted. It never counts as an accept.
 */
export class AcquireCall extends QuorumCall<'acquire'> {
  readonly entry: NodeAcquireEntry;
  readonly ttlMs: number;
  readonly #accepted: number[] = [];
  /** Nodes that did not answer but may have accepted. */
  #silent: readonly number[] = NOTHING;
  #held: readonly HeldVote[] = NOTHING;
  #mine: readonly { readonly node: number; readonly vote: MineVote }[] = NOTHING;
  #ballots: readonly NodeToken[] = NOTHING;
  /** Refusals caused by a faulty node or clock. */
  #nodeFaults: readonly string[] = NOTHING;
  /** Whether to keep values of older secrets, including those that late votes reveal. */
  #keepsMine: boolean;

  constructor(
    private readonly ports: AcquireCallPorts,
    readonly request: AcquireEntry,
    readonly terms: AcquireParams,
    calledAtMs: number,
    readonly answered: (answer: AcquireAnswer) => void,
  ) {
    super(ports.voters, ports.actions, calledAtMs);
    this.ttlMs = request.grantee.ttlMs;
    this.#keepsMine = request.preservesEarlier === true;
    const { key, others } = terms.locks;
    const value = lockValue(request.grantee.hash, terms.token);
    const entry = {
      key,
      value: request.claims[0]?.mode === 'shared' ? sharedValue(value) : value,
      expiryMs: terms.expiryMs,
      earlierHashes: request.earlierHashes,
      waitingSinceUs: terms.waitingSinceUs,
      metadata: encodeMetadata(request.grantee),
    };
    // Avoids the spread for single-resource locks, where it would dominate the cost of a call.
    this.entry = others === undefined ? entry : { ...entry, others };
  }

  protected isAccept(vote: AcquireVote): boolean {
    return vote.kind === 'ok';
  }

  protected onVote(node: number, vote: AcquireVote): void {
    switch (vote.kind) {
      case 'ok':
        this.#accepted.push(node);
        return;
      case 'held':
        this.#held = [...this.#held, vote];
        this.#abortOwn(node, vote.value);
        return;
      case 'mine':
        this.#mine = [...this.#mine, { node, vote }];
        return;
      case 'low':
        if (vote.ballot <= this.terms.highestBallot) this.#ballots = [...this.#ballots, vote.ballot];
        else this.#nodeFaults = [...this.#nodeFaults, `${this.voters.nodeName(node)} ${FAR_BALLOT}`];
        return;
      case 'ahead':
      case 'behind':
        this.#nodeFaults = [...this.#nodeFaults, `${this.voters.nodeName(node)} has a clock too far from the others`];
        return;
      case 'fault':
        this.#nodeFaults = [...this.#nodeFaults, `${this.voters.nodeName(node)} ${vote.message}`];
        return;
    }
  }

  /** Deletes a value left by another call of this request, which would block every client on that node. */
  #abortOwn(node: number, value: string): void {
    const own = `${this.request.grantee.hash}:`;
    if (!value.startsWith(own)) return;
    this.#abort(node, { hash: this.request.grantee.hash, token: Number(value.slice(own.length)) });
  }

  protected override onLateVote(
    node: number,
    vote: AcquireVote,
    _nodeNowUs: number,
    outcome: 'succeeded' | 'failed',
  ): void {
    if (vote.kind === 'mine' && this.#isLeftover(vote)) this.#abort(node, vote);
    if (outcome === 'succeeded') return;
    if (vote.kind === 'ok') this.#abort(node);
  }

  protected override onMissingVote(node: number, sent: boolean, outcome: 'open' | 'succeeded' | 'failed'): void {
    if (!sent || outcome === 'succeeded') return;
    if (outcome === 'failed') this.#abort(node);
    else this.#silent = [...this.#silent, node];
  }

  protected onQuorum(): boolean {
    // A value of an older secret would make its node refuse every extension.
    this.#keepsMine = false;
    this.#abortMine();
    // S3: a quorum that is reached too late grants nothing.
    if (this.actions.nowMs() < this.terms.grantUntilMs) {
      if (this.terms.waitingSinceUs > 0) this.ports.onAcquired(this.terms.locks);
      const { expiryMs, metadata } = this.entry;
      this.ports.tracked.extended(this.request.grantee.hash, this.calledAtMs + expiryMs, this.calledAtMs, metadata);
      this.answered({ kind: 'granted', token: BigInt(this.terms.token) });
      return true;
    }
    this.#abortEverywhere();
    this.answered({
      kind: 'unavailable',
      message: `the nodes took longer to answer than a lease of ${this.ttlMs} ms lasts`,
    });
    return false;
  }

  protected onNoQuorum(allAnswered: boolean): boolean {
    const mine = this.#mineOfQuorum();
    const mayHaveQuorum = mine === undefined && this.request.preservesEarlier === true && this.#mineMayHaveQuorum();
    // The outstanding votes may still show that an older secret has a quorum.
    if (mine === undefined && (mayHaveQuorum || this.#mine.length > 0) && !allAnswered) return false;
    this.#abortEverywhere();
    if (mine !== undefined) {
      this.#keepsMine = true;
      this.answered({ kind: 'mine', hash: mine.hash, token: BigInt(mine.token) });
      return true;
    }
    if (mayHaveQuorum) {
      const message = refusalText(this.voters, [...this.absences, ...this.#nodeFaults]);
      this.answered({ kind: 'unavailable', message });
      return true;
    }
    this.#abortMine();
    const refusal = this.#higherTokenHelps() ? undefined : this.#refusal();
    const isOutdated = this.outdated && refusal?.kind === 'unavailable';
    const maxRounds = isReader(this.request) && refusal === undefined ? READER_ROUNDS : 2;
    if (this.terms.round < maxRounds && (refusal === undefined || isOutdated)) {
      this.ports.retryAcquire(this, Math.max(this.terms.token, ...this.#ballots), isOutdated);
    } else this.answered(refusal ?? this.#refusal());
    return true;
  }

  /** Deletes values of older secrets that have no quorum. */
  #abortMine(): void {
    for (const { node, vote } of this.#mine) if (this.#isLeftover(vote)) this.#abort(node, vote);
  }

  /**
   * With `preservesEarlier`, other servers acquire under the same secrets concurrently. Nodes vote at different times,
   * so a value seen on a minority may have a quorum by now. Only a grant with a greater token proves that it has none
   * (S1).
   */
  #isLeftover({ token }: MineVote): boolean {
    return !this.#keepsMine && (this.request.preservesEarlier !== true || token < this.terms.token);
  }

  #abortEverywhere(): void {
    for (const node of this.#accepted) this.#abort(node);
    for (const node of this.#silent) this.#abort(node);
  }

  /** Deletes this call's value, or another stale value of the request, from one node. */
  #abort(
    node: number,
    value: Pick<MineVote, 'hash' | 'token'> = { hash: this.request.grantee.hash, token: this.terms.token },
  ): void {
    const { locks, leftoverUntilMs } = this.terms;
    const values = [lockValue(value.hash, value.token)];
    for (const key of keysOf(locks)) {
      this.actions.cleanUp(node, { key, values, tombstone: value.token, waitingSinceUs: 0 }, leftoverUntilMs);
    }
  }

  #mineOfQuorum(): MineVote | undefined {
    const votes = this.#mine.map(({ vote }) => vote).filter(({ isPart }) => isPart === undefined);
    return votes.find(
      ({ hash, token }) =>
        votes.filter((other) => other.hash === hash && other.token === token).length >= this.voterSet.quorum,
    );
  }

  /** Whether an older secret could have a quorum, assuming that every node that has not answered stores it. */
  #mineMayHaveQuorum(): boolean {
    const without = this.#accepted.length + this.#held.length + this.#ballots.length;
    return this.voterSet.size - without >= this.voterSet.quorum;
  }

  #higherTokenHelps(): boolean {
    return this.#ballots.length > 0 && this.ok + this.#ballots.length >= this.voterSet.quorum;
  }

  #refusal(): AcquireAnswer {
    const tolerated = this.voterSet.size - this.voterSet.quorum;
    const held = this.#held;
    if (held.length > tolerated) {
      const expiries = held
        .map(({ expiresInMs }) => (expiresInMs < 0 ? this.ttlMs : expiresInMs))
        .sort((a, b) => a - b);
      // Retry when enough copies have expired to free a quorum.
      const retryAfterMs = Math.max(1, expiries[held.length - tolerated - 1] ?? 1);
      const refusal = { kind: 'held', ...this.#holder(), retryAfterMs } as const;
      if (held.every(({ value }) => value === '')) return { ...refusal, isKept: true, mayBeFree: true };
      if (held.some(isReadLock)) return { ...refusal, isShared: true };
      const hasHolder = held.some((vote) => vote.value !== '' && copiesOf(vote, held).length > tolerated);
      return hasHolder ? refusal : { ...refusal, mayBeFree: true };
    }
    if (this.absences.length + this.#nodeFaults.length > tolerated) {
      const message = refusalText(this.voters, [...this.absences, ...this.#nodeFaults]);
      return { kind: 'unavailable', message };
    }
    const retryAfterMs = 1 + this.ports.random.unit() * CONTENDED_RETRY_MS;
    return { kind: 'held', ...this.#holder(), retryAfterMs, mayBeFree: true };
  }

  /** Returns the resource that the first refusing node reported as held, and its holder. */
  #holder(): { readonly resource: ResourceKey; readonly holder: StoredHolder | undefined } {
    const at = this.#held[0]?.at ?? 0;
    const claim = this.request.claims[at];
    if (claim === undefined) throw new RangeError(`a node refused claim ${at} of ${this.request.claims.length}`);
    const votes = this.#held.filter((vote) => (vote.at ?? 0) === at);
    return { resource: claim.resource, holder: holderOf(votes, this.voters.medianUs()) };
  }
}

/** Names the holder whose value most refusing nodes store. Older servers store a name but no metadata. */
function holderOf(votes: readonly HeldVote[], nowUs: number | undefined): StoredHolder | undefined {
  const [copies = []] = votes.map((vote) => copiesOf(vote, votes)).sort((one, other) => other.length - one.length);
  for (const { value, metadata = '' } of copies) {
    const details = decodeMetadata(metadata);
    if (details === undefined) continue;
    const grantedUs = Number(value.slice(value.indexOf(':') + 1));
    const heldMs = nowUs === undefined ? undefined : Math.max(0, Math.floor((nowUs - grantedUs) / 1_000));
    return { leaseId: details.leaseId, clientName: details.clientName, value: details.value, heldMs };
  }
  const name = votes.find(({ holder }) => holder !== undefined)?.holder;
  return name === undefined ? undefined : { leaseId: undefined, heldMs: undefined, ...readHolderText(name) };
}

function copiesOf({ value }: HeldVote, votes: readonly HeldVote[]): readonly HeldVote[] {
  return votes.filter((vote) => vote.value === value);
}

function isReadLock({ value }: HeldVote): boolean {
  return isSharedValue(value);
}
