/** A worker that shares twelve partitions with its copies. Start and stop any number of them. */
import { once } from 'node:events';
import { connectFromEnv } from '@holdfast/client';

const { PARTITIONS = '12', TTL_MS = '10000' } = process.env;

const client = await connectFromEnv();
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, async () => {
    await client.close({ finishWithinMs: 20_000 });
    process.exit();
  });
}

const options = { ttlMs: Number(TTL_MS) };
await client.runPartitions('outbox', Number(PARTITIONS), options, async (partition, lease) => {
  process.stdout.write(`process ${process.pid} starts partition ${partition}, fencing token ${lease.token}\n`);
  await once(lease.signal, 'abort'); // real work goes here, and ends when the signal aborts
  process.stdout.write(`process ${process.pid} stops partition ${partition}\n`);
});
