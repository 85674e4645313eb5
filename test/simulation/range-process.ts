/** Runs every n-th seed of a range and sends each summary to the parent. Arguments: first seed, end, n. */
import { MIN_SEEDS_FOR_TOTALS } from './range.js';
import { runSeed } from './systems.js';

// The exit handlers stop PostgreSQL.
process.once('SIGTERM', () => process.exit(1));

const [first = 0, end = 0, step = 1] = process.argv.slice(2).map(Number);
const limitSeconds = 60 * Number(process.env['SEED_MINUTES'] || Number.POSITIVE_INFINITY);

for (let seed = first; seed < end; seed += step) {
  if (seed >= first + MIN_SEEDS_FOR_TOTALS && process.uptime() >= limitSeconds) break;
  const { injected: _, story: __, trace: ___, ...summary } = await runSeed(seed);
  process.send?.(summary);
}
process.disconnect();
