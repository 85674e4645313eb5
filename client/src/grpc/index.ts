/**
 * Unary grpc-js handlers that take locks, or that run once per key.
 *
 * ```ts
 * const deposit = unary(({ request }, signal) => client.using(`accounts/${request.account}`, { signal }, work));
 * ```
 *
 * @module @holdfast/client/grpc
 */

export { type IdempotentUnaryOptions, idempotentUnary } from './idempotent-unary.js';
export type { UnaryMethod } from './messages.js';
export { type GrpcStatus, grpcStatusOf } from './status.js';
export { type UnaryCall, type UnaryHandler, type UnaryOptions, unary } from './unary.js';
