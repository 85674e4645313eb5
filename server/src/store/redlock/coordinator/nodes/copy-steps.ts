/** One lease or mask of a lock. */
export interface CopiedLease {
  readonly value: string;
  readonly leftMs: number;
  readonly isShared: boolean;
  readonly metadata?: string | undefined;
}

/** One lock on one source. Tokens are text, because Redis rounds the numbers that it encodes as JSON. */
export interface SourceLock {
  readonly ballot: string;
  /** The ballot says nothing about tokens up to this one, which the source may have forgotten. */
  readonly floor: string;
  readonly leases?: readonly CopiedLease[];
}

/** What the target must store for one lock. Its ballot is only ever raised. */
export interface TargetLock {
  readonly key: string;
  readonly ballot: number;
  readonly leases: readonly CopiedLease[];
}

/** The Redis key that marks a unary lock's key as released. */
export interface RetiredKey {
  readonly key: string;
  readonly leftMs: number;
}

/** One call of `lua/copy.lua`. The steps with a `copier`, which is `server attempt`, run on the target. */
export type CopyStep =
  /** Takes the turn to copy. `quarantine` starts with the record's `foundedUs`. The target must remember `maxTtlMs`. */
  | { readonly step: 'begin'; readonly copier: string; readonly quarantine: string; readonly maxTtlMs: number }
  /** Works like `read`, and lets later writes replace the leases that it finds. A survey must come in between. */
  | { readonly step: 'note'; readonly copier: string; readonly keys: readonly string[] }
  /** Searches one page of keys for another cluster. */
  | { readonly step: 'survey'; readonly cursor: string }
  /** Lists one page of retired keys, and of locks that are taken or have a ballot above `oldestUs`. */
  | { readonly step: 'scan'; readonly cursor: string; readonly oldestUs: number }
  /** Reads as many of the locks as fit into one reply, and at least the first. */
  | { readonly step: 'read'; readonly keys: readonly string[] }
  /** Also renews the turn. The last write has `floorUs`, above which the target's ballots are complete. */
  | {
      readonly step: 'write';
      readonly copier: string;
      readonly locks?: readonly TargetLock[];
      /** The attempt has written these locks before, so the write adds no reader. */
      readonly isRecheck?: boolean;
      readonly retired?: readonly RetiredKey[];
      readonly floorUs?: number;
    };

export type CopyRefusal = 'stamp' | 'turn' | 'claimed' | 'neighbour' | 'readers' | 'ballot';

/** The reply to a step. Empty lists are omitted. */
export interface CopyResult {
  readonly kind: 'copy';
  readonly refusal?: CopyRefusal;
  readonly cursor?: string;
  readonly keys?: readonly string[];
  readonly retired?: readonly RetiredKey[];
  readonly locks?: readonly SourceLock[];
}
