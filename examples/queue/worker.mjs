/** Runs queued exports under the producer's lock, or under a new one if that has ended. */
import { connectFromEnv, NothingDoneError } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { Worker } from 'bullmq';

const { HOLDFAST_URL = 'http://localhost:7422' } = process.env;
const { REDIS_URL = 'redis://localhost:6379' } = process.env;
const client = await connectFromEnv();
const locks = new LockClient(HOLDFAST_URL);

/** The first attempt fails on purpose, to show a retry. */
function exportAccount({ attemptsMade, data }, lock) {
  if (attemptsMade === 0) throw new NothingDoneError('the mail server is busy');
  process.stdout.write(`exported account ${data.account} with ${lock.reacquired ? 'new ' : ''}token ${lock.token}\n`);
}

const worker = new Worker(
  'exports',
  (job) =>
    locks.restore(job.data.handle, { reacquire: true }).using(async (lock) => {
      // A handle also ends when its job has finished, so the lock alone would let a second delivery export again.
      const { replayed } = await client.once(`export/${job.data.exportId}`, {}, () => exportAccount(job, lock));
      if (replayed) process.stdout.write(`export ${job.data.exportId} was already done\n`);
    }),
  { connection: { url: REDIS_URL } },
);
worker.on('failed', (_job, error) => process.stdout.write(`attempt failed: ${error.message}\n`));

for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, async () => {
    await worker.close(); // waits for the running jobs
    await client.close();
    process.exit();
  });
}
