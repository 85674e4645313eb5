/**
 * The limit of every wait that only a slow machine can lengthen. Mocha allows five times as long for a test or hook.
 * Use a shorter limit only where it is part of what the test checks, such as a release before the lease would expire.
 */
export const PATIENCE_MS = 60_000;

/** A wait reached its limit. */
export class OverdueError extends Error {
  override readonly name = 'OverdueError';
}

/** Rejects with an `OverdueError` naming `what` if the promise does not settle within `ms`. */
export async function within<T>(ms: number, what: string, promise: Promise<T>): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const overdue = new Promise<never>((_resolve, reject) => {
    timer = setTimeout(() => reject(new OverdueError(`${what}: not within ${ms} ms`)), ms);
  });
  try {
    return await Promise.race([promise, overdue]);
  } finally {
    clearTimeout(timer);
  }
}

/** Like `Promise.all`, but rejects only after all have settled, so that nothing is still starting during a cleanup. */
export async function awaitAll<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(promises);
  return Promise.all(promises);
}

const ASK_EVERY_MS = 20;

/** Polls until the result is not `undefined`. Throws `OverdueError` after `ms`, even if `ask` is pending. */
export async function eventually<T>(
  ms: number,
  what: string,
  ask: () => Promise<T | undefined> | T | undefined,
): Promise<T> {
  let isOver = false;
  const poll = async (): Promise<T | undefined> => {
    while (!isOver) {
      const answer = await ask();
      if (answer !== undefined) return answer;
      await new Promise((resolve) => setTimeout(resolve, ASK_EVERY_MS));
    }
    return undefined;
  };
  try {
    return (await within(ms, what, poll())) as T;
  } finally {
    isOver = true;
  }
}
