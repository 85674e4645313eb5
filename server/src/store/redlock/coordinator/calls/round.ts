import type { Clock, Timer } from '../../../../core/ports/index.js';
import { replyTimeout } from '../../../../core/time/reply-timeout.js';
import type { NodeQueue, QueuedNodeCall } from '../nodes/node-queue.js';
import type { BatchOperation, BatchReply, NodeBatch, NodeFault } from '../nodes/redis-node.js';
import type { Voters } from '../voters.js';
import { type Absence, type QuorumCall, STAMP_MISMATCH, UNVERIFIED } from './quorum-call.js';

const GRANTING: ReadonlySet<BatchOperation> = new Set(['acquire', 'hand_off']);
/** Operations that only voting members may run. Any node may run a release. */
const MEMBERS_ONLY: ReadonlySet<BatchOperation> = new Set(['acquire', 'hand_off', 'extend', 'adopt', 'repair']);

/** A quarantined node may have lost data and has no vote. `VoterSet.stamps` lists only the nodes that have one. */
const QUARANTINED: Absence = { kind: 'unverified', message: 'has no vote now' };
/** A mask is like a quarantine of one lock. */
const MASKED: Absence = { kind: 'unverified', message: 'has only a disputed copy of this lock' };

export interface RoundPorts {
  readonly clock: Pick<Clock, 'nowMs' | 'after' | 'atTurnEnd'>;
  readonly voters: Voters;
  readonly queues: readonly NodeQueue[];
}

/**
 * Sends a batch of calls to all Redis nodes and passes each call its votes, including late ones. Calls `over` when
 * every node has answered or the deadline has passed. Votes of nodes that already have the batch still count until
 * `patienceMs`.
 */
export function startVoteRound<V extends BatchOperation>(
  ports: RoundPorts,
  operation: V,
  calls: readonly QuorumCall<V>[],
  deadlineMs: number,
  over: () => void = () => undefined,
  patienceMs = deadlineMs,
): void {
  const { clock, voters, queues } = ports;
  const voterSet = operation === 'extend' || operation === 'adopt' ? voters.leaseVoterSet : voters.voterSet;
  const batch: NodeBatch<V> = { operation, entries: calls.map((call) => call.entry), expectedStamps: voterSet.stamps };
  for (const call of calls) call.begin(voterSet);
  const members = queues.filter(({ index }) => voterSet.inCluster[index] === true);
  const outstanding = new Map<number, QueuedNodeCall>();
  const answered = new Set<number>();
  // `isOverdue` is set at `deadlineMs`. `late` is set when the round stops waiting, after which votes no longer count.
  let isOverdue = false;
  let late = false;
  let deadline: Timer | undefined;
  const isQuarantined = ({ index }: NodeQueue): boolean =>
    MEMBERS_ONLY.has(operation) && voterSet.stamps[voters.nodeName(index)] === undefined;
  for (const { index } of members.filter(isQuarantined)) {
    answered.add(index);
    for (const call of calls) call.absent(index, QUARANTINED, { sent: false });
  }
  if (answered.size === members.length) {
    over();
    return;
  }
  for (const queue of members) {
    const node = queue.index;
    if (isQuarantined(queue)) continue;
    const call = queue.call(batch, (reply) => {
      answered.add(node);
      outstanding.delete(node);
      deliverVotes(voters, operation, calls, node, reply, late);
      if (answered.size < members.length) return;
      deadline?.cancel();
      if (!isOverdue) over();
    });
    // A disconnected or stuck node has already answered, synchronously.
    if (!answered.has(node)) outstanding.set(node, call);
  }
  if (answered.size === members.length) return;
  const giveUp = (afterMs: number): void => {
    late = true;
    for (const node of outstanding.keys())
      for (const call of calls) call.absent(node, timedOut(afterMs), { sent: true });
  };
  deadline = replyTimeout(clock, deadlineMs, () => {
    isOverdue = true;
    for (const [node, queuedCall] of outstanding) {
      // `expire` returns true if the batch was sent, so that a vote may still come. An unsent batch is dropped.
      if (queuedCall.expire()) continue;
      outstanding.delete(node);
      answered.add(node);
      for (const call of calls) call.absent(node, timedOut(deadlineMs), { sent: false });
    }
    if (patienceMs <= deadlineMs || calls.every(({ decided }) => decided)) giveUp(deadlineMs);
    else deadline = replyTimeout(clock, patienceMs - deadlineMs, () => giveUp(patienceMs));
    over();
  });
}

function timedOut(afterMs: number): Absence {
  return { kind: 'timed_out', message: `timed out after ${Math.round(afterMs)} ms` };
}

/**
 * Passes one node's votes to the calls. An extension counts only from a voting member, and a grant only if that
 * member's clock is also trusted. A release counts from any node.
 */
function deliverVotes<V extends BatchOperation>(
  voters: Voters,
  operation: V,
  calls: readonly QuorumCall<V>[],
  node: number,
  reply: BatchReply<V>,
  late: boolean,
): void {
  switch (reply.kind) {
    case 'votes': {
      const { nowUs } = reply.status;
      if (MEMBERS_ONLY.has(operation) && !(GRANTING.has(operation) ? voters.mayVote(node) : voters.isMember(node))) {
        // The node ran the batch, but its vote does not count, or will not until it has the new cluster record.
        const absence = voters.settling() ? STAMP_MISMATCH : UNVERIFIED;
        for (const call of calls) call.absent(node, absence, { sent: true, late });
        return;
      }
      calls.forEach((call, index) => {
        const vote = reply.votes[index];
        if (vote === undefined) throw new Error(`${voters.nodeName(node)} answered ${reply.votes.length} entries`);
        if (vote.kind === 'masked') call.absent(node, MASKED, { sent: false, late });
        else call.vote(node, vote, nowUs, late);
      });
      return;
    }
    case 'not_member':
      for (const call of calls) call.absent(node, STAMP_MISMATCH, { sent: false, late });
      return;
    case 'fault': {
      // The missing vote was already recorded at the deadline.
      if (late) return;
      const sent = mayHaveArrived(reply.fault);
      for (const call of calls) call.absent(node, reply.fault, { sent, late });
      return;
    }
  }
}

/** Whether the node may have run the request despite the fault. */
function mayHaveArrived({ kind }: NodeFault): boolean {
  switch (kind) {
    case 'unreachable':
    case 'timed_out':
    case 'cannot_persist':
    // An ACL error may hit one key after the script has processed others.
    case 'no_permission':
    case 'error':
      return true;
    case 'refused_password':
    case 'read_only':
    case 'loading':
    case 'unverified':
    case 'unsuitable':
    case 'overloaded':
      return false;
  }
}
