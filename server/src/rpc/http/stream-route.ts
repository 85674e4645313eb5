import type { Message } from '@bufbuild/protobuf';
import {
  Code,
  ConnectError,
  createConnectRouter,
  createContextKey,
  createContextValues,
  type HandlerContext,
  type Interceptor,
} from '@connectrpc/connect';
import { createAsyncIterable } from '@connectrpc/connect/protocol';
import { universalRequestFromNodeRequest, universalResponseToNodeResponse } from '@connectrpc/connect-node';
import type { Failure } from '../../core/failure.js';
import type { StreamingHandler } from '../../handlers/handler.js';
import { INTERNAL_ERROR, withoutMiddle } from '../failure-status.js';
import { connectError } from './connect-errors.js';
import { type CallParts, type HttpCall, HttpCallContext } from './http-call.js';
import { JSON_OPTIONS, type MethodCodec } from './method-codec.js';

/** Carries a call through connect-es to its handler. */
const CALL = createContextKey<HttpCall | undefined>(undefined);

/** Shortens the error for a request that cannot be decoded, which quotes the request. */
const shortenErrors: Interceptor = (next) => (request) =>
  next(request).catch((error: unknown) => {
    throw error instanceof ConnectError ? new ConnectError(withoutMiddle(error.rawMessage), error.code) : error;
  });

/** Serves a server-streaming method through connect-es. */
export function streamRoute(
  codec: MethodCodec,
  handler: StreamingHandler<unknown, unknown>,
  parts: CallParts,
): (call: HttpCall) => Promise<void> {
  // Adapts the handler, which pushes responses, to connect-es, which pulls them. `wake` resumes the loop below.
  async function* responses(request: Message, { signal, values }: HandlerContext): AsyncGenerator<Message> {
    const pending: unknown[] = [];
    let end: { readonly failure: Failure | undefined } | undefined;
    let wake = (): void => undefined;
    let onDrain = (): void => undefined;
    const endWith = (failure?: Failure): void => {
      end ??= { failure };
      wake();
    };
    signal.addEventListener('abort', () => wake(), { once: true });
    try {
      handler(codec.toRequest(request), new HttpCallContext(values.get(CALL) as HttpCall, parts, endWith), {
        write: (response) => {
          pending.push(response);
          wake();
        },
        isFull: () => pending.length > 0,
        onDrain: (listener) => {
          onDrain = listener;
        },
        end: endWith,
      });
    } catch (error) {
      parts.reportInternalError(codec.method.name, error);
      throw connectError(INTERNAL_ERROR);
    }
    while (!signal.aborted) {
      if (pending.length > 0) {
        yield codec.fromResponse(pending.shift());
        onDrain();
      } else if (end === undefined) {
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      } else if (end.failure === undefined) return;
      else throw connectError(end.failure);
    }
    throw ConnectError.from(signal.reason, Code.Canceled);
  }

  const router = createConnectRouter({
    grpc: false,
    grpcWeb: false,
    jsonOptions: JSON_OPTIONS,
    interceptors: [shortenErrors],
  });
  // The router derives its types from generated descriptors, and these are loaded at run time.
  const [handle] = router.rpc(codec.method, responses as never).handlers;
  if (handle === undefined) throw new Error(`internal error: ${codec.definition.path} has no Connect handler`);
  return async (call) => {
    const { body, response } = call;
    const values = createContextValues().set(CALL, call);
    const request = universalRequestFromNodeRequest(response.req, response, undefined, values);
    // These describe the body as it arrived, before it was decompressed.
    for (const name of ['content-length', 'content-encoding', 'connect-content-encoding']) request.header.delete(name);
    await universalResponseToNodeResponse(await handle({ ...request, body: createAsyncIterable([body]) }), response);
  };
}
