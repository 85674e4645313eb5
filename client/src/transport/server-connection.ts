import type { CallOptions, Client, ClientUnaryCall, Metadata, ServiceError, StatusObject } from '@grpc/grpc-js';
import {
  type DeclareJobRequest,
  type DeclareJobResponse,
  type GetHoldersRequest,
  type GetHoldersResponse,
  type GetTicksRequest,
  type GetTicksResponse,
  IdempotencyServiceClient,
  LockServiceClient,
  ScheduleServiceClient,
  type WatchRequest,
  type WatchResponse,
} from '@holdfast/protocol';
import { HoldfastError, UnavailableError } from '../errors.js';
import { errorFromEnd } from '../session/failures.js';
import type { ConnectionCredentials } from './access.js';

const UNIMPLEMENTED = 12;

/** Starts a call that reports its outcome to `done`. */
export type ServerCall<Response> = (
  client: IdempotencyServiceClient,
  metadata: Metadata,
  options: CallOptions,
  done: (error: ServiceError | null, response: Response) => void,
) => unknown;

/**
 * Makes the RPCs that do not travel on the session's stream: idempotency calls, reads of locks, and ticks. They
 * share the stream's connection, so that they reach the server that has the session's leases.
 */
export class ServerConnection {
  readonly #client: IdempotencyServiceClient;
  #locks: LockServiceClient | undefined;

  constructor(
    readonly target: string,
    private readonly channel: ReturnType<Client['getChannel']>,
    private readonly auth: ConnectionCredentials,
  ) {
    this.#client = new IdempotencyServiceClient(target, auth.credentials, { channelOverride: channel });
  }

  /** Rejects with a `HoldfastError`. `deadline` is by the wall clock, in milliseconds. */
  call<Response>(deadline: number, begin: ServerCall<Response>): Promise<Response> {
    return this.auth.call<Response>(
      deadline,
      (...rest) => begin(this.#client, ...rest),
      (error) => this.#errorFrom(error, 'IdempotencyService'),
    );
  }

  /** Like `call`, for `LockService.GetHolders`. */
  getHolders(deadline: number, request: GetHoldersRequest): Promise<GetHoldersResponse> {
    return this.auth.call<GetHoldersResponse>(
      deadline,
      (...rest) => this.#lockService().getHolders(request, ...rest),
      (error) => this.#errorFrom(error, 'LockService'),
    );
  }

  /** Like `call`, for `ScheduleService.GetTicks`. */
  getTicks(deadline: number, request: GetTicksRequest): Promise<GetTicksResponse> {
    return this.auth.call<GetTicksResponse>(
      deadline,
      (...rest) => this.#scheduleService().getTicks(request, ...rest),
      (error) => this.#errorFrom(error, 'ScheduleService'),
    );
  }

  /** Resolves to whether `ScheduleService.DeclareJob` has succeeded. An open call would keep the process alive. */
  async declareJob(deadline: number, request: DeclareJobRequest, signal: AbortSignal): Promise<boolean> {
    let call: ClientUnaryCall | undefined;
    const cancel = (): void => call?.cancel();
    signal.addEventListener('abort', cancel);
    try {
      await this.auth.call<DeclareJobResponse>(
        deadline,
        (...rest) => {
          call = this.#scheduleService().declareJob(request, ...rest);
          if (signal.aborted) cancel();
        },
        (error) => error,
      );
      return true;
    } catch {
      return false;
    } finally {
      signal.removeEventListener('abort', cancel);
    }
  }

  /** Starts a watch and returns a function that cancels it. */
  watch(
    request: WatchRequest,
    onResponse: (response: WatchResponse) => void,
    onEnd: (error: HoldfastError) => void,
  ): () => void {
    const call = this.#lockService().watch(request, this.auth.metadata);
    let isOver = false;
    call.on('data', (response: WatchResponse) => isOver || onResponse(response));
    // The status event reports the error. Without this listener it would be thrown.
    call.on('error', () => undefined);
    call.on('status', (status: StatusObject) => {
      if (!isOver) onEnd(this.#errorFrom(status, 'LockService'));
      isOver = true;
    });
    return () => {
      isOver = true;
      call.cancel();
    };
  }

  #scheduleService(): ScheduleServiceClient {
    return new ScheduleServiceClient(this.target, this.auth.credentials, { channelOverride: this.channel });
  }

  #lockService(): LockServiceClient {
    this.#locks ??= new LockServiceClient(this.target, this.auth.credentials, { channelOverride: this.channel });
    return this.#locks;
  }

  /** Converts the status of a call of `service`. */
  #errorFrom(error: StatusObject, service: string): HoldfastError {
    const end = this.auth.endOf(error, true);
    if (end.statusCode === UNIMPLEMENTED && end.failure === undefined) {
      const remedy = 'check that every proxy on the way has a route for it';
      return new HoldfastError('REFUSED', `call not served: holdfast.v1.${service} was not found; ${remedy}`, false);
    }
    return errorFromEnd(end);
  }
}

/** Returns the connection that the session currently uses, if any. The test server monitors no jobs. */
export type Connected = () =>
  | (Pick<ServerConnection, 'call' | 'getHolders' | 'watch'> & Partial<Pick<ServerConnection, 'declareJob'>>)
  | undefined;

/** Makes one attempt to get the ticks of a cron expression from a server. */
export type GetTicks = (request: GetTicksRequest, timeoutMs: number) => Promise<GetTicksResponse>;

export function notConnected(): UnavailableError {
  return new UnavailableError('not connected to a server');
}
