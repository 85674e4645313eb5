import { inspect } from 'node:util';
import { status } from '@grpc/grpc-js';
import { checkOptions, type OptionKeys } from '../arguments/option-keys.js';
import { checkBoolean, checkWork } from '../arguments/validation.js';
import { checkCallbacks } from '../middleware/idempotent-calls.js';
import { type GrpcStatus, grpcStatusOf, INTERNAL, thrownStatus } from './status.js';

/** The part of a `ServerUnaryCall` of grpc-js that the handlers use. */
export interface UnaryCall {
  /** The request message. */
  readonly request: unknown;
  /** The caller's metadata. */
  readonly metadata: { get(key: string): readonly unknown[]; getMap(): Readonly<Record<string, unknown>> };
  /** Whether the call was cancelled, or its deadline has passed. */
  readonly cancelled: boolean;
  /** Returns the path of the method. */
  getPath(): string;
  /** Sends the response headers. */
  sendMetadata(metadata: unknown): void;
  /** Adds a listener for the cancellation. */
  on(event: 'cancelled', listener: () => void): unknown;
  /** Removes that listener. */
  off(event: 'cancelled', listener: () => void): unknown;
}

/** A handler for `Server.addService` of grpc-js. */
export type UnaryHandler<Call, Response> = (
  call: Call,
  callback: (error: GrpcStatus | null, response?: Response) => void,
) => void;

/** The options of `unary`. */
export interface UnaryOptions<Call> {
  /** Declares that running the handler again does no harm, so that it may answer `UNAVAILABLE`. Default: false. */
  readonly repeatable?: boolean | undefined;
  /** Receives each error that becomes a status. Default: a process warning for `INTERNAL` and `UNKNOWN`. */
  readonly onError?: ((error: unknown, call: Call) => void) | undefined;
}

const OPTIONS: OptionKeys<UnaryOptions<unknown>> = { repeatable: true, onError: true };
/** A status that is too large for HTTP/2 would end the connection, and with it the other calls. */
const MAX_DETAILS = 4_096;

/**
 * Turns an async function into a unary grpc-js handler. `signal` aborts when the call is cancelled or its deadline
 * passes. Errors of Holdfast become statuses as in `grpcStatusOf`. For a status of your own, throw an error with `code`
 * and `details`. Any other error becomes `INTERNAL`.
 */
export function unary<Call extends UnaryCall, Response>(
  handler: (call: Call, signal: AbortSignal) => Response | PromiseLike<Response>,
  options?: UnaryOptions<Call>,
): UnaryHandler<Call, Response> {
  const { onError, repeatable = false } = checkOptions('unary', options, OPTIONS);
  checkWork('handler', handler, 'a function that returns the response');
  checkBoolean('repeatable', repeatable);
  return serve(handler, () => repeatable, onError);
}

/** Implements `unary`. Whether a call is repeatable may depend on the call. @internal */
export function serve<Call extends UnaryCall, Response>(
  handler: (call: Call, signal: AbortSignal) => Response | PromiseLike<Response>,
  isRepeatable: (call: Call) => boolean,
  onError: UnaryOptions<Call>['onError'],
): UnaryHandler<Call, Response> {
  checkCallbacks({ onError });
  const respond = async (...[call, callback]: Parameters<UnaryHandler<Call, Response>>): Promise<void> => {
    if (call.cancelled) return;
    const controller = new AbortController();
    const { signal } = controller;
    const abort = (): void => controller.abort();
    // grpc-js also emits this event at the deadline, and after a response.
    call.on('cancelled', abort);
    const [outcome] = await Promise.allSettled([(async () => handler(call, signal))()]);
    call.off('cancelled', abort);
    if (outcome.status === 'fulfilled') return callback(null, outcome.value);
    const error = outcome.reason;
    if (signal.aborted && [error, error?.cause].includes(signal.reason)) {
      return callback({ code: status.CANCELLED, details: 'call cancelled' });
    }
    const repeatable = isRepeatable(call);
    const failure = grpcStatusOf(error, { repeatable }) ?? thrownStatus(error, repeatable) ?? INTERNAL;
    // grpc-js throws for half of a surrogate pair.
    callback({ ...failure, details: failure.details.slice(0, MAX_DETAILS).replace(/\p{Cs}/gu, '\ufffd') });
    if (onError !== undefined) await (async () => onError(error, call))().catch((thrown) => warn(thrown, call));
    else if (failure.code === status.INTERNAL || failure.code === status.UNKNOWN) warn(error, call);
  };
  // Reading or sending what the handler has produced can throw too, and nobody awaits a handler.
  return (call, callback) =>
    respond(call, callback)
      .catch((error: unknown) => {
        callback(INTERNAL);
        warn(error, call);
      })
      .catch(() => undefined);
}

function warn(error: unknown, call: UnaryCall): void {
  process.emitWarning(`handler failed: ${call.getPath()}`, { code: 'HOLDFAST_HANDLER_FAILED', detail: inspect(error) });
}
