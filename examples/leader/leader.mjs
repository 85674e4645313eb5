/** One active process with standbys. Start several copies, and stop or kill the leader. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connectFromEnv } from '@holdfast/client';

const { TTL_MS = '5000' } = process.env;
const client = await connectFromEnv();
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, async () => {
    await client.close({ finishWithinMs: 20_000 });
    process.exit();
  });
}

/** Works until the term ends. Reading `term.token` throws once it has, even after a pause of this process. */
async function lead(term) {
  while (!term.signal.aborted) {
    process.stdout.write(`process ${process.pid} leads with fencing token ${term.token}\n`);
    await sleep(1_000, undefined, { signal: term.signal });
  }
}

const onError = (error) => process.stderr.write(`the leader failed, and will rejoin: ${error}\n`);
await client.campaign('scheduler', { ttlMs: Number(TTL_MS), value: `process ${process.pid}`, onError }, lead);
