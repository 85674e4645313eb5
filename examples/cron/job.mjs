/** A scheduled job that runs on one of several replicas. Start any number of copies. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connectFromEnv } from '@holdfast/client';

const { EVERY_MS = '5000' } = process.env;
const everyMs = Number(EVERY_MS);

const client = await connectFromEnv();
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, async () => {
    await client.close({ finishWithinMs: 20_000 });
    process.exit();
  });
}

async function sendReport(lease, at) {
  process.stdout.write(`report for ${at.toISOString()} by process ${process.pid}, fencing token ${lease.token}\n`);
  await sleep(everyMs / 5, undefined, { signal: lease.signal });
}

// A report that falls into a restart is skipped.
await client.schedule('report', { everyMs, catchUp: false }, sendReport);
