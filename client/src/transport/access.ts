import {
  type CallOptions,
  type ChannelCredentials,
  credentials,
  Metadata,
  type ServiceError,
  type StatusObject,
  status,
} from '@grpc/grpc-js';
import { UnavailableError } from '../errors.js';
import type { StreamEnd } from '../session/ports.js';
import { endOf } from './stream-end.js';
import { TlsCredentials, type TlsSettings } from './tls-credentials.js';
import { isTlsError, tlsFailure } from './tls-problems.js';

/** Providers of TLS settings and the access token. They are called for each connection, to allow rotation. */
export interface Access {
  /** `undefined` disables TLS. */
  readonly tls: (() => TlsSettings | PromiseLike<TlsSettings>) | undefined;
  /** Also called after a refusal. `undefined` sends no access token. */
  readonly token: (() => string | PromiseLike<string>) | undefined;
}

/** Starts a unary call that reports its outcome to `done`. */
type BeginCall<Response> = (
  metadata: Metadata,
  options: CallOptions,
  done: (error: ServiceError | null, response: Response) => void,
) => unknown;

async function load<T>(what: string, get: () => T | PromiseLike<T>): Promise<T> {
  try {
    return await get();
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    throw new Error(`cannot load ${what}: ${why}`, { cause: error });
  }
}

async function loadMetadata(token: Access['token']): Promise<Metadata> {
  const metadata = new Metadata();
  if (token !== undefined) metadata.set('authorization', `Bearer ${await load('the access token', token)}`);
  return metadata;
}

/**
 * Keeps a closed channel from connecting. If an attempt has failed, grpc-js makes one more after the close, and never
 * ends that connection. Each restart of a server would leave several of them. `TlsCredentials` refuse too.
 */
function refusingAfterClose(channelCredentials: ChannelCredentials): ChannelCredentials {
  const create = channelCredentials._createSecureConnector.bind(channelCredentials);
  channelCredentials._createSecureConnector = (...args) => {
    const connector = create(...args);
    let isClosed = false;
    return {
      ...connector,
      waitForReady: () => (isClosed ? Promise.reject(new Error('the channel is closed')) : connector.waitForReady()),
      destroy: () => {
        isClosed = true;
        connector.destroy();
      },
    };
  };
  return channelCredentials;
}

/** The channel credentials and call metadata of one connection. */
export class ConnectionCredentials {
  private constructor(
    private readonly target: string,
    readonly credentials: ChannelCredentials,
    private readonly token: Access['token'],
    /** To be sent with each call. It has the token that was loaded last. */
    public metadata: Metadata,
  ) {}

  /** Loads the token and TLS settings. Rejects with a readable message if either is unusable. */
  static async issue(target: string, { tls, token }: Access): Promise<ConnectionCredentials> {
    const metadata = await loadMetadata(token);
    const encrypted = tls && (await load('the TLS settings', async () => new TlsCredentials(await tls(), target)));
    const channelCredentials = encrypted ?? refusingAfterClose(credentials.createInsecure());
    return new ConnectionCredentials(target, channelCredentials, token, metadata);
  }

  /**
   * Makes a unary call. If its token is refused, as after a rotation, reloads the token and repeats the call once.
   * `deadline` is by the wall clock, in milliseconds, and covers both tries.
   */
  call<Response>(
    deadline: number,
    begin: BeginCall<Response>,
    toError: (error: ServiceError) => Error,
  ): Promise<Response> {
    return new Promise((resolve, reject) => {
      const settle = (error: ServiceError | null, response: Response): void =>
        error === null ? resolve(response) : reject(toError(error));
      begin(this.metadata, { deadline }, (error, response) => {
        if (error?.code !== status.UNAUTHENTICATED || this.token === undefined) return settle(error, response);
        try {
          begin(new Metadata(), { deadline, credentials: this.#reloading() }, settle);
        } catch (cause) {
          // The refusal of the token has also ended the session's stream, whose channel is now closed.
          reject(new UnavailableError(`connection closed: ${error.details}`, { cause }));
        }
      });
    });
  }

  /** Reloads the token as a part of a call, whose deadline and cancellation then also end the wait for the token. */
  #reloading(): NonNullable<CallOptions['credentials']> {
    return credentials.createFromMetadataGenerator((_call, done) => {
      loadMetadata(this.token).then(
        (metadata) => {
          this.metadata = metadata;
          done(null, metadata);
        },
        (error: Error) => done(error),
      );
    });
  }

  /** Converts a call's status, reporting TLS failures. `answered` is true if the call received a message. */
  endOf(ended: Pick<StatusObject, 'code' | 'details' | 'metadata'>, answered: boolean): StreamEnd {
    const problem = this.credentials instanceof TlsCredentials ? this.credentials.problem : undefined;
    if (problem !== undefined && !answered && isTlsError(problem)) return tlsFailure(this.target, problem);
    return endOf(this.target, ended, answered);
  }
}
