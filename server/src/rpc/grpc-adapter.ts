import type {
  MethodDefinition,
  ServerUnaryCall,
  ServerWritableStream,
  ServiceDefinition,
  sendUnaryData,
  UntypedHandleCall,
  UntypedServiceImplementation,
} from '@grpc/grpc-js';
import type { Failure } from '../core/failure.js';
import type {
  AuthenticatedCaller,
  CallContext,
  Handlers,
  StreamingHandler,
  UnaryHandler,
} from '../handlers/handler.js';
import { BaseCallContext } from './call-context.js';
import type { AuthenticatedStreams } from './connections/authenticated-streams.js';
import type { CallAuthenticator } from './connections/call-authenticator.js';
import { grpcStatus, INTERNAL_ERROR } from './failure-status.js';
import type { ReportInternalError } from './rpc-settings.js';
import { decodeStrictly, undecodable } from './strict-reader.js';

type Method = MethodDefinition<unknown, unknown>;
type Call = ServerUnaryCall<Buffer, unknown>;

export interface AdapterParts {
  readonly guard: Pick<CallAuthenticator, 'authenticate'>;
  /** Tracks open calls, to end them if their credential expires or is withdrawn. */
  readonly admitted: Pick<AuthenticatedStreams, 'addCall'>;
  readonly reportInternalError: ReportInternalError;
}

/**
 * Adapts handlers to grpc-js and returns the arguments of `Server.addService`. Each call is authenticated and strictly
 * decoded before its handler runs.
 */
export function grpcService<Service extends ServiceDefinition>(
  service: Service,
  handlers: Handlers<Service>,
  parts: AdapterParts,
): [ServiceDefinition, UntypedServiceImplementation] {
  const definition: Record<string, MethodDefinition<Buffer, unknown>> = {};
  const implementation: UntypedServiceImplementation = {};
  for (const [key, method] of Object.entries(service)) {
    // grpc-js would answer INTERNAL to a request that it cannot decode, so `serve` decodes instead.
    definition[key] = { ...method, requestDeserialize: (bytes) => bytes };
    implementation[key] = method.responseStream
      ? streamingMethod(method, handlers[key] as StreamingHandler<unknown, unknown>, parts)
      : unaryMethod(method, handlers[key] as UnaryHandler<unknown, unknown>, parts);
  }
  return [definition, implementation];
}

function unaryMethod(method: Method, handler: UnaryHandler<unknown, unknown>, parts: AdapterParts): UntypedHandleCall {
  return (call: Call, callback: sendUnaryData<unknown>): void => {
    // When thousands of waiting callers disconnect at once, encoding their errors would delay extensions (L7).
    const fail = (failure: Failure): void => void (call.cancelled || callback(grpcStatus(failure)));
    serve(method, call, parts, fail, async (request, context) => {
      const answer = await handler(request, context);
      if ('failure' in answer) fail(answer.failure);
      else callback(null, answer.response);
    });
  };
}

function streamingMethod(
  method: Method,
  handler: StreamingHandler<unknown, unknown>,
  parts: AdapterParts,
): UntypedHandleCall {
  return (call: ServerWritableStream<Buffer, unknown>): void => {
    // grpc-js takes the final status of a stream from its `error` event.
    const end = (failure?: Failure): void => void (failure ? call.emit('error', grpcStatus(failure)) : call.end());
    serve(method, call, parts, end, (request, context) =>
      handler(request, context, {
        write: (response) => void call.write(response),
        isFull: () => call.writableNeedDrain,
        onDrain: (listener) => void call.on('drain', listener),
        end,
      }),
    );
  };
}

function serve(
  { path, requestDeserialize }: Method,
  call: Call,
  { admitted, guard, reportInternalError }: AdapterParts,
  fail: (failure: Failure) => void,
  run: (request: unknown, context: CallContext) => void | Promise<void>,
): void {
  const name = path.slice(path.lastIndexOf('/') + 1);
  const admit = async (caller: AuthenticatedCaller): Promise<void> => {
    try {
      const request = decodeStrictly(call.request, requestDeserialize);
      if (request === undefined) fail(undecodable(name));
      else await run(request, new GrpcCallContext(call, caller, admitted, fail));
    } catch (error) {
      reportInternalError(name, error);
      fail(INTERNAL_ERROR);
    }
  };
  guard.authenticate(call, (caller) => void admit(caller), fail);
}

/** Computes its fields on demand, because most handlers need only the identity. */
class GrpcCallContext extends BaseCallContext {
  constructor(
    private readonly call: Call,
    caller: AuthenticatedCaller,
    admitted: AdapterParts['admitted'],
    fail: (failure: Failure) => void,
  ) {
    super(caller, admitted, fail);
  }

  get peer(): string {
    return this.call.getPeer();
  }

  get deadlineMs(): number {
    return Number(this.call.getDeadline());
  }

  header(name: string): string | undefined {
    return this.call.metadata.get(name)[0]?.toString();
  }

  protected onClose(listener: () => void): void {
    // grpc-js emits `cancelled` at the end of every call, including a successful one.
    if (this.call.cancelled) listener();
    else this.call.once('cancelled', listener);
  }
}
