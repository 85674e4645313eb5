import { type ChannelCredentials, credentials, Metadata, type StatusObject } from '@grpc/grpc-js';
import type { StreamEnd } from '../session/ports.js';
import { endOf } from './stream-end.js';
import { TlsCredentials, type TlsSettings } from './tls-credentials.js';
import { isTlsError, tlsFailure } from './tls-problems.js';

/** Providers of TLS settings and the access token. They are called for each connection, to allow rotation. */
export interface Access {
  /** `undefined` disables TLS. */
  readonly tls: (() => TlsSettings | PromiseLike<TlsSettings>) | undefined;
  /** `undefined` sends no access token. */
  readonly token: (() => string | PromiseLike<string>) | undefined;
}

async function load<T>(what: string, get: () => T | PromiseLike<T>): Promise<T> {
  try {
    return await get();
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    throw new Error(`cannot load ${what}: ${why}`, { cause: error });
  }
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
    /** To be sent with each call. */
    readonly metadata: Metadata,
  ) {}

  /** Loads the token and TLS settings. Rejects with a readable message if either is unusable. */
  static async issue(target: string, { tls, token }: Access): Promise<ConnectionCredentials> {
    const metadata = new Metadata();
    const bearer = token && (await load('the access token', token));
    if (bearer !== undefined) metadata.set('authorization', `Bearer ${bearer}`);
    const encrypted = tls && (await load('the TLS settings', async () => new TlsCredentials(await tls(), target)));
    return new ConnectionCredentials(target, encrypted ?? refusingAfterClose(credentials.createInsecure()), metadata);
  }

  /** Converts a call's status, reporting TLS failures. `answered` is true if the call received a message. */
  endOf(status: Pick<StatusObject, 'code' | 'details' | 'metadata'>, answered: boolean): StreamEnd {
    const problem = this.credentials instanceof TlsCredentials ? this.credentials.problem : undefined;
    if (problem !== undefined && !answered && isTlsError(problem)) return tlsFailure(this.target, problem);
    return endOf(this.target, status, answered);
  }
}
