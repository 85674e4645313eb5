import { InProgressError, LeaseLostError, UnavailableError } from '../errors.js';

/** Properties in which libraries keep the driver's error even when it is a plain object. */
const WRAPPERS = [
  'cause',
  'meta',
  'driverAdapterError',
  'driverError',
  'original',
  'originalError',
  'parent',
  'errors',
];
const MAX_WRAPPED = 32;
/** Excludes codes of the same shape from Node.js (EPIPE) and Prisma (P2010). */
const SQLSTATE = /^(?!E|P[1-9])[0-9A-Z]{5}$/;
/** Connection failure, lack of resources, shutdown, serialization failure or deadlock, read-only server. */
const TRANSIENT = /^(08|53|57P|40|25006)/;
/** The messages of SQLSTATE HF001, which Holdfast's SQL functions raise for a stale holder, with the name or key. */
const STALE_MESSAGE = /fencing token \d+ of (.*) is stale|a later attempt at (.*) has taken over/;
/** The codes of failed connections and exhausted pools in Node.js, postgres.js and Prisma. */
const CONNECTION_CODE = /^(E(?!RR_)[A-Z_]+|CONNECT\w+|UND_ERR_\w+|P10(01|02|08|17)|P20(24|37))$/;
/** Many such failures have only a message. */
const CONNECTION_MESSAGE =
  /\b(connections?|timeout|timed out|(web)?socket|network|not queryable|after calling end|reach database|database system is)\b/i;
/** The timeouts of a statement, a lock wait, a pause and a transaction. */
const TIMEOUT = /^(57014|55P03|25P0[34])$/;
/** Narrower than the patterns for connections, because the application's own errors are tested against these two. */
const PASSING_CODE =
  /^(ECONN\w+|EPIPE|ETIMEDOUT|E(HOST|NET)UNREACH|ENOTFOUND|EAI_AGAIN|CONNECT(ION_CLOSED|_TIMEOUT)|P10(0[128]|17)|P20(24|3[47]))$/;
const PASSING_MESSAGE =
  /connection error and is not queryable|timeout exceeded when trying to connect|Query read timeout/;

interface ErrorFields {
  readonly name?: unknown;
  readonly code?: unknown;
  readonly message?: unknown;
  readonly detail?: unknown;
  /** Where Prisma's driver adapters keep the SQLSTATE and the message of an error that they have classified. */
  readonly originalCode?: unknown;
  readonly originalMessage?: unknown;
}

/** Lists an error and the errors that it wraps, outermost first. */
export function errorChain(error: unknown): readonly ErrorFields[] {
  const chain = new Set<object>(typeof error === 'object' && error !== null ? [error] : []);
  for (const outer of chain) {
    for (const name of new Set([...WRAPPERS, ...Object.keys(outer)])) {
      const inner: unknown = Reflect.get(outer, name);
      if (typeof inner !== 'object' || inner === null || chain.size === MAX_WRAPPED) continue;
      if (inner instanceof Error || WRAPPERS.includes(name)) chain.add(inner);
    }
  }
  return [...chain];
}

/** Returns the innermost error that has a SQLSTATE. */
function driverError(error: unknown): ErrorFields | undefined {
  return errorChain(error)
    .map(({ code, detail, message, originalCode, originalMessage }) => ({
      code: originalCode ?? code,
      message: originalMessage ?? message,
      detail,
    }))
    .findLast(({ code }) => typeof code === 'string' && SQLSTATE.test(code));
}

export function sqlState(error: unknown): string | undefined {
  return driverError(error)?.code as string | undefined;
}

/**
 * Returns a `LeaseLostError` if the database refused a write because a later lease holder, or a later attempt at the
 * same idempotency key, has taken over. Returns `undefined` for any other error.
 */
export function staleError(error: unknown, hint = ''): LeaseLostError | undefined {
  const driver = driverError(error);
  if (driver !== undefined && driver.code !== 'HF001') return undefined;
  const stale = driver ?? errorChain(error).find(({ message }) => STALE_MESSAGE.test(String(message)));
  if (stale === undefined) return undefined;
  const { message = 'the fencing token is stale', detail } = stale;
  // The SQL functions put the lock name or key into `detail`, a field that Prisma 6's default engine does not keep.
  const [, name, key] = STALE_MESSAGE.exec(String(message)) ?? [];
  // The lease id is not known here.
  return new LeaseLostError(`${message}${hint}`, String(detail ?? name ?? key ?? ''), '', 'displaced', {
    cause: error,
  });
}

/** Whether one of Holdfast's own statements may succeed later. Without a SQLSTATE, the connection failed. */
export function isTransient(error: unknown): boolean {
  const code = sqlState(error);
  return code === undefined ? error instanceof Error && !(error instanceof TypeError) : TRANSIENT.test(code);
}

/** Blames the adapter for an error that comes from neither the database nor the way to it. Returns others unchanged. */
export function adapterError(error: unknown): unknown {
  const chain = errorChain(error);
  const state = sqlState(error);
  if (state === '42601' && /\$1\b/.test(String(driverError(error)?.message))) {
    const text = "query adapter sent the statement as a parameter: use the library's raw form, such as sql.raw(text)";
    return new TypeError(text, { cause: error });
  }
  if (state !== undefined || error instanceof TypeError || staleError(error) !== undefined) return error;
  if (chain.some(({ code, message }) => CONNECTION_CODE.test(String(code)) || CONNECTION_MESSAGE.test(String(message))))
    return error;
  return new TypeError(`query adapter failed: ${String(chain[0]?.message ?? error).trim()}`, { cause: error });
}

/** Whether waiting may help. A pg pool that the application has ended, or a broken pg client, never recovers. */
export function isOutage(error: unknown): boolean {
  if (!(error instanceof UnavailableError)) return false;
  return !errorChain(error).some(({ message }) => /after calling end|not queryable/.test(String(message)));
}

/** Whether an error of unknown origin reports the loss of a PostgreSQL connection. */
export function isConnectionLoss(error: unknown): boolean {
  if (/^(08|57P)/.test(sqlState(error) ?? '')) return true;
  return errorChain(error).some(({ message }) =>
    /Connection terminated|Server has closed the connection/.test(String(message)),
  );
}

/** Whether an error of unknown origin is a failed connection, a timeout or a conflict between transactions. */
export function isPassingFailure(error: unknown): boolean {
  const state = sqlState(error);
  // PgBouncer reports its outages as 08P01, which PostgreSQL also uses for a wrong number of parameters.
  if (state === '08P01') return !String(driverError(error)?.message).startsWith('bind message');
  if (state !== undefined) return TRANSIENT.test(state) || TIMEOUT.test(state);
  const isPassing = ({ code, message, name }: ErrorFields): boolean =>
    name === 'TimeoutError' || PASSING_CODE.test(String(code)) || PASSING_MESSAGE.test(String(message));
  return isConnectionLoss(error) || errorChain(error).some(isPassing);
}

/** Converts the failure of a statement on the table of idempotency records to a typed error where one applies. */
export function recordsError(error: unknown): unknown {
  const stale = staleError(error);
  if (stale !== undefined || !(error instanceof Error)) return stale ?? error;
  const code = sqlState(error);
  const details = { cause: error };
  // 55P03 is a lock timeout. The three codes after it mean that a schema, function or table does not exist.
  if (code === '55P03') return new InProgressError('an earlier attempt is in the middle of its transaction', details);
  if (code === '3F000' || code === '42883' || code === '42P01') {
    return new TypeError(`records schema missing or outdated: call installRecords(pool) (${error.message})`, details);
  }
  return isTransient(error) ? new UnavailableError(`records unavailable: ${error.message}`, details) : error;
}
