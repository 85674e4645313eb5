import type { Clock } from '../../../../core/ports/index.js';
import type { ClusterRecord } from './cluster-record.js';
import type { Member } from './member.js';
import type { RecordChange } from './next-record.js';

interface StepPacerPorts {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly members: readonly Member[];
  readonly waitMs: (longestMs: number) => number;
}

/**
 * Delays the further steps of a reconfiguration once a node has joined. That node lacks each lease until its next
 * extension, and a step that raises the quorum, or takes a working member's vote, would end those leases.
 */
export class StepPacer {
  #wait: { readonly state: string; readonly endMs: number } | undefined;

  constructor(private readonly ports: StepPacerPorts) {}

  /** Returns the step if it may be taken now. */
  pace(record: ClusterRecord, step: RecordChange): RecordChange | undefined {
    const { seats = record.seats } = step;
    const working = this.ports.members.filter(
      ({ node, reachable, tracker: { tag } }) => reachable && tag !== undefined && tag === record.seats[node.id]?.tag,
    );
    const growth = Object.keys(seats).length - Object.keys(record.seats).length;
    // A step that shrinks the cluster has already waited for a quarantine.
    const canEndLeases = growth > 0 || (growth === 0 && working.some(({ node }) => seats[node.id]?.tag === undefined));
    if (record.hasNewMember && canEndLeases && !this.#hasSettled(record, working)) return undefined;
    return Object.keys(seats).some((id) => !record.seats[id]) ? { ...step, hasNewMember: true } : step;
  }

  /** Whether the same members have worked until their masks expired, and then for as long as the longest lease. */
  #hasSettled(record: ClusterRecord, working: readonly Member[]): boolean {
    const { clock, waitMs } = this.ports;
    if (!working.every(({ tracker }) => tracker.lastPoll?.record?.key === record.key)) return false;
    const state = [record.key, ...working.map(({ index }) => index)].join();
    const greatest = (field: 'masksLeftMs' | 'longestLeaseMs'): number =>
      Math.max(0, ...working.map(({ tracker }) => tracker.lastPoll?.[field] ?? 0));
    if (this.#wait?.state !== state)
      this.#wait = { state, endMs: clock.nowMs() + greatest('masksLeftMs') + waitMs(greatest('longestLeaseMs')) };
    return clock.nowMs() >= this.#wait.endMs;
  }
}
