import type { ServiceDefinition } from '@grpc/grpc-js';
import {
  AdminServiceService,
  IdempotencyServiceService,
  LockServiceService,
  ScheduleServiceService,
} from '@holdfast/protocol';
import type { Permissions } from '../access/permissions.js';
import { grantProblem } from '../core/diagnostics/grant-problem.js';
import type { Quotas } from '../core/model/quotas.js';
import type { Clock, Random, StoreNodes } from '../core/ports/index.js';
import type { LeaseInspection } from '../core/ports/inspection.js';
import type { ServerCoreApi } from '../core/session-api.js';
import { type AuditCommand, adminHandlers } from '../handlers/admin/admin-handlers.js';
import type { Diagnose } from '../handlers/admin/doctor/service-health.js';
import { type ReplicaIdentity, Replicas } from '../handlers/admin/replicas.js';
import { Authorizer } from '../handlers/authorizer.js';
import type { Handlers, UnaryHandler } from '../handlers/handler.js';
import { AttemptLeases } from '../handlers/intents/attempt-leases.js';
import { intentHandlers } from '../handlers/intents/intent-handlers.js';
import { lockHandlers } from '../handlers/locks/lock-handlers.js';
import { callerName } from '../handlers/queued-handler.js';
import { WatchCalls, type WatchParts } from '../handlers/watch/watch-calls.js';
import type { IntentAttempt } from '../idempotency/intent.js';
import type { IntentEvent, IntentStore } from '../idempotency/intent-store.js';
import { getTicks } from '../jobs/get-ticks.js';
import { JobCatalog } from '../jobs/job-catalog.js';
import { jobHandlers } from '../jobs/job-handlers.js';
import { findRecordProblems } from '../jobs/record-findings.js';
import { wireStatus } from './failure-status.js';
import { queueAdminCalls, queueIntentCalls, queueLockCalls, queueScheduleCalls } from './queued-methods.js';
import type { ReportInternalError, RpcSettings } from './rpc-settings.js';

export interface ServiceOptions {
  readonly core: ServerCoreApi;
  /** Administration of the store's nodes. Default: the store has no nodes. */
  readonly nodes?: StoreNodes | undefined;
  /** The store for intents (the records of idempotency keys), or the reason why there is none. Default: none. */
  readonly intents?: IntentStore | string;
  /** The jobs of `intents`, if something else reads them too. */
  readonly jobs?: JobCatalog | undefined;
  /** Reads the leases under which clients work on idempotency keys. Default: the core's store. */
  readonly inspection?: Pick<LeaseInspection, 'holders'>;
  /** Receives idempotency events for metrics. */
  readonly onIntentEvent?: (event: IntentEvent, attempt?: IntentAttempt) => void;
  readonly clock: Clock;
  readonly random: Pick<Random, 'unit'>;
  /** Returns the current permissions. Default: allow everything. The core authorizes acquires itself. */
  readonly permissions?: (() => Permissions | undefined) | undefined;
  /** Counts a call that a handler has refused for lack of a permission. The core counts its own refusals. */
  readonly countForbidden?: () => void;
  readonly reportInternalError: ReportInternalError;
  /** Told of each server on this store that is too old to run beside this one. */
  readonly reportOldServer?: (replica: ReplicaIdentity) => void;
  readonly auditCommand?: AuditCommand;
  /** The settings that `Diagnose` compares between servers, by flag. Default: none. */
  readonly serviceSettings?: () => Readonly<Record<string, string>>;
  /** Whether other lock libraries may use the store's keys. Default: no. */
  readonly sharesKeys?: boolean;
  /** Default: reports no symptoms. */
  readonly diagnose?: Diagnose;
  /** Returns why a store without nodes grants nothing for now. Default: it never pauses. */
  readonly pauseReason?: () => string | undefined;
  /** Whether messages from other servers reach this one. Default: they do. */
  readonly receivesPeerMessages?: () => boolean;
}

/** What the services need from the server that hosts them. */
export interface ServiceHost extends Pick<WatchParts, 'admitted' | 'age'> {
  readonly quotas: Quotas;
  readonly settings: RpcSettings;
  readonly isDraining: () => boolean;
}

/** A generated service definition, and a handler for each of its methods. */
export interface UnaryService {
  readonly definition: ServiceDefinition;
  readonly handlers: Readonly<Record<string, unknown>>;
}

/** Creates the handlers of all services except the session stream. They have state, so gRPC and HTTP share them. */
export function unaryServices(
  options: ServiceOptions,
  { admitted, age, isDraining, quotas, settings }: ServiceHost,
): { readonly services: readonly UnaryService[]; readonly replicas: Replicas; readonly watchers: WatchCalls } {
  const { core, clock, random, nodes, reportInternalError, reportOldServer = () => undefined } = options;
  const { auditCommand = () => undefined, diagnose = async () => [], receivesPeerMessages = () => true } = options;
  // Requests that the rate limit refuses are remembered for `holdfast doctor`.
  const authorizer = new Authorizer(
    options.permissions ?? (() => undefined),
    quotas,
    (failure) => core.recent.failed(failure),
    options.countForbidden,
  );
  const common = { core, clock, random, authorizer, auditCommand };
  const { serverId } = core.settings;
  const { peers } = core;
  const replicas = new Replicas({ serverId, peers, clock, receivesPeerMessages, reportInternalError, reportOldServer });
  const watchers = new WatchCalls({ ...common, admitted, age, ...settings });
  const store = options.intents ?? 'this server keeps no intents';
  const leases = new AttemptLeases(core, options.inspection ?? core.inspection);
  const jobs = typeof store === 'string' ? store : (options.jobs ?? new JobCatalog(store, leases, clock));
  const catalog = typeof jobs === 'string' ? undefined : jobs;
  const records = { ...common, leases, count: options.onIntentEvent ?? (() => undefined) };
  const intents = intentHandlers({
    ...records,
    store,
    checkTick: catalog?.checkTick.bind(catalog),
    recent: core.recent,
    toStatus: wireStatus,
  });
  const outage = (): string | undefined => (nodes === undefined ? options.pauseReason?.() : grantProblem(nodes));
  const { serviceSettings = () => ({}), sharesKeys } = options;
  const admin = adminHandlers({
    ...common,
    nodes,
    replicas,
    diagnose: () => diagnose().then((found) => [...found, ...(catalog?.symptoms() ?? [])]),
    diagnoseRecords: async (identity) =>
      catalog
        ? findRecordProblems({ ...records, identity, jobs: catalog, store: catalog.store, outage: outage() })
        : [],
    serviceSettings,
    isDraining,
    outage,
    sharesKeys,
  });
  const schedule = queueScheduleCalls(common, { getTicks: getTicks(clock, authorizer), ...jobHandlers(jobs, records) });
  // The `queue…Calls` wrappers make new work wait in admission queues while the server is busy.
  // The console and `doctor` try `list` on every service, so its failures say nothing about the clients.
  const { list, ...recordCalls } = queueIntentCalls(common, intents);
  const services = [
    service(AdminServiceService, queueAdminCalls(common, admin)),
    service(LockServiceService, {
      ...notingRejections(core, queueLockCalls(common, lockHandlers({ ...common, ...settings }))),
      watch: watchers.serve,
    }),
    service(IdempotencyServiceService, { ...notingRejections(core, recordCalls), list }),
    service(ScheduleServiceService, { ...schedule, ...notingRejections(core, { getTicks: schedule.getTicks }) }),
  ];
  return { services, replicas, watchers };
}

function service<Service extends ServiceDefinition>(definition: Service, handlers: Handlers<Service>): UnaryService {
  return { definition, handlers };
}

/** Wraps handlers so that `holdfast doctor` can report the callers whose requests keep being rejected. */
function notingRejections<Unary extends Readonly<Record<string, UnaryHandler<never, unknown>>>>(
  { recent }: Pick<ServerCoreApi, 'recent'>,
  handlers: Unary,
): Unary {
  const noting =
    (handler: UnaryHandler<never, unknown>): UnaryHandler<{ readonly clientName?: string }, unknown> =>
    async (request, call) => {
      const answer = await handler(request as never, call);
      if ('failure' in answer) recent.rejected(answer.failure, callerName(request.clientName, call));
      return answer;
    };
  return Object.fromEntries(Object.entries(handlers).map(([name, each]) => [name, noting(each)])) as unknown as Unary;
}
