/** Locks an account's export and queues the job with the lock's handle, unless an export is under way. */
import { randomUUID } from 'node:crypto';
import { LockClient } from '@holdfast/client/fetch';
import { Queue } from 'bullmq';

const { HOLDFAST_URL = 'http://localhost:7422', REDIS_URL = 'redis://localhost:6379', TTL_MS = '60000' } = process.env;
const [account = '42'] = process.argv.slice(2);

const lock = await new LockClient(HOLDFAST_URL).tryAcquire(`exports/${account}`, { ttlMs: Number(TTL_MS) });
if (lock === undefined) {
  process.stdout.write(`an export of account ${account} is under way\n`);
} else {
  const queue = new Queue('exports', { connection: { url: REDIS_URL } });
  const job = { account, exportId: randomUUID(), handle: lock.handOff() };
  await queue.add('export', job, { attempts: 5, backoff: { type: 'exponential', delay: 200 } });
  await queue.close();
  process.stdout.write(`queued export ${job.exportId}\n`);
}
