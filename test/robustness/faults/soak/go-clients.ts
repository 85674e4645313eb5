import { join } from 'node:path';
import type { Launch } from '#support/client-process.js';
import type { HistoryEvent } from '#support/history/events.js';
import { ROOT } from '#support/project-root.js';
import { KEPT } from './crowd.js';

/** `make soak` builds this program with the race detector. A race must end it at once, because clients get killed. */
const GO_CLIENT: Launch = {
  executable: join(ROOT, 'build/soak-client'),
  env: { GORACE: 'halt_on_error=1 atexit_sleep_ms=0' },
};
/** Half of the clients are in Go, so a smaller share of the writes means that they were stuck. */
const MIN_WRITE_SHARE = 0.2;

/** Makes every second client a Go program. */
export function goLaunch(number: number): Launch | undefined {
  return number % 2 === 0 ? GO_CLIENT : undefined;
}

/**
 * Measures the Go clients' part in the accepted writes, from the first fault on. Writes to `KEPT` do not count, because
 * one client may hold it for most of a short run.
 */
export function goWork(events: readonly HistoryEvent[]): { readonly text: string; readonly isEnough: boolean } {
  const writers = events
    .slice(events.findIndex(({ kind }) => kind === 'fault_begins'))
    .flatMap((event) => (event.kind === 'write_accepted' && event.resource !== KEPT ? [event.client] : []));
  const count = writers.filter((name) => goLaunch(Number(name.split('-')[1]))).length;
  const text = `Go clients made ${count} of ${writers.length} accepted writes`;
  return { text, isEnough: count > MIN_WRITE_SHARE * writers.length };
}
