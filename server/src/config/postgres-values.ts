import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { CHANNEL_BINDING_MODES, resolveParameters, TLS_MODES, TLS_VERSIONS } from './libpq-parameters.js';
import { type Parameters, URL_EXAMPLE } from './libpq-syntax.js';
import type { Environment, Origin, ParseResult, ValueKind } from './values.js';

/** Where the database is and how to log in, after the `PG*` variables have been applied. */
export interface PostgresSetting {
  /** A host that begins with `/` is the directory of a Unix socket. */
  readonly hosts: readonly { readonly host: string; readonly port: number }[];
  readonly user: string | undefined;
  readonly password: string | undefined;
  readonly passwordFile: string | undefined;
  readonly database: string | undefined;
  readonly options: string | undefined;
  readonly channelBinding: (typeof CHANNEL_BINDING_MODES)[number];
  readonly requiresScram: boolean;
  readonly tls: TlsSetting;
  /** The hosts and the database as a URL that is safe to log. */
  readonly shown: string;
  /** Reads the setting again. Returns `undefined` unless it comes from a file that currently has a valid value. */
  readonly reread: () => PostgresSetting | undefined;
}

/** TLS parameters. `ca`, `crl`, `cert` and `key` are paths. */
interface TlsSetting {
  readonly mode: (typeof TLS_MODES)[number];
  readonly negotiation: 'postgres' | 'direct';
  readonly ca: string | undefined;
  readonly crl: string | undefined;
  readonly cert: string | undefined;
  readonly key: string | undefined;
  readonly passphrase: string | undefined;
  readonly minVersion: (typeof TLS_VERSIONS)[number] | undefined;
  readonly maxVersion: (typeof TLS_VERSIONS)[number] | undefined;
}

const URL_SYNTAX = `${URL_EXAMPLE}, optionally with comma-separated hosts and parameters such as ?sslmode=verify-full`;
const DEFAULT_PORT = 5_432;
/** The CA bundles of Debian, Red Hat, and Alpine or macOS. Without one, Node's built-in list is used. */
const SYSTEM_BUNDLES = ['/etc/ssl/certs/ca-certificates.crt', '/etc/pki/tls/certs/ca-bundle.crt', '/etc/ssl/cert.pem'];

/** A libpq connection string, or `none` for no database. The password is never shown. */
export function postgresUrl(syntax = URL_SYNTAX): ValueKind<PostgresSetting | undefined, string> {
  return { placeholder: '<url>', bound: `none, or ${syntax}`, read, shown: redacted };
}

function read(text: string, origin?: Origin): ParseResult<PostgresSetting | undefined> {
  if (text === 'none') return { value: undefined };
  const environment = origin?.environment ?? {};
  const resolved = resolveParameters(text, environment);
  if ('problem' in resolved) return resolved;
  const parameters = resolved.value;
  const hosts = readHosts(parameters);
  if ('problem' in hosts) return hosts;
  const tls = readTls(parameters, environment);
  if ('problem' in tls) return tls;
  const home = environment['HOME'];
  return {
    value: {
      hosts: hosts.value,
      user: parameters.get('user'),
      password: parameters.get('password'),
      passwordFile: parameters.get('passfile') ?? (home ? join(home, '.pgpass') : undefined),
      database: parameters.get('dbname'),
      options: parameters.get('options'),
      channelBinding: CHANNEL_BINDING_MODES.find((mode) => mode === parameters.get('channel_binding')) ?? 'prefer',
      requiresScram: parameters.has('require_auth'),
      tls: tls.value,
      shown: urlOf(hosts.value, parameters.get('dbname')),
      reread: () => {
        const current = read(origin?.reread() ?? 'none', origin);
        return 'value' in current ? current.value : undefined;
      },
    },
  };
}

function readHosts(parameters: Parameters): ParseResult<PostgresSetting['hosts']> {
  const names = (parameters.get('host') ?? '').split(',');
  const ports = (parameters.get('port') ?? '').split(',');
  if (ports.length > 1 && ports.length !== names.length) return { problem: 'has different numbers of hosts and ports' };
  const hosts = names.map((name, index) => {
    // Unlike libpq, the host parameter may carry a port or brackets, as the host of a URL does.
    const [, bracketed, plain, port] = /^(?:\[(.+)\]|([^:]*))(?::(\d+))?$/.exec(name) ?? [];
    return {
      host: (bracketed ?? plain ?? name) || 'localhost',
      port: Number((port ?? ports[index] ?? ports[0]) || DEFAULT_PORT),
    };
  });
  const valid = hosts.every(({ port }) => Number.isInteger(port) && port >= 1 && port <= 65_535);
  return valid ? { value: hosts } : { problem: 'has a port that is not 1 to 65535' };
}

function readTls(parameters: Parameters, environment: Environment): ParseResult<TlsSetting> {
  const root = parameters.get('sslrootcert');
  const mode = TLS_MODES.find((each) => each === parameters.get('sslmode')) ?? (root ? 'verify-full' : 'prefer');
  // `TLS_MODES` is ordered from weakest to strictest. From `require` on, the connection must be encrypted.
  const isRequired = TLS_MODES.indexOf(mode) >= TLS_MODES.indexOf('require');
  const negotiation = parameters.get('sslnegotiation') === 'direct' ? 'direct' : 'postgres';
  const file = (keyword: string, name: string): string | undefined =>
    parameters.get(keyword) ?? (isRequired ? defaultFile(name, environment) : undefined);
  const systemBundle = (): string | undefined => environment['SSL_CERT_FILE'] || SYSTEM_BUNDLES.find(existsSync);
  const ca = root === 'system' ? systemBundle() : file('sslrootcert', 'root.crt');
  const [cert, key] = [file('sslcert', 'postgresql.crt'), file('sslkey', 'postgresql.key')];

  if (root === 'system' && mode !== 'verify-full') {
    return { problem: 'has sslrootcert=system, which needs sslmode=verify-full' };
  }
  if (mode === 'verify-ca' && ca === undefined) {
    const risk = "has sslmode=verify-ca without sslrootcert, so it would accept anybody's public certificate";
    return { problem: `${risk}. Set sslrootcert to the database's own CA, or use sslmode=verify-full` };
  }
  if (!isRequired && negotiation === 'direct') {
    return { problem: 'has sslnegotiation=direct, which needs sslmode=require or stricter' };
  }
  if (parameters.has('sslcrl') && !(mode.startsWith('verify') || (isRequired && ca))) {
    return { problem: 'has sslcrl, which needs sslmode=verify-ca or verify-full' };
  }
  if ((cert === undefined) !== (key === undefined)) return { problem: 'has only one of sslcert and sslkey' };
  return {
    value: {
      // As in libpq, a root certificate turns `require` into `verify-ca`.
      mode: mode === 'require' && ca !== undefined ? 'verify-ca' : mode,
      negotiation,
      ca,
      crl: file('sslcrl', 'root.crl'),
      cert,
      key,
      passphrase: parameters.get('sslpassword'),
      minVersion: TLS_VERSIONS.find((version) => version === parameters.get('ssl_min_protocol_version')),
      maxVersion: TLS_VERSIONS.find((version) => version === parameters.get('ssl_max_protocol_version')),
    },
  };
}

/** Returns the path of a file in `~/.postgresql`, if it exists. */
function defaultFile(name: string, { HOME: home }: Environment): string | undefined {
  return home ? [join(home, '.postgresql', name)].find(existsSync) : undefined;
}

function urlOf(hosts: PostgresSetting['hosts'], database: string | undefined): string {
  const places = hosts.map(({ host, port }) => {
    if (host.startsWith('/')) return encodeURIComponent(host);
    return `${host.includes(':') ? `[${host}]` : host}:${port}`;
  });
  return `postgres://${places.join(',')}${database === undefined ? '' : `/${database}`}`;
}

/** Formats the setting for output. An invalid string is hidden entirely, because its password could be anywhere. */
function redacted(text: string, origin?: Origin): string {
  const outcome = read(text.trim(), origin);
  if ('problem' in outcome) return '…';
  if (outcome.value === undefined) return 'none';
  const { user, password, shown, tls } = outcome.value;
  const login = user === undefined ? '' : `${user}${password === undefined ? '' : ':***'}@`;
  return `${shown.replace('://', () => `://${login}`)}?sslmode=${tls.mode}`;
}
