import { createFileRegistry, type DescMethod, fromBinary, type Message, toBinary } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import {
  Code,
  ConnectError,
  type ConnectRouterOptions,
  createConnectRouter,
  createContextKey,
  type HandlerContext,
} from '@connectrpc/connect';
import type { UniversalHandler } from '@connectrpc/connect/protocol';
import type { MethodDefinition } from '@grpc/grpc-js';
import type { Failure } from '../../core/failure.js';
import type { Clock } from '../../core/ports.js';
import type { AuthenticatedCaller, CallContext, StreamingHandler, UnaryHandler } from '../../handlers/handler.js';
import type { AdapterParts } from '../grpc-adapter.js';
import { readDescriptorSet } from '../package-files.js';
import type { UnaryService } from '../unary-services.js';
import { connectError } from './connect-errors.js';

/** Carries the authenticated caller of a request to its handler. */
export const CALLER = createContextKey<{ readonly caller: AuthenticatedCaller; readonly peer: string } | undefined>(
  undefined,
);

/** The Connect handler of one method, with the generated codecs that its Holdfast handler expects. */
export interface ConnectRoute {
  readonly handle: UniversalHandler;
  readonly codec: MethodDefinition<unknown, unknown>;
}

type Parts = Pick<AdapterParts, 'admitted' | 'reportInternalError'> & { readonly clock: Pick<Clock, 'wallMs'> };

/** An unknown field is refused, because a misspelt `ttlMs` or `namespace` would silently change the lock. */
const JSON_OPTIONS = { ignoreUnknownFields: false };

const ROUTER_OPTIONS: ConnectRouterOptions = { grpc: false, grpcWeb: false, jsonOptions: JSON_OPTIONS };

/** Adapts the handlers to connect-es, and returns them by URL path. */
export async function connectRoutes(
  services: readonly UnaryService[],
  parts: Parts,
): Promise<ReadonlyMap<string, ConnectRoute>> {
  const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, await readDescriptorSet()));
  const routes = new Map<string, ConnectRoute>();
  for (const { definition, handlers } of services) {
    for (const [key, codec] of Object.entries(definition)) {
      const [, serviceName = '', methodName] = codec.path.split('/');
      const method = registry.getService(serviceName)?.methods.find(({ name }) => name === methodName);
      if (method === undefined) throw new Error(`internal error: ${codec.path} has no descriptor`);
      const adapter = new MethodAdapter(method, codec, parts);
      const handler = handlers[key];
      const implementation = codec.responseStream
        ? (request: Message, context: HandlerContext) =>
            adapter.stream(handler as StreamingHandler<unknown, unknown>, request, context)
        : (request: Message, context: HandlerContext) =>
            adapter.unary(handler as UnaryHandler<unknown, unknown>, request, context);
      // The router derives its types from generated descriptors, and these are loaded at run time.
      const [handle] = createConnectRouter(ROUTER_OPTIONS).rpc(method, implementation as never).handlers;
      if (handle !== undefined) routes.set(codec.path, { handle, codec });
    }
  }
  return routes;
}

/** Runs the handler of one method. Messages pass between protobuf-es and ts-proto in their binary form. */
class MethodAdapter {
  constructor(
    private readonly method: DescMethod,
    private readonly codec: MethodDefinition<unknown, unknown>,
    private readonly parts: Parts,
  ) {}

  unary(handler: UnaryHandler<unknown, unknown>, request: Message, context: HandlerContext): Promise<Message> {
    return new Promise<Message>((resolve, reject) => {
      const fail = (failure: Failure): void => reject(connectError(failure));
      const run = async (): Promise<void> => {
        const answer = await handler(this.#toRequest(request), this.#callContext(context, fail));
        if ('failure' in answer) fail(answer.failure);
        else resolve(this.#fromResponse(answer.response));
      };
      run().catch((error: unknown) => reject(this.#internal(error)));
    });
  }

  async *stream(
    handler: StreamingHandler<unknown, unknown>,
    request: Message,
    context: HandlerContext,
  ): AsyncGenerator<Message> {
    const pending: unknown[] = [];
    let end: { readonly failure: Failure | undefined } | undefined;
    let wake = (): void => undefined;
    let onDrain = (): void => undefined;
    const endWith = (failure?: Failure): void => {
      end ??= { failure };
      wake();
    };
    context.signal.addEventListener('abort', () => wake(), { once: true });
    try {
      handler(this.#toRequest(request), this.#callContext(context, endWith), {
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
      throw this.#internal(error);
    }
    while (!context.signal.aborted) {
      if (pending.length > 0) {
        yield this.#fromResponse(pending.shift());
        onDrain();
      } else if (end === undefined) {
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      } else if (end.failure === undefined) return;
      else throw connectError(end.failure);
    }
    throw ConnectError.from(context.signal.reason, Code.Canceled);
  }

  #toRequest(request: Message): unknown {
    return this.codec.requestDeserialize(Buffer.from(toBinary(this.method.input, request)));
  }

  #fromResponse(response: unknown): Message {
    return fromBinary(this.method.output, this.codec.responseSerialize(response));
  }

  #internal(error: unknown): ConnectError {
    this.parts.reportInternalError(this.method.name, error);
    return connectError({ reason: 'INTERNAL', message: 'internal server error; see the server log' });
  }

  #callContext(context: HandlerContext, fail: (failure: Failure) => void): CallContext {
    const origin = context.values.get(CALLER);
    if (origin === undefined) throw new Error('internal error: the call was not authenticated');
    const { caller, peer } = origin;
    const { signal } = context;
    // connect-es aborts the signal at the end of every call, including one that `fail` ends.
    if (!signal.aborted) signal.addEventListener('abort', this.parts.admitted.addCall({ endWith: fail }, caller));
    const deadlineMs = this.parts.clock.wallMs() + (context.timeoutMs() ?? Infinity);
    const header = (name: string): string | undefined => context.requestHeader.get(name) ?? undefined;
    return { caller, identity: caller.identity.name, peer, deadlineMs, signal, header };
  }
}
