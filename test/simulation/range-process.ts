/** Runs every n-th seed of a range and sends each summary to the parent. Arguments: first seed, end, n. */
import { runSeed } from './systems.js';

// The exit handlers stop PostgreSQL.
process.once('SIGTERM', () => process.exit(1));

const [first = 0, end = 0, step = 1] = process.argv.slice(2).map(Number);
const limitSeconds = 60 * Number(process.env['SEED_MINUTES'] || Number.POSITIVE_INFINITY);

for (let seed = first; seed < end && process.uptime() < limitSeconds; seed += step) {
  const { injected: _, story: __, trace: ___, ...summary } = await runSeed(seed);
  process.send?.(summary);
}
process.disconnect();
