import type { ForgetEntry, ForgetVote } from '../nodes/redis-node.js';
import type { Voters } from '../voters.js';
import { type Actions, QuorumCall } from './quorum-call.js';

/** The answers by node index; `undefined` for a node that did not answer. */
export type ForgetAnswers = readonly (ForgetVote | undefined)[];

/**
 * Reads or deletes a lock for an operator, and collects every Redis node's answer. That needs no quorum, so no answer
 * counts as an accept, and `onNoQuorum` ends the call.
 */
export class ForgetCall extends QuorumCall<'forget'> {
  readonly #answers: (ForgetVote | undefined)[];

  constructor(
    voters: Voters,
    actions: Actions,
    readonly entry: ForgetEntry,
    readonly ttlMs: number,
    private readonly answered: (answers: ForgetAnswers, absences: readonly string[]) => void,
  ) {
    super(voters, actions, actions.nowMs());
    this.#answers = Array.from({ length: voters.size }, () => undefined);
  }

  protected isAccept(): boolean {
    return false;
  }

  protected onVote(node: number, vote: ForgetVote): void {
    this.#answers[node] = vote;
  }

  protected onQuorum(): boolean {
    // Never reached: no answer counts as an accept.
    return false;
  }

  protected onNoQuorum(allAnswered: boolean): boolean {
    if (allAnswered) this.answered(this.#answers, this.absences);
    return allAnswered;
  }
}
