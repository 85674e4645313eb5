import type { ListedNode, ListedNodes } from '../calls/admin-calls.js';
import { escaped } from './escape.js';

/** A store node's state for display. `admitted` means that it votes on grants, unless it is `full` (out of memory). */
export function nodeState({ full, state }: ListedNode): string {
  return state === 'admitted' && full ? 'full' : state;
}

/** Says how many nodes vote for grants and how many must. Empty for a single node, such as PostgreSQL. */
export function quorumLines({ nodes, quorum }: ListedNodes): readonly string[] {
  const voting = nodes.filter((node) => nodeState(node) === 'admitted').length;
  return nodes.length === 1 ? [] : [`${voting} of ${nodes.length} nodes vote, and ${quorum} must agree to a grant`];
}

export function problemLines({ problem }: ListedNodes): readonly string[] {
  return problem === undefined ? [] : [`nothing is granted: ${escaped(problem)}`];
}
