import type { Clock, Random } from '../../../../core/ports/index.js';
import type { ControlCommand, PollResult } from '../nodes/control-command.js';
import { nodeQuarantineMs, overlapMs, type RedlockSettings } from '../settings.js';
import type { VoterSet } from '../voters.js';
import { SETTINGS_MATCH } from './bootstrap.js';
import { type ClusterRecord, memberEntries, recordKeyOf, tagsOf, termOf } from './cluster-record.js';
import { ClusterView } from './cluster-view.js';
import type { Member, VotingStatus } from './member.js';
import { MemberRecovery } from './member-recovery.js';
import type { MembershipEvents } from './membership-events.js';
import type { PollReport } from './tag-tracker.js';

export interface RecordSyncPorts {
  readonly settings: RedlockSettings;
  readonly clock: Pick<Clock, 'nowMs'>;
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

  constructor(private readonly ports: RecordSyncPorts) {
    const { members, settings, random } = ports;
    this.view = new ClusterView(
      settings,
      members.map(({ node }) => node.id),
    );
    this.#server = [...random.bytes(SERVER_BYTES)].map((byte) => byte.toString(16).padStart(2, '0')).join('');
    this.recovery = new MemberRecovery({
      ...ports,
      view: this.view,
      medianUs: () => this.medianUs(),
      learn: (record) => this.#learn(record),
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
    if (lastPoll?.keyTemplate !== settings.keyTemplate) return undefined;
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
    const sees = this.pollReport().sees.join(' ');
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
    if (this.view.holds(id, member.tracker.stamp)) return VOTES;
    const { record } = this.view;
    const { tag } = member.tracker;
    if (tag === undefined) return without('is being checked');
    if (this.view.isForeign) return without('belongs to servers with another --redis-sentinels');
    if (record === undefined) return this.#bootstrapStatus(member);
    const entry = record.seats[id];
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
    return leftMs === undefined ? without('may have lost its data') : quarantined(leftMs);
  }

  /** What a poll leaves on a node for other servers to read: which members this server reaches, and its longest TTL. */
  pollReport(): PollReport {
    const { members, settings } = this.ports;
    const sees = members.filter((member) => {
      const entry = this.view.memberEntry(member.node.id);
      return member.reachable && entry?.tag !== undefined && entry.tag === member.tracker.tag;
    });
    // The pseudo node id `SETTINGS_MATCH` tells other servers that this server has the cluster's settings.
    const follows = this.view.record !== undefined && this.view.conflict() === undefined ? [SETTINGS_MATCH] : [];
    const ids = sees.map(({ node }) => node.id);
    // Only a new tag gets the remembered value, so that the group can forget the TTL of a server that is gone.
    const maxTtlMs = Math.max(settings.maxTtlMs, ids.length === 0 ? this.#greatestTtlMs : 0);
    const keyTemplate = this.view.conflict() === undefined ? settings.keyTemplate : undefined;
    const group = settings.group && { sentinels: settings.group.sentinels, keyTemplate };
    return { maxTtlMs, server: this.#server, sees: [...ids, ...follows], ...group };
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

  onPolled(member: Member, receivedMs: number): void {
    const { lastPoll } = member.tracker;
    if (lastPoll === undefined) return;
    const before = this.view.conflict();
    const stored = this.view.screen(lastPoll.record);
    this.#reportConflict(before);
    if (stored !== undefined) this.#learn(stored);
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
    // Another primary has had a later bootstrap. A server of 0.9.0 can keep this one's tag after the Sentinels forgot that.
    const isSuperseded = record !== undefined && record.foundedUs < (this.view.record?.foundedUs ?? 0);
    if (isSuperseded && !this.view.isForeign) member.distrust();
    const isAbandoned = this.view.isForeign && !seenByOthers.includes(SETTINGS_MATCH);
    this.#abandonedSinceMs = isAbandoned ? (this.#abandonedSinceMs ?? receivedMs) : undefined;
    if (receivedMs >= (this.#abandonedSinceMs ?? receivedMs) + ABANDONED_MS) member.distrust();
  }

  #learn(record: ClusterRecord): void {
    const before = this.view.conflict();
    if (!this.view.learn(record)) return;
    const { events } = this.ports;
    const members = memberEntries(record).flatMap(([id, { tag }]) => (tag === undefined ? [] : [id]));
    events.event({ kind: 'members_changed', generation: record.generation, members });
    this.#reportConflict(before);
    this.ports.onRecordChanged();
  }

  #reportConflict(before: string | undefined): void {
    const message = this.view.conflict();
    if (message === undefined || message === before) return;
    this.ports.events.event({ kind: 'configuration_conflict', message });
  }

  /** Returns the status of a node that is waiting for the cluster to bootstrap. */
  #bootstrapStatus({ node, tracker }: Member): VotingStatus {
    const leftMs = this.recovery.bootstrapLeftMs();
    const problem = this.recovery.bootstrapProblem();
    if (problem !== undefined) return { votes: false, why: `waits: ${problem}`, leftMs: undefined };
    if (leftMs === undefined) return without('is being checked');
    if (this.ports.settings.group === undefined) return quarantined(leftMs);
    const before = this.view.memberEntry(node.id)?.tag;
    const isFailover = before !== undefined && tracker.tag !== undefined && termOf(before) !== termOf(tracker.tag);
    const otherCause = before === undefined ? 'is new or has had a failover' : 'may have lost data';
    const pause = `nothing is granted for another ${Math.ceil(leftMs / 1_000)} s`;
    return { votes: false, why: `${isFailover ? 'has had a failover' : otherCause}: ${pause}`, leftMs, isFailover };
  }
}

function quarantined(leftMs: number): VotingStatus {
  return { votes: false, why: `is quarantined for another ${Math.ceil(leftMs / 1_000)} s`, leftMs };
}

function without(why: string): VotingStatus {
  return { votes: false, why, leftMs: undefined };
}
