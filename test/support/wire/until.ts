import { OverdueError, PATIENCE_MS } from '../deadline.js';

/** Polls a condition on every event loop turn. Fails after a timeout. */
export async function until(what: string, holds: () => boolean): Promise<void> {
  const late = AbortSignal.timeout(PATIENCE_MS);
  while (!holds()) {
    if (late.aborted) throw new OverdueError(`${what}: not within ${PATIENCE_MS} ms`);
    await new Promise((resolve) => setImmediate(resolve));
  }
}
