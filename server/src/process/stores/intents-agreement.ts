import { flagOf } from '../../config/options.js';
import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { PeerChannel } from '../../core/peers/peer-channel.js';
import { type DatabaseIds, INTENTS_DATABASE } from '../../core/peers/topics.js';
import type { Clock, Timer } from '../../core/ports/index.js';
import type { IntentStore } from '../../idempotency/intent-store.js';
import type { Logger } from '../../telemetry/logger.js';
import type { Reading } from '../../telemetry/metric-table.js';

const ANNOUNCE_EVERY_MS = 10_000;
/** A difference that has not been seen for this long is forgotten, because the other server has probably stopped. */
const FORGET_AFTER_MS = 35_000;

export interface IntentsAgreementOptions {
  readonly intents: Pick<IntentStore, 'place'>;
  readonly clock: Pick<Clock, 'after' | 'nowMs'>;
  readonly logger: Pick<Logger, 'log'>;
  /** The check at the server's start, which uses the same channel. */
  readonly admission?: { start(peers: PeerChannel): void };
}

/** Returns the most exact kind of id that both databases reveal. */
export function comparedId(own: DatabaseIds, other: DatabaseIds): keyof DatabaseIds | undefined {
  return (['instance', 'place'] as const).find((kind) => own[kind] && other[kind]);
}

/** Both servers' ids, and when that pair was first and last seen. */
interface Difference {
  readonly ids: string;
  readonly sinceMs: number;
  readonly seenAtMs: number;
  readonly isConfirmed: boolean;
}

/**
 * Reports servers that share Redis nodes for leases but keep their idempotency records (intents) in different
 * databases. An operation that must happen once could then run once per database. The nodes do not record which
 * database is in use, so every server periodically announces the ids of its own.
 *
 * After a restart or a failover, one server reads the new id before the other. So a difference counts only when both
 * have read their ids again and got the same two. One database never returns to an earlier id.
 */
export class IntentsAgreement {
  readonly #differences = new Map<string, Difference>();
  /** Missing while the database is unavailable. */
  #own: { readonly ids: DatabaseIds; readonly askedAtMs: number } | undefined;
  #timer: Timer | undefined;
  #stopped = false;

  constructor(private readonly options: IntentsAgreementOptions) {}

  start(peers: PeerChannel): void {
    this.options.admission?.start(peers);
    peers.on(INTENTS_DATABASE, (ids, server) => this.#compare(server, ids));
    void this.#announce(peers);
  }

  readings(): readonly Reading[] {
    return [{ metric: 'holdfast_intents_apart', labels: {}, value: this.#isApart() ? 1 : 0 }];
  }

  symptoms(): readonly Symptom[] {
    const [subject, ids] = [flagOf('intentsUrl'), this.#own?.ids];
    const remedy = 'see HoldfastRecordsApart in docs/operations/runbook.md';
    if (this.#isApart()) {
      const own = ids?.instance === undefined ? '' : `; here it is ${ids.instance}`;
      const finding = `record databases differ between servers, so work may run twice${own}`;
      return [{ severity: 'error', subject, finding, remedy }];
    }
    if (ids === undefined || ids.instance !== undefined) return [];
    const finding = "the primary's start time is unavailable, so another server's different database may go unnoticed";
    return [{ severity: 'note', subject, finding, remedy }];
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #isApart(): boolean {
    return [...this.#differences.values()].some(({ isConfirmed }) => isConfirmed);
  }

  #compare(server: string, other: DatabaseIds): void {
    const own = this.#own;
    const kind = own && comparedId(own.ids, other);
    if (own === undefined || kind === undefined) return;
    if (own.ids[kind] === other[kind]) return void this.#differences.delete(server);
    const [known, nowMs] = [this.#differences.get(server), this.options.clock.nowMs()];
    const ids = `${own.ids[kind]} ${other[kind]}`;
    const sinceMs = known?.ids === ids ? known.sinceMs : nowMs;
    // Each Redis node delivers a copy of an announcement, so only one that comes much later is a new reading.
    const isLasting = own.askedAtMs > sinceMs && nowMs - sinceMs > ANNOUNCE_EVERY_MS / 2;
    if (isLasting && !known?.isConfirmed) this.options.logger.log('intents_apart', { server });
    this.#differences.set(server, { ids, sinceMs, seenAtMs: nowMs, isConfirmed: known?.isConfirmed || isLasting });
  }

  async #announce(peers: PeerChannel): Promise<void> {
    const { clock, intents } = this.options;
    const askedAtMs = clock.nowMs();
    const ids = await intents.place?.().catch(() => undefined);
    if (this.#stopped) return;
    this.#own = ids && { ids, askedAtMs };
    if (ids !== undefined) peers.send(INTENTS_DATABASE, ids);
    for (const [server, { seenAtMs }] of this.#differences) {
      if (askedAtMs - seenAtMs > FORGET_AFTER_MS) this.#differences.delete(server);
    }
    this.#timer = clock.after(ANNOUNCE_EVERY_MS, () => void this.#announce(peers));
  }
}
