// A mask stands for a value about which the sources of a copy disagree: it may be a lease, or the leftover of one that
// has ended. It blocks the lock, and its holder can release it, but it never counts towards an extension or a read.
import type { CopiedLease, SourceLock } from '../nodes/copy-steps.js';

/** Replaces the start of the hash. It differs from the seal of a revoked lease, which can still be adopted. */
const MASK = 'ffffffff';
/** The hash of a mask for conflicting values, which no holder can release. */
const NO_HOLDER = MASK.repeat(4);

/** The zero before the token is part of the stored format, which all servers of a cluster parse. */
function maskOf(hash: string, token: number): string {
  return `${MASK}${hash.slice(MASK.length)}:0${token}`;
}

export function isMask(value: string): boolean {
  return /^~?f{8}\w*:0\d/.test(value);
}

export function tokenOf({ value }: CopiedLease): number {
  return Number(value.slice(value.indexOf(':') + 1));
}

/** Returns what the target of a copy must store for one lock. Ignores the leases that have none of the `tokens`. */
export function mergeLeases(sources: readonly SourceLock[], tokens: ReadonlySet<number>): readonly CopiedLease[] {
  const witnesses = sources.map(({ ballot, floor, leases = [] }) => ({
    values: new Set(leases.map(({ value }) => value)),
    seenUpTo: Math.max(Number(ballot), Number(floor)),
  }));
  const merged = new Map<string, CopiedLease>();
  for (const lease of sources.flatMap(({ leases = [] }) => leases)) {
    const token = tokenOf(lease);
    if (!tokens.has(token)) continue;
    // A source that lacks the value, but may have seen its token, may also have seen its release or its successor.
    const isDisputed = witnesses.some(({ values, seenUpTo }) => !values.has(lease.value) && token <= seenUpTo);
    const value = isDisputed ? maskOf(lease.value.slice(0, lease.value.indexOf(':')), token) : lease.value;
    const other = merged.get(value) ?? lease;
    const metadata = isDisputed ? undefined : (other.metadata ?? lease.metadata);
    merged.set(value, { value, leftMs: Math.max(lease.leftMs, other.leftMs), isShared: lease.isShared, metadata });
  }
  const leases = [...merged.values()];
  if (leases.length === 1 || leases.every(({ isShared }) => isShared)) return leases;
  const value = maskOf(NO_HOLDER, Math.max(...leases.map(tokenOf)));
  return [{ value, leftMs: Math.max(...leases.map(({ leftMs }) => leftMs)), isShared: false }];
}
