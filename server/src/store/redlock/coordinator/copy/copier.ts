import type { Clock } from '../../../../core/ports/index.js';
import { rememberedTtlMs } from '../members/bootstrap.js';
import { type ClusterRecord, membershipStamp, type NodeTag, type QuarantinedEntry } from '../members/cluster-record.js';
import type { Member } from '../members/member.js';
import type { MembershipEvents } from '../members/membership-events.js';
import { type RedlockSettings, sharesKeys } from '../settings.js';
import { CopyFailure, type CopyPlan, NodeCopy } from './node-copy.js';

/** The delay doubles with each failure, because an attempt can scan every node. */
const FIRST_RETRY_MS = 250;
const MAX_RETRY_MS = 30_000;
const COPYING = 'the locks are being copied to it';

export interface CopierPorts {
  readonly settings: RedlockSettings;
  readonly clock: Pick<Clock, 'nowMs' | 'after'>;
  readonly events: MembershipEvents;
  readonly members: readonly Member[];
  /** A random id of this server. */
  readonly server: string;
}

/** The attempts to copy to one tag under one record. They count for no other. */
interface Progress {
  readonly recordKey: string;
  readonly tag: NodeTag;
  isComplete: boolean;
  failures: number;
  notBeforeMs: number;
  status?: string;
}

/**
 * Decides whether a quarantined Redis node can get a copy of the locks, which ends its quarantine early. Runs one copy
 * at a time. In any doubt there is none, and the node waits for its timer.
 */
export class Copier {
  readonly #progress = new Map<Member, Progress>();
  #isBusy = false;
  #attempts = 0;

  constructor(private readonly ports: CopierPorts) {}

  /** Starts a copy if one is due. Returns true once the successor of `record` may give the vote to `tag`. */
  advance(record: ClusterRecord, member: Member, entry: QuarantinedEntry, tag: NodeTag): boolean {
    const fresh = { recordKey: record.key, tag, isComplete: false, failures: 0, notBeforeMs: Number.NEGATIVE_INFINITY };
    const progress = this.#progressOf(record, member) ?? fresh;
    this.#progress.set(member, progress);
    if (progress.isComplete) return true;
    if (this.#isBusy || this.ports.clock.nowMs() < progress.notBeforeMs) return false;
    const plan = this.#plan(record, member, entry, tag);
    if (typeof plan === 'string') this.#reportProblem(member, progress, plan);
    else if (plan !== undefined) void this.#run(plan, progress);
    return false;
  }

  /** Says that a copy to the member runs, or why there is none. */
  statusOf(record: ClusterRecord, member: Member): string | undefined {
    return this.#progressOf(record, member)?.status;
  }

  #progressOf(record: ClusterRecord, member: Member): Progress | undefined {
    const progress = this.#progress.get(member);
    return progress?.recordKey === record.key && progress.tag === member.tracker.tag ? progress : undefined;
  }

  /** Returns a plan, or why there can be no copy, or `undefined` while the nodes are still being read. */
  #plan(record: ClusterRecord, target: Member, entry: QuarantinedEntry, tag: NodeTag): CopyPlan | string | undefined {
    const { members, server, settings } = this.ports;
    if (sharesKeys(settings)) return 'the lock keys are shared with other libraries';
    if (record.closedSince !== undefined) return 'the key template is changing';
    // The empty node that was added together with the target knows no earlier lease, but most of the old nodes do.
    const empty = entry.since === record.generation ? entry.addedWith : undefined;
    const needed = empty === undefined ? record.quorum : record.quorum - 1;
    const voters = members.flatMap((member) => {
      const voting = record.seats[member.node.id]?.tag;
      const works = voting !== undefined && voting === member.tracker.tag && member.reachable;
      return works && member.node.id !== empty ? { member, stamp: membershipStamp(record.key, voting) } : [];
    });
    if (voters.length < needed) return `fewer than ${needed} nodes with the locks answer`;
    // Only a poll under this record shows every server and lease that the target's old data may have voted for.
    const sources = voters.filter(({ member }) => member.canVoteNow && member.tracker.isRecordRead).slice(0, needed);
    if (sources.length < needed || !target.tracker.isRecordRead) return undefined;
    const polled = sources.map(({ member }) => member);
    // A bootstrap must outlast the copied leases. A greater TTL that no lease has any more need not be passed on.
    const longestMs = Math.max(...polled.map(({ tracker }) => tracker.lastPoll?.longestLeaseMs ?? 0));
    const maxTtlMs = Math.min(rememberedTtlMs(polled), longestMs);
    const quarantine = `${record.foundedUs} ${entry.since} ${target.node.id}`;
    return {
      sources,
      target: { member: target, stamp: membershipStamp('', tag) },
      begin: { step: 'begin', copier: `${server} ${this.#attempts}`, quarantine, maxTtlMs },
    };
  }

  async #run(plan: CopyPlan, progress: Progress): Promise<void> {
    const { clock, events, settings } = this.ports;
    const { member } = plan.target;
    const [node, startedMs] = [member.node.id, clock.nowMs()];
    this.#isBusy = true;
    this.#attempts += 1;
    progress.status ??= COPYING;
    try {
      await new NodeCopy(settings, clock, plan).run(() => {
        progress.status = COPYING;
        events.event({ kind: 'node_copy_started', node });
      });
      progress.isComplete = true;
      events.event({ kind: 'node_copied', node, durationMs: clock.nowMs() - startedMs });
    } catch (error) {
      if (!(error instanceof CopyFailure)) throw error;
      progress.notBeforeMs = clock.nowMs() + Math.min(MAX_RETRY_MS, FIRST_RETRY_MS * 2 ** progress.failures);
      // A node with a new stamp shows that the quarantine has ended, or that it needs another copy.
      const hasMovedOn = [plan.target, ...plan.sources].some((each) => !each.member.tracker.isRecordRead);
      if (error.isTurnTaken || hasMovedOn) return;
      progress.failures += 1;
      this.#reportProblem(member, progress, error.message);
    } finally {
      this.#isBusy = false;
    }
  }

  #reportProblem({ node }: Member, progress: Progress, cause: string): void {
    const status = `no copy of the locks: ${cause}`;
    if (status !== progress.status) this.ports.events.event({ kind: 'node_not_copied', node: node.id, cause });
    progress.status = status;
  }
}
