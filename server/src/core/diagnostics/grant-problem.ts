import type { NodeReport, StoreNodes } from '../ports/nodes.js';

/** Whether a node of the store, such as one Redis process, accepts new leases. `admitted` means that it may vote. */
export function canGrant({ isFull, state }: NodeReport): boolean {
  return state === 'admitted' && isFull !== true;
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
