import { constants } from 'node:os';
import { commandText, shellWord } from '@holdfast/protocol/internal';
import { isLocalTarget } from '../arguments/targets.js';
import { HoldfastError } from '../errors.js';
import { DEFAULT_SERVER } from '../settings/environment.js';
import { UsageError } from './args/usage-error.js';
import { durationText } from './duration.js';
import { EXIT, SIGNAL_BASE } from './exit-codes.js';
import { OutputError } from './output/stdout.js';
import type { TerminatingSignal } from './run/signal-trap.js';

/** The one-line message and exit code for an error. */
export interface Explanation {
  readonly code: string;
  readonly message: string;
  readonly exitCode: number;
}

/** A signal arrived while no command was running. */
export class InterruptedError extends Error {
  override readonly name = 'InterruptedError';

  constructor(readonly signal: TerminatingSignal) {
    super(`stopped by ${signal}`);
  }
}

/** How grpc-js reports the deadline of a call that had a connection. */
const UNANSWERED = /Deadline exceeded after ([\d.]+)s,.*remote_addr=([^,\s]+)/;
/** How the other timeouts are reported. A server that is paused or overloaded causes them too. */
const TIMED_OUT = /timed out|ETIMEDOUT|deadline exceeded|answer(ed)? within/i;

/** No server could be reached, or those that answered turned the caller away. */
export class NoServerError extends Error {
  override readonly name = 'NoServerError';

  constructor(servers: readonly string[], error: Error) {
    const where = servers.length === 1 ? servers[0] : `any of ${servers.join(', ')}`;
    const reason = reasonOf(error.message);
    const unconnected = TIMED_OUT.test(reason)
      ? `no answer from ${where} (${reason}): the server may be paused, overloaded or unreachable from here`
      : `no server at ${where} (${reason}); ${remedyOf(servers)}`;
    const refusal = [error, error.cause].find(isServerAnswer);
    const [, seconds, address] = UNANSWERED.exec(error.message) ?? [];
    const unreachable =
      address === undefined
        ? unconnected
        : `no answer from ${address} within ${seconds} s: the server may be overloaded; see holdfast doctor`;
    super(refusal === undefined ? unreachable : `${refusal.message}; see holdfast doctor`, { cause: error });
  }
}

/** Whether an error came from a running server. Connection failures have no `reason`. */
function isServerAnswer(error: unknown): error is HoldfastError {
  return error instanceof HoldfastError && Boolean(error.reason);
}

/** Readable names for system error codes. */
const REASONS: readonly (readonly [RegExp, string])[] = [
  [/ECONNREFUSED/, 'connection refused'],
  [/ENOTFOUND|EAI_AGAIN|Name resolution failed/i, 'no such host'],
  [/ENOENT/, 'no such socket'],
  [/EHOSTUNREACH|ENETUNREACH/, 'no route to it'],
  [/EACCES|EPERM/, 'not permitted'],
];

function reasonOf(text: string): string {
  return REASONS.find(([pattern]) => pattern.test(text))?.[1] ?? text;
}

function remedyOf(servers: readonly string[]): string {
  const [server] = servers;
  if (server === DEFAULT_SERVER) return 'start one with: holdfast-server (in a checkout: make run)';
  if (servers.length === 1 && server !== undefined && isLocalTarget(server)) {
    return `start one with: holdfast-server --listen ${shellWord(server)}`;
  }
  return 'check --server and HOLDFAST_SERVER, and that the server can be reached from here';
}

/** Maps the `field` of an error to its command-line flag. */
const OPTIONS: Readonly<Record<string, string>> = {
  name: 'the resource',
  namespace: '--namespace',
  node_id: 'the node',
  'tls.ca': '--ca',
  'tls.cert': '--client-cert',
  'tls.key': '--client-key',
  'tls.serverName': '--tls-server-name',
  tls: '--tls',
  token: 'the access token',
  cron: '--cron',
  time_zone: '--time-zone',
  toleranceMs: '--tolerance in ms',
  'catchUp.withinMs': '--within in ms',
};
/** Maps duration fields to their flags. Their values are converted from milliseconds. */
const DURATIONS: Readonly<Record<string, string>> = {
  ttlMs: '--ttl',
  ttl_ms: '--ttl',
  maxHoldMs: '--max-hold',
  max_hold_ms: '--max-hold',
  holdLeastMs: '--hold-at-least',
  hold_least_ms: '--hold-at-least',
  waitMs: '--wait',
  wait_ms: '--wait',
};
/** What to add if a duration exceeds the server's limit. */
const TOO_LONG: Readonly<Record<string, string>> = {
  '--ttl': ' (its --max-ttl), and extends a lease for as long as its command runs',
  '--hold-at-least': ' (its --max-ttl); to run a scheduled command only once, use holdfast tick',
};

/** Turns any error into the message and exit code of the CLI. Library option names in it become flag names. */
export function explain(error: unknown, namespace?: string): Explanation {
  if (error instanceof UsageError) return { code: 'USAGE', message: error.message, exitCode: EXIT.usage.code };
  if (error instanceof NoServerError) {
    return { code: 'UNAVAILABLE', message: error.message, exitCode: EXIT.unavailable.code };
  }
  if (error instanceof InterruptedError) {
    const exitCode = SIGNAL_BASE + constants.signals[error.signal];
    return { code: 'INTERRUPTED', message: error.message, exitCode };
  }
  if (error instanceof OutputError) {
    return { code: 'OUTPUT', message: error.message, exitCode: EXIT.outputFailed.code };
  }
  if (error instanceof HoldfastError) return explainHoldfast(error, namespace);
  const message = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return { code: 'DEFECT', message: `unexpected: ${message}; please report it`, exitCode: EXIT.defect.code };
}

function explainHoldfast(error: HoldfastError, namespace: string | undefined): Explanation {
  const { code, message } = error;
  // `once` reports a wait that ended in an outage as work in progress.
  switch (error.reason === 'STORE_UNAVAILABLE' ? 'UNAVAILABLE' : code) {
    case 'WAIT_TIMEOUT':
      return { code, message: `${message}; wait longer with --wait`, exitCode: EXIT.notAcquired.code };
    case 'LEASE_LOST':
      return { code, message, exitCode: EXIT.leaseLost.code };
    case 'INVALID_ARGUMENT':
      return { code, message: inOptions(error), exitCode: EXIT.usage.code };
    case 'UNAVAILABLE':
    case 'LIMIT_REACHED':
      return { code, message: `${message}; try again later`, exitCode: EXIT.unavailable.code };
    case 'PROTOCOL':
      if (error.reason === 'TLS_REQUIRED' || error.field?.startsWith('tls')) {
        return { code, message: encryptionInOptions(error), exitCode: EXIT.unavailable.code };
      }
      return {
        code,
        message: `${message}; check --server, and that client and server are compatible`,
        exitCode: EXIT.unavailable.code,
      };
    case 'IN_PROGRESS':
      return { code, message: `${message}; wait longer with --wait`, exitCode: EXIT.notAcquired.code };
    case 'OUTCOME_UNKNOWN':
      return { code, message: unknownOutcome(error, namespace), exitCode: EXIT.outcomeUnknown.code };
    case 'DEADLOCK':
    case 'REFUSED':
    case 'KEY_REUSED':
    case 'RESULT_MISSING':
    case 'NOTHING_DONE':
    case 'AFTER_COMMIT':
    case 'FINAL':
      return { code, message, exitCode: EXIT.refused.code };
    case 'ACCESS_DENIED':
      return { code, message, exitCode: EXIT.accessDenied.code };
    case 'SERVER':
    case 'CLIENT_CLOSED':
      return { code, message: `${message}; see the server's log`, exitCode: EXIT.defect.code };
  }
}

/** Replaces the library's remedy by the command that settles the key. */
function unknownOutcome(error: HoldfastError & { problem?: string }, namespace: string | undefined): string {
  return `${error.problem ?? error.message}; ${settleRemedy(error.resource ?? 'KEY', namespace)}`;
}

/** Tells the operator how to settle a key. */
export function settleRemedy(key: string, namespace: string | undefined): string {
  // A key that begins with a dash ends the command, and a copied comma would become part of it.
  const end = key.startsWith('-') ? ';' : ',';
  return `check the work, then run: ${commandText('intents settle', key, namespace, '--done RESULT')}${end} or --not-done`;
}

/** Returns the error's message with the flag in place of the library's field name. */
function inOptions(error: HoldfastError): string {
  const { field = '', message } = error;
  const option = OPTIONS[field];
  return durationInOptions(error) ?? (option === undefined ? message : message.replace(field, option));
}

/** Replaces the option name at the end of a TLS error with its flag. */
function encryptionInOptions({ field = '', message }: HoldfastError): string {
  const at = field === '' ? -1 : message.lastIndexOf(field);
  return at < 0 ? message : message.slice(0, at) + (OPTIONS[field] ?? field) + message.slice(at + field.length);
}

/** Rewrites a duration error with flags and units. Returns `undefined` for other errors or unknown bounds. */
function durationInOptions({ field = '', limit = '', value: shown = '' }: HoldfastError): string | undefined {
  // A server puts the value in quotes.
  const value = shown.replaceAll('"', '');
  const option = DURATIONS[field];
  // `limit` is text that describes the allowed range. Only text with exactly two numbers is understood.
  const [minMs, maxMs, ...others] = (limit.match(/\d+/g) ?? []).map(Number);
  if (option === undefined || !/^\d+$/.test(value) || minMs === undefined || maxMs === undefined || others.length > 0) {
    return undefined;
  }
  const range = option === '--max-hold' ? 'or more' : `to ${durationText(maxMs)}`;
  const allowed = `the server allows ${durationText(minMs)} ${range}`;
  const advice = Number(value) > maxMs ? (TOO_LONG[option] ?? '') : '';
  return `${option} is ${durationText(Number(value))}; ${allowed}${advice}`;
}
