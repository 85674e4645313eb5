import type { ResourceKey } from '../names.js';

/**
 * The status of one node of a store: one Redis process, or the PostgreSQL database. An `admitted` node votes on grants.
 * A `quarantined` one may have lost data, and must wait until the leases that it may have forgotten have expired.
 */
export interface NodeReport {
  readonly id: string;
  /** Without user name and password. */
  readonly address: string;
  readonly state: 'connecting' | 'admitted' | 'quarantined' | 'unavailable';
  /** The reason for the state; empty for an admitted node. */
  readonly detail: string;
  /** Time until the node votes again; `undefined` if unknown. */
  readonly quarantineLeftMs: number | undefined;
  /** For example `redis 7.0.15`; empty while unknown. */
  readonly version: string;
  /** The node's clock minus the median of all nodes' clocks. */
  readonly clockOffsetMs: number | undefined;
  /** The smoothed round-trip time of a call. */
  readonly roundTripMs: number | undefined;
  /** Identifies the node's current data set, where that applies and is known. Changes when the node loses its data. */
  readonly memory?: string | undefined;
  /** The node is out of memory: it extends and releases leases, but accepts no new ones. */
  readonly isFull?: boolean;
  /** Set while the node is connected but completes no commit, so that it neither grants nor extends leases. */
  readonly commitStall?: CommitStall | undefined;
  /** How long a commit takes, while commits complete but keep being slow. */
  readonly slowCommitMs?: number | undefined;
}

/** Commits that do not complete in time. */
export interface CommitStall {
  /** What the commits wait for, if the node shows it. For example `a synchronous standby (…)`. */
  readonly waitsFor: string | undefined;
}

/** One node's record of one resource. */
export interface NodeLock {
  readonly id: string;
  /** `unheard`: the node did not answer. */
  readonly state: 'held' | 'free' | 'unheard';
  /** `undefined` for a lock that another program holds. */
  readonly token?: bigint | undefined;
  /** The tokens of all readers; `token` is the newest. */
  readonly shared?: readonly bigint[];
  /** Time until the record expires; `undefined` if it never does. */
  readonly endsInMs?: number | undefined;
  /** Present if the node stores the holder with the lock. */
  readonly holder?: { readonly leaseId: string; readonly clientName: string; readonly value?: string | undefined };
}

/** Something in the store, other than a lease, that keeps a resource from being granted. */
export interface StoreBlocker {
  /** Names the cause and the remedy. */
  readonly description: string;
  /** False if it may concern other resources only. */
  readonly isCertain: boolean;
}

/** The result of an admin command. */
export type NodesOutcome =
  | { readonly kind: 'done'; readonly message: string }
  /** The command was refused, or the nodes did not confirm it. */
  | { readonly kind: 'refused'; readonly message: string };

/** Changes the membership of a cluster while leases are held. Promises never reject. */
export interface StoreMembers {
  /** Increases with every change; `undefined` while unknown. */
  readonly generation: number | undefined;
  /** Replaces a member with the node that now answers at its address. */
  replace(nodeId: string): Promise<NodesOutcome>;
  /** Applies this server's configuration to the cluster, leaving out the given nodes. */
  reconfigure(without: readonly string[]): Promise<NodesOutcome>;
}

/** Node administration: the status of a store's nodes and the admin commands on them. Promises never reject. */
export interface StoreNodes {
  readonly members?: StoreMembers;
  report(): readonly NodeReport[];
  /** The number of nodes that must vote. */
  readonly quorum: number;
  /** Reads each node's record of a resource, in node order, for diagnosis. */
  locks(resource: ResourceKey): Promise<readonly NodeLock[]>;
  /** Looks for blockers of the lock or semaphore with a name, for diagnosis. */
  blockers?(resource: ResourceKey): Promise<readonly StoreBlocker[]>;
  /**
   * Makes the lease with this token impossible to extend, after an operator has revoked it. An extension must present
   * the stored hash of the holder's secret. Sealing replaces that hash with one that no secret has (`sealedHash`), so
   * the lease runs out even if the holder's server never hears of the revocation. On a read lock, seals the readers
   * with tokens from `oldest` to `token`. `gone`: the lease has ended. `unknown`: the store did not confirm the change.
   */
  seal(resource: ResourceKey, token: bigint, oldest?: bigint): Promise<'sealed' | 'gone' | 'unknown'>;
  /** Returns why nothing can be granted now, or `undefined` if leases can be granted. */
  blockingReason(): string | undefined;
  /** Whether held leases can be resumed and extended here, which is also true during most pauses in granting. */
  canExtend(): boolean;
  /** When a slow call was last answered. Includes the store's own calls, behind which an extension may be queued. */
  readonly slowAnswerAtMs?: number | undefined;
  /** Declares a new cluster, which skips the quarantine. Requires that all nodes answer and are empty. */
  declareNew(): Promise<NodesOutcome>;
  /** Makes one node discard its state, as a wipe would. The node is then quarantined. */
  reset(nodeId: string): Promise<NodesOutcome>;
  /**
   * Deletes locks on a resource that outlast any possible lease. With `always`, deletes any lock on it, even if the
   * holder still relies on it.
   */
  forget(resource: ResourceKey, always: boolean): Promise<NodesOutcome>;
}
