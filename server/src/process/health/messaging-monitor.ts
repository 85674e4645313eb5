import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { Clock, LeaseStore, Timer } from '../../core/ports/index.js';
import type { Logger } from '../../telemetry/logger.js';
import type { Reading } from '../../telemetry/metric-table.js';

const POLL_MS = 1_000;
/** A fault must last for this many polls, which leaves the store time to connect or reconnect. */
const PATIENCE_POLLS = 3;

/**
 * Servers that share a store send each other messages through it. This class reports in the log, the metrics and
 * `holdfast doctor` when those messages stop arriving here. The store detects the fault and recovers by itself.
 */
export class MessagingMonitor {
  #failedPolls = 0;
  /** The reported fault. */
  #fault: string | undefined;
  #timer: Timer | undefined;

  constructor(
    private readonly store: Pick<LeaseStore, 'messagingFault' | 'nodes' | 'broadcast'>,
    private readonly clock: Pick<Clock, 'after'>,
    private readonly logger: Pick<Logger, 'log'>,
  ) {
    if (store.broadcast !== undefined) this.#poll();
  }

  readings(): readonly Reading[] {
    if (this.#timer === undefined) return [];
    return [{ metric: 'holdfast_peer_messages_available', labels: {}, value: this.#fault === undefined ? 1 : 0 }];
  }

  symptoms(): readonly Symptom[] {
    if (this.#fault === undefined) return [];
    const finding = `messages from other servers do not arrive, so deadlocks across servers go undetected: ${this.#fault}`;
    const remedy = 'see HoldfastPeerMessagesLost in docs/operations/runbook.md';
    return [{ severity: 'warning', subject: 'store', finding, remedy }];
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #poll(): void {
    this.#timer = this.clock.after(POLL_MS, () => this.#poll());
    const cause = this.store.messagingFault;
    // An outage of the whole store has its own reports.
    const isOutage = this.store.nodes?.blockingReason() !== undefined;
    this.#failedPolls = cause === undefined || isOutage ? 0 : this.#failedPolls + 1;
    if (cause === undefined) {
      if (this.#fault !== undefined) this.logger.log('peer_messages_restored', {});
      this.#fault = undefined;
    } else if (this.#failedPolls > PATIENCE_POLLS) {
      if (this.#fault === undefined) this.logger.log('peer_messages_lost', { cause });
      this.#fault = cause;
    }
  }
}
