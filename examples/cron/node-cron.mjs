/** A node-cron task that runs on one of several replicas. Start any number of copies. */
import { connectFromEnv } from '@holdfast/client';
import { runCoordinator } from '@holdfast/client/node-cron';
import cron from 'node-cron';

const { SCHEDULE = '*/5 * * * * *' } = process.env;

const client = await connectFromEnv();
const coordinator = runCoordinator(client);
cron.setRunCoordinator(coordinator);

function sendReport(context) {
  const { token } = coordinator.leaseOf(context);
  process.stdout.write(`report for ${context.date.toISOString()} by process ${process.pid}, fencing token ${token}\n`);
}

cron.schedule(SCHEDULE, sendReport, { name: 'report', distributed: true });

for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, async () => {
    await cron.shutdown(20_000);
    await client.close({ finishWithinMs: 5_000 });
    process.exit();
  });
}
