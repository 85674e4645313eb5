import type { IncomingHttpHeaders } from 'node:http2';

const TIMEOUT_HEADER = 'grpc-timeout';
const MAX_TIMER_MS = 2 ** 31 - 1;
/** The header has at most eight digits, so smaller units cannot exceed the maximum. */
const UNIT_MS: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000 };

/** Removes a timeout beyond 24 days. grpc-js truncates timeouts to 32 bits, so the call could expire at once. */
export function dropLongTimeout(headers: IncomingHttpHeaders): void {
  const timeout = headers[TIMEOUT_HEADER];
  if (typeof timeout !== 'string') return;
  if (Number(timeout.slice(0, -1)) * (UNIT_MS[timeout.slice(-1)] ?? 0) > MAX_TIMER_MS) delete headers[TIMEOUT_HEADER];
}
