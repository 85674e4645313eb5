/**
 * Works out, for `holdfast explain`, the state of a group of `runPartitions` workers from its leases. Each worker holds
 * a membership lock whose value is a digest (hash) of its list of partitions, and one lock for each partition that it
 * owns, whose value is the worker's id. client/src/jobs/README.md has the rules.
 */
import { digestOf, GroupNames, precedence, shareOf } from '../../jobs/partition-group.js';
import type { ListedLease } from '../calls/lease-listing.js';

/** To recover a list `0` to `n - 1` from its digest, every `n` up to this is tried. All 10,000 would take seconds. */
const SMALL_COUNTS = 512;
/** This many values of `n` above the highest held partition are tried as well. */
const COUNTS_BEYOND_HELD = 32;
const MAX_PARTITIONS = 10_000;

export interface GroupWorker {
  readonly id: string;
  readonly clientName: string;
  /** Identifies the worker's list of partitions; `undefined` if the worker holds partitions without being a member. */
  readonly digest: string | undefined;
  /** How many partitions the worker should hold; `undefined` if its list is unknown. */
  readonly share: number | undefined;
  readonly partitions: readonly string[];
  /** The id of the member with other partitions for which this worker waits. */
  readonly waitsFor?: string;
  readonly isConnected: boolean;
}

export interface PartitionList {
  readonly digest: string;
  readonly workers: number;
  /** `undefined` if the leases do not reveal the list: workers publish only its digest. */
  readonly partitions: readonly string[] | undefined;
}

export interface GroupReport {
  readonly workers: readonly GroupWorker[];
  /** More than one list means that the workers disagree. */
  readonly lists: readonly PartitionList[];
  /** The partitions of the known lists that nobody holds, except those of workers that wait. */
  readonly unowned: readonly string[];
}

/** Returns `undefined` if none of the leases belongs to the group. */
export function groupReport(group: string, leases: readonly ListedLease[]): GroupReport | undefined {
  const names = new GroupNames(group);
  // Members are sorted by fencing token, because `shareOf` gives the remainder of the partitions to the first ones.
  const members = leasesUnder(names.worker(''), leases)
    .filter(([id]) => !id.includes('/'))
    .map(([id, lease]) => ({ id, lease, digest: lease.value ?? '', token: lease.token }))
    .sort((one, other) => Number(one.token - other.token) || (one.id < other.id ? -1 : 1));
  const held = new Map(leasesUnder(names.partition(''), leases).sort(([one], [other]) => byNumber(one, other)));
  if (members.length === 0 && held.size === 0) return undefined;

  const heldBy = (ids: readonly string[]): string[] =>
    [...held].flatMap(([partition, { value = '' }]) => (ids.includes(value) ? [partition] : []));
  const workers = new Map<string, GroupWorker>();
  const aheadOf = precedence(members);
  const lists = [...new Set(members.map(({ digest }) => digest))].map((digest): PartitionList => {
    const alike = members.filter((member) => member.digest === digest);
    const others = members.filter((member) => member.digest !== digest);
    const partitions = findList(digest, [heldBy(alike.map(({ id }) => id)), [...held.keys()]]);
    // Workers with the same list share those of its partitions that no worker with another list holds.
    const heldByOthers = new Set(heldBy(others.map(({ id }) => id)));
    const count = partitions?.filter((partition) => !heldByOthers.has(partition)).length;
    for (const { id, lease } of alike) {
      const waitsFor = aheadOf({ id, digest });
      const share = count === undefined ? undefined : Math.max(0, shareOf(id, alike, count));
      const waiting = waitsFor !== undefined && { share: 0, waitsFor };
      workers.set(id, { id, ...clientOf(lease), digest, share, partitions: heldBy([id]), ...waiting });
    }
    return { digest, workers: alike.length, partitions };
  });
  for (const lease of held.values()) {
    const { value: id = '' } = lease;
    if (!workers.has(id))
      workers.set(id, { id, ...clientOf(lease), digest: undefined, share: 0, partitions: heldBy([id]) });
  }
  const isWorked = ({ digest }: PartitionList): boolean =>
    members.some((member) => member.digest === digest && aheadOf(member) === undefined);
  const known = new Set(lists.filter(isWorked).flatMap(({ partitions = [] }) => partitions));
  return {
    workers: [...workers.values()],
    lists,
    unowned: [...known].filter((each) => !held.has(each)).sort(byNumber),
  };
}

/** Pairs each lease whose name has the prefix with the rest of its name. */
function leasesUnder(prefix: string, leases: readonly ListedLease[]): (readonly [string, ListedLease])[] {
  return leases.flatMap((lease) => (lease.name.startsWith(prefix) ? [[lease.name.slice(prefix.length), lease]] : []));
}

function clientOf({ clientName, sessionState }: ListedLease): Pick<GroupWorker, 'clientName' | 'isConnected'> {
  // `unclaimed` means that the client has not reconnected since the server started.
  return { clientName, isConnected: sessionState !== 'detached' && sessionState !== 'unclaimed' };
}

/** Finds the list that has a digest: one of the sets of held partitions, or the numbers below some count. */
function findList(digest: string, heldSets: readonly (readonly string[])[]): readonly string[] | undefined {
  const found = heldSets.find((partitions) => digestOf(partitions) === digest);
  if (found !== undefined) return found;
  const numbers = heldSets.map((set) => set.map(Number).filter((number) => Number.isInteger(number)));
  const counts = new Set([
    ...range(1, SMALL_COUNTS),
    ...numbers.flatMap((set) => range(Math.max(0, ...set) + 1, COUNTS_BEYOND_HELD)),
  ]);
  for (const count of counts) {
    const partitions = range(0, Math.min(count, MAX_PARTITIONS)).map(String);
    if (digestOf(partitions) === digest) return partitions;
  }
  return undefined;
}

function range(first: number, length: number): number[] {
  return Array.from({ length }, (_, index) => first + index);
}

const byNumber = new Intl.Collator('en', { numeric: true }).compare;
