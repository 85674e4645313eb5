import { escaped, quoted } from '../output/escape.js';
import { type Column, TextTable } from '../output/text-table.js';
import type { GroupReport, GroupWorker, PartitionList } from './group-report.js';

const MAX_NAMED = 16;

/**
 * Formats what `holdfast explain` says about a group of `runPartitions` workers. Each worker gets a row with its list
 * of partitions, its share (how many it should hold) and the partitions that it holds.
 */
export function groupLines(name: string, { lists, unowned, workers }: GroupReport): readonly string[] {
  const listOf = ({ digest }: GroupWorker): PartitionList | undefined => lists.find((list) => list.digest === digest);
  const columns: readonly Column<GroupWorker>[] = [
    { head: 'WORKER', cell: ({ id }) => escaped(id), align: 'left' },
    { head: 'CLIENT', cell: ({ clientName }) => quoted(clientName), align: 'left' },
    { head: 'LIST', cell: (worker) => listText(listOf(worker)), align: 'left' },
    { head: 'SHARE', cell: ({ share }) => String(share ?? '?'), align: 'right' },
    { head: 'HOLDS', cell: ({ partitions }) => someOf(partitions) || 'nothing', align: 'left' },
    { head: 'DETAIL', cell: workerDetail, align: 'left' },
  ];
  const members = lists.reduce((sum, list) => sum + list.workers, 0);
  const isKnown = lists.length > 0 && lists.every(({ partitions }) => partitions !== undefined);
  const opinions = lists.map((list) => `${list.workers} ${list.workers === 1 ? 'has' : 'have'} ${listText(list)}`);
  return [
    `${escaped(name)} is a partition group with ${members} ${members === 1 ? 'worker' : 'workers'}`,
    ...new TextTable(columns).lines(workers),
    ...(lists.length > 1 ? [`the workers disagree about the list of partitions: ${opinions.join(', ')}`] : []),
    ...(unowned.length > 0 ? [`partitions without an owner: ${someOf(unowned)}`] : []),
    ...(isKnown && unowned.length === 0 ? ['every partition has an owner'] : []),
    ...(isKnown ? [] : ['the list of partitions cannot be known from the leases, so some may have no owner']),
  ];
}

/** Describes a list of partitions by its size and the start of its digest (hash), which tells lists apart. */
function listText(list: PartitionList | undefined): string {
  if (list === undefined) return 'none';
  const count = list.partitions?.length;
  const what = count === undefined ? 'an unknown list' : `${count} ${count === 1 ? 'partition' : 'partitions'}`;
  return `${what} (${escaped(list.digest.slice(0, 6))})`;
}

function workerDetail({ digest, isConnected, partitions, share, waitsFor }: GroupWorker): string {
  if (!isConnected) return 'disconnected: its partitions are free when their leases expire';
  // Only members of the group publish a digest. The "function" is the application's work on a partition.
  if (digest === undefined) return 'not a member: it is leaving, or its function is stuck';
  if (waitsFor !== undefined) return `waits for ${escaped(waitsFor)}, which has other partitions`;
  return share !== undefined && partitions.length > share ? 'above its share until a function returns' : '';
}

function someOf(partitions: readonly string[]): string {
  const more = partitions.length - MAX_NAMED;
  return partitions.slice(0, MAX_NAMED).map(escaped).join(', ') + (more > 0 ? ` and ${more} more` : '');
}
