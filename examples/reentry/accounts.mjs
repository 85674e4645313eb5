/** A helper that locks an account, called alone and from a transfer that already holds the lock. */
import { connect } from '@holdfast/client';

const { HOLDFAST_SERVER = 'localhost:7420' } = process.env;
const client = await connect(HOLDFAST_SERVER.split(','));

function book(account, amount) {
  return client.using(`accounts/${account}`, { reentrant: true }, (lease) => {
    process.stdout.write(`booked ${amount} on account ${account} with token ${lease.token}\n`);
  });
}

function transfer(from, to, amount) {
  return client.using([`accounts/${from}`, `accounts/${to}`], async () => {
    await book(from, -amount);
    await book(to, amount);
  });
}

try {
  await book(7, 100);
  await transfer(7, 12, 30);
} finally {
  await client.close();
}
