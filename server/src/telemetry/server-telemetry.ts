import type { Clock, Telemetry } from '../core/ports/index.js';
import { CoreMetrics } from './core-metrics.js';
import { logEvent } from './event-log.js';
import type { Logger } from './logger.js';
import type { Reading } from './metric-table.js';
import { EventLoopMonitor, processReadings } from './process-metrics.js';
import type { Tracing } from './tracing.js';

/** A server's metrics, event logging and tracing. */
export interface ServerTelemetry {
  /** The interface through which the lease logic (the core) reports what happens. */
  readonly port: Telemetry;
  readonly metrics: CoreMetrics;
  readonly eventLoop: Pick<EventLoopMonitor, 'stalledWindows'>;
  /** Starts the span of a request to one store node; `undefined` if tracing is off. */
  readonly startNodeSpan: Tracing['startNodeSpan'] | undefined;
  /** Returns the metrics that this layer collects, which exclude the sizes of the core's tables. */
  readings(): readonly Reading[];
  /** Exports buffered spans and stops monitoring. */
  close(): Promise<void>;
  /** Logs a warning if the trace collector has not answered all exports of spans. */
  reportLosses(): void;
}

/** The server that the telemetry describes. */
export interface ServerDescription {
  readonly serverId: string;
  readonly version: string;
  readonly store: string;
  readonly clock: Pick<Clock, 'nowMs'>;
  /** Called when the store becomes unavailable or recovers. */
  readonly onStoreAvailable: (available: boolean) => void;
}

const TRACE_ENDPOINTS = ['OTEL_EXPORTER_OTLP_ENDPOINT', 'OTEL_EXPORTER_OTLP_TRACES_ENDPOINT'] as const;

/** Starts telemetry. Tracing is enabled only if the environment names a collector. */
export async function startTelemetry(
  server: ServerDescription,
  logger: Logger,
  environment: NodeJS.ProcessEnv,
): Promise<ServerTelemetry> {
  const metrics = new CoreMetrics();
  const tracing = await tracingFor(server, logger, environment);
  const eventLoop = new EventLoopMonitor(server.clock, (stalledMs) => {
    logger.log('event_loop_stalled', { stalledMs: Math.round(stalledMs) });
  });
  const { version, store } = server;
  return {
    port: coreTelemetry(metrics, logger, tracing, server.onStoreAvailable),
    metrics,
    eventLoop,
    startNodeSpan: tracing?.startNodeSpan,
    readings: () => [
      ...metrics.readings(),
      ...eventLoop.readings(),
      ...processReadings(),
      { metric: 'holdfast_log_lines_dropped_total', labels: {}, value: logger.dropped() },
      { metric: 'holdfast_build_info', labels: { version, store }, value: 1 },
    ],
    close: async () => {
      eventLoop.stop();
      await tracing?.close();
    },
    reportLosses: () => tracing?.abandonExports(),
  };
}

async function tracingFor(
  { serverId }: ServerDescription,
  logger: Logger,
  environment: NodeJS.ProcessEnv,
): Promise<Tracing | undefined> {
  const isOff = environment['OTEL_SDK_DISABLED']?.trim().toLowerCase() === 'true';
  // An empty variable counts as unset.
  const hasCollector = TRACE_ENDPOINTS.some((name) => (environment[name] ?? '').trim() !== '');
  if (isOff || !hasCollector || environment['OTEL_TRACES_EXPORTER']?.trim().toLowerCase() === 'none') return undefined;
  const [{ traceSettings }, { startTracing }] = await Promise.all([
    import('./trace-settings.js'),
    import('./tracing.js'),
  ]);
  const settings = await traceSettings(environment, (setting) => logger.log('trace_setting_ignored', setting));
  return startTracing(serverId, settings, (cause) => logger.log('traces_lost', { cause }));
}

/** Implements the interface through which the lease logic (the core) reports: with metrics, the log and tracing. */
export function coreTelemetry(
  metrics: CoreMetrics,
  logger: Logger,
  tracing: Tracing | undefined,
  onStoreAvailable: (available: boolean) => void,
): Telemetry {
  const storeAvailable = (available: boolean): void => {
    metrics.storeIsAvailable(available);
    onStoreAvailable(available);
  };
  return {
    acquireStarted: tracing === undefined ? () => undefined : tracing.acquireStarted,
    acquireEnded: (outcome, waitedMs) => metrics.acquireEnded(outcome, waitedMs),
    waitProblem: (problem) => metrics.waitProblem(problem),
    leaseEnded: (end, heldMs, marginMs) => metrics.leaseEnded(end, heldMs, marginMs),
    extended: (leases) => metrics.extended(leases),
    resumed: (outcome) => metrics.resumed(outcome),
    storeCalled: (operation, entries, tookMs) => metrics.storeCalled(operation, entries, tookMs),
    failed: (reason) => metrics.failed(reason),
    event: (event) => {
      if (event.kind === 'store_unavailable') storeAvailable(false);
      if (event.kind === 'store_available') storeAvailable(true);
      if (event.kind === 'deadlock_suspected') metrics.deadlockSuspected();
      if (event.kind === 'lease_long_held') metrics.longHeld();
      logEvent(logger, event);
    },
  };
}
