/**
 * One event of a recorded history, stored as a line of JSON.
 *
 * Times are microseconds of the machine's monotonic clock (`nowUs`), so events of several processes can be merged.
 * Tokens are decimal strings, because they overflow JSON numbers. Client, resource and token identify a lease.
 */
export type HistoryEvent = { readonly atUs: number } & (
  | InvokeEvent
  | OutcomeEvent
  | LeaseEvent
  | ProcessEvent
  | WriteEvent
  | QueueEvent
  | FaultEvent
  | LeftEvent
);

/** An acquire is about to be called. */
export interface InvokeEvent {
  readonly kind: 'invoke';
  readonly client: string;
  /** Identifies this acquire within its client. */
  readonly operation: string;
  readonly resource: string;
  readonly waitMs: number;
}

/** The result of an acquire, recorded as soon as the caller knows it. */
export type OutcomeEvent =
  /** The client relies on the lease until `deadlineUs`, unless it is extended. */
  | {
      readonly kind: 'grant';
      readonly client: string;
      readonly operation: string;
      readonly token: string;
      readonly deadlineUs: number;
      readonly isShared?: boolean;
      /** Replaces the requested resource, to name the slot of a permit. */
      readonly resource?: string;
    }
  /** The resource was held, the wait expired, or the request was cancelled. */
  | { readonly kind: 'denial'; readonly client: string; readonly operation: string }
  /** The acquire failed, and no client relies on a grant from it. */
  | { readonly kind: 'failure'; readonly client: string; readonly operation: string; readonly code: string }
  /** No answer arrived. The request may hold the resource. */
  | { readonly kind: 'unknown'; readonly client: string; readonly operation: string };

/** A lease, as its client knows it. */
export type LeaseEvent = { readonly client: string; readonly resource: string; readonly token: string } & (
  | { readonly kind: 'extension'; readonly deadlineUs: number }
  /** The client learned that it lost the lease. `forced`: an operator released it. */
  | { readonly kind: 'loss'; readonly how: 'notified' | 'forced' }
  /** The client reached its abort margin or deadline. */
  | { readonly kind: 'belief_ends' }
  /** Recorded before the release call. The client no longer relies on the lease. */
  | { readonly kind: 'release_call' }
  /** The result of the release. Without one, the lease may or may not be freed. */
  | { readonly kind: 'release_answer'; readonly outcome: string }
  /** The client checked whether it still holds the lease. */
  | { readonly kind: 'check'; readonly held: boolean }
);

/** A change in a client process. */
export type ProcessEvent =
  | { readonly kind: 'died'; readonly client: string }
  | { readonly kind: 'paused'; readonly client: string }
  | { readonly kind: 'resumed'; readonly client: string };

/** What a fenced resource did with a write. `client` is the writer. */
export type WriteEvent = { readonly client: string; readonly resource: string; readonly token: string } & (
  | { readonly kind: 'write_accepted' }
  | { readonly kind: 'write_refused' }
);

/** A change in a server's wait queue. `waiter` uniquely identifies a request. */
export type QueueEvent = { readonly server: string } & (
  | { readonly kind: 'queued'; readonly resource: string; readonly waiter: string }
  | { readonly kind: 'served'; readonly resource: string; readonly waiter: string }
  | { readonly kind: 'left_queue'; readonly resource: string; readonly waiter: string }
  | { readonly kind: 'was_disconnected'; readonly resource: string; readonly waiter: string }
  | { readonly kind: 'server_died' }
);

/** An injected fault, or a probe for recovery. */
export type FaultEvent =
  | {
      readonly kind: 'fault_begins';
      readonly fault: string;
      /** The system must fail closed: no grants, and only these error codes. */
      readonly closes?: { readonly codes: readonly string[]; readonly resources?: readonly string[] };
    }
  | {
      readonly kind: 'fault_ends';
      readonly fault: string;
      /** The resources that must become available again, and how soon. */
      readonly recovers?: { readonly resources: readonly string[]; readonly withinMs: number };
    }
  /** An acquire that is released at once. A successful one proves recovery. */
  | {
      readonly kind: 'probe';
      readonly resource: string;
      readonly calledUs: number;
      readonly granted: boolean;
    };

/** State left at the end of a run. `expiresInMs` is absent for keys without an expiry. */
export type LeftEvent =
  | {
      readonly kind: 'key_left';
      readonly node: string;
      readonly key: string;
      readonly of: 'lock' | 'ballot' | 'own' | 'other';
      readonly expiresInMs?: number;
    }
  | {
      readonly kind: 'count_left';
      readonly where: string;
      readonly what: string;
      readonly count: number;
      readonly before?: number;
    };

export type EventKind = HistoryEvent['kind'];

/** Microseconds of the machine's monotonic clock. */
export function nowUs(): number {
  return Number(process.hrtime.bigint() / 1_000n);
}
