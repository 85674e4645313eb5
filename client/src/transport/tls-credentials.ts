import { isIP, type Socket } from 'node:net';
import { connect, createSecureContext, type SecureContext } from 'node:tls';
import { CallCredentials, ChannelCredentials, type experimental } from '@grpc/grpc-js';

/** Certificates as text or bytes in PEM, one or several. */
export type Pem = string | Buffer | (string | Buffer)[];

/** Validated TLS options. */
export interface TlsSettings {
  /** The trusted CA certificates; `undefined` uses those of Node.js. */
  readonly ca: Pem | undefined;
  readonly cert: Pem | undefined;
  readonly key: Pem | undefined;
  /** The name to verify in the server's certificate; `undefined` uses the target's host. */
  readonly serverName: string | undefined;
}

type Connector = experimental.SecureConnector;

/**
 * TLS channel credentials that replace those of grpc-js, which have two faults. They send IP addresses as SNI, which
 * makes Node.js warn, and they hide the error code of a failed handshake, which the client needs to suggest a remedy.
 */
export class TlsCredentials extends ChannelCredentials {
  readonly #context: SecureContext;
  readonly #name: string;
  /** The first TLS socket error. */
  problem: NodeJS.ErrnoException | undefined;

  /** Throws if the certificate or key is unusable. */
  constructor({ ca, cert, key, serverName }: TlsSettings, target: string) {
    super();
    this.#context = createSecureContext({ ca, cert, key });
    this.#name = serverName ?? hostOf(target);
  }

  override _isSecure(): boolean {
    return true;
  }

  override _equals(other: ChannelCredentials): boolean {
    return other === this;
  }

  override _createSecureConnector(): Connector {
    const callCredentials = CallCredentials.createEmpty();
    // grpc-js does not end the handshake of a connection that it has abandoned. With a frozen server, that socket would
    // stay open and keep the process alive.
    let handshaking: Socket | undefined;
    let isAbandoned = false;
    return {
      connect: async (socket) => {
        if (isAbandoned) throw new Error('the connection is no longer needed');
        handshaking = socket;
        return await this.#secure(socket).finally(() => {
          handshaking = undefined;
        });
      },
      waitForReady: () => Promise.resolve(),
      getCallCredentials: () => callCredentials,
      destroy: () => {
        isAbandoned = true;
        handshaking?.destroy();
      },
    };
  }

  #secure(socket: Socket): ReturnType<Connector['connect']> {
    return new Promise((resolve, reject) => {
      const name = this.#name;
      const secured = connect({
        socket,
        secureContext: this.#context,
        ALPNProtocols: ['h2'],
        host: name,
        // An IP address is verified against the certificate but must not be sent as SNI.
        ...(isIP(name) === 0 && { servername: name }),
      });
      secured.once('secureConnect', () => resolve({ socket: secured, secure: true }));
      // Keep this listener: the socket may fail before grpc-js adds its own.
      secured.on('error', (error) => {
        this.problem ??= error;
        reject(error);
      });
      secured.once('close', () => reject(new Error('the connection was closed before it was encrypted')));
    });
  }
}

/** The host in a target such as `dns:///host:port`, `[::1]:7420` or `ipv4:10.0.0.1:7420,10.0.0.2:7420`. */
function hostOf(target: string): string {
  if (/^unix:/.test(target) && !/^unix:\d+$/.test(target)) return 'localhost';
  const [first = ''] = target.replace(/^(?:dns|ipv4|ipv6):(?!\d+$)(?:\/\/[^/]*\/)?/, '').split(',');
  return first.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1');
}
