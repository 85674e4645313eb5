import type { Failure } from '../failure.js';

/** The `field` of a failure at `--max-unary-locks`. */
export const UNARY_LOCKS_FIELD = 'unary locks';

/** The failure of new sessions and requests during shutdown. */
export function draining(): Failure {
  return {
    reason: 'DRAINING',
    message: 'server draining: this server is stopping; use another server or retry',
    retryAfterMs: 250,
  };
}

/** The flag that raises each limit that is not fixed. */
const LIMIT_FLAGS: Readonly<Record<string, string>> = {
  sessions: '--max-sessions',
  [UNARY_LOCKS_FIELD]: '--max-unary-locks',
  'queued calls': '--max-queued-calls',
  'requests of the session': '--max-requests-per-session',
  'pushes without a Heartbeat': '--max-requests-per-session',
  'resume.entries': '--max-requests-per-session',
  'waiters for the resource': '--max-waiters-per-resource',
};

/** The retryable failure of a request that would exceed a limit. */
export function tooMany(what: string, value: number, limit: number): Failure {
  const source = LIMIT_FLAGS[what] === undefined ? 'which is fixed' : `set by the server's ${LIMIT_FLAGS[what]}`;
  const message = `too many ${what}: ${value} exceeds the limit of ${limit}, ${source}`;
  return {
    reason: 'LIMIT_REACHED',
    message,
    field: what,
    value: String(value),
    limit: String(limit),
    retryAfterMs: 1_000,
  };
}

/** The failure of a frame that is older than one the session has already sent. */
export function frameIdNotIncreasing(id: number, last: number): Failure {
  return {
    reason: 'FRAME_ID_NOT_RISING',
    message: `frame id ${id} is not greater than ${last}, the last one of the session`,
    field: 'frame.id',
    value: String(id),
    limit: `greater than ${last}`,
  };
}

/** The failure of a resume that names a request its session cannot have made yet. */
export function requestIdOutOfRange(requestId: number, resumeId: number): Failure {
  return {
    reason: 'FIELD_INVALID',
    message: `resume.entries.request_id is ${requestId}; allowed: an id used before ${resumeId}, the Resume's own`,
    field: 'resume.entries.request_id',
    value: String(requestId),
    limit: `1 to ${resumeId - 1}`,
  };
}
