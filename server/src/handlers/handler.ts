import type { Authentication } from '../access/identity.js';
import type { Failure } from '../core/failure.js';

/** An authenticated caller, with the means to check later that its credential is still valid. */
export type AuthenticatedCaller = Extract<Authentication, { readonly identity: unknown }>;

/** What a handler knows about a call, whichever transport carries it. */
export interface CallContext {
  readonly caller: AuthenticatedCaller;
  /** The caller's name, short for `caller.identity.name`. Empty on a server without authentication. */
  readonly identity: string;
  /** The remote end of the connection, as `host:port`. Behind a proxy, this is the proxy. */
  readonly peer: string;
  /** When the caller stops waiting, in wall-clock milliseconds. `Infinity` if the call has no deadline. */
  readonly deadlineMs: number;
  /** Calls `listener` once when the call is answered, cancelled, timed out or disconnected; at once if it has been. */
  onEnd(listener: () => void): void;
  /** Aborts when the call ends. Creating it costs much more than `onEnd`. */
  readonly signal: AbortSignal;
  /** Reads a request header or gRPC metadata, by its name in lower case. */
  header?(name: string): string | undefined;
}

/** The result of a unary call. A handler returns expected failures; an exception is a bug and becomes `INTERNAL`. */
export type Answer<Response> = { readonly failure: Failure } | { readonly response: Response };

/** Serves a unary method. The transport authenticates and decodes; the handler validates and authorizes. */
export type UnaryHandler<Request, Response> = (
  request: Request,
  context: CallContext,
) => Answer<Response> | Promise<Answer<Response>>;

/** The response side of a server-streaming call. */
export interface ResponseStream<Response> {
  write(response: Response): void;
  /** Whether the caller has fallen behind. If so, the handler stops writing until `onDrain` fires. */
  isFull(): boolean;
  onDrain(listener: () => void): void;
  end(failure?: Failure): void;
}

/** Serves a server-streaming method until the handler ends the stream or `context.signal` aborts. */
export type StreamingHandler<Request, Response> = (
  request: Request,
  context: CallContext,
  stream: ResponseStream<Response>,
) => void;

/** The handlers of a generated service definition, such as `Handlers<typeof LockServiceService>`. */
export type Handlers<Service> = {
  readonly [Method in keyof Service]: Service[Method] extends {
    readonly responseStream: infer Streams;
    readonly requestDeserialize: (bytes: never) => infer Request;
    readonly responseDeserialize: (bytes: never) => infer Response;
  }
    ? Streams extends true
      ? StreamingHandler<Request, Response>
      : UnaryHandler<Request, Response>
    : never;
};
