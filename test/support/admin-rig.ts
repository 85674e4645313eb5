import { ListLeasesRequest, type ListLeasesResponse } from '@holdfast/protocol';
import type { Permissions } from '../../server/src/access/permissions.js';
import { grantProblem } from '../../server/src/core/diagnostics/grant-problem.js';
import type { Symptom } from '../../server/src/core/diagnostics/symptom.js';
import type { StoreNodes } from '../../server/src/core/ports/index.js';
import type { ServerCoreApi } from '../../server/src/core/session-api.js';
import { adminHandlers } from '../../server/src/handlers/admin/admin-handlers.js';
import { Replicas } from '../../server/src/handlers/admin/replicas.js';
import { Authorizer } from '../../server/src/handlers/authorizer.js';
import type { CallContext, UnaryHandler } from '../../server/src/handlers/handler.js';
import type { VirtualClock } from './virtual-clock.js';

const CALL = { identity: 'operator', signal: new AbortController().signal } as CallContext;

/** The admin handlers of one core, in virtual time. */
export class AdminRig {
  readonly replicas: Replicas;
  readonly handlers: ReturnType<typeof adminHandlers>;
  permissions: Permissions | undefined;
  symptoms: readonly Symptom[] = [];
  receivesPeerMessages = true;
  readonly settings: Record<string, string> = {};
  readonly oldServers: string[] = [];
  readonly #clock: VirtualClock;

  constructor({ core, clock }: { readonly core: ServerCoreApi; readonly clock: VirtualClock }, nodes?: StoreNodes) {
    const { serverId } = core.settings;
    const reportInternalError = (_: string, error: unknown): never => {
      throw error;
    };
    this.#clock = clock;
    this.replicas = new Replicas({
      serverId,
      peers: core.peers,
      clock,
      receivesPeerMessages: () => this.receivesPeerMessages,
      reportInternalError,
      reportOldServer: ({ name }) => this.oldServers.push(name),
    });
    this.handlers = adminHandlers({
      random: { unit: Math.random },
      core,
      clock,
      nodes,
      replicas: this.replicas,
      authorizer: new Authorizer(() => this.permissions),
      diagnose: async () => this.symptoms,
      diagnoseRecords: async () => [],
      serviceSettings: () => this.settings,
      isDraining: () => false,
      outage: () => nodes && grantProblem(nodes),
      auditCommand: () => undefined,
    });
  }

  /** Advances time until the handler answers. Rejects with the reason and message of a failure. */
  async call<In, Out>(handler: UnaryHandler<In, Out>, request: In): Promise<Out> {
    const pending = handler(request, CALL);
    await this.#clock.settle();
    for (;;) {
      const answer = await Promise.race([pending, undefined]);
      if (answer === undefined) await this.#clock.advance(10);
      else if ('failure' in answer) throw new Error(`${answer.failure.reason}: ${answer.failure.message}`);
      else return answer.response;
    }
  }

  list(request: Partial<ListLeasesRequest> = {}): Promise<ListLeasesResponse> {
    return this.call(this.handlers.listLeases, ListLeasesRequest.create(request));
  }
}
