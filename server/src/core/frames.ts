import type { Failure } from './failure.js';
import type { Hash, LeaseId, RequestId, ResourceKey } from './names.js';

/** A message from a client on its session's stream, decoded, and with its secrets replaced by their hashes. */
export type ClientFrame =
  | OpenFrame
  | ResumeFrame
  | HeartbeatFrame
  | HeldListFrame
  | AcquireFrame
  | { readonly kind: 'cancel'; readonly id: number; readonly requestId: RequestId }
  | { readonly kind: 'release'; readonly id: number; readonly requestId: RequestId; readonly isLost?: boolean }
  | { readonly kind: 'extend'; readonly id: number; readonly requestId: RequestId }
  | { readonly kind: 'close'; readonly id: number }
  /** A frame that decodes but has an invalid value, such as a secret of the wrong length or an unknown kind. */
  | { readonly kind: 'invalid'; readonly id: number; readonly failure: Failure };

export interface OpenFrame {
  readonly kind: 'open';
  readonly id: number;
  readonly protocolVersion: number;
  readonly sessionId: string;
  readonly secretHash: Hash;
  readonly clientName: string;
  /** The authenticated caller. Set by the server, never taken from the client's frame. */
  readonly identity?: string;
  /**
   * Other hashes of the same secret, under which the session may have been stored before authentication was enabled.
   */
  readonly formerHashes?: readonly Hash[];
  /** Empty means `default`. */
  readonly namespace: string;
  readonly resume: boolean;
  readonly knowsOtherServers?: boolean;
  readonly firstSessionId?: string;
}

export interface ResumeFrame {
  readonly kind: 'resume';
  readonly id: number;
  readonly entries: readonly ResumeEntry[];
  readonly last: boolean;
}

/** A request that a reconnecting client lists: a lease that it holds, an unanswered request, or one that it gave up. */
export type ResumeEntry =
  | {
      readonly stage: 'held';
      readonly requestId: RequestId;
      readonly request: AcquireRequest;
      readonly leaseId: LeaseId;
      readonly token: bigint;
      /** Time since the grant, by the client's monotonic clock. */
      readonly heldMs?: number;
    }
  | { readonly stage: 'open'; readonly requestId: RequestId; readonly request: AcquireRequest }
  | {
      readonly stage: 'given_up';
      readonly requestId: RequestId;
      readonly request: AcquireRequest;
      /** Time since the grant; `undefined` if the client received none. */
      readonly heldMs?: number;
      /** Whether the holder had lost the lease. */
      readonly isLost?: boolean;
    };

/**
 * Renews the client's leases. `pushSeen` is the number of the last push (a grant or loss) that the client has
 * processed. The count and hash summarise the leases that it holds; if they differ, the server asks for a
 * `HeldListFrame`.
 */
export interface HeartbeatFrame {
  readonly kind: 'heartbeat';
  readonly id: number;
  readonly pushSeen: number;
  readonly heldCount: number;
  readonly heldHash: bigint;
}

/** Lists the client's leases after a heartbeat's summary did not match. A long list ends with a `last` frame. */
export interface HeldListFrame {
  readonly kind: 'held_list';
  readonly id: number;
  readonly heartbeatId: number;
  readonly requestIds: readonly RequestId[];
  readonly last: boolean;
}

export interface AcquireFrame {
  readonly kind: 'acquire';
  readonly id: number;
  readonly request: AcquireRequest;
}

/** The W3C trace context of a caller. */
export interface TraceContext {
  readonly traceparent: string;
  readonly tracestate: string;
}

/** What an `Acquire` asks for, not yet checked against the limits. */
export interface AcquireRequest {
  readonly names: readonly string[];
  /** `undefined`: the server's default. */
  readonly ttlMs: number | undefined;
  readonly waitMs: number;
  /** The hash of the request's newest secret. `earlierHashes` are those of the secrets that it has replaced. */
  readonly hash: Hash;
  readonly earlierHashes: readonly Hash[];
  /**
   * For a unary lock on a shared store: the hash to which a grant must be moved before it is delivered. An acquire uses
   * a provisional hash instead, because undoing a failed acquire deletes the records under its hash.
   */
  readonly stableHash?: Hash | undefined;
  /** How long the request has already waited, at another server or in earlier calls. */
  readonly waitedMs?: number | undefined;
  /** Whether only an explicit request extends the lease, and heartbeats do not. */
  readonly manualExtension: boolean;
  /** The parent leases: leases that the client holds while it waits for this one. */
  readonly under?: readonly LeaseId[];
  /** Possible parent leases, which the client infers from its async context. */
  readonly perhapsUnder?: readonly LeaseId[];
  /** The lease ends this long after its grant at the latest. */
  readonly maxHoldMs?: number;
  /** The minimum hold: the resource stays taken for this long after the grant, even if it is released sooner. */
  readonly holdLeastMs?: number;
  /** Requests a shared (read) lock. */
  readonly isShared?: true;
  /** Requests `weight` permits (default 1) of a semaphore with the limit `of`. `slots` are known once granted. */
  readonly permit?: {
    readonly of: number;
    readonly weight?: number;
    readonly slots?: readonly number[];
    readonly isResizable?: boolean;
  };
  /** An extra key that is locked with the permit, so that a repeated unary call never gets a second permit. */
  readonly ownerKey?: ResourceKey | undefined;
  /** A value that the holder publishes to other clients. */
  readonly value?: string;
  /** Opaque settings of a unary lock, stored with the holder's name; see `encodeTerms`. */
  readonly terms?: string | undefined;
  readonly trace: TraceContext | undefined;
}

/** A lease is valid for `durationMs` (an integer) from the moment at which the client sent the frame `anchor`. */
export interface Validity {
  readonly anchor: number;
  readonly durationMs: number;
}

/** A resource's holder, as far as this server knows. `clientName` is empty if unknown. */
export interface Holder {
  readonly leaseId: LeaseId | undefined;
  readonly clientName: string;
  readonly heldMs: number | undefined;
  /** Set while the holder is disconnected: for how long, and when the resource is free unless the holder returns. */
  readonly detached?: { readonly sinceMs: number; readonly freeWithinMs: number };
  /** The value that the holder publishes. */
  readonly value?: string | undefined;
}

/** One edge of a deadlock cycle: `client` waits for a resource held by `leaseId`, the parent of the next wait. */
export interface CircularWait {
  readonly client: string;
  readonly waitsFor: string;
  readonly heldBy: string;
  readonly leaseId: LeaseId;
  /** The resource's namespace, if the cycle spans several. */
  readonly namespace?: string;
}

export type DeniedReason = 'held' | 'wait_expired' | 'cancelled';
export type ReleasedOutcome = 'released' | 'expired' | 'unknown';
export type LostReason = 'expired' | 'displaced' | 'revoked';

/** Why a request was not granted. */
export interface Denial {
  readonly reason: DeniedReason;
  readonly holder: Holder | undefined;
  readonly position: number;
  /** The suspected deadlock cycle, beginning with this request's wait. */
  readonly suspectedDeadlock?: readonly CircularWait[];
  /** Why the store could not grant, if that is why the wait expired. */
  readonly storeProblem?: string;
}

export type ResumedLease =
  | { readonly requestId: RequestId; readonly outcome: 'held'; readonly validity: Validity }
  | { readonly requestId: RequestId; readonly outcome: 'lost' | 'unknown' | 'released' };

export interface Limits {
  readonly minTtlMs: number;
  readonly maxTtlMs: number;
  readonly defaultTtlMs: number;
  readonly maxNameBytes: number;
  /** 1 if the store does not support multi-resource locks. */
  readonly maxNamesPerLease: number;
  readonly maxMessageBytes: number;
  readonly maxFramesPerMessage: number;
  readonly maxRequestsPerSession: number;
  /** How long a disconnected session keeps its queue positions. */
  readonly graceMs: number;
}

/** A `ServerFrame` of the wire protocol, before encoding. `id` is the client frame that it answers, or 0 for a push. */
export type ServerFrame =
  | {
      readonly kind: 'opened';
      readonly id: number;
      readonly serverId: string;
      readonly heartbeatIntervalMs: number;
      readonly limits: Limits;
      /** Set if no other server can adopt this server's leases. */
      readonly leasesPinned?: true;
    }
  | {
      readonly kind: 'resumed';
      readonly id: number;
      readonly leases: readonly ResumedLease[];
      readonly push: number;
      readonly heartbeatIntervalMs: number;
    }
  | ExtendedFrame
  | { readonly kind: 'held_list_requested'; readonly id: number }
  | { readonly kind: 'queued'; readonly id: number; readonly position: number; readonly holder: Holder | undefined }
  | GrantedFrame
  | ({ readonly kind: 'denied'; readonly id: number } & Denial)
  | { readonly kind: 'released'; readonly id: number; readonly outcome: ReleasedOutcome }
  | {
      readonly kind: 'lost';
      readonly id: 0;
      readonly requestId: RequestId;
      readonly reason: LostReason;
      readonly push: number;
    }
  | { readonly kind: 'revoke_requested'; readonly id: 0; readonly requestId: RequestId }
  | { readonly kind: 'failed'; readonly id: number; readonly failure: Failure }
  | { readonly kind: 'draining'; readonly id: 0; readonly remainingMs: number }
  | { readonly kind: 'closed'; readonly id: number };

export interface ExtendedFrame {
  readonly kind: 'extended';
  readonly id: number;
  /** 0 when nothing was extended. */
  readonly anchor: number;
  readonly groups: readonly { readonly durationMs: number; readonly requestIds: readonly RequestId[] }[];
  /** 0: unchanged. */
  readonly heartbeatIntervalMs: number;
  /** Advises the client to try another server. */
  readonly storeUnavailable?: true;
}

export interface GrantedFrame {
  readonly kind: 'granted';
  readonly id: number;
  /** The semaphore slot, for a permit. */
  readonly slot?: number;
  /** All slots, for a weight above 1. */
  readonly slots?: readonly number[];
  readonly leaseId: LeaseId;
  readonly tokens: readonly bigint[];
  readonly validity: Validity;
  readonly ttlMs: number;
  readonly heartbeatIntervalMs: number;
  readonly push: number;
}
