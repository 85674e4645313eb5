import { type CallOptions, type ClientUnaryCall, credentials, type Metadata, type ServiceError } from '@grpc/grpc-js';
import {
  AcquireRequest,
  type AcquireResponse,
  ExtendRequest,
  type ExtendResponse,
  IdempotencyServiceClient,
  LockServiceClient,
  ReleaseRequest,
  type ReleaseResponse,
  ReleaseResponse_Outcome,
} from '@holdfast/protocol';
import { UnavailableError } from '../errors.js';
import { errorFromEnd, errorFromUnaryFailure } from '../session/failures.js';
import type {
  AcquireFields,
  CallLimits,
  Extension,
  Grant,
  LockFields,
  LockServer,
  ReleaseFields,
  Runtime,
} from '../unary/ports.js';
import { ConnectionCredentials } from './access.js';
import { AddressRotation } from './address-rotation.js';
import type { Destination } from './admin-client.js';
import type { ServerCall } from './server-connection.js';

/** How long a call on the records waits for a connection. The session's server may have recovered meanwhile. */
const RECORDS_CONNECT_MS = 1_000;

type Begin<Response> = (
  client: LockServiceClient,
  metadata: Metadata,
  options: CallOptions,
  done: (error: ServiceError | null, response: Response) => void,
) => ClientUnaryCall;

/**
 * Acquires, extends and releases locks at one server by single gRPC calls, without a session. The CLI uses it for
 * `holdfast acquire` and the commands that take its handle. Each call opens its own connection.
 */
export class GrpcLockServer implements LockServer {
  readonly #addresses: AddressRotation;

  constructor(
    readonly destination: Destination,
    private readonly clock: Pick<Runtime, 'wallMs'>,
  ) {
    this.#addresses = new AddressRotation(destination.target);
  }

  async acquire(fields: AcquireFields, limits: CallLimits): Promise<Grant | undefined> {
    const request = AcquireRequest.create({
      ...fields,
      ...wireLock(fields),
      ttlMs: BigInt(fields.ttlMs),
      waitMs: BigInt(fields.waitMs),
      waitedMs: BigInt(fields.waitedMs),
      reportWaiting: true,
      maxHoldMs: BigInt(fields.maxHoldMs),
      holdLeastMs: BigInt(fields.holdLeastMs),
    });
    const response = await this.#call<AcquireResponse>(limits, (client, ...rest) => client.acquire(request, ...rest));
    const { leaseId = '', revokeRequested = false, slot, slots, token, validMs, waiting } = response;
    return waiting
      ? undefined
      : { leaseId, revokeRequested, slot, slots: slots?.indexes ?? [], token, validMs: Number(validMs) };
  }

  async extend(fields: LockFields & { readonly ttlMs: number }, limits: CallLimits): Promise<Extension> {
    const request = ExtendRequest.create({ ...wireLock(fields), ttlMs: BigInt(fields.ttlMs) });
    const response = await this.#call<ExtendResponse>(limits, (client, ...rest) => client.extend(request, ...rest));
    const { revokeRequested = false, token = 0n, validMs } = response;
    return { revokeRequested, token, validMs: Number(validMs) };
  }

  async release(fields: ReleaseFields, limits: CallLimits): Promise<boolean> {
    const request = { ...wireLock(fields), lost: fields.lost };
    const { outcome } = await this.#call<ReleaseResponse>(limits, (client, ...rest) =>
      client.release(request, ...rest),
    );
    return outcome === ReleaseResponse_Outcome.OUTCOME_RELEASED;
  }

  /** Calls `IdempotencyService`. */
  callRecords<Response>(timeoutMs: number, begin: ServerCall<Response>): Promise<Response> {
    return this.#call({ signal: undefined, timeoutMs }, (client, metadata, options, done) => {
      // With a given channel, grpc-js ignores the address and the credentials.
      const records = new IdempotencyServiceClient('', credentials.createInsecure(), {
        channelOverride: client.getChannel(),
      });
      const call = begin(records, metadata, options, (error, response) => {
        // A batch succeeds even if all its calls fail, so every batch moves on to the host's next address.
        this.#addresses.leave(call.getPeer());
        done(error, response);
      }) as ClientUnaryCall;
      // Nothing is sent before the server's handshake, so a frozen server cannot run the cancelled call later.
      client.waitForReady(this.clock.wallMs() + RECORDS_CONNECT_MS, (error) => error && call.cancel());
      return call;
    });
  }

  async #call<Response>({ signal, timeoutMs }: CallLimits, begin: Begin<Response>): Promise<Response> {
    const { access, target } = this.destination;
    const auth = await ConnectionCredentials.issue(target, access).catch((error: Error) => {
      throw new UnavailableError(error.message, { cause: error.cause });
    });
    const channel = await this.#addresses.next();
    // A local subchannel pool keeps grpc-js from sharing the connection with other clients.
    const options = { ...channel.options, 'grpc.use_local_subchannel_pool': 1 };
    const client = new LockServiceClient(channel.target, auth.credentials, options);
    return await new Promise((resolve, reject) => {
      const cancel = (): void => call.cancel();
      const call = begin(client, auth.metadata, { deadline: this.clock.wallMs() + timeoutMs }, (error, response) => {
        signal?.removeEventListener('abort', cancel);
        client.close();
        if (error === null) return resolve(response);
        // If the host has several addresses, the next call tries this one last.
        this.#addresses.leave(call.getPeer());
        const end = auth.endOf(error, false);
        reject(end.failure === undefined ? errorFromEnd(end) : errorFromUnaryFailure(end.failure));
      });
      signal?.addEventListener('abort', cancel);
      if (signal?.aborted) cancel();
    });
  }
}

function wireLock({ key, names = [], namespace, permit, sharedNames = [] }: LockFields): ReleaseRequest {
  return ReleaseRequest.create({ key, namespace, permit, names: [...names], sharedNames: [...sharedNames] });
}
