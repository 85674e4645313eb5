import type { CoreContext } from '../core-context.js';
import type { LeaseRequest } from '../model/lease-request.js';
import type { LeaseId } from '../names.js';
import { CycleSearch, type Link } from './cycle-search.js';
import { localHolds, localWaits } from './local-report.js';
import { type ReceivedReport, ReportChannel } from './report-channel.js';
import { RoundPacer } from './round-pacer.js';
import type { Edges, WaitGraph } from './wait-graph.js';
import type { GraphPart, ReportedHold, ReportedWait, WaitReport } from './wait-report.js';

type Entry = ReportedWait | ReportedHold;

/** A cycle, and the local request at which it starts. */
interface Found {
  readonly request: LeaseId;
  readonly cycle: readonly Link[];
}

/** Returns the graph in which every waiting reader waits for all holders of its resources. */
function behindWriters({ holds, waits }: GraphPart): GraphPart {
  return {
    holds,
    waits: waits.map((wait) => ({ ...wait, blockedByAny: [...wait.blockedByAny, ...wait.blockedByWriter] })),
  };
}

/** Supplies the local waiters to the detector and receives its results. */
export interface DetectorHost {
  /** Returns the local nested requests that have waited long enough to be checked, oldest first. */
  waiting(): readonly LeaseRequest[];
  /** Reports a confirmed cycle that starts at `request`. A declared cycle is reported only for its youngest request. */
  onCycle(request: LeaseId, cycle: readonly Link[]): void;
  /** Reports a waiting reader that the current readers of its resource depend on. */
  exempt(reader: LeaseId): void;
}

/**
 * Finds deadlocks that span servers. On any server's request, each broadcasts its part of the wait-for graph. The parts
 * are taken at different times, so a cycle may be a phantom. It is confirmed only if it also appears in reports made
 * after it was first seen. An ended request or lease never returns, so all its edges then existed at the same moment
 * (Ho and Ramamoorthy's two-phase algorithm).
 */
export class DistributedDetector {
  readonly #channel: ReportChannel;
  readonly #pacer: RoundPacer;
  /** Whether this server wants the other servers' reports, and whether another server wants this one's. */
  #asks = false;
  #isAsked = false;
  /** What this server's last report contained. */
  #sentHolds: ReadonlySet<string> = new Set();
  #sentWaits = 0;
  /** When each request and lease in the last round's cycles was first seen in a cycle. */
  #seenSinceMs: ReadonlyMap<string, number> = new Map();

  constructor(
    private readonly ctx: Pick<CoreContext, 'nowMs' | 'peers' | 'resources' | 'settings' | 'timers'>,
    private readonly graph: WaitGraph,
    private readonly edges: Edges,
    private readonly host: DetectorHost,
  ) {
    this.#pacer = new RoundPacer(ctx, edges, () => this.#round());
    const keptMs = (): number => 2 * this.#pacer.freshMs;
    this.#channel = new ReportChannel(ctx, edges, keptMs, ({ asks }) => {
      this.#isAsked ||= asks;
      this.#pacer.schedule();
    });
  }

  /** Asks all servers for their reports. Concurrent calls share one round. */
  check(): void {
    if (!this.ctx.peers.isShared) return;
    this.#asks = true;
    this.#pacer.schedule();
  }

  #round(): void {
    const nowMs = this.ctx.nowMs();
    const others = this.#channel.reports;
    const waits = localWaits(this.host.waiting(), this.graph, this.edges);
    const holds = localHolds([...waits, ...others.flatMap((report) => report.waits)], this.graph, this.ctx.resources);
    const cycles = waits.length === 0 ? [] : this.#findCycles(waits, new CycleSearch([{ waits, holds }, ...others]));
    const confirmed = this.#confirmed(cycles, others, nowMs);
    const asks = this.#asks || confirmed.length < cycles.length;
    // `after` tells each server which of its reports had arrived before this report was made.
    const after = new Map(others.map(({ server, madeAtMs }) => [server, madeAtMs]));
    const sentBytes = this.#report({ waits, holds, asks, after }, nowMs);
    const bytes = others.reduce((sum, report) => sum + report.bytes, sentBytes);
    this.#pacer.charge(nowMs, bytes);
    // Retry unconfirmed cycles, because messages can be lost.
    if (confirmed.length < cycles.length) this.#pacer.schedule();
    this.#notify(confirmed);
    if (this.edges === 'declared') this.#exemptReaders({ waits, holds }, others);
  }

  /**
   * A reader behind a remote writer effectively waits for all current readers. If that closes a cycle, the reader may
   * pass the writer. This fails no request, so the cycle needs no confirmation.
   */
  #exemptReaders(own: GraphPart, others: readonly GraphPart[]): void {
    // Only a reader has resources on which nobody but a writer blocks it.
    const isReader = ({ blockedByWriter }: ReportedWait): boolean => blockedByWriter.length > 0;
    if (!own.waits.some(isReader)) return;
    const widened = behindWriters(own);
    const search = new CycleSearch([widened, ...others.map(behindWriters)]);
    for (const wait of widened.waits.filter(isReader)) {
      if (search.findCycle(wait, () => true) !== undefined) this.host.exempt(wait.id);
    }
  }

  #notify(confirmed: readonly Found[]): void {
    const victims = new Set<LeaseId>();
    for (const { request, cycle } of confirmed) {
      // An earlier victim has broken this cycle, but the request may be in another one.
      if (cycle.some(({ wait }) => victims.has(wait.id))) this.#pacer.schedule();
      else {
        if (this.edges === 'declared') victims.add(request);
        this.host.onCycle(request, cycle);
      }
    }
  }

  /**
   * Searches from the youngest waits, because they closed the cycles. Returns the oldest first, because failing those
   * may break other cycles too.
   */
  #findCycles(waits: readonly ReportedWait[], search: CycleSearch): readonly Found[] {
    const found: Found[] = [];
    for (const wait of [...waits].reverse()) {
      // Ids start with their creation time, so all servers agree on the youngest request.
      const cycle = search.findCycle(wait, (other) => this.edges === 'inferred' || other.id < wait.id);
      if (cycle !== undefined) found.push({ request: wait.id, cycle });
    }
    return found.reverse();
  }

  /** Returns the cycles whose remote parts were all reported recently, and after the cycle was first seen. */
  #confirmed(cycles: readonly Found[], others: readonly ReceivedReport[], nowMs: number): readonly Found[] {
    const before = this.#seenSinceMs;
    const seenSinceMs = new Map<string, number>();
    this.#seenSinceMs = seenSinceMs;
    const note = (member: string): number => {
      const sinceMs = before.get(member) ?? nowMs;
      seenSinceMs.set(member, sinceMs);
      return sinceMs;
    };
    if (cycles.length === 0) return cycles;
    /** A local time after which each remote entry was reported. Local entries are current. */
    const reportedAfterMs = new Map<Entry, number>();
    for (const { after, holds, waits } of others) {
      const receivedMs = after.get(this.ctx.settings.serverId) ?? Number.NEGATIVE_INFINITY;
      for (const entry of [...waits, ...holds]) reportedAfterMs.set(entry, receivedMs);
    }
    return cycles.filter(({ cycle }) => {
      let seenMs = nowMs - this.#pacer.freshMs;
      // A request and its lease share an id but exist at different times, so they get separate keys.
      for (const { wait, hold } of cycle) seenMs = Math.max(seenMs, note(`request ${wait.id}`), note(hold.id));
      const isConfirmed = (entry: Entry): boolean => (reportedAfterMs.get(entry) ?? nowMs) >= seenMs;
      return cycle.every(({ wait, hold }) => isConfirmed(wait) && isConfirmed(hold));
    });
  }

  /** Sends the report if another server needs it. Returns the number of bytes sent. */
  #report(report: WaitReport, nowMs: number): number {
    const holds = report.holds.map(({ id, resource }) => `${id} ${resource}`);
    // An empty report is worth sending only to replace one that was not empty.
    const hasAnswer = report.waits.length + holds.length + this.#sentWaits + this.#sentHolds.size > 0;
    // A new hold is sent unasked, because only other servers' reports may reveal that it links two waits.
    const isNeeded = report.asks || (this.#isAsked && hasAnswer) || holds.some((hold) => !this.#sentHolds.has(hold));
    this.#asks = false;
    this.#isAsked = false;
    if (!isNeeded) return 0;
    this.#sentHolds = new Set(holds);
    this.#sentWaits = report.waits.length;
    return this.#channel.send(report, nowMs);
  }
}
