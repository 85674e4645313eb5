import type { CoreContext } from '../core-context.js';
import { parsedMessage } from '../server-messages.js';
import { MAX_MESSAGE_BYTES } from '../store-port.js';
import { Deadline } from '../structures/timer-queue.js';
import { readReport, reportText, type WaitReport } from './wait-report.js';

/** Leaves room for the header. */
const PART_BYTES = MAX_MESSAGE_BYTES - 200;
const AFTER_HEADER = '\t';

type Header = readonly [server: string, madeAtMs: number, part: number, parts: number];

/** The latest whole report of another server. */
export interface HeardReport extends WaitReport {
  readonly server: string;
  /** By that server's clock. */
  readonly madeAtMs: number;
  readonly bytes: number;
}

interface Sender {
  /** Of the report that is arriving, or has. */
  madeAtMs: number;
  readonly parts: Map<number, string>;
  whole?: HeardReport;
  readonly expiry: Deadline<string>;
}

/** Carries reports between servers, in parts that fit a message. Parts may be lost, late, or come once by each Redis node. */
export class ReportChannel {
  readonly #senders = new Map<string, Sender>();

  constructor(
    private readonly ctx: Pick<CoreContext, 'nowMs' | 'ports' | 'settings' | 'timers'>,
    /** Tells these messages from all others. */
    private readonly prefix: string,
    /** A server that says nothing for so long is forgotten. */
    private readonly keptMs: () => number,
    private readonly onReport: (report: HeardReport) => void,
  ) {}

  get reports(): readonly HeardReport[] {
    return [...this.#senders.values()].flatMap(({ whole }) => whole ?? []);
  }

  /** Returns how many bytes that took. */
  send(report: WaitReport, madeAtMs: number): number {
    const text = reportText(report);
    const length = Math.ceil(text.length / PART_BYTES);
    const messages = Array.from({ length }, (_, part) => {
      const header: Header = [this.ctx.settings.serverId, madeAtMs, part, length];
      const body = text.slice(part * PART_BYTES, (part + 1) * PART_BYTES);
      return `${this.prefix}${JSON.stringify(header)}${AFTER_HEADER}${body}`;
    });
    this.ctx.ports.store.tell?.(messages);
    return text.length;
  }

  /** Takes what another server has said; false where it is about something else. */
  told(text: string): boolean {
    if (!text.startsWith(this.prefix)) return false;
    const end = text.indexOf(AFTER_HEADER);
    const header = parsedMessage(text.slice(this.prefix.length, end));
    if (isHeader(header) && header[0] !== this.ctx.settings.serverId) this.#receive(header, text.slice(end + 1));
    return true;
  }

  #receive([server, madeAtMs, part, length]: Header, body: string): void {
    const sender = this.#senderOf(server, madeAtMs);
    if (madeAtMs < sender.madeAtMs || madeAtMs === sender.whole?.madeAtMs) return;
    if (madeAtMs > sender.madeAtMs) sender.parts.clear();
    sender.madeAtMs = madeAtMs;
    this.ctx.timers.set(sender.expiry, this.ctx.nowMs() + this.keptMs());
    if (sender.parts.set(part, body).size !== length) return;
    const text = Array.from({ length }, (_, index) => sender.parts.get(index)).join('');
    sender.parts.clear();
    const report = readReport(text);
    if (report === undefined) return;
    sender.whole = { ...report, server, madeAtMs, bytes: text.length };
    this.onReport(sender.whole);
  }

  #senderOf(server: string, madeAtMs: number): Sender {
    const sender = this.#senders.get(server) ?? {
      madeAtMs,
      parts: new Map(),
      expiry: new Deadline(server, () => this.#senders.delete(server)),
    };
    this.#senders.set(server, sender);
    return sender;
  }
}

function isHeader(value: unknown): value is Header {
  return Array.isArray(value) && typeof value[0] === 'string' && [1, 2, 3].every((at) => Number.isFinite(value[at]));
}
