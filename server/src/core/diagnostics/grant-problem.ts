import type { NodeReport, StoreNodes } from '../ports/nodes.js';

export type NodeState = NodeReport['state'] | 'full';

/** Returns the state that operators see. Only an `admitted` node votes for grants; a `full` one is out of memory. */
export function nodeState({ isFull, state }: NodeReport): NodeState {
  return state === 'admitted' && isFull === true ? 'full' : state;
}

/** Whether a node of the store, such as one Redis process, accepts new leases. */
export function canGrant(report: NodeReport): boolean {
  return nodeState(report) === 'admitted';
}

/**
 * Returns why the store grants nothing, for operators. Unlike `blockingReason`, it counts nodes that are out of memory,
 * which still extend leases and are asked for new ones in case memory has been freed.
 */
export function grantProblem(nodes: StoreNodes): string | undefined {
  const reason = nodes.blockingReason();
  if (reason !== undefined) return reason;
  const reports = nodes.report();
  if (!reports.some(({ isFull }) => isFull) || reports.filter(canGrant).length >= nodes.quorum) return undefined;
  const unable = reports.filter((report) => !canGrant(report));
  return unable.map(({ detail, id, state }) => `${id} ${state === 'admitted' ? 'is full' : detail}`).join(', ');
}
