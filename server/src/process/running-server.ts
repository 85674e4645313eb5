import { flagOf } from '../config/options.js';
import type { ServerConfig } from '../config/server-config.js';
import { addressText, type ListenAddress } from '../config/values.js';
import { grantProblem } from '../core/diagnostics/grant-problem.js';
import type { Symptom } from '../core/diagnostics/symptom.js';
import type { Clock, LeaseStore } from '../core/ports/index.js';
import { ServerCore } from '../core/server-core.js';
import { uuidV7 } from '../core/uuid.js';
import { AttemptLeases } from '../handlers/intents/attempt-leases.js';
import type { IntentAttempt } from '../idempotency/intent.js';
import type { IntentEvent, IntentStore } from '../idempotency/intent-store.js';
import { JobCatalog } from '../jobs/job-catalog.js';
import { JobGauge } from '../jobs/job-gauge.js';
import { JobRuns } from '../jobs/job-runs.js';
import { createRpcServer, ListenError, type RpcServer } from '../rpc/index.js';
import { admissionReadings, sizeReadings } from '../telemetry/core-metrics.js';
import { GroupMetrics } from '../telemetry/group-metrics.js';
import { IntentMetrics } from '../telemetry/intent-metrics.js';
import { LimitMetrics } from '../telemetry/limit-metrics.js';
import type { Logger } from '../telemetry/logger.js';
import type { MetricSource } from '../telemetry/metric-table.js';
import { type MetricsEndpoint, serveMetrics } from '../telemetry/metrics-endpoint.js';
import { type ServerTelemetry, startTelemetry } from '../telemetry/server-telemetry.js';
import { trafficReadings } from '../telemetry/traffic-metrics.js';
import { listenProblem } from './addresses.js';
import { EXIT, StartRefused } from './exit-codes.js';
import { BlockedKeys } from './health/blocked-keys.js';
import { diagnose } from './health/diagnosis.js';
import { MessagingMonitor } from './health/messaging-monitor.js';
import { NodeMonitor } from './health/node-monitor.js';
import { monitorOutages } from './health/outage-monitor.js';
import { RecordsMonitor } from './health/records-monitor.js';
import { stallSymptoms } from './health/stalls.js';
import { pauseSymptoms, StoreHealth } from './health/store-health.js';
import { Access } from './security/access.js';
import { identityQuotas, refusalLog, sharedLimitLog } from './security/rejections.js';
import { selectStore } from './stores/select-store.js';
import type { OpenedStore } from './stores/store-descriptor.js';
import { settledWithin } from './system-clock.js';
import { systemRandom } from './system-random.js';
import { VERSION } from './version.js';

/** Timeout for exporting the remaining spans at shutdown. */
const SPAN_FLUSH_MS = 2_000;
/** How long the start waits for a store that may yet be refused. One that answers later ends the server then. */
const STORE_CHECK_MS = 3_000;

export interface RunningServer {
  readonly serverId: string;
  readonly version: string;
  readonly address: ListenAddress;
  readonly metricsAddress: ListenAddress | undefined;
  /** The base URL of the HTTP API and the console, if they are enabled. */
  readonly httpUrl: string | undefined;
  /** Monitors the store's nodes, if it has any. */
  readonly nodeMonitor: NodeMonitor | undefined;
  openStreams(): number;
  /**
   * Asks clients to reconnect elsewhere, closes the remaining streams after the timeout (default: `--drain-timeout`),
   * and shuts down every component. Leases stay in the store.
   */
  drainAndStop(drainTimeoutMs?: number): Promise<void>;
}

/** The dependencies that the host process provides. */
export interface ServerContext {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly environment: NodeJS.ProcessEnv;
  /** Called when the store has failed permanently. The server must stop. */
  readonly onStoreFailure: (error: Error) => void;
  /** Called when the store turns out to be misconfigured after startup. The server must stop. */
  readonly onStoreRefusal: (reason: string) => void;
}

/**
 * Assembles one server: opens the access files and the store, builds the core (the lease logic), and starts the
 * listeners and monitors. Rejects with `StartRefused` if a file, an address or the store is unusable.
 */
export async function runServer(config: ServerConfig, context: ServerContext): Promise<RunningServer> {
  const { clock, logger } = context;
  const random = systemRandom();
  const serverId = uuidV7(clock, random);
  let rpc: RpcServer | undefined;
  const access = await Access.open(config.access);
  const { health, telemetry } = await observe(config, context, serverId, (can) => rpc?.setStoreAvailable(can));
  const opened = await openStore(config, context, { serverId, access, telemetry });
  // `intents` stores idempotency records, and `agreement` checks that all servers keep them in one database. `pause` is
  // set if the embedded store grants nothing at first, after a crash. `readings` returns the store's metrics.
  const { store, intents, agreement, pause, readings } = opened;
  const { nodes } = store;
  if (pause !== undefined) health.follow(pause);
  const limitMetrics = new LimitMetrics();
  const quotas = identityQuotas(access, limitMetrics, logger);
  const settings = { ...config.core, serverId };
  const groups = config.metricGroups && new GroupMetrics(config.metricGroups);
  const core = new ServerCore(settings, {
    ...{ store, clock, random, telemetry: telemetry.port, quotas, groupOf: groups?.groupOf },
    mayAcquire: access.permissions && ((identity, resource, value) => access.mayAcquire(identity, resource, value)),
  });
  core.recent.onLimitReached = sharedLimitLog(clock, logger, quotas);
  agreement?.start(core.peers);
  const messaging = new MessagingMonitor(store, clock, logger);
  const records = monitorRecords(config, opened, core, context);
  const { jobs, jobGauge } = monitorJobs(config, opened, core, context);
  const intentMetrics = observeIntents(intents, new AttemptLeases(core, core.inspection), clock, jobGauge);
  rpc = createRpcServer({
    version: VERSION,
    receivesPeerMessages: () => store.messagingFault === undefined,
    onIntentEvent: intentMetrics.record,
    serviceSettings: () => ({ ...config.serviceSettings, ...access.fileSummaries }),
    ...{ core, nodes, intents, jobs, clock, random, quotas },
    sharesKeys: opened.sharesKeys ?? false,
    settings: config.rpc,
    certificates: access.certificates,
    authenticate: access.authenticate,
    permissions: () => access.permissions,
    ...callLogging(logger),
    pauseReason: () => pause?.reason(),
    diagnose: async () => [
      ...(await addObserved(diagnose(config, access, nodes, context), opened, messaging, records, nodeMonitor)),
      ...stallSymptoms(telemetry.eventLoop.stalledWindows(), clock.nowMs()),
    ],
    countForbidden: () => telemetry.metrics.failed('NOT_PERMITTED'),
    reportRefusal: refusalLog(clock, logger, (reason) => telemetry.metrics.failed(reason)),
  });
  const nodeMonitor: NodeMonitor | undefined = monitorNodes(config, opened, health, context);
  // Each source returns the current values of some metrics, at every scrape.
  const sources = [
    telemetry.readings,
    () => sizeReadings(core.sizes(), core.openStreams(), settings.maxSessions),
    () => groups?.readings(core.groupSizes()) ?? [],
    readings,
    () => [messaging, records, agreement, jobGauge].flatMap((monitor) => monitor?.readings() ?? []),
    intentMetrics.readings,
    () => [{ metric: 'holdfast_servers_known', labels: {}, value: rpc.knownServers() } as const],
    () => limitMetrics.readings(),
    () => admissionReadings(core.admission.status()),
    () => trafficReadings(rpc.traffic),
    () => access.readings(),
  ];
  const monitors = [nodeMonitor, messaging, agreement, records, monitorStore(opened, core, clock)];
  const parts: Parts = { clock, rpc, access, store, intents, monitors, telemetry, metrics: undefined };
  const addresses = await listenEverywhere(parts, config, sources);
  const { metrics } = parts;
  // These components are notified when the certificates, tokens or permissions are reloaded.
  access.watch([rpc, core, quotas, ...(metrics ? [metrics] : [])], logger);
  if (opened.checked !== undefined) await settledWithin(clock, STORE_CHECK_MS, opened.checked);
  return {
    serverId,
    version: VERSION,
    ...addresses,
    metricsAddress: config.metricsListen && metrics && { ...config.metricsListen, port: metrics.port },
    nodeMonitor,
    openStreams: () => core.openStreams(),
    drainAndStop: (limitMs) => drainAndStop(parts, limitMs ?? config.drainTimeoutMs, limitMs ?? config.longestDrainMs),
  };
}

/** Starts the telemetry and tracks the store's health. `onChange` is told whether the store can extend leases. */
async function observe(
  { store }: ServerConfig,
  { clock, environment, logger }: ServerContext,
  serverId: string,
  onChange: (canExtend: boolean) => void,
): Promise<{ readonly health: StoreHealth; readonly telemetry: ServerTelemetry }> {
  // `health` and `telemetry` call each other, but not before the store is open, when both exist.
  const health = new StoreHealth(({ canGrant, canExtend }) => {
    telemetry.metrics.storeIsAvailable(canGrant);
    onChange(canExtend);
  });
  const onStoreAvailable = (available: boolean): void => health.recordCall(available);
  const observed = { serverId, version: VERSION, store: store.kind, clock, onStoreAvailable };
  const telemetry = await startTelemetry(observed, logger, environment);
  return { health, telemetry };
}

/** Adds what the running store and the monitors know to the findings of an examination. */
async function addObserved(
  examination: Promise<readonly Symptom[]>,
  { agreement, pause, symptoms }: OpenedStore,
  messaging: MessagingMonitor,
  records: RecordsMonitor | undefined,
  nodes: NodeMonitor | undefined,
): Promise<readonly Symptom[]> {
  const found = await examination;
  const hinted = nodes?.addHint(found) ?? found;
  const examined = (await records?.verify(hinted)) ?? hinted;
  const monitored = [agreement, messaging, records].flatMap((monitor) => monitor?.symptoms(examined) ?? []);
  return [...pauseSymptoms(pause), ...monitored, ...(symptoms?.() ?? []), ...examined];
}

function monitorJobs(
  { metricsNameJobs }: ServerConfig,
  { intents }: OpenedStore,
  core: ServerCore,
  { clock, logger }: ServerContext,
): { readonly jobs?: JobCatalog; readonly jobGauge?: JobGauge } {
  if (typeof intents === 'string') return {};
  const jobs = new JobCatalog(intents, new AttemptLeases(core, core.inspection), clock);
  const onDefect = (error: unknown): void => logger.log('defect', { where: 'scan of jobs', error });
  return { jobs, jobGauge: new JobGauge(jobs, metricsNameJobs, clock, onDefect) };
}

function monitorNodes(
  { store }: ServerConfig,
  { store: { nodes } }: OpenedStore,
  health: StoreHealth,
  { clock, logger }: ServerContext,
): NodeMonitor | undefined {
  const isRedisQuorum = store.kind === 'redlock' && store.group === undefined;
  return nodes && new NodeMonitor(nodes, { clock, logger, isRedisQuorum, onChange: (now) => health.recordNodes(now) });
}

function monitorStore(
  { fault, pause, store: { nodes } }: OpenedStore,
  { recent }: ServerCore,
  clock: Clock,
): { stop(): void } {
  // Only a store that worked before a crash or a move starts with a pause, so that pause is an outage.
  if (pause !== undefined) recent.storeOutages.recordSuccess();
  const problem = (): string | undefined => (nodes ? grantProblem(nodes) : (pause?.reason() ?? fault?.()));
  return monitorOutages(problem, recent.storeOutages, clock);
}

function monitorRecords(
  config: ServerConfig,
  { intents, store }: OpenedStore,
  { recent }: ServerCore,
  { clock, logger }: ServerContext,
): RecordsMonitor | undefined {
  if (typeof intents === 'string' || intents.probe === undefined) return undefined;
  const isShared = config.store.kind === 'postgres';
  return new RecordsMonitor({
    flag: flagOf(isShared ? 'postgresUrl' : 'intentsUrl'),
    probe: intents.probe.bind(intents),
    isStoreOutage: () => isShared && store.nodes?.blockingReason() !== undefined,
    history: recent.recordsOutages,
    clock,
    logger,
  });
}

/** Turns the events of the idempotency service into metrics. */
function observeIntents(
  intents: IntentStore | string,
  leases: AttemptLeases,
  clock: Clock,
  gauge: JobGauge | undefined,
): { readonly record: (event: IntentEvent, attempt?: IntentAttempt) => void; readonly readings: MetricSource } {
  const events = new IntentMetrics();
  const blocked = typeof intents === 'string' ? undefined : new BlockedKeys(intents, leases, clock);
  const jobs =
    typeof intents === 'string'
      ? undefined
      : new JobRuns(intents, leases, clock, (run) => void gauge?.recordFailure(run));
  return {
    record: (event, attempt) => {
      events.counted(event);
      if (attempt === undefined) return;
      jobs?.record(event, attempt);
      // `unknown`: this attempt has found an earlier one that never reported its outcome.
      if (event === 'unknown') blocked?.add(attempt);
    },
    readings: () => [events, blocked, jobs].flatMap((source) => source?.readings() ?? []),
  };
}

/** Opens the store, and stops the components that are already running if that fails. */
async function openStore(
  config: ServerConfig,
  { clock, logger, onStoreFailure: onFailure, onStoreRefusal: onRefusal }: ServerContext,
  { serverId, access, telemetry }: Pick<Parts, 'access' | 'telemetry'> & Pick<RunningServer, 'serverId'>,
): Promise<OpenedStore> {
  const { metrics, startNodeSpan } = telemetry;
  try {
    return await selectStore(config).open({ serverId, clock, logger, metrics, startNodeSpan, onFailure, onRefusal });
  } catch (error) {
    await stopWatching({ access, telemetry, clock });
    throw error;
  }
}

/** Returns the callbacks that log internal errors, admin commands and servers that are too old. */
function callLogging(
  logger: Logger,
): Pick<Parameters<typeof createRpcServer>[0], 'auditCommand' | 'reportInternalError' | 'reportOldServer'> {
  return {
    reportInternalError: (where, error) => logger.log('defect', { where, error }),
    reportOldServer: ({ name, version }) => logger.log('server_too_old', { server: name, version }),
    auditCommand: ({ identity, ...given }) => logger.log('order_given', { identity: identity || undefined, ...given }),
  };
}

interface Parts {
  readonly clock: Clock;
  readonly rpc: RpcServer;
  readonly access: Access;
  readonly store: LeaseStore;
  /** The store of idempotency records (intents), or a message that explains why this server has none. */
  readonly intents: IntentStore | string;
  readonly monitors: readonly ({ stop(): void } | undefined)[];
  readonly telemetry: ServerTelemetry;
  metrics: MetricsEndpoint | undefined;
}

/**
 * Opens all listeners, and shuts down if one fails. Metrics come first, so that a reachable server is always
 * observable and a failure occurs before any client connects.
 */
async function listenEverywhere(
  parts: Parts,
  { access, http, listen, metricsListen }: ServerConfig,
  sources: Parameters<typeof serveMetrics>[0],
): Promise<Pick<RunningServer, 'address' | 'httpUrl'>> {
  try {
    parts.metrics = metricsListen && (await listenForMetrics(sources, metricsListen, parts.access.metrics));
    const address = await parts.rpc.listen(listen);
    const httpAddress = http && (await parts.rpc.listenHttp(http.listen, http.hosts));
    return { address, httpUrl: httpAddress && `${access.tls ? 'https' : 'http'}://${addressText(httpAddress)}` };
  } catch (error) {
    await drainAndStop(parts, 0);
    throw error instanceof ListenError ? new StartRefused(error.message, EXIT.failed, { cause: error }) : error;
  }
}

async function drainAndStop(
  { clock, rpc, access, store, intents, monitors, telemetry, metrics }: Parts,
  drainTimeoutMs: number,
  longestMs = drainTimeoutMs,
): Promise<void> {
  // A stream that is ended extends no lease until its client has reconnected. Only a shared store has other servers.
  await rpc.shutdown(drainTimeoutMs, store.capabilities.severalServers ? longestMs : drainTimeoutMs);
  for (const monitor of monitors) monitor?.stop();
  if (typeof intents !== 'string') await intents.close();
  await store.close();
  await stopWatching({ access, telemetry, metrics, clock });
  telemetry.reportLosses();
}

async function stopWatching({
  access,
  telemetry,
  metrics,
  clock,
}: Pick<Parts, 'access' | 'telemetry' | 'clock'> & Partial<Pick<Parts, 'metrics'>>): Promise<void> {
  access.stop();
  // A collector that does not answer must not keep the process from ending.
  await settledWithin(clock, SPAN_FLUSH_MS, Promise.all([metrics?.close(), telemetry.close()]));
}

type MetricsAddress = NonNullable<ServerConfig['metricsListen']>;

async function listenForMetrics(
  sources: Parameters<typeof serveMetrics>[0],
  address: MetricsAddress,
  access: Access['metrics'],
): Promise<MetricsEndpoint> {
  try {
    return await serveMetrics(sources, address, access);
  } catch (error) {
    throw new StartRefused(listenProblem(error, address, flagOf('metricsListen')), EXIT.failed, { cause: error });
  }
}
