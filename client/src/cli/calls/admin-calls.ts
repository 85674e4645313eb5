import { type ListNodesResponse, type ListWaitsResponse, type NodeInfo, NodeInfo_State } from '@holdfast/protocol';
import { HoldfastError, UnavailableError } from '../../errors.js';
import { type AdminCall, AdminClient, type Destination } from '../../transport/admin-client.js';
import { queryServer } from './query-server.js';

/**
 * One node of a server's store, such as a Redis instance, as `holdfast ls --nodes` shows it. An `admitted` node votes
 * on grants. A `quarantined` node may have lost data, and does not vote for a while.
 */
export interface ListedNode {
  readonly node: string;
  readonly address: string;
  readonly state: 'connecting' | 'admitted' | 'quarantined' | 'unavailable' | 'unknown';
  /** The reason for the state; empty for a healthy node. */
  readonly detail: string;
  /** How long until it votes again; `undefined` where no end is known. */
  readonly quarantineLeftMs: number | undefined;
  readonly version: string;
  readonly clockOffsetMs: number | undefined;
  readonly roundTripMs: number | undefined;
  /** A random id of the node's data, which changes after a restart, wipe or clock jump; empty if unknown. */
  readonly memory: string;
  /** Set if the node is out of memory, and so votes for no grant. */
  readonly full?: true;
}

export interface ListedNodes {
  readonly nodes: readonly ListedNode[];
  /** How many nodes must agree to a grant. */
  readonly quorum: number;
  /** A counter that rises with each change of the store's nodes or settings; 0 if the store has none. */
  readonly generation: number;
  /** Why the server grants nothing; missing if it can grant. */
  readonly problem?: string;
  /** Whether other lock libraries may use the same keys. */
  readonly sharesKeys: boolean;
}

/**
 * An operator's command from `holdfast admin`, `holdfast forget` or `holdfast revoke`. `without` lists nodes to remove,
 * `always` deletes a lock regardless of its expiry, and `now` ends a lease at once.
 */
export type AdminCommand =
  | { readonly kind: 'init' }
  | { readonly kind: 'reset' | 'replace'; readonly nodeId: string }
  | { readonly kind: 'reconfigure'; readonly without: readonly string[] }
  | { readonly kind: 'forget'; readonly name: string; readonly always: boolean }
  | { readonly kind: 'revoke'; readonly name: string; readonly now: boolean; readonly lease?: NamedLease };

/** Identifies one lease by its id or its fencing token. The other field is empty or 0. */
export interface NamedLease {
  readonly leaseId: string;
  readonly token: bigint;
}

const STATES: ReadonlyMap<NodeInfo_State, ListedNode['state']> = new Map([
  [NodeInfo_State.STATE_CONNECTING, 'connecting'],
  [NodeInfo_State.STATE_ADMITTED, 'admitted'],
  [NodeInfo_State.STATE_QUARANTINED, 'quarantined'],
  [NodeInfo_State.STATE_UNAVAILABLE, 'unavailable'],
]);

/**
 * Lists the nodes of a server's store. `deadline` is by the wall clock, in milliseconds.
 *
 * @throws HoldfastError; an `UnavailableError` on timeout.
 */
export async function listNodes(server: Destination, deadline: number): Promise<ListedNodes> {
  const client = await AdminClient.open(server);
  const {
    nodes,
    quorum,
    generation,
    problem,
    sharesKeys = true,
  } = await client
    .call<ListNodesResponse>(deadline, (service, metadata, options, done) =>
      service.listNodes({}, metadata, options, done),
    )
    .finally(() => client.close());
  return { nodes: nodes.map(toListedNode), quorum, generation, sharesKeys, ...(problem && { problem }) };
}

/** A lock has no holder for a moment while it passes to the next waiter, so shorter waits do not count. */
const UNGRANTED_AFTER_MS = 1_000n;

/** Returns names that clients wait for although nobody holds them, in any namespace. */
export async function listUngranted(server: Destination, deadline: number): Promise<readonly string[]> {
  const { resources } = await queryServer<ListWaitsResponse>(server, deadline, (service, metadata, options, done) =>
    service.listWaits({}, metadata, options, done),
  );
  return resources
    .filter(
      ({ holderCount, waiters }) => holderCount === 0 && waiters.some(({ waitedMs }) => waitedMs > UNGRANTED_AFTER_MS),
    )
    .map(({ name, namespace }) => (namespace === 'default' ? name : `${name} in ${namespace}`));
}

/** The result of an admin command. The numeric fields describe a revoked lease. */
export interface AdminResult {
  readonly message: string;
  readonly token?: bigint | undefined;
  /** The lowest token that a later lease can have. */
  readonly nextToken?: bigint | undefined;
  readonly freeWithinMs?: bigint | undefined;
}

/** The timeout of an admin command after connecting. The server has to wait for its nodes. */
const ADMIN_TIMEOUT_MS = 15_000;

/**
 * Sends an admin command. An empty `namespace` selects the server's default. `deadline` limits connecting.
 *
 * @throws HoldfastError; its code is `REFUSED` if the server rejected the command. It is an `UnavailableError` only if
 *   the command can safely be sent to another server.
 */
export async function sendAdminCommand(
  server: Destination,
  command: AdminCommand,
  namespace: string,
  deadline: number,
): Promise<AdminResult> {
  let wasConnected = false;
  const send: AdminCall<AdminResult> = (client, metadata, options, done) => {
    client.waitForReady(deadline + ADMIN_TIMEOUT_MS, (error) => {
      wasConnected ||= error === undefined;
    });
    switch (command.kind) {
      case 'init':
        return client.initCluster({}, metadata, options, done);
      case 'reset':
        return client.resetNode({ nodeId: command.nodeId }, metadata, options, done);
      case 'replace':
        return client.replaceNode({ nodeId: command.nodeId }, metadata, options, done);
      case 'reconfigure':
        return client.reconfigureCluster({ without: [...command.without] }, metadata, options, done);
      case 'forget': {
        const { name, always } = command;
        return client.forgetResource({ namespace, name, always }, metadata, options, done);
      }
      case 'revoke': {
        const { lease, name, now } = command;
        return lease === undefined
          ? client.revokeLease({ namespace, name, now }, metadata, options, done)
          : client.revokeHolder({ namespace, name, now, ...lease }, metadata, options, done);
      }
    }
  };
  const admin = await AdminClient.open(server);
  try {
    return await admin.query(deadline, send, ADMIN_TIMEOUT_MS);
  } catch (error) {
    // Only a server's own refusal has a `reason`. Without one, the command may have arrived and taken effect.
    const isUnanswered = wasConnected && error instanceof UnavailableError && error.reason === undefined;
    if (!isUnanswered || !endsAnyHolder(command)) throw error;
    const message = `no answer (${error.message}): the command may have taken effect, so check with holdfast explain`;
    throw new HoldfastError('UNAVAILABLE', message, false, { cause: error });
  } finally {
    admin.close();
  }
}

/** Whether repeating the command could end the lease of the next holder. */
function endsAnyHolder(command: AdminCommand): boolean {
  return command.kind === 'revoke' ? command.lease === undefined : command.kind === 'forget' && command.always;
}

function toListedNode(info: NodeInfo): ListedNode {
  const { nodeId: node, address, detail, quarantineLeftMs, version, clockOffsetMs, roundTripMs, memory } = info;
  const state = STATES.get(info.state) ?? 'unknown';
  return {
    node,
    address,
    state,
    detail,
    quarantineLeftMs,
    version,
    clockOffsetMs,
    roundTripMs,
    memory,
    ...(info.full && { full: true }),
  };
}
