/** An idempotency key (the name of an operation that must happen once) and its namespace. No control characters. */
export interface IntentId {
  readonly namespace: string;
  readonly key: string;
}

/** One attempt at an idempotent operation, made while holding the lease of its key. */
export interface IntentAttempt extends IntentId {
  readonly leaseId: string;
  /** The fencing token of that lease: a later attempt has a greater one. */
  readonly token: bigint;
  /** The authenticated caller; empty on a server without authentication. */
  readonly identity: string;
}

/** The outcome of an attempt, which is replayed to retries. */
export type IntentOutcome =
  /** JSON text; `undefined` if the work returned nothing. */
  | { readonly kind: 'done'; readonly json: string | undefined }
  /** The work succeeded, but its result could not be stored; `missing` says why. */
  | { readonly kind: 'done'; readonly missing: string }
  | { readonly kind: 'failed'; readonly message: string; readonly json: string | undefined };

/** An idempotency record. Times are Unix milliseconds on the intent store's clock. */
export interface Intent extends IntentAttempt {
  /** Identifies the operation's parameters. Set by the first attempt. */
  readonly fingerprint: string;
  readonly clientName: string;
  /** When the first attempt began. */
  readonly begunAtMs: number;
  /** How long the record is kept once it has finished, in place of the store's retention period. */
  readonly keepMs?: number;
  /** `undefined` until the latest attempt finishes. */
  readonly end: { readonly atMs: number; readonly outcome: IntentOutcome } | undefined;
}
