/**
 * Moves money between two accounts once per key, even if processes crash.
 *
 * - The key's record answers retries.
 * - One lease on both accounts serializes transfers that touch the same money.
 * - The guard, both updates and the record commit in one transaction.
 *
 * Run it with `DATABASE_URL=postgres://… npx tsx client/examples/transfer.ts KEY FROM TO CENTS`.
 */
import { pathToFileURL } from 'node:url';
import { type Client, connect, FinalError, type OnceAnswer } from '@holdfast/client';
import {
  fence,
  fencedTransaction,
  installGuard,
  installRecords,
  postgresOnce,
  postgresRecords,
} from '@holdfast/client/postgres';
import pg from 'pg';

export interface Transfer {
  readonly from: string;
  readonly to: string;
  readonly cents: number;
}

/** The result of a transfer and of all its retries. */
export interface Receipt extends Transfer {
  /** The remaining balance of the source account. */
  readonly leftCents: number;
}

/** @throws FinalError if the balance is too low. After any other error, retry with the same key. */
export async function transfer(
  client: Client,
  pool: pg.Pool,
  key: string,
  request: Transfer,
): Promise<OnceAnswer<Receipt>> {
  const { cents, from, to } = request;
  const accounts = accountsOf(request);
  return client.once(
    key,
    { records: postgresRecords(pool), requireCompletion: true, fingerprint: { from, to, cents } },
    (attempt) =>
      client.using(accounts, { under: attempt.lease }, (lease) =>
        fencedTransaction(pool, lease, async (tx: pg.PoolClient) => attempt.complete(tx, await move(tx, key, request))),
      ),
  );
}

/** Like `transfer`, but leases only the accounts. Both functions may be used on one key at the same time. */
export async function transferWithoutKeyLease(
  client: Client,
  pool: pg.Pool,
  key: string,
  request: Transfer,
): Promise<OnceAnswer<Receipt>> {
  const { cents, from, to } = request;
  return client.using(accountsOf(request), (lease) => {
    const options = { fingerprint: { from, to, cents }, waitMs: 0, withinMs: lease.remainingMs() };
    return postgresOnce<pg.PoolClient>(pool).once(key, options, async (tx) => {
      await fence(tx, lease);
      return move(tx, key, request);
    });
  });
}

/** Validates a transfer and returns the resources to lease. */
function accountsOf({ cents, from, to }: Transfer): string[] {
  if (!Number.isSafeInteger(cents) || cents <= 0)
    throw new RangeError(`invalid amount ${cents}: use whole cents above 0`);
  if (from === to) throw new RangeError(`invalid transfer: ${from} is both source and destination`);
  return [`accounts/${from}`, `accounts/${to}`];
}

async function move(tx: pg.PoolClient, key: string, { cents, from, to }: Transfer): Promise<Receipt> {
  const leftCents = (await balance(tx, from)) - cents;
  const newCents = (await balance(tx, to)) + cents;
  if (leftCents < 0) throw new FinalError(`${from} does not cover ${cents} cents`);
  await tx.query('update accounts set cents = $2 where id = $1', [from, leftCents]);
  await tx.query('update accounts set cents = $2 where id = $1', [to, newCents]);
  await tx.query('insert into transfers values ($1, $2, $3, $4)', [key, from, to, cents]);
  return { from, to, cents, leftCents };
}

async function balance(tx: pg.PoolClient, account: string): Promise<number> {
  const { rows } = await tx.query('select cents from accounts where id = $1', [account]);
  if (rows.length === 0) throw new FinalError(`there is no account ${account}`);
  return Number(rows[0].cents);
}

/** Creates the schemas and tables. Safe to call repeatedly. */
export async function prepare(pool: pg.Pool): Promise<void> {
  await installGuard(pool);
  await installRecords(pool);
  await pool.query(`
    create table if not exists accounts (id text primary key, cents bigint not null check (cents >= 0));
    create table if not exists transfers (key text, from_account text, to_account text, cents bigint);
  `);
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? '').href) {
  const [key = '', from = '', to = '', cents = ''] = process.argv.slice(2);
  const pool = new pg.Pool({ connectionString: process.env['DATABASE_URL'] });
  await using client = await connect(process.env['HOLDFAST_SERVER'] ?? 'localhost:7420', { name: 'transfer' });
  try {
    await prepare(pool);
    const { replayed, result } = await transfer(client, pool, key, { from, to, cents: Number(cents) });
    console.log(`${replayed ? 'done before' : 'done'}: ${result.cents} cents moved, ${result.leftCents} left`);
  } finally {
    await pool.end();
  }
}
