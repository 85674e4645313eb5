import type { Clock, Random } from '../../../../core/ports/index.js';
import type { Copier } from '../copy/copier.js';
import type { NodeId } from '../nodes/redis-node.js';
import type { RedlockSettings } from '../settings.js';
import {
  bootstrapEndMs,
  bootstrapProblem,
  bootstrapRecord,
  type LocationChecks,
  relocationProblem,
  rememberedTtlMs,
} from './bootstrap.js';
import {
  type ClusterRecord,
  isNewer,
  type MemberEntry,
  memberEntries,
  type NodeTag,
  type VotingEntry,
} from './cluster-record.js';
import type { ClusterView } from './cluster-view.js';
import type { Member } from './member.js';
import {
  type NodeLookup,
  nextRecord,
  quarantinedEntry,
  type RecordChange,
  towardsGoal,
  withMemberEntry,
} from './next-record.js';
import { type Acceptor, agree } from './paxos.js';
import { QuarantineTimers } from './quarantine-timers.js';
import { StepPacer } from './step-pacer.js';
import { UseElsewhere } from './use-elsewhere.js';

/** The range of the random delay after a failed proposal, which keeps servers from colliding repeatedly. */
const MIN_RETRY_MS = 50;
const MAX_RETRY_MS = 500;
const KEY_BYTES = 8;
/** How often to recheck whether another server still reaches a member that this one does not. */
const REACHABILITY_RECHECK_MS = 500;

export interface MemberRecoveryPorts {
  readonly settings: RedlockSettings;
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly random: Random;
  readonly view: ClusterView;
  readonly copier: Copier;
  readonly members: readonly Member[];
  readonly addressOf: (node: number) => string;
  readonly medianUs: () => number | undefined;
  readonly learn: (record: ClusterRecord) => void;
  /** Returns the length of a quarantine, given the longest lease that may remain. */
  readonly waitMs: (longestMs: number) => number;
}

/**
 * Proposes changes to the cluster record, the agreed list of voting Redis nodes. The record lists each node with a tag,
 * a random id that changes whenever the node may have lost data.
 *
 * A node with a new tag loses its vote at once, and regains it after a quarantine, when every lease that it may have
 * lost has been copied to it or has expired. If there is no record, or too few of its tags remain for a quorum, all
 * nodes bootstrap: they agree on a record from scratch. A node at a new address needs `holdfast admin replace`.
 */
export class MemberRecovery {
  #quarantines: QuarantineTimers;
  readonly #pacer: StepPacer;
  readonly #useElsewhere = new UseElsewhere();
  /** Whether a proposal is in flight. After a failed one, the next waits until `#notBeforeMs`. */
  #isBusy = false;
  #notBeforeMs = Number.NEGATIVE_INFINITY;
  /** The highest Paxos proposal number used or seen so far. */
  #lastNumber = 0;
  /** Tags that an operator has approved as replacements for the next bootstrap. */
  readonly #successors = new Map<NodeId, NodeTag>();

  readonly #locationChecks: LocationChecks = {
    isInPlace: (member, entry) => this.isInPlace(member, entry),
    isSeenElsewhere: (id) => this.#isSeenElsewhere(id),
  };

  /** The state of the nodes, for the steps of a reconfiguration. */
  readonly nodes: NodeLookup = {
    votingEntryFor: (id) => {
      const member = this.ports.members.find(({ node }) => node.id === id);
      return member === undefined || member.isSilent ? undefined : this.votingEntryFor(member);
    },
    isOver: (id) => this.leftMs(id) === 0,
  };

  constructor(private readonly ports: MemberRecoveryPorts) {
    this.#quarantines = new QuarantineTimers(ports.waitMs);
    this.#pacer = new StepPacer(ports);
  }

  /** Discards the timers when the record comes from another bootstrap, whose generations may repeat earlier ones. */
  forgetQuarantines(): void {
    this.#quarantines = new QuarantineTimers(this.ports.waitMs);
  }

  /** Notes which replaced members other servers still use, according to the node that was just polled. */
  polled(member: Member, receivedMs: number): void {
    const { addressOf, view } = this.ports;
    // A server that reports to this Redis does not use another one under the same id.
    const replaced = this.#replaced().filter((other) => other !== member);
    const used = replaced.filter(({ node }) => this.#seenByOthers(member).includes(node.id));
    const moved = replaced.filter(
      ({ index, node }) => view.record && view.memberEntry(node.id)?.at !== addressOf(index),
    );
    this.#useElsewhere.polled(member.node.id, receivedMs, idsOf(used), idsOf(moved));
  }

  /** Notes that a polled node stores the record. A quarantine starts to count once a quorum stores it. */
  held(member: Member, record: ClusterRecord, receivedMs: number): void {
    const { stamp, lastPoll } = member.tracker;
    if (lastPoll === undefined || !this.ports.view.holds(member.node.id, stamp)) return;
    this.#quarantines.held(record, member.node.id, lastPoll.longestLeaseMs, receivedMs);
  }

  /** Proposes a bootstrap or record change if one is due. */
  reconcile(): void {
    if (this.#isBusy || this.ports.clock.nowMs() < this.#notBeforeMs) return;
    const { record } = this.ports.view;
    if (record === undefined || this.#isLost(record)) {
      if (this.#mayBootstrap()) void this.bootstrap();
      return;
    }
    const change = this.#due(record);
    if (change !== undefined) void this.change(record, change);
  }

  /** Returns why the nodes cannot bootstrap, or `undefined` if at most the quarantine remains. */
  bootstrapProblem(): string | undefined {
    return bootstrapProblem(this.#bootstrapNodes(), this.ports.view, this.#locationChecks);
  }

  /** Proposes a bootstrap record, which all nodes must accept. Returns true if it was chosen. */
  async bootstrap(): Promise<boolean> {
    const { view, medianUs, settings } = this.ports;
    const nodes = this.#bootstrapNodes();
    // An unread record may come from another server's bootstrap. Proposing now could make the nodes accept that record
    // as its own successor.
    if (!nodes.every(({ tracker }) => tracker.isRecordRead)) return false;
    const nowUs = medianUs();
    const seats: Record<NodeId, VotingEntry> = {};
    for (const member of nodes) {
      const entry = this.votingEntryFor(member);
      if (entry !== undefined) seats[member.node.id] = entry;
    }
    if (Object.keys(seats).length < nodes.length || nowUs === undefined) return false;
    const first = bootstrapRecord(view, seats, nowUs, this.#newKey());
    // A group's leases are extended during its pause. If that was under other keys, grants must wait for them.
    const hasOtherKeys =
      settings.group !== undefined && nodes[0]?.tracker.lastPoll?.keyTemplate !== settings.keyTemplate;
    const record = hasOtherKeys ? { ...first, closedSince: first.generation } : first;
    // Ignore an accepted bootstrap record whose tags are mostly lost, or Paxos would propose it forever.
    const isLost = (other: ClusterRecord): boolean =>
      isNewer(record, other) &&
      this.#isLost(other) &&
      relocationProblem(nodes, other, this.#locationChecks) === undefined;
    return this.#agree(this.#acceptors(nodes), nodes.length, record, isLost);
  }

  /** Proposes the next record to the voting members. Returns false if no record or a different one was chosen. */
  change(record: ClusterRecord, change: RecordChange): Promise<boolean> {
    const { members, view } = this.ports;
    const acceptors = this.#acceptors(members.filter(({ node, tracker }) => view.holds(node.id, tracker.stamp)));
    // Ignore an accepted proposal that is not newer than the current record, or Paxos would propose it forever. A
    // delayed bootstrap by an older release can leave such a proposal behind.
    const isLost = (other: ClusterRecord): boolean => !isNewer(other, record);
    return this.#agree(acceptors, record.quorum, nextRecord(record, change, this.#newKey()), isLost);
  }

  /** Requires a poll after the quarantine, in case a server with a greater maximum TTL has joined meanwhile. */
  #mayBootstrap(): boolean {
    const endMs = this.#bootstrapEndMs();
    // `bootstrapProblem` goes first, because it requests the polls that show when others stop using a replaced node.
    if (this.bootstrapProblem() !== undefined || endMs === undefined || endMs > this.ports.clock.nowMs()) return false;
    // `polledSince` also requests the missing poll, so it must run for every node.
    return this.#bootstrapNodes().filter(({ tracker }) => !tracker.polledSince(endMs)).length === 0;
  }

  /** Returns the time left in a node's quarantine. */
  leftMs(id: NodeId): number | undefined {
    const entry = this.ports.view.memberEntry(id);
    if (entry === undefined || entry.tag !== undefined) return undefined;
    const endMs = this.#quarantines.quarantineEndMs(id, entry.since);
    return endMs === undefined ? undefined : Math.max(0, endMs - this.ports.clock.nowMs());
  }

  /** Whether so many nodes have lost their data that the cluster must bootstrap again. */
  needsBootstrap(): boolean {
    const { record } = this.ports.view;
    return record !== undefined && this.#isLost(record);
  }

  /** Returns the time left in the bootstrap quarantine, or `undefined` if it is not yet known. */
  bootstrapLeftMs(): number | undefined {
    const endMs = this.#bootstrapEndMs();
    return endMs === undefined ? undefined : Math.max(0, endMs - this.ports.clock.nowMs());
  }

  /** Returns the greatest maximum TTL that a bootstrap must outlast, according to the nodes. */
  rememberedTtlMs(): number {
    return rememberedTtlMs(this.#bootstrapNodes());
  }

  /** Returns a refusal while servers of release 0.1.0 are present. They ignore the record, so it must not change. */
  v1ServersProblem(): string | undefined {
    const isThere = this.ports.members.some(({ tracker }) => tracker.lastPoll?.hasV1Servers === true);
    if (!isThere) return undefined;
    return 'servers of an earlier version have used these nodes within the last five minutes: stop them first, and wait that long';
  }

  /** Returns how long grants stay suspended after the record of generation `since` changed the pattern of lock keys. */
  suspensionLeftMs(since: number): number | undefined {
    const endMs = this.#quarantines.suspensionEndMs(since);
    return endMs === undefined ? undefined : Math.max(0, endMs - this.ports.clock.nowMs());
  }

  /** Returns a voting entry for the node's current tag, unless the node is unusable or belongs to another cluster. */
  votingEntryFor(member: Member): VotingEntry | undefined {
    if (this.ports.view.stored.isUnrelated(member.node.id)) return undefined;
    const { tag } = member.tracker;
    return tag === undefined || !member.reachable ? undefined : { tag, at: this.ports.addressOf(member.index) };
  }

  /** Returns the record's members, or all configured nodes if there is no record. */
  #bootstrapNodes(): readonly Member[] {
    const { members, view } = this.ports;
    return members.filter(({ node }) => view.record === undefined || view.memberEntry(node.id) !== undefined);
  }

  /** Returns the nodes of a bootstrap that do not show the tag of a voting member. */
  #replaced(): readonly Member[] {
    return this.#bootstrapNodes().filter(
      ({ node, tracker }) => tracker.tag === undefined || tracker.tag !== this.ports.view.memberEntry(node.id)?.tag,
    );
  }

  #bootstrapEndMs(): number | undefined {
    const { settings, view } = this.ports;
    const usedUntilMs = this.#useElsewhere.untilMs(idsOf(this.#replaced()));
    return bootstrapEndMs(this.#bootstrapNodes(), settings, view.record?.terms, usedUntilMs);
  }

  /**
   * Whether fewer than a quorum of the record's members can still have the tag that their entry in `seats` lists. No
   * quorum can then agree on a next record, so only a bootstrap helps. A node whose tag is unknown counts as intact.
   */
  #isLost(record: ClusterRecord): boolean {
    const gone = this.ports.members.filter(({ node, tracker }) => {
      const entry = record.seats[node.id];
      return entry !== undefined && tracker.tag !== undefined && tracker.tag !== entry.tag;
    });
    return memberEntries(record).length - gone.length < record.quorum;
  }

  /**
   * Returns the next change: first a member's vote, then the end of a suspension of grants (`closedSince`), and then a
   * step towards the node list that an operator has requested (`goal`).
   */
  #due(record: ClusterRecord): RecordChange | undefined {
    const { members, view } = this.ports;
    if (view.conflict() !== undefined || this.v1ServersProblem() !== undefined) return undefined;
    this.#quarantines.keepOnly(record);
    for (const member of members) {
      const entry = record.seats[member.node.id];
      const change = entry === undefined ? undefined : this.#dueOf(record, member, entry);
      if (change !== undefined) return change;
    }
    const { closedSince } = record;
    if (closedSince !== undefined)
      return this.suspensionLeftMs(closedSince) === 0 ? { closedSince: undefined } : undefined;
    const step = towardsGoal(record, this.nodes);
    return step && this.#pacer.pace(record, step);
  }

  /** Quarantines a member whose tag has changed, or gives a member its vote back when the quarantine has ended. */
  #dueOf(record: ClusterRecord, member: Member, entry: MemberEntry): RecordChange | undefined {
    const { id } = member.node;
    // `now` is the entry that the node would get with its current tag. A quarantined `entry` has no tag.
    const now = this.votingEntryFor(member);
    if (now === undefined || entry.tag === now.tag || !this.isInPlace(member, entry)) return undefined;
    if (entry.tag !== undefined) {
      return this.#isSeenElsewhere(id)
        ? undefined
        : withMemberEntry(record, id, quarantinedEntry(record, now.at, entry.tag));
    }
    const isBeingRemoved = record.goal?.includes(id) === false;
    if (isBeingRemoved) return undefined;
    const isOver = this.leftMs(id) === 0 || this.ports.copier.advance(record, member, entry, now.tag);
    return isOver ? withMemberEntry(record, id, now) : undefined;
  }

  /** Approves the node's current tag for the next bootstrap. Returns false if a record change would suffice. */
  approveReplacement({ node, tracker }: Member): boolean {
    const { record } = this.ports.view;
    const entry = record?.seats[node.id];
    if (record === undefined || entry === undefined || tracker.tag === undefined) return false;
    if (entry.tag === tracker.tag || !this.#isLost(record)) return false;
    this.#successors.set(node.id, tracker.tag);
    return true;
  }

  /** Whether the process at this address may succeed the member: the address is unchanged, or an operator approved. */
  isInPlace(member: Member, entry: MemberEntry): boolean {
    const { node, tracker } = member;
    if (tracker.tag !== undefined && this.#successors.get(node.id) === tracker.tag) return true;
    if (entry.at === this.ports.addressOf(member.index)) return true;
    // The address differs from the record's, but is right if this server has seen the member's last voting tag there.
    const before = entry.tag ?? entry.was;
    return before !== undefined && member.tracker.has(before);
  }

  /**
   * Whether another server still reaches the member, in which case this server's address for it is wrong. Requests new
   * polls, because that server may just not have noticed the loss yet.
   */
  #isSeenElsewhere(id: NodeId): boolean {
    const { clock, members } = this.ports;
    const isSeen = members.some((member) => this.#seenByOthers(member).includes(id));
    if (isSeen) for (const { tracker } of members) tracker.polledSince(clock.nowMs() - REACHABILITY_RECHECK_MS);
    return isSeen;
  }

  /** Ignores the reports on a node of another cluster, whose members may have the same ids. */
  #seenByOthers({ node, tracker }: Member): readonly NodeId[] {
    return this.ports.view.stored.isUnrelated(node.id) ? [] : (tracker.lastPoll?.seenByOthers ?? []);
  }

  #acceptors(members: readonly Member[]): readonly Acceptor[] {
    return members.flatMap((member) => {
      const { stamp } = member.tracker;
      return stamp === undefined || !member.reachable ? [] : [{ member, stamp }];
    });
  }

  async #agree(
    acceptors: readonly Acceptor[],
    needed: number,
    wanted: ClusterRecord,
    isLost: (record: ClusterRecord) => boolean,
  ): Promise<boolean> {
    const { clock, learn, medianUs, random } = this.ports;
    if (this.#isBusy) return false;
    this.#isBusy = true;
    // The nodes' time serves as the proposal number, so that a later proposal of any server tends to outrank this one.
    this.#lastNumber = Math.max(this.#lastNumber + 1, medianUs() ?? 0);
    const agreement = await agree(acceptors, needed, wanted, this.#lastNumber, isLost);
    this.#isBusy = false;
    if (agreement.kind === 'chosen') {
      learn(agreement.record);
      return agreement.record.key === wanted.key;
    }
    this.#lastNumber = Math.max(this.#lastNumber, agreement.above);
    this.#notBeforeMs = clock.nowMs() + MIN_RETRY_MS + random.unit() * (MAX_RETRY_MS - MIN_RETRY_MS);
    return false;
  }

  #newKey(): string {
    return [...this.ports.random.bytes(KEY_BYTES)].map((byte) => byte.toString(16).padStart(2, '0')).join('');
  }
}

function idsOf(members: readonly Member[]): readonly NodeId[] {
  return members.map(({ node }) => node.id);
}
