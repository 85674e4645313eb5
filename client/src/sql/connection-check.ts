/**
 * Makes a backend notice a closed socket while it runs a statement or waits for a lock. PostgreSQL lacks the setting
 * before version 14, and refuses it on some systems, such as Windows. The transaction must work there too.
 */
import { staleError } from './sql-error.js';

const SETTING = 'client_connection_check_interval';
const CHECK = `set local ${SETTING} = 250`;
const REFUSING_POOLS = new WeakSet<object>();

/**
 * The form for the application's own transaction, which cannot begin again after an error. Linux never refuses the
 * setting. A `do` block could catch a refusal, but needs a privilege that the role may lack.
 */
export const OPTIONAL_CONNECTION_CHECK =
  `select set_config('${SETTING}', '250', true) ` +
  `where current_setting('${SETTING}', true) is not null and version() ~ 'linux'`;

/**
 * Sends the first statements of a transaction with the check, and again without it if it is refused. A `select` would
 * take the transaction's snapshot, after which the work could no longer set its isolation level.
 */
export async function beginWithConnectionCheck(
  pool: object,
  begin: readonly string[],
  opening: readonly string[],
  send: (statements: readonly string[]) => Promise<unknown>,
): Promise<unknown> {
  if (!REFUSING_POOLS.has(pool)) {
    try {
      return await send([...begin, CHECK, ...opening]);
    } catch (error) {
      // The message of a stale token quotes a lock's name, which can be any text.
      if (!String(error).includes(SETTING) || staleError(error) !== undefined) throw error;
      REFUSING_POOLS.add(pool);
      await send(['rollback']);
    }
  }
  return await send([...begin, ...opening]);
}
