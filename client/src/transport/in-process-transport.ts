import { type CallOptions, Metadata, type ServiceError } from '@grpc/grpc-js';
import {
  BatchRequest,
  BatchResponse,
  GetHoldersRequest,
  GetHoldersResponse,
  GetTicksRequest,
  GetTicksResponse,
  type IdempotencyServiceClient,
  SessionRequest,
  SessionResponse,
  WatchRequest,
  WatchResponse,
} from '@holdfast/protocol';
import { ClientClosedError, type HoldfastError } from '../errors.js';
import { errorFromEnd } from '../session/failures.js';
import type { Stream, StreamHandler, Transport } from '../session/ports.js';
import type { ServerCall } from './server-connection.js';
import { type CallStatus, endOf } from './stream-end.js';

const NAME = 'the test server';

/** Receives the events of an in-memory connection on the client's side. */
export interface WireEnd {
  ready(): void;
  receive(message: Uint8Array): void;
  closed(status: CallStatus): void;
}

/** An in-memory link to a server. Its callbacks are always asynchronous. */
export interface Wire {
  open(end: WireEnd): { send(message: Uint8Array): void; end(): void };
  /** A `WatchRequest` of `LockService`, and its answers. */
  watch(request: Uint8Array, end: WireEnd): { end(): void };
  /** A unary call and its answer; rejects with a status. */
  call(method: 'batch' | 'getHolders' | 'getTicks', request: Uint8Array): Promise<Uint8Array>;
}

/** Connects a client to the test server of `@holdfast/testing` in this process, with encoded messages but no socket. */
export class InProcessTransport implements Transport {
  readonly targetCount = 1;

  constructor(private readonly wire: Wire) {}

  targetName(): string {
    return NAME;
  }

  open(_: number, handler: StreamHandler): Stream {
    let hasAnswered = false;
    const stream = this.wire.open({
      ready: () => handler.ready(),
      receive: (message) => {
        hasAnswered = true;
        handler.receive(SessionResponse.decode(message).frames);
      },
      closed: (status) => handler.closed(endOf(NAME, status, hasAnswered)),
    });
    return {
      send: (frames) => stream.send(SessionRequest.encode({ frames: [...frames] }).finish()),
      end: () => stream.end(),
    };
  }

  getTicks(request: GetTicksRequest): Promise<GetTicksResponse> {
    return this.wire.call('getTicks', GetTicksRequest.encode(request).finish()).then(
      (answer) => GetTicksResponse.decode(answer),
      (status: ServiceError) => Promise.reject(errorFromEnd(endOf(NAME, status, true))),
    );
  }

  /** The RPCs outside the session stream. `call` supports only `Batch`, which is all that the library uses. */
  readonly connection = {
    call: <Response>(_deadline: number, begin: ServerCall<Response>): Promise<Response> =>
      new Promise((resolve, reject) => {
        const batch = (request: BatchRequest, _metadata: Metadata, _options: CallOptions, done: BatchDone): object => {
          this.wire.call('batch', BatchRequest.encode(request).finish()).then(
            (answer) => done(null, BatchResponse.decode(answer)),
            (status: ServiceError) => done(status, BatchResponse.create()),
          );
          return { cancel: () => reject(new ClientClosedError()) };
        };
        begin({ batch } as unknown as IdempotencyServiceClient, new Metadata(), {}, (error, response) => {
          if (error === null) resolve(response);
          else reject(errorFromEnd(endOf(NAME, error, true)));
        });
      }),
    getHolders: (_deadline: number, request: GetHoldersRequest): Promise<GetHoldersResponse> =>
      this.wire.call('getHolders', GetHoldersRequest.encode(request).finish()).then(
        (answer) => GetHoldersResponse.decode(answer),
        (status: ServiceError) => Promise.reject(errorFromEnd(endOf(NAME, status, true))),
      ),
    watch: (
      request: WatchRequest,
      onResponse: (response: WatchResponse) => void,
      onEnd: (error: HoldfastError) => void,
    ): (() => void) => {
      const call = this.wire.watch(WatchRequest.encode(request).finish(), {
        ready: () => undefined,
        receive: (message) => onResponse(WatchResponse.decode(message)),
        closed: (status) => onEnd(errorFromEnd(endOf(NAME, status, true))),
      });
      return () => call.end();
    },
  };
}

type BatchDone = (error: ServiceError | null, response: BatchResponse) => void;
