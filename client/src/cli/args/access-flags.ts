import { readFileSync } from 'node:fs';
import type { Command } from 'commander';
import type { AccessOptions } from '../../access-options.js';
import { UsageError } from './usage-error.js';

/** The raw TLS and authentication flags. */
export interface AccessFlags {
  readonly tls?: boolean;
  readonly ca?: string;
  readonly clientCert?: string;
  readonly clientKey?: string;
  readonly tlsServerName?: string;
  readonly accessToken?: string;
  readonly accessTokenFile?: string;
}

type Environment = Readonly<Record<string, string | undefined>>;

export function addAccessFlags(program: Command): Command {
  return program
    .option('--tls', 'Use TLS. Implied by the certificate flags. [HOLDFAST_TLS]')
    .option('--no-tls', 'Disable TLS, even if that sends the access token in plain text.')
    .option('--ca <file>', 'CA certificates (PEM) for verifying the server. [HOLDFAST_CA]')
    .option(
      '--tls-server-name <name>',
      'Name to verify in the server certificate. Default: the host. [HOLDFAST_TLS_SERVER_NAME]',
    )
    .option('--client-cert <file>', 'Client certificate (PEM) for mTLS. [HOLDFAST_CLIENT_CERT]')
    .option('--client-key <file>', 'Private key (PEM) of the client certificate. [HOLDFAST_CLIENT_KEY]')
    .option('--access-token-file <file>', 'File containing the access token. [HOLDFAST_ACCESS_TOKEN_FILE]')
    .option(
      '--access-token <token>',
      'Access token. As a flag, it is visible in the process list. [HOLDFAST_ACCESS_TOKEN]',
    );
}

/** Resolves flags and environment variables. Files are read now to fail early, and again for each connection. */
export function readAccess(flags: AccessFlags, environment: Environment): AccessOptions {
  const setting = (flag: string, written: string | undefined): Setting | undefined =>
    settingOf(flag, written, environment);
  const ca = setting('--ca', flags.ca);
  const cert = setting('--client-cert', flags.clientCert);
  const key = setting('--client-key', flags.clientKey);
  const serverName = setting('--tls-server-name', flags.tlsServerName)?.text;
  const files = [ca, cert, key];
  for (const file of files) if (file !== undefined) contentOf(file);
  const wanted = flags.tls ?? tlsVariable(environment);
  const encrypted = wanted ?? ([...files, serverName].some((each) => each !== undefined) ? true : undefined);
  const read = (file: Setting | undefined): string | undefined => file && contentOf(file);
  const tls = () => ({ ca: read(ca), cert: read(cert), key: read(key), serverName });
  return { tls: encrypted === true ? tls : encrypted, token: readToken(flags, environment) };
}

/** Resolves the token or token file. Either flag overrides both environment variables. */
function readToken(flags: AccessFlags, environment: Environment): AccessOptions['token'] {
  const byFlag = flags.accessToken !== undefined || flags.accessTokenFile !== undefined;
  const variables = byFlag ? {} : environment;
  const token = settingOf('--access-token', flags.accessToken, variables);
  const file = settingOf('--access-token-file', flags.accessTokenFile, variables);
  if (token !== undefined && file !== undefined)
    throw new UsageError(`give ${token.source} or ${file.source}, not both`);
  if (file === undefined) return token?.text;
  const read = (): string => {
    const text = contentOf(file);
    if (text.trim() === '')
      throw new UsageError(`empty token file: the file of ${file.source} contains no access token`);
    return text;
  };
  read();
  return read;
}

/** A value, and the flag or variable it came from. */
interface Setting {
  readonly text: string;
  readonly source: string;
}

function settingOf(flag: string, written: string | undefined, environment: Environment): Setting | undefined {
  if (written !== undefined) return { text: written, source: flag };
  const variable = `HOLDFAST_${flag.slice(2).replaceAll('-', '_').toUpperCase()}`;
  const text = environment[variable] ?? '';
  return text === '' ? undefined : { text, source: variable };
}

function tlsVariable({ HOLDFAST_TLS: text = '' }: Environment): boolean | undefined {
  if (/^(true|1|yes|on)$/i.test(text)) return true;
  if (/^(false|0|no|off)$/i.test(text)) return false;
  if (text === '') return undefined;
  throw new UsageError('HOLDFAST_TLS is neither true nor false');
}

/** Reads a file. The error omits the path, because the user may have passed the secret itself. */
function contentOf({ text: path, source }: Setting): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? String(error.code) : 'unreadable';
    throw new UsageError(`the file of ${source} cannot be read (${code}); give its path`);
  }
}
