import {
  ClientClosedError,
  HoldfastError,
  InProgressError,
  KeyReusedError,
  LeaseLostError,
  NothingDoneError,
  OutcomeUnknownError,
  ResultMissingError,
  UnavailableError,
} from '../errors.js';
import { KEY_REUSED_ADVICE } from '../once/intent.js';

/** Why a request was not served, for a body of `application/problem+json`. */
export interface Problem {
  readonly status: number;
  readonly title: string;
  readonly detail: string;
  /** Whether a retry may succeed. */
  readonly retryable?: boolean;
}

export const KEY_MISSING: Problem = {
  status: 400,
  title: 'Idempotency-Key is missing',
  detail:
    'Send a header such as Idempotency-Key: "8e03978e-40d5-43e8-bc93-6894a57f9324", and the same one when you repeat the request.',
};

export const KEY_MALFORMED: Problem = {
  status: 400,
  title: 'Idempotency-Key is malformed',
  detail: 'It must be one string of visible ASCII characters in double quotes, such as a UUID, and not too long.',
};

/** Maps an error of `once` to a refusal. Returns `undefined` for any other error. */
export function problemOf(error: unknown): Problem | undefined {
  if (error instanceof KeyReusedError) {
    const other = error.differs.length === 0 ? '' : `; these differ: ${error.differs.join(', ')}`;
    const detail = `It was used first at ${error.begunAt.toISOString()} for another request${other}; ${KEY_REUSED_ADVICE}.`;
    return { status: 422, title: 'Idempotency-Key is already used', detail };
  }
  if (error instanceof InProgressError && !isTransient(error)) {
    const detail = 'A request with the same key is being processed. Repeat this one for its answer.';
    return { status: 409, title: 'A request is outstanding for this Idempotency-Key', detail, retryable: true };
  }
  if (error instanceof OutcomeUnknownError) {
    const detail = 'An earlier request with the same key was interrupted. An operator must check its outcome.';
    return { status: 500, title: 'The outcome is not known', detail };
  }
  if (error instanceof ResultMissingError) {
    const detail = `The request was carried out at ${error.finishedAt.toISOString()}; its answer was not kept.`;
    return { status: 500, title: 'The answer was not kept', detail };
  }
  return isTransient(error)
    ? { status: 503, title: 'Try again', detail: 'Repeat the request with the same key.', retryable: true }
    : undefined;
}

function isTransient(error: unknown): boolean {
  if (error instanceof HoldfastError && error.reason === 'STORE_UNAVAILABLE') return true;
  return [UnavailableError, ClientClosedError, NothingDoneError, LeaseLostError].some((each) => error instanceof each);
}
