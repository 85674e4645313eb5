import { callerKey } from '../once/key.js';
import { rowsOf } from '../sql/database.js';
import { textLiteral } from '../sql/sql-text.js';
import { inTransaction, type Pool, type PooledClient } from '../sql/transaction.js';

/** The result of `renameCallers`. */
export interface RenamedCallers {
  /** The number of records that belonged to a renamed caller. */
  readonly renamed: number;
  /** New keys that had several records. Their work may already have run more than once. */
  readonly duplicates: readonly string[];
}

/**
 * Moves the idempotency records of HTTP routes to new caller ids, in one transaction. Use it when a route's `caller`
 * option changes: records are stored as `<caller>/<key>`, so a retry would otherwise run again. Stop the routes first.
 * `rename` receives each record's caller, and returns the new caller or `undefined` to leave the record alone.
 */
export async function renameCallers(
  pool: Pool<PooledClient>,
  rename: (caller: string) => string | undefined | PromiseLike<string | undefined>,
  { namespace = 'default' }: { readonly namespace?: string | undefined } = {},
): Promise<RenamedCallers> {
  const inNamespace = `namespace = ${textLiteral(namespace)}`;
  const cursor = `declare holdfast_keys cursor for select key from holdfast_once.intents where ${inNamespace}`;
  const renameAll = async (tx: PooledClient): Promise<RenamedCallers> => {
    const duplicates = new Set<string>();
    let renamed = 0;
    for await (const key of fetchKeys(tx)) {
      const newKey = await renamedKey(key, rename);
      if (newKey === key) continue;
      const [from, to] = [textLiteral(key), textLiteral(newKey)];
      // Of two records, keep the one that best prevents another run: unexpired, then done, then unfinished.
      const deleted = await tx.query(`delete from holdfast_once.intents where ${inNamespace} and key = (
        select key from holdfast_once.intents where ${inNamespace} and key in (${from}, ${to})
        order by (expires_at <= now()) is true, state <> 'done', state <> 'begun', begun_at desc offset 1
      ) returning 1`);
      await tx.query(`update holdfast_once.intents set key = ${to} where ${inNamespace} and key = ${from}`);
      if (rowsOf(deleted).length > 0) duplicates.add(newKey);
      renamed += 1;
    }
    return { renamed, duplicates: [...duplicates] };
  };
  return await inTransaction(pool, { isolation: 'read committed' }, () => [cursor], renameAll);
}

async function* fetchKeys(tx: PooledClient): AsyncGenerator<string> {
  for (;;) {
    const rows = rowsOf<{ key: string }>(await tx.query('fetch 1000 from holdfast_keys'));
    if (rows.length === 0) return;
    for (const { key } of rows) yield key;
  }
}

async function renamedKey(key: string, rename: (caller: string) => unknown): Promise<string> {
  const slash = key.indexOf('/');
  if (slash < 0) return key;
  let caller: string;
  try {
    caller = decodeURIComponent(key.slice(0, slash));
  } catch {
    // Not the key of an HTTP request.
    return key;
  }
  const newCaller = await rename(caller);
  return newCaller === undefined ? key : callerKey(newCaller, key.slice(slash + 1));
}
