import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { Clock, LeaseStore } from '../../core/ports/index.js';
import type { IntentStore } from '../../idempotency/intent-store.js';
import type { CoreMetrics } from '../../telemetry/core-metrics.js';
import type { Logger } from '../../telemetry/logger.js';
import type { MetricSource } from '../../telemetry/metric-table.js';
import type { ServerTelemetry } from '../../telemetry/server-telemetry.js';
import type { StartRefused } from '../exit-codes.js';
import type { IntentsAgreement } from './intents-agreement.js';

/** Turns the configuration into one store's options, and opens, checks or diagnoses it. Loads its driver on demand. */
export interface StoreDescriptor {
  /** Opens the store without waiting for remote nodes. Rejects with `StartRefused` if it is unusable. */
  open(context: StoreContext): Promise<OpenedStore>;
  /** Implements `--check`: prints findings and returns an error if a server could not grant. Changes nothing. */
  check(print: (line: string) => void): Promise<StartRefused | undefined>;
  /** Finds problems for `holdfast doctor`, or for `--check` when `isRunning` is false. */
  diagnose(isRunning: boolean): Promise<readonly Symptom[]>;
}

/** The dependencies that the server provides to its store. */
export interface StoreContext {
  readonly serverId: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: CoreMetrics;
  /** Traces requests to individual nodes, if tracing is enabled. */
  readonly startNodeSpan: ServerTelemetry['startNodeSpan'];
  /** Called when the store has failed permanently. Its state is unknown until a restart. */
  readonly onFailure: (error: Error) => void;
  /** Called when the store turns out to be misconfigured after opening. */
  readonly onRefusal: (reason: string) => void;
}

/** An open lease store, with its metrics and intent store. */
export interface OpenedStore {
  readonly store: LeaseStore;
  /** Whether other lock libraries may use the same Redis keys. */
  readonly sharesKeys?: boolean;
  /** Returns the current values of the store's metrics. */
  readonly readings: MetricSource;
  /** Returns the problems that only the running store knows of. */
  readonly symptoms?: () => readonly Symptom[];
  /** Returns why a store without nodes completes no write. */
  readonly fault?: () => string | undefined;
  /** The store of idempotency records (intents), or a message that explains why there is none. */
  readonly intents: IntentStore | string;
  /** Checks that all servers use the same intent database. Present only if their settings could differ. */
  readonly agreement?: IntentsAgreement;
  /** Present if the embedded store grants nothing at first, because it may lack leases after a crash or as a copy. */
  readonly pause?: StartupPause;
  /** Resolves once a remote store has been reached and has not been refused, or has turned out to be unreachable. */
  readonly checked?: Promise<unknown>;
}

export interface StartupPause {
  /** Returns why nothing is granted, or `undefined` once the pause is over. */
  reason(): string | undefined;
  onEnd(listener: () => void): void;
}
