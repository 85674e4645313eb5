/** The connection settings that the CLI and `connectFromEnv` read from the environment. The CLI's flags override them. */
import { readFileSync } from 'node:fs';
import { refuseStrayCharacters } from '../arguments/stray-characters.js';
import { isTarget, TARGET_FORMS } from '../arguments/targets.js';
import { checkName } from '../arguments/validation.js';
import { InvalidArgumentError } from '../errors.js';
import type { AccessOptions } from './access-options.js';

/** @internal */
export const DEFAULT_SERVER = 'localhost:7420';

/** The raw TLS and authentication flags. @internal */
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

/** Returns the addresses of `--server`, or else of `HOLDFAST_SERVER`. Each text may list several. @internal */
export function readServers(flag: readonly string[] | undefined, environment: Environment): readonly string[] {
  const { source, text } = settingOf('--server', flag?.join(), environment) ?? { source: '', text: DEFAULT_SERVER };
  const addresses = text.split(',').map((address) => address.trim());
  for (const address of addresses) {
    if (isTarget(address)) continue;
    throw new InvalidArgumentError(`${source} has ${JSON.stringify(address)}; it must be ${TARGET_FORMS}`);
  }
  return [...new Set(addresses)];
}

/** @internal */
export function readNamespace(
  flag: string | undefined,
  environment: Environment,
  how = '--namespace',
): string | undefined {
  const setting = settingOf('--namespace', flag, environment);
  if (flag === undefined && setting !== undefined) refuseStrayCharacters(setting.text, how);
  return setting && checkName(setting.source, setting.text);
}

/** Resolves the TLS settings. Files are read now to fail early, and again for each connection. @internal */
export function readTls(flags: AccessFlags, environment: Environment): AccessOptions['tls'] {
  const setting = (flag: string, written: string | undefined): Setting | undefined =>
    settingOf(flag, written, environment);
  const ca = setting('--ca', flags.ca);
  const cert = setting('--client-cert', flags.clientCert);
  const key = setting('--client-key', flags.clientKey);
  const serverName = setting('--tls-server-name', flags.tlsServerName)?.text;
  const files = [ca, cert, key];
  for (const file of files) if (file !== undefined) contentOf(file);
  const wanted = flags.tls ?? tlsVariable(environment);
  // Unless TLS is explicitly on or off, any certificate setting turns it on.
  const encrypted = wanted ?? ([...files, serverName].some((each) => each !== undefined) ? true : undefined);
  const read = (file: Setting | undefined): string | undefined => file && contentOf(file);
  const tls = () => ({ ca: read(ca), cert: read(cert), key: read(key), serverName });
  return encrypted === true ? tls : encrypted;
}

/** Resolves the token or token file. Either flag overrides both environment variables. @internal */
export function readToken(flags: AccessFlags, environment: Environment): AccessOptions['token'] {
  const byFlag = flags.accessToken !== undefined || flags.accessTokenFile !== undefined;
  const variables = byFlag ? {} : environment;
  const token = settingOf('--access-token', flags.accessToken, variables);
  const file = settingOf('--access-token-file', flags.accessTokenFile, variables);
  if (token !== undefined && file !== undefined)
    throw new InvalidArgumentError(`give ${token.source} or ${file.source}, not both`);
  if (file === undefined) return token?.text;
  const read = (): string => {
    const text = contentOf(file);
    if (text.trim() === '')
      throw new InvalidArgumentError(`empty token file: the file of ${file.source} contains no access token`);
    return text;
  };
  // Read the file now to fail early. Each connection reads it again, so that the token can be rotated.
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
  throw new InvalidArgumentError('HOLDFAST_TLS is neither true nor false');
}

/** Reads a file. The error omits the path, because the user may have passed the secret itself. */
function contentOf({ text: path, source }: Setting): string {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    const code = error instanceof Error && 'code' in error ? String(error.code) : 'unreadable';
    throw new InvalidArgumentError(`the file of ${source} cannot be read (${code}); give its path`);
  }
}
