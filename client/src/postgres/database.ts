import { LeaseLostError } from '../errors.js';

/** Runs a statement without parameters: a client of pg, or a function that has another library do it. */
export type Database = { query(text: string): PromiseLike<unknown> } | ((text: string) => PromiseLike<unknown>);

/** Before a function whose result some libraries cannot read. Where pg reads it, a plain `select` is faster. */
export const CALL = 'select 1 from ';

/** SQLSTATE of the refusal of a stale token. */
const STALE = 'HF001';

/** Runs a statement. */
export function run(database: Database, text: string): PromiseLike<unknown> {
  return typeof database === 'function' ? database(text) : database.query(text);
}

/** Runs a statement that may refuse a holder who comes too late. */
export async function runFenced(database: Database, text: string): Promise<void> {
  try {
    await run(database, text);
  } catch (error) {
    throw staleError(error) ?? error;
  }
}

/** Where libraries keep the error of their driver: most in `cause`, some more than once; the others are Prisma's. */
const WRAPPERS = ['cause', 'meta', 'driverAdapterError'] as const;

/** The refusal of a stale token, however it was wrapped. */
export function staleError(error: unknown): LeaseLostError | undefined {
  let inner: object | undefined = typeof error === 'object' && error !== null ? error : undefined;
  for (let depth = 0; inner !== undefined && depth < 8; depth += 1) {
    if ('code' in inner && inner.code === STALE) {
      const message = 'message' in inner ? String(inner.message) : 'the fencing token is stale';
      const name = 'detail' in inner ? String(inner.detail) : '';
      return new LeaseLostError(message, name, '', 'displaced', { cause: error });
    }
    inner = wrapped(inner);
  }
  return undefined;
}

function wrapped(error: object): object | undefined {
  const values = WRAPPERS.map((key) => Object.getOwnPropertyDescriptor(error, key)?.value);
  return values.find((value) => typeof value === 'object' && value !== null);
}
