import { ClientClosedError } from '../errors.js';
import { rejectNextTurn } from './next-turn.js';

/**
 * Calls `interrupt` when the generator's `return` or `throw` is called. A generator queues both behind a pending
 * `next`, so they would otherwise wait for its next value.
 */
export function interruptible<T>(
  generator: AsyncGenerator<T, void, void>,
  interrupt: () => void,
): AsyncGenerator<T, void, void> {
  const [finish, fail] = [generator.return.bind(generator), generator.throw.bind(generator)];
  generator.return = (value) => {
    interrupt();
    return finish(value);
  };
  generator.throw = (error: unknown) => {
    interrupt();
    return fail(error);
  };
  return generator;
}

/**
 * Lets the event loop turn before a generator fails. If `signal` has aborted because the client is closing, the caller
 * has asked to stop with the client, so the generator ends without an error.
 */
export function endingOnClose<T>(
  generator: AsyncGenerator<T, void, void>,
  signal: AbortSignal | undefined,
): AsyncGenerator<T, void, void> {
  const next = generator.next.bind(generator);
  generator.next = async () => {
    try {
      return await next().catch(rejectNextTurn);
    } catch (error) {
      if (!(error instanceof ClientClosedError && signal?.reason instanceof ClientClosedError)) throw error;
      return { done: true, value: undefined };
    }
  };
  return generator;
}
