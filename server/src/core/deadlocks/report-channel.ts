import type { CoreContext } from '../core-context.js';
import type { Topic } from '../peers/topic.js';
import { Deadline } from '../structures/timer-queue.js';
import type { Edges } from './wait-graph.js';
import { reportTopic, type TimedReport, type WaitReport } from './wait-report.js';

/** The latest report of another server. */
export interface ReceivedReport extends WaitReport {
  readonly server: string;
  /** By that server's clock. */
  readonly madeAtMs: number;
  readonly bytes: number;
}

/**
 * Exchanges wait reports, the snapshots of who waits for which lease that find deadlocks across servers. Sends this
 * server's reports, and keeps the latest one of every other server.
 */
export class ReportChannel {
  readonly #topic: Topic<TimedReport>;
  readonly #latest = new Map<string, { readonly report: ReceivedReport; readonly expiry: Deadline<string> }>();

  constructor(
    private readonly ctx: Pick<CoreContext, 'nowMs' | 'peers' | 'timers'>,
    edges: Edges,
    /** How long a report is kept. */
    private readonly keptMs: () => number,
    private readonly onReport: (report: ReceivedReport) => void,
  ) {
    this.#topic = reportTopic(edges);
    ctx.peers.on(this.#topic, ({ report, madeAtMs, bytes = 0 }, server) => {
      this.#receive({ ...report, server, madeAtMs, bytes });
    });
  }

  get reports(): readonly ReceivedReport[] {
    return [...this.#latest.values()].map(({ report }) => report);
  }

  /** Returns the number of bytes sent. */
  send(report: WaitReport, madeAtMs: number): number {
    return this.ctx.peers.send(this.#topic, { report, madeAtMs });
  }

  #receive(report: ReceivedReport): void {
    const previous = this.#latest.get(report.server);
    if (previous !== undefined && report.madeAtMs <= previous.report.madeAtMs) return;
    const expiry = previous?.expiry ?? new Deadline(report.server, (server) => this.#latest.delete(server));
    this.#latest.set(report.server, { report, expiry });
    this.ctx.timers.set(expiry, this.ctx.nowMs() + this.keptMs());
    this.onReport(report);
  }
}
