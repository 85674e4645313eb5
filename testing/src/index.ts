/**
 * A Holdfast server in your tests, with a clock that you move.
 *
 * ```ts
 * const holdfast = await startTestServer();
 * const lease = await holdfast.client.acquire('orders/42');
 * await holdfast.lose('orders/42');
 * lease.signal.aborted; // true
 * ```
 *
 * @module @holdfast/testing
 */
import type { TestServer, TestServerOptions } from './test-server.js';
import { VirtualClock } from './virtual-clock.js';

export type { HoldOptions, TestServer, TestServerOptions } from './test-server.js';

/** Start loading the server at import time, so that the delay does not count against the first test's timeout. */
const loaded = import('./test-server.js');
loaded.catch(() => undefined);

/** Starts the real server logic in this process, without sockets or files. Its clock moves only on `advance`. */
export async function startTestServer(options: TestServerOptions = {}): Promise<TestServer> {
  const { startTime, ...settings } = options;
  // Checked by shape, because test runners have their own `Date` class.
  const startMs = startTime === undefined ? undefined : Number(startTime?.getTime?.());
  if (startMs !== undefined && !(startMs >= 0 && startMs < Date.UTC(2200, 0)))
    throw new RangeError(`invalid startTime: ${String(startTime)} is not a Date from 1970 to 2199`);
  const { openTestServer } = await loaded;
  return openTestServer(new VirtualClock(startMs), settings);
}
