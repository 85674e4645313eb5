import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LeakDetector } from './leak-detector.js';

/** Time allowed for a test's processes and servers to stop. */
const GRACE_MS = 2_000;
/** Time allowed for the process to exit after the last test. */
const EXIT_GRACE_MS = 5_000;
/** A folder from which `test/queue` tells what an interrupted run was doing. */
const RUNNING_TESTS = process.env['RUNNING_TESTS'];

const watch = new LeakDetector();
const suiteStart = watch.baseline();
const found: string[] = [];
let testStart: ReadonlySet<object> = suiteStart;
let running = 'loading';

// Without this, a run that overran would skip the exit handlers, which stop PostgreSQL and remove its files.
process.once('SIGTERM', () => process.exit(1));

// Rejections already seen. Mocha's own listener keeps Node.js from exiting and re-emits each of them.
const rejected = new WeakSet<Promise<unknown>>();
process.on('unhandledRejection', (reason, promise) => {
  if (rejected.has(promise)) return;
  rejected.add(promise);
  found.push(`${running}: unhandled rejection: ${headline(reason)}`);
});

/**
 * Fails the run when a test leaves child processes, listening sockets or unhandled rejections behind. What a suite
 * opens in `before` may live until its `after`. Leaks are gathered and reported at the end: a root hook that fails on
 * the spot would end the run.
 */
export const mochaHooks: Mocha.RootHookObject = {
  beforeAll(this: Mocha.Context) {
    publish(`the start of ${this.test?.parent?.suites[0]?.file}`);
    watch.start();
  },

  beforeEach(this: Mocha.Context) {
    testStart = watch.baseline();
    running = this.currentTest?.fullTitle() ?? running;
    publish(running);
  },

  async afterEach() {
    // Yield once, so that an unhandled rejection is attributed to the test that caused it.
    await new Promise((resolve) => setImmediate(resolve));
    const leaks = await watch.leaks(testStart, GRACE_MS);
    for (const leak of leaks) found.push(`${running}: left ${leak}`);
    publish(`the hooks after ${running}`);
  },

  async afterAll() {
    const leaks = await watch.leaks(suiteStart, GRACE_MS);
    watch.stop();
    publish('');
    exitSoon();
    for (const leak of leaks) found.push(`hooks of a suite: left ${leak}`);
    if (found.length > 0) throw new Error(`left behind:\n${found.join('\n')}`);
  },
};

function publish(activity: string): void {
  if (RUNNING_TESTS !== undefined) writeFileSync(join(RUNNING_TESTS, String(process.pid)), activity);
}

function headline(reason: unknown): string {
  const text = reason instanceof Error ? (reason.stack ?? reason.message) : String(reason);
  return text.split('\n', 2).join('');
}

/** Forces an exit if open handles keep the process alive, and lists them. */
function exitSoon(): void {
  // All handles are closed. Exit explicitly, because the final cleanup of Node.js can spin forever on a message to a
  // killed child.
  process.once('beforeExit', () => process.exit());
  const timer = setTimeout(() => {
    console.error(`tests are over, but still open: ${process.getActiveResourcesInfo().join(', ')}`);
    // Mocha's exit handler sets the code to the number of failed tests, so this one must come after it.
    process.once('exit', () => {
      process.exitCode = 1;
    });
    process.exit(1);
  }, EXIT_GRACE_MS);
  timer.unref();
}
