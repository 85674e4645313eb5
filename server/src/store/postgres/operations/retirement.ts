import type { AdoptEntry, Retirement } from '../../../core/ports/index.js';
import { RETIRED_MS } from '../../../core/ports/store.js';
import { type Clause, plainArray } from '../sql-call.js';

/**
 * Makes a release or hand-off also retire the lock keys of its requests, in the same transaction. A lock key proves
 * ownership of a unary (sessionless) lock. The database remembers a retired key for `RETIRED_MS`, so that a delayed
 * request cannot use the key after its release.
 */
export function retiring(requests: readonly Retirement[]): Clause | undefined {
  // `retires` is the id of the request's lock key, if there is one.
  const ids = requests.flatMap(({ retires }) => retires ?? []);
  if (ids.length === 0) return undefined;
  // The condition exists only to run `retire_keys`.
  const text = (keys: string): string => `(select holdfast.retire_keys(${keys}, ${RETIRED_MS}))`;
  return { name: 'retiring', values: [plainArray(ids)], text };
}

/** Puts a row with the outcome `retired` before the other rows of each adoption whose lock key is retired. */
export function unlessRetired(requests: readonly AdoptEntry[]): Clause | undefined {
  // A request asks for the check with `unlessRetired`. The id of its lock key is stored as its session id.
  const ids = requests.map(({ grantee, unlessRetired }) => (unlessRetired ? grantee.sessionId : undefined));
  if (ids.every((id) => id === undefined)) return undefined;
  const text = (keys: string): string => `select entry, 'retired', 0::bigint from holdfast.retired_keys(${keys})`;
  return { name: 'checked', values: [plainArray(ids)], text };
}
