import type { Clock, Random } from '../../../../core/ports/index.js';
import { Copier } from '../copy/copier.js';
import type { ControlCommand, PollResult } from '../nodes/control-command.js';
import type { NodeId, NodeReplyStatus } from '../nodes/redis-node.js';
import { clockJumpText } from '../refusal-text.js';
import { nodeQuarantineMs, overlapMs, quarantineMs, type RedlockSettings } from '../settings.js';
import type { VoterSet } from '../voters.js';
import { SETTINGS_MATCH } from './bootstrap.js';
import { type ClusterRecord, memberEntries, recordKeyOf, tagsOf, termOf } from './cluster-record.js';
import { ClusterView } from './cluster-view.js';
import type { Member, VotingStatus } from './member.js';
import { MemberRecovery } from './member-recovery.js';
import type { MembershipEvents } from './membership-events.js';
import { UNRELATED, unrelatedRemedy } from './stored-records.js';
import type { PollReport } from './tag-tracker.js';

export interface RecordSyncPorts {
  readonly settings: RedlockSettings;
  readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  readonly random: Random;
  readonly events: MembershipEvents;
  readonly members: readonly Member[];
  readonly addressOf: (node: number) => string;
  /** Called when a new record takes effect. */
  readonly onRecordChanged: () => void;
}

const VOTES: VotingStatus = { votes: true };
const SERVER_BYTES = 8;
/** A group's foreign record is discarded when none of its servers has been seen for this long. They poll every 2 s. */
const ABANDONED_MS = 5_000;
/** How long a starting server waits for a node to show a record, before it reports its maximum TTL without one. */
const FIRST_POLLS_MS = 1_000;

/**
 * Keeps this server and the nodes on one cluster record: the agreed list of nodes that may vote. With different lists,
 * two quorums need not share a node, and could grant one lock twice.
 *
 * The record has an entry (a seat) for each node id, with the tag that votes under it. A tag is a random id of a node's
 * data, and changes whenever that data may be incomplete. A node's stamp is its tag and the record that it stores. This
 * class learns newer records from polls of the nodes, installs them on nodes that lag, and starts the recovery of nodes
 * whose tag has changed.
 */
export class RecordSync {
  readonly view: ClusterView;
  readonly recovery: MemberRecovery;
  readonly #copier: Copier;
  /** A random id that distinguishes this server's reachability reports from those of other servers. */
  readonly #server: string;
  /** The nodes that this server last reported as reachable. */
  #sees = '';
  /** Whether this server has warned that another database of a node has the same cluster. */
  #warned = false;
  /** The greatest maximum TTL that a group has reported. Its next primary may not have received that value. */
  #greatestTtlMs = 0;
  /** Since when a group's foreign record has been without servers. */
  #abandonedSinceMs: number | undefined;
  #firstPolledMs = Number.POSITIVE_INFINITY;
  /** Until when leases may remain from the time when this server had the cluster's key template. */
  #leasesUntilMs = Number.NEGATIVE_INFINITY;
  /** For each node, the last call that it answered as a voting member: when it was sent, and the node's clock. */
  readonly #lastVotes = new Map<NodeId, { readonly sentMs: number; readonly clockUs: number }>();

  constructor(private readonly ports: RecordSyncPorts) {
    const { members, settings, random } = ports;
    this.view = new ClusterView(
      settings,
      members.map(({ node }) => node.id),
    );
    this.#server = [...random.bytes(SERVER_BYTES)].map((byte) => byte.toString(16).padStart(2, '0')).join('');
    this.#copier = new Copier({ ...ports, server: this.#server });
    this.recovery = new MemberRecovery({
      ...ports,
      view: this.view,
      copier: this.#copier,
      medianUs: () => this.medianUs(),
      learn: (record) => this.#updateView(() => this.view.learn(record)),
      waitMs: (longestMs) => nodeQuarantineMs(settings, longestMs),
    });
  }

  get voterSet(): VoterSet {
    return this.view.voterSet;
  }

  /**
   * Returns the voters for the leases that survived a group's failover, if it is paused and they may be used.
   *
   * That is not yet so while another server may use the old primary, which can let a lease expire and grant it again.
   * A lease that is still here afterwards had not expired there.
   */
  survivorVoterSet(): VoterSet | undefined {
    const { clock, members, settings } = this.ports;
    const [member] = members;
    if (settings.group === undefined || member === undefined || this.view.conflict() !== undefined) return undefined;
    const { lastPoll, stamp, sinceMs } = member.tracker;
    // No record says which keys are in use, so the first server to poll decides.
    if (lastPoll?.keyTemplate !== settings.keyTemplate || !this.#knowsMaxTtl(member)) return undefined;
    if (stamp === undefined || recordKeyOf(stamp) !== '' || !member.connected) return undefined;
    if (clock.nowMs() < sinceMs + overlapMs(settings) + settings.group.clockLagMs) return undefined;
    return { ...this.voterSet, stamps: { [member.node.id]: stamp }, isPaused: true };
  }

  /** Returns the median offset of the members' clocks from this server's monotonic clock. */
  medianOffsetMs(): number | undefined {
    const { clock, members } = this.ports;
    const nowMs = clock.nowMs();
    const listed = members.filter(({ index }) => this.voterSet.inCluster[index] === true);
    const offsets = listed.flatMap((member) => member.offsetMs(nowMs) ?? []).sort((a, b) => a - b);
    const upper = offsets[offsets.length >> 1];
    const lower = offsets[(offsets.length - 1) >> 1];
    return upper === undefined || lower === undefined ? undefined : (lower + upper) / 2;
  }

  /** Returns the median of the members' clocks, which a single wrong clock cannot move far. */
  medianUs(): number | undefined {
    const offsetMs = this.medianOffsetMs();
    return offsetMs === undefined ? undefined : Math.floor((this.ports.clock.nowMs() + offsetMs) * 1_000);
  }

  /** Proposes any record change that is due, and tells other servers at once if the reachable members have changed. */
  reconcile(): void {
    const sees = this.#reachability().join(' ');
    // `polledSince(now)` requests a new poll of each node, and every poll stores this server's report on the node.
    if (sees !== this.#sees)
      for (const { tracker } of this.ports.members) tracker.polledSince(this.ports.clock.nowMs());
    this.#sees = sees;
    if (!this.view.isForeign) this.recovery.reconcile();
  }

  /** Returns the cluster-wide reason why nothing can be granted, if any. */
  blockingReason(): string | undefined {
    const { record } = this.view;
    const conflict = this.view.conflict();
    if (conflict !== undefined) return conflict;
    // `closedSince` is set while grants are suspended after a change of the pattern of lock keys (the key template).
    if (record?.closedSince === undefined) return undefined;
    const leftMs = this.recovery.suspensionLeftMs(record.closedSince);
    const until = leftMs === undefined ? '' : ` for another ${Math.ceil(leftMs / 1_000)} s`;
    return `key template changed: leases may remain under the old keys${until}`;
  }

  /** Whether a quorum of voting members is reachable, but fewer than a quorum have the same record as this server. */
  settling(): boolean {
    const { record } = this.view;
    if (record === undefined) return false;
    // `there` counts the reachable voting members, and `holding` those of them that store the current record.
    let [there, holding] = [0, 0];
    for (const { tracker, node, reachable } of this.ports.members) {
      if (!reachable || tracker.tag === undefined || record.seats[node.id]?.tag !== tracker.tag) continue;
      there += 1;
      if (this.view.holds(node.id, tracker.stamp)) holding += 1;
    }
    return holding < record.quorum && there >= record.quorum;
  }

  /** A node votes only with the stamp of the current record. Otherwise this says what it waits for. */
  votingStatusOf(member: Member): VotingStatus {
    const { id } = member.node;
    const { record } = this.view;
    if (this.view.holds(id, member.tracker.stamp)) {
      // A node must know how long this server's leases can be before it votes for one.
      return this.#knowsMaxTtl(member) || !this.view.hasKeysOf(record) ? VOTES : without('is being checked');
    }
    const { tag } = member.tracker;
    if (tag === undefined) return without('is being checked');
    if (this.view.isForeign) return without('belongs to servers with another --redis-sentinels');
    if (this.view.stored.isUnrelated(id)) return without(`${UNRELATED}: ${unrelatedRemedy(id)}`);
    if (record === undefined) return this.#bootstrapStatus(member);
    const entry = record.seats[id];
    if (entry === undefined && record.goal?.includes(id))
      return without('joins in a later step of the reconfiguration');
    if (entry === undefined) return without('is not a member: `holdfast admin reconfigure` makes it one');
    if (entry.tag === tag) return without('is receiving the cluster record');
    // The node's tag has no vote. `isInPlace`: the address is the member's, or an operator has approved the new one.
    if (!this.recovery.isInPlace(member, entry)) {
      return without(
        `is a different Redis from the cluster's ${id}: \`holdfast admin replace ${id}\` makes it the member`,
      );
    }
    if (this.recovery.needsBootstrap()) return this.#bootstrapStatus(member);
    const leftMs = this.recovery.leftMs(id);
    const copy = this.#copier.statusOf(record, member);
    const note = copy === undefined ? '' : ` (${copy})`;
    return leftMs === undefined ? without(`may have lost its data${note}`) : quarantined(leftMs, note);
  }

  /** What a poll leaves on a node for other servers to read: which members this server reaches, and its longest TTL. */
  pollReport(member: Member): PollReport {
    const { settings } = this.ports;
    // The servers of another cluster would take the report for one about their own members.
    const sees = this.view.stored.isUnrelated(member.node.id) ? [] : this.#reachability();
    // Only a new tag gets the remembered value, so that the group can forget the TTL of a server that is gone.
    const maxTtlMs = Math.max(this.#maxTtlFor(member), sees.includes(member.node.id) ? 0 : this.#greatestTtlMs);
    const keyTemplate = this.view.conflict() === undefined ? settings.keyTemplate : undefined;
    const group = settings.group && { sentinels: settings.group.sentinels, keyTemplate };
    return { maxTtlMs, server: this.#server, sees, ...group };
  }

  /** Returns the voting members that this server reaches. */
  #reachability(): readonly NodeId[] {
    const sees = this.ports.members.filter((member) => {
      const entry = this.view.memberEntry(member.node.id);
      return member.reachable && entry?.tag !== undefined && entry.tag === member.tracker.tag;
    });
    // The pseudo node id `SETTINGS_MATCH` tells other servers that this server has the cluster's settings.
    const follows = this.view.record !== undefined && this.view.conflict() === undefined ? [SETTINGS_MATCH] : [];
    return [...sees.map(({ node }) => node.id), ...follows];
  }

  /** Returns the maximum TTL that a node must remember. One without leases would only lengthen a later quarantine. */
  #maxTtlFor({ node }: Member): number {
    return this.#mayHaveLeases() && !this.view.stored.isUnrelated(node.id) ? this.ports.settings.maxTtlMs : 0;
  }

  #mayHaveLeases(): boolean {
    const { clock, members } = this.ports;
    const { record, stored } = this.view;
    if (record !== undefined) return this.view.hasKeysOf(record) || clock.nowMs() < this.#leasesUntilMs;
    // If the nodes have lost the record, this server may have had leases before it restarted.
    const isAllRead = members.every(({ tracker }) => tracker.lastPoll !== undefined);
    if (!isAllRead && clock.nowMs() < this.#firstPolledMs + FIRST_POLLS_MS) return false;
    return stored.records.every((each) => this.view.hasKeysOf(each));
  }

  #knowsMaxTtl({ tracker }: Member): boolean {
    return tracker.reportedTtlMs >= this.ports.settings.maxTtlMs;
  }

  /** Returns an `install` command for a voting member that does not store the current record yet. */
  recordFor({ tracker }: Member): ControlCommand | undefined {
    const { record } = this.view;
    const { stamp, tag } = tracker;
    if (record === undefined || stamp === undefined || tag === undefined || this.view.isForeign) return undefined;
    if (recordKeyOf(stamp) === record.key || !tagsOf(record).includes(tag)) return undefined;
    // Servers of release 0.1.0 ignore records and compare only `earlier`. Any record after the first must stop them.
    const earlier =
      record.generation === 1 ? this.ports.settings.configuration : { hash: record.key, generation: record.generation };
    return { kind: 'install', record, earlier };
  }

  /** Notes any reply of a node. */
  onAnswered({ node }: Member, { stamp, clockUs }: NodeReplyStatus, sentMs: number): void {
    // An outnumbered server sends only pings and polls, which must not keep it from leaving its record.
    const isVote = this.view.holds(node.id, stamp) && !this.view.stored.isOutnumbered;
    if (isVote) this.#lastVotes.set(node.id, { sentMs, clockUs });
  }

  /** By resetting a node, the operator says that the record which it has shown is no successor. */
  onReset(id: NodeId): void {
    const vote = this.#lastVotes.get(id);
    if (vote !== undefined) this.#lastVotes.set(id, { ...vote, clockUs: Number.POSITIVE_INFINITY });
  }

  onPolled(member: Member, receivedMs: number): void {
    const { lastPoll, tag } = member.tracker;
    if (lastPoll === undefined) return;
    this.#firstPolledMs = Math.min(this.#firstPolledMs, receivedMs);
    const { id } = member.node;
    const stored = lastPoll.record ?? this.#likelySuccessor(id);
    this.#updateView(() => this.view.read([{ id, tag, record: stored }], this.#mayLeave()));
    this.recovery.polled(member, receivedMs);
    if (this.ports.settings.group !== undefined) this.#onGroupPolled(member, lastPoll, receivedMs);
    const { record } = this.view;
    if (record === undefined) return;
    // A quarantine starts to count once a quorum of nodes is known to store the record.
    this.recovery.held(member, record, receivedMs);
    if (lastPoll.otherDatabase === undefined || this.#warned) return;
    this.#warned = true;
    this.ports.events.event({ kind: 'database_shared', node: member.node.id, database: lastPoll.otherDatabase });
  }

  /** Remembers the group's greatest TTL. Takes the group over, with a full pause, if its other servers have stopped. */
  #onGroupPolled(member: Member, { greatestTtlMs, record, seenByOthers }: PollResult, receivedMs: number): void {
    const isIntact = this.view.holds(member.node.id, member.tracker.stamp);
    this.#greatestTtlMs = isIntact ? greatestTtlMs : Math.max(this.#greatestTtlMs, greatestTtlMs);
    // Another primary has had a later bootstrap. A tag that 0.9.0 stored can have outlasted it, if the Sentinels forgot
    // it.
    const isSuperseded = record !== undefined && record.foundedUs < (this.view.record?.foundedUs ?? 0);
    if (isSuperseded && !this.view.isForeign) member.distrust();
    const isAbandoned = this.view.isForeign && !seenByOthers.includes(SETTINGS_MATCH);
    this.#abandonedSinceMs = isAbandoned ? (this.#abandonedSinceMs ?? receivedMs) : undefined;
    if (receivedMs >= (this.#abandonedSinceMs ?? receivedMs) + ABANDONED_MS) member.distrust();
  }

  /**
   * Returns a possible successor that the node has shown, if it was founded after the node last voted here. A restart
   * of the node must not erase that evidence, or this server would grant on the replaced machines again.
   */
  #likelySuccessor(id: NodeId): ClusterRecord | undefined {
    const record = this.view.stored.possibleSuccessor(id);
    const votedUs = this.#lastVotes.get(id)?.clockUs ?? Number.POSITIVE_INFINITY;
    return record !== undefined && record.foundedUs > votedUs ? record : undefined;
  }

  /** Whether this server's leases have expired, so that it may follow a cluster that does not know them. */
  #mayLeave(): boolean {
    const { clock, settings } = this.ports;
    const fromMs = clock.nowMs() - quarantineMs(settings, 0);
    return [...this.#lastVotes.values()].filter(({ sentMs }) => sentMs > fromMs).length < this.voterSet.quorum;
  }

  /** Runs an update of the view, and acts on what has changed. */
  #updateView(update: () => void): void {
    const { clock, events, members, settings } = this.ports;
    const [before, conflict] = [this.view.record, this.view.conflict()];
    if (this.view.hasKeysOf(before)) this.#leasesUntilMs = clock.nowMs() + quarantineMs(settings, 0);
    update();
    const { record } = this.view;
    if (record?.foundedUs !== before?.foundedUs) this.recovery.forgetQuarantines();
    if (record !== undefined && record !== before) {
      const voting = memberEntries(record).flatMap(([id, { tag }]) => (tag === undefined ? [] : [id]));
      events.event({ kind: 'members_changed', generation: record.generation, members: voting });
      this.ports.onRecordChanged();
    }
    this.#reportConflict(conflict);
    for (const member of members) if (member.tracker.requestTtlReport(this.#maxTtlFor(member))) member.sendNext();
  }

  #reportConflict(before: string | undefined): void {
    const message = this.view.conflict();
    if (message === undefined || message === before) return;
    this.ports.events.event({ kind: 'configuration_conflict', message });
  }

  /** Returns the status of a node that is waiting for the cluster to bootstrap. */
  #bootstrapStatus({ clockJumpMs, node, tracker }: Member): VotingStatus {
    const leftMs = this.recovery.bootstrapLeftMs();
    const problem = this.recovery.bootstrapProblem();
    if (problem !== undefined) return { votes: false, why: `waits: ${problem}`, leftMs: undefined };
    if (leftMs === undefined) return without('is being checked');
    const { settings } = this.ports;
    const ttlMs = this.recovery.rememberedTtlMs();
    const isLonger = quarantineMs(settings, ttlMs) > quarantineMs(settings, Math.ceil(settings.maxTtlMs));
    const cause = isLonger ? ` (a server has or had --max-ttl ${ttlMs / 1_000}s)` : '';
    const jump = clockJumpMs === undefined ? undefined : clockJumpText(clockJumpMs);
    if (settings.group === undefined) {
      if (jump !== undefined) return quarantined(leftMs, `${cause} because its ${jump}`);
      const wasEmptied = this.view.record !== undefined && tracker.lastPoll?.record === undefined;
      return quarantined(leftMs, wasEmptied ? `${cause} because it has lost its data` : cause);
    }
    const before = this.view.memberEntry(node.id)?.tag;
    const isFailover = before !== undefined && tracker.tag !== undefined && termOf(before) !== termOf(tracker.tag);
    const loss = jump === undefined ? 'may have lost data' : `may have lost leases, because its ${jump}`;
    const otherCause = before === undefined && jump === undefined ? 'is new or has had a failover' : loss;
    const pause = `nothing is granted for another ${Math.ceil(leftMs / 1_000)} s${cause}`;
    return { votes: false, why: `${isFailover ? 'has had a failover' : otherCause}: ${pause}`, leftMs, isFailover };
  }
}

function quarantined(leftMs: number, cause = ''): VotingStatus {
  return { votes: false, why: `is quarantined for another ${Math.ceil(leftMs / 1_000)} s${cause}`, leftMs };
}

function without(why: string): VotingStatus {
  return { votes: false, why, leftMs: undefined };
}
