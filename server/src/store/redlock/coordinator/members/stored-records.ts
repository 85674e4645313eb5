import type { NodeId } from '../nodes/redis-node.js';
import { type ClusterRecord, isNewer, memberEntries, type NodeTag, tagsOf } from './cluster-record.js';

/** How many bootstraps of its cluster a server remembers. */
const MAX_FOUNDINGS = 32;

/** What one node stored when it was last read. */
export interface StoredRecord {
  readonly tag: NodeTag | undefined;
  readonly record: ClusterRecord | undefined;
}

/** The known records of one cluster. */
interface Lineage {
  readonly newest: ClusterRecord;
  /** The `foundedUs` of each of the cluster's bootstraps. */
  readonly foundings: ReadonlySet<number>;
}

/**
 * Chooses the cluster record that a server follows, among those that its independent nodes store. The newest is not
 * always right: an address may lead to a node of another cluster, and an added node may have the record of a trial. A
 * server that followed such a record would grant locks that are held in its own cluster.
 *
 * Two records are related if they come from one bootstrap, or share a tag (the id of a node's data).
 */
export class StoredRecords {
  readonly #nodes = new Map<NodeId, StoredRecord>();
  /** Outlives the shared tags, so that replaced machines cannot lead this server back to a superseded record. */
  #own: Lineage | undefined;
  /** A newer, unrelated cluster on a majority of the listed nodes, which starting servers follow. */
  #rival: Lineage | undefined;

  constructor(private readonly ids: readonly NodeId[]) {}

  note(id: NodeId, stored: StoredRecord): void {
    this.#nodes.set(id, stored);
  }

  /** The records that the nodes store. */
  get records(): readonly ClusterRecord[] {
    return [...this.#nodes.values()].flatMap(({ record }) => record ?? []);
  }

  get isOutnumbered(): boolean {
    return this.#rival !== undefined;
  }

  /** The nodes that have never been read. */
  get #unread(): readonly NodeId[] {
    return this.ids.filter((id) => !this.#nodes.has(id));
  }

  /**
   * Returns the record to follow: the newest that is related to `current`. If there is no current record, or `mayLeave`
   * is set, the cluster with the most nodes wins, provided that the unread nodes cannot change that result.
   */
  choose(current: ClusterRecord | undefined, mayLeave: boolean): ClusterRecord | undefined {
    const own = current && this.#lineageOf(current, [...(this.#own?.foundings ?? [])].slice(-MAX_FOUNDINGS));
    const newer = this.#lineages(own).find(
      (each) => isNewer(each.newest, own?.newest) && 2 * this.#nodesOf(each, this.ids).length > this.ids.length,
    );
    this.#own = own === undefined || mayLeave ? (newer ?? this.#leader(own) ?? own) : own;
    this.#rival = newer === this.#own ? undefined : newer;
    return this.#own?.newest;
  }

  /** Whether the node stores a record that is unrelated to the chosen one. */
  isUnrelated(id: NodeId): boolean {
    const record = this.#nodes.get(id)?.record;
    return record !== undefined && this.#own?.foundings.has(record.foundedUs) === false;
  }

  /**
   * Returns the node's record if it is unrelated, but newer than the chosen one, and either outnumbers it or shares an
   * address with it. The cluster may have bootstrapped again with new tags.
   */
  possibleSuccessor(id: NodeId): ClusterRecord | undefined {
    const [record, own] = [this.#nodes.get(id)?.record, this.#own?.newest];
    if (record === undefined || own === undefined || !this.isUnrelated(id) || !isNewer(record, own)) return undefined;
    const isRival = this.#rival?.foundings.has(record.foundedUs);
    return isRival || overlap(addressesOf(record), addressesOf(own)) ? record : undefined;
  }

  /** Returns why no record was chosen, although some node stores one. */
  undecidedProblem(): string | undefined {
    if (this.#own !== undefined || this.records.length === 0) return undefined;
    const clusters = this.#lineages(undefined).map((lineage) => this.#nodesOf(lineage, this.ids).join(', '));
    return clusters.length > 1
      ? `nodes of different clusters: ${clusters.join(' and ')} store unrelated records; check --redis-nodes, and add only empty nodes`
      : `cluster record unconfirmed: it is only on ${clusters[0]} so far, and there is no answer from ${this.#unread.join(', ')}; start the missing nodes`;
  }

  #leader(own: Lineage | undefined): Lineage | undefined {
    // Nodes that were removed keep an older record, which must not outvote the members.
    const members = own && Object.keys(own.newest.seats);
    const ids = members?.every((id) => this.ids.includes(id)) ? members : this.ids;
    const [first, second] = this.#lineages(own)
      .map((lineage) => ({ lineage, count: this.#nodesOf(lineage, ids).length }))
      .sort((one, other) => other.count - one.count);
    const unread = this.#unread.filter((id) => ids.includes(id)).length;
    return first !== undefined && first.count > (second?.count ?? 0) + unread ? first.lineage : undefined;
  }

  #lineages(own: Lineage | undefined): readonly Lineage[] {
    const lineages: Lineage[] = own === undefined ? [] : [own];
    for (const record of this.records) {
      if (!lineages.some(({ foundings }) => foundings.has(record.foundedUs)))
        lineages.push(this.#lineageOf(record, []));
    }
    return lineages;
  }

  #lineageOf(start: ClusterRecord, knownFoundings: readonly number[]): Lineage {
    const { records } = this;
    const foundings = new Set(knownFoundings);
    const related = new Set([start]);
    let newest = start;
    // The loop also visits the records that it adds.
    for (const record of related) {
      foundings.add(record.foundedUs);
      if (isNewer(record, newest)) newest = record;
      for (const other of records) {
        if (foundings.has(other.foundedUs) || overlap(tagsOf(record), tagsOf(other))) related.add(other);
      }
    }
    return { newest, foundings };
  }

  /** Includes the members that have not received their first record yet. */
  #nodesOf({ newest, foundings }: Lineage, ids: readonly NodeId[]): readonly NodeId[] {
    return ids.filter((id) => {
      const { record, tag } = this.#nodes.get(id) ?? {};
      return record === undefined ? tag !== undefined && tagsOf(newest).includes(tag) : foundings.has(record.foundedUs);
    });
  }
}

/** Follows the name of a node that stores an unrelated record. */
export const UNRELATED = 'stores the record of another cluster';

export function unrelatedRemedy(id: NodeId): string {
  return `correct its address, or run \`holdfast admin node reset ${id}\` if that cluster is no longer in use`;
}

function addressesOf(record: ClusterRecord): readonly string[] {
  return memberEntries(record).map(([, { at }]) => at);
}

function overlap(one: readonly string[], other: readonly string[]): boolean {
  return one.some((each) => other.includes(each));
}
