import type { AccessOptions } from '../../settings/access-options.js';
import {
  type AccessFlags,
  DEFAULT_SERVER,
  readNamespace,
  readServers,
  readTls,
  readToken,
} from '../../settings/environment.js';
import { HOUR_MS, readDuration } from '../duration.js';
import type { Flags } from './flags.js';
import { asUsage } from './usage-error.js';

/** The flags of every command. */
export const GLOBAL_FLAGS = {
  '--server <host:port>': {
    help: `Server address. Repeat it or use commas for replicas of one store. [HOLDFAST_SERVER, default ${DEFAULT_SERVER}]`,
    repeatable: true,
  },
  '--namespace <name>': 'Namespace of all resource names. [HOLDFAST_NAMESPACE, default default]',
  '--connect-timeout <duration>': { help: 'Connection timeout.', default: '3s' },
  '--json': 'Write JSON.',
  '--tls': 'Use TLS. Implied by the certificate flags. [HOLDFAST_TLS]',
  '--no-tls': 'Disable TLS, even if that sends the access token in plain text.',
  '--ca <file>': 'CA certificates (PEM) for verifying the server. [HOLDFAST_CA]',
  '--tls-server-name <name>': 'Name to verify in the server certificate. Default: the host. [HOLDFAST_TLS_SERVER_NAME]',
  '--client-cert <file>': 'Client certificate (PEM) for mTLS. [HOLDFAST_CLIENT_CERT]',
  '--client-key <file>': 'Private key (PEM) of the client certificate. [HOLDFAST_CLIENT_KEY]',
  '--access-token-file <file>': 'File containing the access token. [HOLDFAST_ACCESS_TOKEN_FILE]',
  '--access-token <token>': 'Access token. As a flag, it is visible in the process list. [HOLDFAST_ACCESS_TOKEN]',
} as const;

/** The connection options of every command. */
export interface ServerOptions {
  readonly servers: readonly string[];
  /** `undefined`: the server's default namespace. */
  readonly namespace: string | undefined;
  readonly connectTimeoutMs: number;
  /** TLS and authentication. */
  readonly access: AccessOptions;
}

export function readServerOptions(
  flags: Flags<typeof GLOBAL_FLAGS> & AccessFlags,
  environment: NodeJS.ProcessEnv,
): ServerOptions {
  return asUsage(() => ({
    servers: readServers(flags.server, environment),
    namespace: readNamespace(flags.namespace, environment),
    connectTimeoutMs: readDuration('--connect-timeout', flags.connectTimeout, 1, HOUR_MS),
    access: { tls: readTls(flags, environment), token: readToken(flags, environment) },
  }));
}
