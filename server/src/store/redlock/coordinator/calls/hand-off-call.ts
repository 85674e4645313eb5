import type { HandOffAnswer } from '../../../../core/ports/index.js';
import type { CallTiming } from '../lease-timing.js';
import type { HandOffVote, LockValue, NodeHandOffEntry, NodeToken } from '../nodes/redis-node.js';
import { FAR_BALLOT, refusalText } from '../refusal-text.js';
import type { Voters } from '../voters.js';
import { type Actions, QuorumCall } from './quorum-call.js';

export interface HandOffParams extends Omit<CallTiming, 'expiryMs'> {
  readonly ttlMs: number;
  readonly oldToken: NodeToken;
  readonly newToken: NodeToken;
  /** A node's ballot is the highest token that it has accepted for a lock. One above this limit is a node fault. */
  readonly highestBallot: NodeToken;
}

export interface HandOffPorts {
  readonly voters: Voters;
  readonly actions: Actions;
  readonly answered: (answer: HandOffAnswer) => void;
  /** Falls back to an ordinary acquire with a token greater than `above`. */
  readonly acquireInstead: (above: NodeToken) => void;
  /** As in `QuorumCall`. */
  readonly onGap: (missed: number) => void;
}

/**
 * Transfers a released lock to the next waiter in one round trip: each Redis node swaps the old holder's value for the
 * new holder's, which has a greater token. Whatever the outcome, the old holder's value is deleted from every node that
 * did not swap it.
 */
export class HandOffCall extends QuorumCall<'hand_off'> {
  readonly ttlMs: number;
  /** Nodes that have not confirmed the swap. */
  #unswapped: readonly number[] = NOTHING;
  /** The ballots of the nodes that found the new token too low. */
  #ballots: readonly NodeToken[] = NOTHING;
  #refusals: readonly string[] = NOTHING;
  /** How many nodes have another holder's value. */
  #held = 0;
  /** How many accepting nodes still had the old holder's value. A node also accepts if the lock is free. */
  #swapped = 0;
  /** Whether a node reported that another server waits for the lock. */
  #wanted = false;

  constructor(
    private readonly ports: HandOffPorts,
    readonly entry: NodeHandOffEntry,
    private readonly params: HandOffParams,
    calledAtMs: number,
  ) {
    super(ports.voters, ports.actions, calledAtMs);
    this.ttlMs = params.ttlMs;
  }

  protected isAccept(vote: HandOffVote): boolean {
    return vote.kind === 'ok';
  }

  protected onVote(node: number, vote: HandOffVote): void {
    if (vote.kind === 'ok') {
      if (vote.how === 'swapped') this.#swapped += 1;
      if (vote.wanted) this.#wanted = true;
      return;
    }
    this.#unswapped = [...this.#unswapped, node];
    if (vote.kind === 'held') this.#held += 1;
    else if (vote.kind !== 'low') this.#refuse(node, 'refused the token');
    else if (vote.ballot <= this.params.highestBallot) this.#ballots = [...this.#ballots, vote.ballot];
    else this.#refuse(node, FAR_BALLOT);
  }

  #refuse(node: number, why: string): void {
    this.#refusals = [...this.#refusals, `${this.voters.nodeName(node)} ${why}`];
  }

  protected override onLateVote(
    node: number,
    vote: HandOffVote,
    _nodeNowUs: number,
    outcome: 'succeeded' | 'failed',
  ): void {
    if (vote.kind !== 'ok') this.#releaseOld(node);
    else if (outcome === 'failed') this.#abortNew(node);
  }

  protected override onMissingVote(node: number, sent: boolean, outcome: 'open' | 'succeeded' | 'failed'): void {
    if (outcome === 'open') {
      this.#unswapped = [...this.#unswapped, node];
      return;
    }
    this.#releaseOld(node);
    if (outcome === 'failed' && sent) this.#abortNew(node);
  }

  protected override onGap(missed: number): void {
    this.ports.onGap(missed);
  }

  protected onQuorum(): boolean {
    // A quorum that is reached too late grants nothing, because the new holder's deadline has passed.
    if (this.actions.nowMs() >= this.params.grantUntilMs) {
      this.#deleteBoth();
      const message = `the nodes took longer to answer than a lease of ${this.ttlMs} ms lasts`;
      this.ports.answered({ kind: 'unavailable', message });
      return false;
    }
    for (const node of this.#unswapped) this.#releaseOld(node);
    const previous = this.#swapped > 0 ? 'released' : 'gone';
    const token = BigInt(this.params.newToken);
    this.ports.answered({ kind: 'granted', token, previous, wanted: this.#wanted });
    return true;
  }

  protected onNoQuorum(): boolean {
    this.#deleteBoth();
    const { size, quorum } = this.voterSet;
    if (this.#held > size - quorum) this.ports.answered({ kind: 'lost' });
    else if (this.#ballots.length > 0 && this.ok + this.#ballots.length >= quorum)
      this.ports.acquireInstead(Math.max(...this.#ballots));
    else {
      const message = refusalText(this.voters, [...this.absences, ...this.#refusals]);
      this.ports.answered({ kind: 'unavailable', message });
    }
    return true;
  }

  /** Deletes the old and new values from all nodes, even those yet to answer: neither client holds the lock. */
  #deleteBoth(): void {
    for (let node = 0; node < this.voters.size; node += 1) {
      this.#releaseOld(node);
      this.#abortNew(node);
    }
  }

  #releaseOld(node: number): void {
    this.#delete(node, this.entry.from, this.params.oldToken);
  }

  #abortNew(node: number): void {
    this.#delete(node, [this.entry.value], this.params.newToken);
  }

  /** Deletes values from one node. The node also refuses the token `tombstone`, in case its grant arrives later. */
  #delete(node: number, values: readonly LockValue[], tombstone: NodeToken): void {
    const entry = { key: this.entry.key, values, tombstone };
    this.actions.cleanUp(node, entry, this.params.leftoverUntilMs);
  }
}

const NOTHING: readonly never[] = [];
