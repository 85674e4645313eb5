import { type CallOptions, type ClientUnaryCall, type Metadata, type ServiceError, status } from '@grpc/grpc-js';
import { AdminServiceClient } from '@holdfast/protocol';
import { ProtocolError, UnavailableError } from '../errors.js';
import { errorFromEnd } from '../session/failures.js';
import { type Access, ConnectionCredentials } from './access.js';
import { AddressRotation } from './address-rotation.js';

/** A server address with its credentials. */
export interface Destination {
  readonly target: string;
  readonly access: Access;
  /** If set, each `AdminClient` opens its own connection, to the host's address after the one that answered last. */
  readonly rotation?: AddressRotation;
}

/** Starts a call that reports its outcome to `done`. */
export type AdminCall<Response> = (
  client: AdminServiceClient,
  metadata: Metadata,
  options: CallOptions,
  done: (error: ServiceError | null, response: Response) => void,
) => ClientUnaryCall;

/** Fits a page of leases with maximum-length names. */
const MAX_ANSWER_BYTES = 8 * 1024 * 1024;
const QUERY_MS = 10_000;

/** A connection to one server's admin service. The caller must close it. */
export class AdminClient {
  private constructor(
    private readonly client: AdminServiceClient,
    private readonly auth: ConnectionCredentials,
    private readonly rotation: AddressRotation | undefined,
  ) {}

  /** Rejects with an `UnavailableError` when there is no token or certificate to connect with. */
  static async open({ target, access, rotation }: Destination): Promise<AdminClient> {
    const auth = await ConnectionCredentials.issue(target, access).catch((error: Error) => {
      throw new UnavailableError(error.message, { cause: error.cause });
    });
    const channel = await (rotation ?? new AddressRotation(target)).next();
    const options = {
      'grpc.max_receive_message_length': MAX_ANSWER_BYTES,
      ...channel.options,
      ...(rotation && { 'grpc.use_local_subchannel_pool': 1 }),
    };
    return new AdminClient(new AdminServiceClient(channel.target, auth.credentials, options), auth, rotation);
  }

  /** Rejects with a `HoldfastError`. `deadline` is by the wall clock, in milliseconds. */
  call<Response>(deadline: number, begin: AdminCall<Response>): Promise<Response> {
    const { client, auth } = this;
    return auth.call<Response>(
      deadline,
      (metadata, options, done) => {
        const call = begin(client, metadata, options, (error, response) => {
          // Makes the next client try the host's other addresses first.
          this.rotation?.leave(call.getPeer());
          done(error, response);
        });
      },
      (error) =>
        isUnknownMethod(error)
          ? new ProtocolError(`call not served: ${error.details}`)
          : errorFromEnd(auth.endOf(error, false)),
    );
  }

  /**
   * Like `call`, but `deadline` limits only connecting: the server then needs time to ask the store and other servers.
   */
  query<Response>(deadline: number, begin: AdminCall<Response>, answerMs: number = QUERY_MS): Promise<Response> {
    return new Promise((resolve, reject) => {
      this.call(deadline + answerMs, begin).then(resolve, reject);
      this.client.waitForReady(deadline, (error) => {
        if (error !== undefined) reject(new UnavailableError('connection timed out', { cause: error }));
      });
    });
  }

  close(): void {
    this.client.close();
  }
}

/** Recognises the answer of grpc-js to a method that it does not serve. */
function isUnknownMethod({ code, details }: ServiceError): boolean {
  return code === status.UNIMPLEMENTED && details.includes('does not implement the method');
}
