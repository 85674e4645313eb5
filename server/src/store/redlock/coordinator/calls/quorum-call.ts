import { invariant } from '../../../../core/invariant.js';
import type {
  BatchOperation,
  BatchOperations,
  ExpectedStamps,
  NodeFault,
  NodeReleaseEntry,
  RepairEntry,
} from '../nodes/redis-node.js';
import { voteState } from '../quorum.js';
import type { VoterSet, Voters } from '../voters.js';

/** Follow-up work that a call can request on a single node. */
export interface Actions {
  nowMs(): number;
  /** Deletes a stale value from one node once it is reachable. Gives up at `untilMs`, when the value has expired. */
  cleanUp(node: number, entry: NodeReleaseEntry, untilMs: number): void;
  /** Restores a lease on one node. */
  repair(node: number, entry: RepairEntry, stamps: ExpectedStamps): void;
}

/** Why a node has not voted for a call. */
export type Absence = Pick<NodeFault, 'kind' | 'message'>;

/** The node's clock may have jumped, or the node may have lost data. */
export const UNVERIFIED: Absence = { kind: 'unverified', message: 'is being checked' };
/**
 * The node's stamp (the ids of its membership record and of its data) is not the one that this server expects. A
 * separate object from `UNVERIFIED`, because `absent` compares by identity.
 */
export const STAMP_MISMATCH: Absence = { ...UNVERIFIED };

/** A shared empty array, because most calls get a vote from every node. */
const NONE: readonly string[] = [];

/**
 * Counts the Redis nodes' votes on one operation for one lease. `startVoteRound` sends `entry` to the nodes and reports
 * each node through `vote` or `absent`. Subclasses interpret the votes and answer the caller.
 *
 * A call is decided once: it succeeds with a quorum, or fails when a quorum is no longer possible. Later votes do not
 * change the outcome, but may need cleaning up.
 */
export abstract class QuorumCall<V extends BatchOperation> {
  /** The number of accepts. `against` counts refusals and missing votes. */
  protected ok = 0;
  protected against = 0;
  #state: 'open' | 'succeeded' | 'failed' = 'open';
  #absences: readonly string[] = NONE;
  #voterSet: VoterSet | undefined;
  #missed = 0;
  /** Whether a node had another membership record than this server, in which case a retry may succeed. */
  protected outdated = false;

  abstract readonly entry: BatchOperations[V]['entry'];
  abstract readonly ttlMs: number;
  /** Whether the call extends, adopts or releases a read lock. Such calls cost more, so fewer fit in a batch. */
  isReader = false;

  constructor(
    protected readonly voters: Voters,
    protected readonly actions: Actions,
    /** The server's monotonic time when the store was called. */
    readonly calledAtMs: number,
  ) {}

  get decided(): boolean {
    return this.#state !== 'open';
  }

  get voterSet(): VoterSet {
    return this.#voterSet ?? this.voters.voterSet;
  }

  /** Fixes the voters for this call. Later membership changes do not affect it. */
  begin(voterSet: VoterSet): void {
    this.#voterSet = voterSet;
    // Members for which this server has no address cannot be asked, so they count against the call from the start.
    this.against = voterSet.unknown;
  }

  /** Records a vote. `nodeNowUs` is the node's time of voting. `late`: the round has stopped waiting for votes. */
  vote(node: number, vote: BatchOperations[V]['vote'], nodeNowUs: number, late: boolean): void {
    if (!this.isAccept(vote)) this.#miss(node);
    if (this.#state !== 'open') {
      this.onLateVote(node, vote, nodeNowUs, this.#state);
      return;
    }
    // At the deadline every silent node is recorded as absent, which decides the call before any late vote. `S1` names
    // the guarantee at stake, mutual exclusion.
    invariant(!late, 'S1', () => `a vote of ${this.voters.nodeName(node)} came late for an open call`);
    if (this.isAccept(vote)) this.ok += 1;
    else this.against += 1;
    this.onVote(node, vote, nodeNowUs);
    this.#settle();
  }

  /** Records that a node did not vote. If `sent`, it may have run the request. If `late`, the round has ended. */
  absent(node: number, absence: Absence, { sent, late }: { readonly sent: boolean; readonly late?: boolean }): void {
    if (!late && this.#state === 'open') {
      this.against += 1;
      this.#absences = [...this.#absences, `${this.voters.nodeName(node)} ${absence.message}`];
    }
    if (absence === STAMP_MISMATCH) this.outdated = true;
    this.#miss(node);
    this.onMissingVote(node, sent, this.#state);
    this.#settle();
  }

  /** Whether the vote counts towards the quorum. */
  protected abstract isAccept(vote: BatchOperations[V]['vote']): boolean;
  /** Called for each vote while the call is undecided. */
  protected abstract onVote(node: number, vote: BatchOperations[V]['vote'], nodeNowUs: number): void;
  /** Called for each vote that arrives after the decision. */
  protected onLateVote(
    _node: number,
    _vote: BatchOperations[V]['vote'],
    _nodeNowUs: number,
    _outcome: 'succeeded' | 'failed',
  ): void {
    // Subclasses override this to clean up.
  }

  /** Called for each node that did not vote. If `sent`, the node may have run the request, or may run it later. */
  protected onMissingVote(_node: number, _sent: boolean, _outcome: 'open' | 'succeeded' | 'failed'): void {
    // Subclasses override this to clean up.
  }

  /** Called with a bit mask of the nodes that have not accepted a successful call, and again if more follow. */
  protected onGap?(missed: number): void;

  /** Called when a quorum has accepted. Returns false if that was too late, which fails the call. */
  protected abstract onQuorum(): boolean;
  /** Called when a quorum is no longer possible. Returns false to wait for the remaining votes. */
  protected abstract onNoQuorum(allAnswered: boolean): boolean;

  /** Why nodes have not voted, one phrase for each: "redis-4 timed out after 300 ms". */
  protected get absences(): readonly string[] {
    return this.#absences;
  }

  #miss(node: number): void {
    this.#missed |= 1 << node;
    if (this.#state === 'succeeded') this.onGap?.(this.#missed);
  }

  #settle(): void {
    if (this.#state !== 'open') return;
    const { voterSet } = this;
    switch (voteState(this.ok, this.against, voterSet)) {
      case 'won':
        this.#state = this.onQuorum() ? 'succeeded' : 'failed';
        if (this.#state === 'succeeded' && this.#missed !== 0) this.onGap?.(this.#missed);
        return;
      case 'lost':
        if (this.onNoQuorum(this.ok + this.against === voterSet.size)) this.#state = 'failed';
        return;
      case 'open':
        return;
    }
  }
}
