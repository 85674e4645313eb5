/** Service B: applies each deposit once, unless its sender's lock is stale. It has no connection to Holdfast. */
import { idempotentUnary } from '@holdfast/client/grpc';
import { fence, installGuard, installRecords, postgresOnce } from '@holdfast/client/postgres';
import pg from 'pg';
import { Ledger, serve } from './bank.mjs';

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
pool.on('error', (error) => process.emitWarning(error));
await installGuard(pool);
await installRecords(pool);
await pool.query('create table if not exists balances (id int primary key, cents bigint not null)');
const SAVE = 'insert into balances values ($1, $2) on conflict (id) do update set cents = $2';

const options = {
  method: Ledger.service.Deposit,
  caller: () => 'teller', // in production, the identity that you have authenticated
  key: ({ request }) => request.requestId,
};
const deposit = idempotentUnary(postgresOnce(pool), options, async ({ request }, tx) => {
  await fence(tx, request.sequencer, { lock: `accounts/${request.account}` });
  const { rows } = await tx.query('select cents from balances where id = $1', [request.account]);
  const balance = String(BigInt(rows[0]?.cents ?? 0) + BigInt(request.cents));
  await tx.query(SAVE, [request.account, balance]);
  return { balance };
});

await serve(Ledger, { deposit }, process.env.LEDGER ?? '127.0.0.1:50052');
