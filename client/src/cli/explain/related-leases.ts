import { commandText } from '@holdfast/protocol/internal';
import { HoldfastError } from '../../errors.js';
import { leaseName } from '../../once/once.js';
import { SystemClock } from '../../runtime/system-clock.js';
import { leasePages } from '../actions/list-command.js';
import type { ServerOptions } from '../args/global-flags.js';
import type { ListedLease } from '../calls/lease-listing.js';
import { NoServerError } from '../errors.js';

/** On Redis a listing scans every key, which must not hold up the answer about a free lock for long. */
const PAGE_MS = 5_000;

/** Lists the leases that a free name may stand for; `undefined` if the listing fails or is slow. */
export async function relatedLeases(
  options: ServerOptions,
  prefix: string,
): Promise<readonly ListedLease[] | undefined> {
  const leases: ListedLease[] = [];
  try {
    const query = { ...options, prefix, allNamespaces: false, pageMs: PAGE_MS };
    for await (const page of leasePages(query, new SystemClock())) leases.push(...page);
  } catch (error) {
    if (error instanceof HoldfastError || error instanceof NoServerError) return undefined;
    throw error;
  }
  return leases;
}

/** Returns the lock of an idempotency key if it is held. Asking for it by name could count as a denied request. */
export async function runningKeyLock(options: ServerOptions, key: string): Promise<string | undefined> {
  const lock = leaseName(key);
  return (await relatedLeases(options, lock))?.find(({ name }) => name === lock)?.name;
}

export function runningKeyHint(command: 'explain' | 'revoke', lock: string, namespace: string | undefined): string {
  return `an idempotency key of this name is running under its own lock: ${commandText(command, lock, namespace)}`;
}
