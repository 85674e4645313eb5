/** A current holder of a lock or semaphore. */
export interface Holder {
  /** The name of the holder's client; `undefined` if it is unknown. */
  readonly clientName: string | undefined;
  /** The `value` that the holder published, such as its address. */
  readonly value: string | undefined;
  /** The fencing token; `undefined` for a lock that another program took directly in the store. */
  readonly token: bigint | undefined;
  readonly mode: 'exclusive' | 'shared';
  /** The semaphore slot; `undefined` for a lock. */
  readonly slot: number | undefined;
  /** The lease's id; `undefined` if it is unknown. */
  readonly leaseId?: string | undefined;
  /** The time until the store frees the lease unless it is extended, in milliseconds; `undefined` if it is unknown. */
  readonly remainingMs?: number | undefined;
}

/** The fields of a `CurrentHolder` message, decoded from protobuf or JSON. @internal */
export interface WireHolder {
  readonly clientName?: string;
  readonly value?: string;
  readonly token?: bigint | string;
  readonly shared?: boolean;
  readonly slot?: number | undefined;
  readonly leaseId?: string;
  readonly remainingMs?: number;
}

/** @internal */
export function toHolder({ clientName, leaseId, remainingMs, shared, slot, token, value }: WireHolder): Holder {
  return {
    clientName: clientName || undefined,
    value: value || undefined,
    token: token ? BigInt(token) : undefined,
    mode: shared ? 'shared' : 'exclusive',
    slot,
    leaseId: leaseId || undefined,
    remainingMs: remainingMs || undefined,
  };
}
