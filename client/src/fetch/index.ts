/**
 * Locks over the HTTP API, for runtimes that have only `fetch`, and for handing a lock to another process.
 *
 * ```ts
 * const locks = new LockClient('http://localhost:7422');
 * await using lock = await locks.acquire('orders/42', { ttlMs: 30_000 });
 * ```
 *
 * @module @holdfast/client/fetch
 */

export { checkSequencer, type SequencerOptions } from '../arguments/sequencer.js';
export type { Permits, Wanted } from '../arguments/wanted.js';
export {
  AccessDeniedError,
  HoldfastError,
  InvalidArgumentError,
  LeaseLostError,
  LimitReachedError,
  ProtocolError,
  ServerError,
  UnavailableError,
  WaitTimeoutError,
} from '../errors.js';
export type { Holder } from '../locks/holders.js';
export type { LockOptions } from '../unary/acquire-lock.js';
export { LockHandle } from '../unary/lock-handle.js';
export type { RestoreOptions } from '../unary/restore-lock.js';
export type { Fetch } from './http-lock-server.js';
export { LockClient, type LockClientOptions } from './lock-client.js';
