import { InvalidArgumentError } from '../../errors.js';

/** An invalid command line. The one-line message names the option, its value and what is allowed. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
}

/** Calls one of the client's checks, and turns its refusal into a `UsageError`. */
export function asUsage<T>(check: () => T): T {
  try {
    return check();
  } catch (error) {
    throw error instanceof InvalidArgumentError ? new UsageError(error.message) : error;
  }
}

export function requireYes(yes: boolean | undefined, danger: string): void {
  if (!yes) throw new UsageError(`${danger}; add --yes to confirm`);
}
