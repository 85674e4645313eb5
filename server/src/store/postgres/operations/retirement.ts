import type { AdoptEntry, Retirement } from '../../../core/ports/index.js';
import { RETIRED_MS } from '../../../core/ports/store.js';
import { plainArray, type SqlCall, variantOf, withCondition } from '../sql-call.js';

/**
 * Makes a release or hand-off also retire the lock keys of its requests, in the same transaction. A lock key proves
 * ownership of a unary (sessionless) lock. The database remembers a retired key for `RETIRED_MS`, so that a delayed
 * request cannot use the key after its release.
 */
export function retiring(requests: readonly Retirement[], call: SqlCall): SqlCall {
  // `retires` is the id of the request's lock key, if there is one.
  const ids = requests.flatMap(({ retires }) => retires ?? []);
  if (ids.length === 0) return call;
  const condition = `(select holdfast.retire_keys($${call.values.length + 1}, ${RETIRED_MS}))`;
  // The WHERE clause exists only to run `retire_keys`.
  return variantOf(call, 'retiring', plainArray(ids), (text) => withCondition(text, condition));
}

/** Puts a row with the outcome `retired` before the other rows of each adoption whose lock key is retired. */
export function unlessRetired(requests: readonly AdoptEntry[], call: SqlCall): SqlCall {
  // A request asks for the check with `unlessRetired`. The id of its lock key is stored as its session id.
  const ids = requests.map(({ grantee, unlessRetired }) => (unlessRetired ? grantee.sessionId : undefined));
  if (ids.every((id) => id === undefined)) return call;
  const retired = `select entry, 'retired', 0::bigint from holdfast.retired_keys($${call.values.length + 1})`;
  return variantOf(call, 'checked', plainArray(ids), (text) => `${retired} union all ${text}`);
}
