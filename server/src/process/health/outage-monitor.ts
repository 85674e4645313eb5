import type { OutageHistory } from '../../core/diagnostics/outage-history.js';
import type { Clock, Timer } from '../../core/ports/index.js';

const POLL_MS = 250;

/** Records the outages of the lease store. `problem` returns why the store grants nothing now. */
export function monitorOutages(
  problem: () => string | undefined,
  history: OutageHistory,
  clock: Pick<Clock, 'after'>,
): { stop(): void } {
  let timer: Timer;
  const poll = (): void => {
    const found = problem();
    if (found === undefined) history.recordSuccess();
    else history.recordFailure(found);
    timer = clock.after(POLL_MS, poll);
  };
  poll();
  return { stop: () => timer.cancel() };
}
