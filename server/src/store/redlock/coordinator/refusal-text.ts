import type { Member } from './members/member.js';
import type { Voters } from './voters.js';

/** Follows a node's name in a refusal. A ballot is the highest token that the node has accepted for a lock. */
export const FAR_BALLOT = "has a ballot far ahead of the nodes' time";

/** Describes a jump of a node's clock. A server whose machine is paused with its clock sees a jump ahead too. */
export function clockJumpText(byMs: number): string {
  const size = `by about ${Math.abs(Math.round(byMs))} ms`;
  return byMs < 0 ? `clock jumped back ${size}` : `clock jumped ahead ${size}, or a server's own machine was paused`;
}

/**
 * Explains to a client why a call found no quorum among the Redis nodes: "2 of 5 nodes did not vote: redis-4 timed out
 * after 300 ms, redis-5 refused the password"
 */
export function refusalText(voters: Voters, reasons: readonly string[]): string {
  if (reasons.length === 0) return 'no quorum: the nodes disagree about this lock, as after a race or a restart';
  const { size } = voters.voterSet;
  const nodes = size === 1 ? 'the node' : `${reasons.length} of ${size} nodes`;
  return `${nodes} did not vote: ${reasons.join(', ')}`;
}

/**
 * Explains why too few nodes can vote at present: "2 of 5 nodes unreachable: redis-4 timed out after 300 ms, redis-5
 * refused the password; redis-2 is quarantined …"
 */
export function absenceText(absent: readonly Member[], size: number): string {
  const described = (members: readonly Member[]): string =>
    members.map((member) => `${member.node.id} ${member.problem() ?? 'is being checked'}`).join(', ');
  const unreachable = absent.filter((member) => !member.reachable);
  const others = absent.filter((member) => member.reachable);
  const first = `${unreachable.length} of ${size} nodes unreachable: ${described(unreachable)}`;
  const parts = [...(unreachable.length > 0 ? [first] : []), ...(others.length > 0 ? [described(others)] : [])];
  return parts.join('; ');
}
