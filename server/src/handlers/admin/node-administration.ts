import {
  type ListNodesResponse,
  type NodeInfo,
  NodeInfo_State,
  type ReconfigureClusterRequest,
  type ReplaceNodeRequest,
  type ResetNodeRequest,
} from '@holdfast/protocol';
import { grantProblem } from '../../core/diagnostics/grant-problem.js';
import { printable } from '../../core/failure.js';
import type { ResourceKey } from '../../core/names.js';
import type { NodeReport, NodesOutcome, StoreNodes } from '../../core/ports/index.js';
import type { Answer } from '../handler.js';
import { uint32 } from '../wire-integers.js';
import type { Replicas } from './replicas.js';

const STATES: Readonly<Record<NodeReport['state'], NodeInfo_State>> = {
  connecting: NodeInfo_State.STATE_CONNECTING,
  admitted: NodeInfo_State.STATE_ADMITTED,
  quarantined: NodeInfo_State.STATE_QUARANTINED,
  unavailable: NodeInfo_State.STATE_UNAVAILABLE,
};

type Members = NonNullable<StoreNodes['members']>;

/** The response to a successful admin command. */
interface Done {
  readonly message: string;
}

/**
 * Answers the admin calls about a store's nodes, which are the Redis processes or the PostgreSQL database. The embedded
 * store has none. Each method validates its request and leaves the work to `StoreNodes`.
 */
export class NodeAdministration {
  constructor(
    private readonly nodes: StoreNodes | undefined,
    private readonly replicas: Pick<Replicas, 'tooOld'>,
    private readonly sharesKeys = false,
  ) {}

  list(): Answer<ListNodesResponse> {
    const { nodes, sharesKeys } = this;
    if (nodes === undefined) return NO_NODES;
    // The generation increases with every change of the cluster's membership.
    const generation = nodes.members?.generation ?? 0;
    const problem = grantProblem(nodes);
    return { response: { nodes: nodes.report().map(nodeInfo), quorum: nodes.quorum, generation, problem, sharesKeys } };
  }

  /** Declares a new cluster, so that its empty nodes may vote at once instead of waiting out a quarantine. */
  async init(): Promise<Answer<Done>> {
    return this.nodes === undefined ? NO_NODES : answerTo(await this.nodes.declareNew());
  }

  /** Makes a node discard its state. The node is then quarantined: it does not vote until its leases have expired. */
  async reset({ nodeId }: ResetNodeRequest): Promise<Answer<Done>> {
    if (this.nodes === undefined) return NO_NODES;
    return unknownNode(this.nodes, 'node_id', nodeId) ?? answerTo(await this.nodes.reset(nodeId));
  }

  /** Replaces a member of the cluster with the node that now answers at its address. */
  async replace({ nodeId }: ReplaceNodeRequest): Promise<Answer<Done>> {
    if (this.nodes === undefined) return NO_NODES;
    return unknownNode(this.nodes, 'node_id', nodeId) ?? this.#changeMembers((members) => members.replace(nodeId));
  }

  /** Applies this server's configuration to the cluster, leaving out the nodes in `without`. */
  async reconfigure({ without }: ReconfigureClusterRequest): Promise<Answer<Done>> {
    const { nodes } = this;
    if (nodes === undefined) return NO_NODES;
    for (const id of without) {
      const unknown = unknownNode(nodes, 'without', id);
      if (unknown !== undefined) return unknown;
    }
    return this.#changeMembers((members) => members.reconfigure(without));
  }

  /** Deletes locks on a resource that outlast any possible lease. With `always`, deletes any lock on it. */
  async forget(resource: ResourceKey, always: boolean): Promise<Answer<Done>> {
    return this.nodes === undefined ? NO_NODES : answerTo(await this.nodes.forget(resource, always));
  }

  /** An unsupported server could take the steps of a change before a new member has the leases, and so end them. */
  async #changeMembers(change: (members: Members) => Promise<NodesOutcome>): Promise<Answer<Done>> {
    const members = this.nodes?.members;
    if (members === undefined) return answerTo(FIXED);
    const tooOld = this.replicas.tooOld().map(({ name, version }) => `${name} runs ${version}`);
    if (tooOld.length === 0) return answerTo(await change(members));
    return answerTo({ kind: 'refused', message: `server too old: ${tooOld.join(', ')}; stop or upgrade it first` });
  }
}

const NO_NODES = {
  failure: {
    reason: 'STORE_WITHOUT_NODES',
    message: 'store has no nodes: this server uses the embedded store; use `holdfast revoke <name>` to end a lease',
  },
} as const;

/** The answer for a store without `members`, whose set of nodes no command can change. */
const FIXED: NodesOutcome = {
  kind: 'refused',
  message: 'fixed membership: only the server flags set the nodes of this store',
};

function unknownNode(nodes: StoreNodes, field: string, nodeId: string): Answer<Done> | undefined {
  const known = nodes.report().map(({ id }) => id);
  if (known.includes(nodeId)) return undefined;
  const [value, limit] = [printable(nodeId), known.join(', ')];
  const message = `${field} is ${value}; the nodes are ${limit}`;
  return { failure: { reason: 'FIELD_INVALID', message, field, value, limit } };
}

function answerTo(outcome: NodesOutcome): Answer<Done> {
  const { kind, message } = outcome;
  return kind === 'done' ? { response: { message } } : { failure: { reason: 'ORDER_REFUSED', message } };
}

/** Converts a report to protobuf. `memory` identifies the node's data set, and changes when the node loses its data. */
function nodeInfo(report: NodeReport): NodeInfo {
  const { id, address, state, detail, quarantineLeftMs, version, clockOffsetMs, roundTripMs, memory = '' } = report;
  return {
    nodeId: id,
    address,
    state: STATES[state],
    detail,
    quarantineLeftMs: quarantineLeftMs === undefined ? undefined : uint32(Math.ceil(quarantineLeftMs)),
    version,
    clockOffsetMs,
    roundTripMs,
    memory,
    full: report.isFull,
  };
}
