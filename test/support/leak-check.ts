import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { LeakDetector } from './leak-detector.js';

/** Time allowed for a test's processes and servers to stop. */
const GRACE_MS = 2_000;
/** Time allowed for timers and connections to end after the last test. */
const IDLE_GRACE_MS = 5_000;
/** A folder from which `test/queue` tells what an interrupted run was doing. */
const RUNNING_TESTS = process.env['RUNNING_TESTS'];

const watch = new LeakDetector();
const suiteStart = watch.baseline();
const found: string[] = [];
let testStart: ReadonlySet<object> = suiteStart;
let running = 'loading';
/** Handles that a file has left open would also fail every later file of this process. */
let hasOpenHandles = false;

// Without this, a run that overran would skip the exit handlers, which stop PostgreSQL and remove its files.
process.once('SIGTERM', () => process.exit(1));

// Rejections already seen. Mocha's own listener keeps Node.js from exiting and re-emits each of them.
const rejected = new WeakSet<Promise<unknown>>();

function onRejection(reason: unknown, promise: Promise<unknown>): void {
  if (rejected.has(promise)) return;
  rejected.add(promise);
  found.push(`${running}: unhandled rejection: ${headline(reason)}`);
}

process.on('unhandledRejection', onRejection);

/**
 * Fails the run when a test leaves child processes, listening sockets or unhandled rejections behind, or anything that
 * keeps the process alive. What a suite opens in `before` may live until its `after`. Leaks are gathered and reported at
 * the end, which in a parallel run is the end of each file: a root hook that fails on the spot would skip the rest.
 */
export const mochaHooks: Mocha.RootHookObject = {
  beforeAll(this: Mocha.Context) {
    // A parallel worker removes all listeners after each file.
    process.off('unhandledRejection', onRejection).on('unhandledRejection', onRejection);
    const root = this.test?.parent;
    setRunning(`the start of ${(root?.suites[0] ?? root?.tests[0])?.file}`);
    watch.start();
  },

  beforeEach(this: Mocha.Context) {
    testStart = watch.baseline();
    setRunning(this.currentTest?.fullTitle() ?? running);
  },

  async afterEach() {
    // Yield once, so that an unhandled rejection is attributed to the test that caused it.
    await new Promise((resolve) => setImmediate(resolve));
    const leaks = await watch.leaks(testStart, GRACE_MS);
    for (const leak of leaks) found.push(`${running}: left ${leak}`);
    publish(`the hooks after ${running}`);
  },

  async afterAll(this: Mocha.Context) {
    const leaks = await watch.leaks(suiteStart, GRACE_MS);
    watch.stop();
    for (const leak of leaks) found.push(`hooks of a suite: left ${leak}`);
    // The timer of this hook's limit would keep the process busy.
    this.runnable().clearTimeout();
    if (!hasOpenHandles && !(await becomesIdle())) {
      hasOpenHandles = true;
      found.push(`still open after the last test, ${running}: ${process.getActiveResourcesInfo().join(', ')}`);
    }
    publish('');
    if (found.length > 0) throw new Error(`left behind:\n${found.splice(0).join('\n')}`);
  },
};

function setRunning(title: string): void {
  running = title;
  publish(title);
}

function publish(activity: string): void {
  if (RUNNING_TESTS !== undefined) writeFileSync(join(RUNNING_TESTS, String(process.pid)), activity);
}

function headline(reason: unknown): string {
  const text = reason instanceof Error ? (reason.stack ?? reason.message) : String(reason);
  return text.split('\n', 2).join('');
}

/** Whether the process could soon exit by itself, apart from a parallel worker's channel to its parent. */
async function becomesIdle(): Promise<boolean> {
  process.channel?.unref();
  const isIdle = await Promise.race([
    once(process, 'beforeExit').then(() => true),
    sleep(IDLE_GRACE_MS, false, { ref: false }),
  ]);
  process.channel?.ref();
  return isIdle;
}
