import { type AdminServiceService, type ExplainResourceResponse, ListLeasesResponse } from '@holdfast/protocol';
import { checkName, MAX_LABEL_BYTES } from '../../core/acquire/request-check.js';
import type { Failure } from '../../core/failure.js';
import { type ResourceKey, resourceKey, resourceParts } from '../../core/names.js';
import type { Clock, Random, StoreNodes } from '../../core/ports/index.js';
import type { ServerCoreApi } from '../../core/session-api.js';
import { DEFAULT_NAMESPACE } from '../../core/sessions/sessions.js';
import type { Authorizer } from '../authorizer.js';
import type { Answer, CallContext, Handlers, UnaryHandler } from '../handler.js';
import { type HealthParts, ServiceHealth } from './doctor/service-health.js';
import { TimedOutWaits } from './doctor/timed-out-waits.js';
import { Explainer } from './explainer.js';
import { listLeases, narrowTo } from './list-leases.js';
import { LeaseListings, type MayInspect } from './listings/lease-listing.js';
import { LossListings } from './listings/loss-listing.js';
import { SessionListings } from './listings/session-listing.js';
import { WaitListings } from './listings/wait-listing.js';
import { NodeAdministration } from './node-administration.js';
import { Overview } from './overview.js';
import { Revoker } from './revoker.js';

/** Records an admin command in the audit log, whatever its outcome. `order` is the name of the command. */
export type AuditCommand = (command: {
  readonly identity: string;
  readonly order: string;
  readonly request: object;
  /** `done`, or why the command was refused. */
  readonly outcome: string;
}) => void;

export interface AdminParts extends HealthParts {
  readonly core: ServerCoreApi;
  /** The store's Redis processes or PostgreSQL database; `undefined` for the embedded store. */
  readonly nodes: StoreNodes | undefined;
  readonly clock: Clock;
  readonly random: Pick<Random, 'unit'>;
  readonly authorizer: Authorizer;
  readonly auditCommand: AuditCommand;
  readonly sharesKeys?: boolean | undefined;
}

type Permission = 'inspect' | 'admin';

/** Creates the handlers of `AdminService`, through which operators inspect leases, revoke them and manage nodes. */
export function adminHandlers(parts: AdminParts): Handlers<typeof AdminServiceService> {
  const { core, clock, nodes, replicas } = parts;
  const listings = new LeaseListings(core, replicas);
  const explainer = new Explainer(core, nodes, listings, replicas, parts.outage);
  const revoker = new Revoker(core, nodes, listings, clock);
  const sessions = new SessionListings(core, replicas);
  const waits = new WaitListings(core, clock, listings, replicas);
  const losses = new LossListings(core, replicas);
  const overview = new Overview(core, clock, waits, losses, replicas);
  // `() => true` hides no name: this serves `Diagnose`, whose callers must be allowed to inspect every name.
  const explain = (key: ResourceKey): Promise<ExplainResourceResponse> => explainer.explain(key, () => true);
  const timeouts = new TimedOutWaits(core, replicas, explain, () => clock.wallMs());
  const health = new ServiceHealth(parts, losses, timeouts, sessions);
  const cluster = new NodeAdministration(nodes, replicas, parts.sharesKeys);
  const checks = new Checks(parts);
  return {
    listLeases: checks.rateLimited((request, call) => {
      // The ranges of names that the caller may inspect: `undefined` means all names, and an empty list means none.
      const scope = parts.authorizer.scope(call.identity, 'inspect');
      if (scope?.length === 0) return { response: ListLeasesResponse.create() };
      return listLeases({ ...parts, listings }, narrowTo(scope, request), checks.mayInspect(call), call.signal);
    }),
    explainResource: checks.rateLimited(
      checks.onResource('inspect', async (key, _, call) => ({
        response: {
          ...(await explainer.explain(key, checks.mayInspect(call))),
          mayRevoke: parts.authorizer.allows(call.identity, 'admin', resourceParts(key)),
        },
      })),
    ),
    diagnose: checks.rateLimited(async ({ allowPartial }, { identity }) => {
      const denied = parts.authorizer.checkGlobalPermission(identity, 'inspect', { isCounted: false });
      if (denied === undefined) return { response: await health.diagnose(identity) };
      if (!allowPartial || parts.authorizer.scope(identity, 'inspect')?.length === 0) return { failure: denied };
      return { response: await health.diagnoseRecords(identity, denied.message) };
    }),
    listServers: checks.query(async () => ({ response: await health.listServers() })),
    listSessions: checks.query((request) => sessions.list(request)),
    listWaits: checks.query((request) => waits.list(request)),
    getOverview: checks.query(() => overview.get()),
    listNodes: checks.query(() => cluster.list()),
    initCluster: checks.command('InitCluster', () => cluster.init()),
    resetNode: checks.command('ResetNode', (request) => cluster.reset(request)),
    replaceNode: checks.command('ReplaceNode', (request) => cluster.replace(request)),
    reconfigureCluster: checks.command('ReconfigureCluster', (request) => cluster.reconfigure(request)),
    forgetResource: checks.audited(
      'ForgetResource',
      checks.onResource('admin', (key, { always }) => cluster.forget(key, always)),
    ),
    revokeLease: checks.audited(
      'RevokeLease',
      checks.onResource('admin', (key, { now }) => revoker.revoke(key, now)),
    ),
    revokeHolder: checks.audited(
      'RevokeHolder',
      checks.onResource('admin', (key, request) => revoker.revokeHolder(key, request)),
    ),
  };
}

/** Wraps handlers in rate limiting, authorization and auditing. */
class Checks {
  constructor(private readonly parts: AdminParts) {}

  mayInspect({ identity }: CallContext): MayInspect {
    return (resource) => this.parts.authorizer.allows(identity, 'inspect', resource);
  }

  /**
   * A read-only call about the whole service. The console, `explain` and `top` try these with any token and go on after
   * a refusal, so that is reported only to the caller.
   */
  query<In, Out>(handler: UnaryHandler<In, Out>): UnaryHandler<In, Out> {
    const { authorizer } = this.parts;
    return this.rateLimited(
      (request, call) =>
        failed(authorizer.checkGlobalPermission(call.identity, 'inspect', { isCounted: false })) ??
        handler(request, call),
    );
  }

  /** An admin command on the whole service. */
  command<In extends object, Out>(name: string, handler: UnaryHandler<In, Out>): UnaryHandler<In, Out> {
    const { authorizer } = this.parts;
    return this.audited(
      name,
      (request, call) =>
        failed(this.#noteRefusal(authorizer.checkGlobalPermission(call.identity, 'admin'), call)) ??
        handler(request, call),
    );
  }

  rateLimited<In, Out>(handler: UnaryHandler<In, Out>): UnaryHandler<In, Out> {
    return (request, call) => failed(this.parts.authorizer.checkRateLimit(call.identity)) ?? handler(request, call);
  }

  /** Rate-limits a command and logs its outcome. */
  audited<In extends object, Out>(order: string, handler: UnaryHandler<In, Out>): UnaryHandler<In, Out> {
    return this.rateLimited(async (request, call) => {
      const answer = await handler(request, call);
      const outcome = 'failure' in answer ? answer.failure.message : 'done';
      this.parts.auditCommand({ identity: call.identity, order, request, outcome });
      return answer;
    });
  }

  /** Authorizes and validates a call about one resource. */
  onResource<In extends { readonly namespace: string; readonly name: string }, Out>(
    permission: Permission,
    handler: (key: ResourceKey, request: In, call: CallContext) => Promise<Answer<Out>>,
  ): UnaryHandler<In, Out> {
    const { authorizer, core } = this.parts;
    return (request, call) => {
      const { name } = request;
      const namespace = request.namespace || DEFAULT_NAMESPACE;
      const failure =
        this.#noteRefusal(authorizer.checkPermission(call.identity, [permission], { namespace, name }), call) ??
        checkName('namespace', namespace, MAX_LABEL_BYTES) ??
        checkName('name', name, core.settings.limits.maxNameBytes);
      return failed(failure) ?? handler(resourceKey(namespace, name), request, call);
    };
  }

  #noteRefusal(failure: Failure | undefined, { identity }: CallContext): Failure | undefined {
    if (failure !== undefined) this.parts.core.recent.rejected(failure, identity);
    return failure;
  }
}

function failed(failure: Failure | undefined): Answer<never> | undefined {
  return failure && { failure };
}
