/** A payments service that moves money once per idempotency key. Any number of replicas can share one database. */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Attempt, connectFromEnv, type HttpAnswer, idempotent, type Lease } from '@holdfast/client';
import { fence, installGuard, installRecords, postgresRecords } from '@holdfast/client/postgres';
import { eq, inArray, sql, sum } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/node-postgres';
import { boolean, integer, pgTable, text, timestamp } from 'drizzle-orm/pg-core';
import express, { type NextFunction, type Request, type Response } from 'express';
import pg from 'pg';

const { DATABASE_URL, PORT = '3000', STATEMENT_EVERY_MS = '60000' } = process.env;

/** Stands for real authentication. Ann has two tokens, as she would after a refresh. */
const USERS = new Map([
  ['Bearer ann-1', 'ann'],
  ['Bearer ann-2', 'ann'],
  ['Bearer bob-1', 'bob'],
]);

const accounts = pgTable('accounts', { id: text().primaryKey(), cents: integer().notNull() });
const payments = pgTable('payments', {
  id: integer().primaryKey().generatedAlwaysAsIdentity(),
  payer: text().notNull(),
  payee: text().notNull(),
  cents: integer().notNull(),
  notified: boolean().notNull().default(false),
});
const statements = pgTable('statements', {
  at: timestamp({ withTimezone: true }).notNull(),
  cents: integer().notNull(),
});

/** Stands for real migrations. Afterwards, the tables refuse every write that skips the guard. */
const SCHEMA = `
  create table if not exists accounts (id text primary key, cents integer not null check (cents >= 0));
  create table if not exists payments (
    id integer primary key generated always as identity,
    payer text not null, payee text not null, cents integer not null, notified boolean not null default false);
  create table if not exists statements (at timestamptz not null, cents integer not null);
  insert into accounts values ('ann', 10000), ('bob', 10000) on conflict do nothing;
  select holdfast_guard.require_guard('accounts');
  select holdfast_guard.require_guard('payments');
  select holdfast_guard.require_guard('statements')`;

const client = await connectFromEnv();
const pool = new pg.Pool({ connectionString: DATABASE_URL });
pool.on('error', (error) => report('database connection', error));
// PostgreSQL closes the connection of a frozen transaction. The next query reports that, but without a listener on the
// connection itself, pg would first end the process.
pool.on('connect', (connection) => connection.on('error', () => undefined));
const db = drizzle(pool);
type Transaction = Parameters<Parameters<typeof db.transaction>[0]>[0];

await installGuard(pool);
await installRecords(pool);
await client.using('payments/schema', () => pool.query(SCHEMA));

function report(what: string, error: unknown): void {
  process.stderr.write(`${what} failed: ${String(error)}\n`);
}

/** Lets Holdfast run its statements in a transaction of the ORM. */
function adapter(tx: Transaction): (statement: string) => PromiseLike<unknown> {
  return (statement) => tx.execute(sql.raw(statement));
}

/** Runs a transaction that cannot commit once a later holder of the lease's names has written. */
function fenced<Result>(lease: Lease, work: (tx: Transaction) => Promise<Result>): Promise<Result> {
  return db.transaction(async (tx) => {
    await fence(adapter(tx), lease);
    return await work(tx);
  });
}

// An idempotent route with a guarded transfer.

function authenticate(request: Request, response: Response, next: NextFunction): void {
  response.locals['userId'] = USERS.get(request.get('Authorization') ?? '');
  if (response.locals['userId'] === undefined) response.status(401).json({ error: 'unknown token' });
  else next();
}

function userOf(request: Request): string {
  return request.res?.locals['userId'];
}

async function pay(request: Request, attempt: Attempt): Promise<HttpAnswer> {
  const payer = userOf(request);
  const { to: payee, cents } = request.body ?? {};
  if (
    typeof payee !== 'string' ||
    !/^\w{1,64}$/.test(payee) ||
    payee === payer ||
    !Number.isInteger(cents) ||
    cents <= 0
  ) {
    return { status: 400, body: { error: '"to" must be another account and "cents" a positive integer' } };
  }
  // One lease covers both accounts, so opposite payments cannot deadlock. It is taken first, so it covers the commit.
  return await client.using([`accounts/${payer}`, `accounts/${payee}`], { under: attempt.lease }, (lease) =>
    // The response is recorded in the transaction that moves the money.
    fenced(lease, async (tx) => attempt.complete(adapter(tx), await transfer(tx, payer, payee, cents))),
  );
}

async function transfer(tx: Transaction, payer: string, payee: string, cents: number): Promise<HttpAnswer> {
  const rows = await tx
    .select()
    .from(accounts)
    .where(inArray(accounts.id, [payer, payee]));
  const [source, target] = [payer, payee].map((id) => rows.find((row) => row.id === id));
  if (source === undefined || target === undefined) return { status: 404, body: { error: 'no such account' } };
  if (source.cents < cents) return { status: 402, body: { error: 'insufficient funds' } };
  await tx
    .update(accounts)
    .set({ cents: source.cents - cents })
    .where(eq(accounts.id, payer));
  await tx
    .update(accounts)
    .set({ cents: target.cents + cents })
    .where(eq(accounts.id, payee));
  const [payment] = await tx.insert(payments).values({ payer, payee, cents }).returning();
  return { status: 201, body: { id: payment?.id, balance: source.cents - cents } };
}

const app = express();
app.use(authenticate);
const routeOptions = { records: postgresRecords(pool), requireCompletion: true, caller: userOf, waitMs: 5_000 };
app.post('/payments', express.json(), idempotent(client, routeOptions, pay));
app.get('/balance', async (request, response) => {
  const [account] = await db
    .select()
    .from(accounts)
    .where(eq(accounts.id, userOf(request)));
  response.json({ cents: account?.cents });
});

const server = app.listen(Number(PORT), '127.0.0.1', (error) => {
  if (error) throw error;
  const { port } = server.address() as { readonly port: number };
  process.stdout.write(`payments listening on http://127.0.0.1:${port}\n`);
});

// A scheduled job, which runs on one replica and catches up after an outage.

function writeStatement(lease: Lease, at: Date): Promise<void> {
  return fenced(lease, async (tx) => {
    const [total] = await tx.select({ cents: sum(accounts.cents) }).from(accounts);
    await tx.insert(statements).values({ at, cents: Number(total?.cents) });
  });
}

// Move `since` past the rollout whenever the schedule changes or the records are restored.
const catchUp = { withinMs: 3_600_000, since: new Date('2026-01-01T00:00Z') };
const onError = (error: unknown): void => report('statement', error);
void client.schedule('statements', { everyMs: Number(STATEMENT_EVERY_MS), catchUp, onError }, writeStatement);

// A leader, which notifies the payees. A crash before the commit repeats a notice, so each has its payment's id.

function notifyPayees(term: Lease): Promise<void> {
  return fenced(term, async (tx) => {
    const due = await tx.update(payments).set({ notified: true }).where(eq(payments.notified, false)).returning();
    for (const { cents, id, payee } of due)
      process.stdout.write(`notice ${id}: ${payee} has received ${cents} cents\n`);
  });
}

void client.campaign('notifier', { onError: (error) => report('notifier', error) }, async (term) => {
  while (!term.signal.aborted) {
    await notifyPayees(term);
    await sleep(1_000, undefined, { signal: term.signal });
  }
});

// The shutdown drains the requests first, because a closing client would refuse those that have no lease yet.

await new Promise((resolve) => process.on('SIGINT', resolve).on('SIGTERM', resolve));
server.close();
// A kept-alive connection would otherwise stay open after its response, and bring further requests.
setInterval(() => server.closeIdleConnections(), 100);
await Promise.race([once(server, 'close'), sleep(10_000)]);
// This lets a running job and the leader finish, and releases their leases.
await client.close({ finishWithinMs: 15_000 });
process.exit();
