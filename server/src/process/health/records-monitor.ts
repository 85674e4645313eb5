import type { OutageHistory } from '../../core/diagnostics/outage-history.js';
import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { Clock, Timer } from '../../core/ports/index.js';
import type { Logger } from '../../telemetry/logger.js';
import type { Reading } from '../../telemetry/metric-table.js';
import { onlyOpenConnections } from './store-symptoms.js';

const UNUSABLE = 'the database cannot be used, so calls with an idempotency key fail: ';
const INTERVAL_MS = 2_000;
/** Probes must keep failing for this long. A migration or a lost connection fails a single one. */
const PATIENCE_MS = 3_000;

export interface RecordsMonitorPorts {
  /** The flag that names the database. */
  readonly flag: string;
  /** Makes a test write, and rejects if that fails or times out. */
  readonly probe: () => Promise<void>;
  /** Whether the leases are in the same database, and its failure is already reported for them. */
  readonly isStoreOutage: () => boolean;
  readonly history: OutageHistory;
  readonly clock: Pick<Clock, 'after' | 'nowMs'>;
  readonly logger: Pick<Logger, 'log'>;
}

/**
 * Reports a database of idempotency records that is unreachable, stalled or refuses writes. Locks do not need the
 * records, so the server stays ready.
 */
export class RecordsMonitor {
  #failingSinceMs: number | undefined;
  #fault: string | undefined;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(private readonly ports: RecordsMonitorPorts) {
    void this.#probe();
  }

  readings(): readonly Reading[] {
    const isAvailable = this.#fault === undefined && !this.ports.isStoreOutage();
    return [{ metric: 'holdfast_intents_available', labels: {}, value: isAvailable ? 1 : 0 }];
  }

  /** Returns the fault, unless an examination over a new connection has found one too. */
  symptoms(examined: readonly Symptom[]): readonly Symptom[] {
    const { flag, isStoreOutage } = this.ports;
    const isReported = examined.some(({ severity, subject }) => subject === flag && severity === 'error');
    return this.#fault === undefined || isReported || isStoreOutage() ? [] : [recordsSymptom(flag, this.#fault)];
  }

  /** Corrects the finding of an examination that could not log in, if the open connections still work. */
  async verify(examined: readonly Symptom[]): Promise<readonly Symptom[]> {
    const refusal = examined.find(({ failedTo, subject }) => subject === this.ports.flag && failedTo === 'connect');
    if (refusal === undefined || this.#failingSinceMs !== undefined) return examined;
    const corrected = onlyOpenConnections({ ...refusal, finding: refusal.finding.replace(UNUSABLE, '') });
    return await this.ports.probe().then(
      () => examined.with(examined.indexOf(refusal), corrected),
      () => examined,
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  async #probe(): Promise<void> {
    const sentAtMs = this.ports.clock.nowMs();
    await this.ports.probe().then(
      () => this.#recordSuccess(),
      ({ message }: Error) => this.#recordFailure(message, sentAtMs),
    );
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isStopped) return;
    this.#timer = this.ports.clock.after(INTERVAL_MS, () => {
      if (!this.ports.isStoreOutage()) return void this.#probe();
      this.#failingSinceMs = undefined;
      this.#schedule();
    });
  }

  #recordSuccess(): void {
    if (this.#fault !== undefined) this.ports.logger.log('intents_up', {});
    this.#fault = undefined;
    this.#failingSinceMs = undefined;
    this.ports.history.recordSuccess();
  }

  #recordFailure(cause: string, sentAtMs: number): void {
    const { clock, history, isStoreOutage, logger } = this.ports;
    const isFirst = this.#failingSinceMs === undefined;
    this.#failingSinceMs ??= sentAtMs;
    if (isFirst || clock.nowMs() - this.#failingSinceMs < PATIENCE_MS || this.#isStopped || isStoreOutage()) return;
    if (this.#fault === undefined) logger.log('intents_down', { cause });
    this.#fault = cause;
    history.recordFailure(cause, this.#failingSinceMs);
  }
}

export function recordsSymptom(flag: string, problem: string): Symptom {
  return {
    severity: 'error',
    subject: flag,
    finding: UNUSABLE + problem,
    remedy: 'locks are not affected; see HoldfastRecordsUnavailable in docs/operations/runbook.md',
  };
}
