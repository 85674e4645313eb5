/**
 * Fencing and idempotency inside your own PostgreSQL transactions.
 *
 * ```ts
 * await fencedTransaction(pool, lease, async (tx) => {
 *   await tx.query('update orders set state = $1 where id = 42', ['paid']);
 * });
 * ```
 *
 * @module @holdfast/client/postgres
 */

export type { Database } from '../sql/database.js';
export { type PrismaDatabase, prismaAdapter } from '../sql/prisma-adapter.js';
export type { Pool, PooledClient, TransactionOptions } from '../sql/transaction.js';
export { GUARD_SCHEMA, RECORDS_SCHEMA } from './gen/schemas.js';
export {
  type Fence,
  type FenceOptions,
  fence,
  fencedTransaction,
  installGuard,
} from './guard.js';
export {
  type PostgresOnce,
  type PostgresOnceCallOptions,
  type PostgresOnceOptions,
  postgresOnce,
} from './postgres-once.js';
export { installRecords, type PostgresRecordsOptions, postgresRecords } from './records.js';
export { type RenamedCallers, renameCallers } from './rename-callers.js';
