import { kindOf, type Origin, type ParseResult, type ValueKind } from './values.js';

/** The address and credentials of a Redis node. */
export interface RedisNodeSetting {
  /** The logical name, such as `redis-4`. */
  readonly id: string;
  readonly address: {
    readonly endpoint: {
      readonly host: string;
      readonly port: number;
      /** Whether to use TLS. */
      readonly encrypted: boolean;
      /** The TLS server name, if it differs from the host. */
      readonly serverName?: string;
    };
    readonly username: string | undefined;
    readonly password: string | undefined;
    readonly database: number;
    /** The address without credentials, safe to log. */
    readonly shown: string;
    /** Returns the current credentials. Present if the setting comes from a file. */
    readonly rereadLogin?: () => { readonly username: string | undefined; readonly password: string | undefined };
  };
}

const DEFAULT_PORT = 6_379;
const MAX_NODES = 9;
const NODE_FORM = 'redis-1=redis://127.0.0.1:6379';

/**
 * `id=redis://user:password@host:port/db,…` or `rediss://` for TLS; `none` gives no nodes. Passwords are never shown.
 */
export function redisNodes(): ValueKind<readonly RedisNodeSetting[], string> {
  const bound = 'none, or 1 or 3 to 9 of id=redis://[user:password@]host[:port][/db], comma-separated';
  return { ...kindOf('<nodes>', bound, readNodes), shown: redactNodes };
}

function readNodes(text: string, origin?: Origin): ParseResult<readonly RedisNodeSetting[]> {
  if (text === 'none') return { value: [] };
  const nodes: RedisNodeSetting[] = [];
  for (const [index, entry] of text.split(',').entries()) {
    const read = readNode(entry.trim());
    if ('problem' in read) return { problem: `has an entry that cannot be read: number ${index + 1} ${read.problem}` };
    const clash = nodes.find((node) => node.id === read.value.id || sameEndpoint(node, read.value));
    if (clash !== undefined) {
      const what = clash.id === read.value.id ? `the id ${clash.id}` : `the address of ${clash.id}`;
      return { problem: `names a node twice: number ${index + 1} has ${what}` };
    }
    // `reread` returns text only for a setting that comes from a file, where passwords can change without a restart.
    nodes.push(origin?.reread() === undefined ? read.value : withRereadLogin(read.value, origin));
  }
  if (nodes.length === 2) {
    return { problem: 'has two nodes: a majority of two is both, so the second one only adds a way to fail' };
  }
  return nodes.length > MAX_NODES ? { problem: `has ${nodes.length} nodes` } : { value: nodes };
}

/** Keeps the last credentials while the file is invalid or gives the node another address. */
function withRereadLogin(node: RedisNodeSetting, origin: Origin): RedisNodeSetting {
  let latest = node.address;
  const rereadLogin = (): RedisNodeSetting['address'] => {
    const read = readNodes(origin.reread() ?? 'none');
    const current = 'value' in read ? read.value.find(({ id }) => id === node.id) : undefined;
    if (current?.address.shown === latest.shown) latest = current.address;
    return latest;
  };
  return { id: node.id, address: { ...node.address, rereadLogin } };
}

function readNode(entry: string): ParseResult<RedisNodeSetting> {
  const [, id, address] = /^([^=:/@]*)=(.*)$/s.exec(entry) ?? [];
  if (id === undefined || address === undefined) return { problem: `has no id; write it like ${NODE_FORM}` };
  if (!/^[a-z0-9-]{1,32}$/.test(id)) return { problem: 'has an id that is not 1 to 32 of a-z, 0-9 and -' };
  if (!/^rediss?:\/\//.test(address))
    return { problem: `has no redis:// or rediss:// address; write it like ${NODE_FORM}` };
  if (!URL.canParse(address))
    return { problem: 'has an address that is not a valid URL; percent-encode : / ? # @ , in a password' };
  const url = new URL(address);
  if (url.hostname === '') return { problem: 'names no host' };
  const serverName = readServerName(url);
  if ('problem' in serverName) return serverName;
  const path = /^(?:\/(\d{1,5})?)?$/.exec(url.pathname);
  if (path === null) return { problem: 'has a database that is not a number' };
  const username = decoded(url.username);
  const password = decoded(url.password);
  if (username === undefined || password === undefined)
    return { problem: 'has a % in its user or password that is not a valid escape; write %25' };
  if (username !== '' && password === '')
    return { problem: 'has a user without a password; a password alone is written redis://:password@host' };
  const endpoint = {
    host: url.hostname.replace(/^\[(.*)\]$/, '$1').toLowerCase(),
    port: url.port === '' ? DEFAULT_PORT : Number(url.port),
    encrypted: url.protocol === 'rediss:',
    ...serverName.value,
  } as const;
  const database = Number(path[1] ?? 0);
  const login = { username: username || undefined, password: password || undefined };
  return { value: { id, address: { endpoint, ...login, database, shown: addressText(endpoint, database) } } };
}

/** Parses `?server-name=cache.example`, the TLS server name for a node behind SNI or addressed by IP. */
function readServerName({ hash, protocol, search }: URL): ParseResult<{ readonly serverName?: string }> {
  if (search === '' && hash === '') return { value: {} };
  const serverName = /^\?server-name=([a-z0-9.-]{1,253})$/i.exec(search)?.[1];
  if (serverName !== undefined && hash === '' && protocol === 'rediss:') return { value: { serverName } };
  // The text is never repeated, because it can be the rest of a password.
  const remedy =
    hash !== '' || search.includes('@')
      ? 'percent-encode ? and # in a password'
      : 'the only option is ?server-name= for rediss://, whose certificate is always verified (see --redis-ca)';
  return { problem: `has unexpected text after the database; ${remedy}` };
}

function decoded(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}

/** Compares host and port only: two databases in one Redis process fail together, so they count as one node. */
function sameEndpoint(one: RedisNodeSetting, other: RedisNodeSetting): boolean {
  const [here, there] = [one.address.endpoint, other.address.endpoint];
  return here.host === there.host && here.port === there.port;
}

function addressText({ encrypted, host, port }: RedisNodeSetting['address']['endpoint'], database: number): string {
  const place = host.includes(':') ? `[${host}]` : host;
  return `${encrypted ? 'rediss' : 'redis'}://${place}:${port}${database === 0 ? '' : `/${database}`}`;
}

/** Hides the whole list if any entry is unreadable: a comma in a password makes part of it look like a host. */
function redactNodes(text: string): string {
  if (text === 'none') return text;
  const entries = text.split(',').map((entry) => readNode(entry.trim()));
  const nodes = entries.flatMap((read) => ('value' in read ? [read.value] : []));
  if (nodes.length < entries.length) return '…';
  return nodes
    .map(({ id, address }) => {
      if (address.password === undefined) return `${id}=${address.shown}`;
      return `${id}=${address.shown.replace('://', () => `://${address.username ?? ''}:***@`)}`;
    })
    .join(',');
}

/** A template for Redis lock keys, containing `{name}` and optionally `{ns}`. */
export function keyTemplate(): ValueKind<string, string> {
  const bound = 'up to 128 characters with {name} once, {ns} at most once and before it, and no control characters';
  return kindOf('<template>', bound, (text) => {
    if (/\p{Cc}/u.test(text)) return { problem: 'contains a control character' };
    if (text.length > 128) return { problem: `is ${text.length} characters long` };
    const names = text.split('{name}').length - 1;
    if (names !== 1) return { problem: names === 0 ? 'does not contain {name}' : 'contains {name} more than once' };
    if (text.split('{ns}').length > 2) return { problem: 'contains {ns} more than once' };
    // Parsing a key requires a separator between the namespace and the name.
    if (/\{name\}.*\{ns\}|\{ns\}\{name\}/.test(text))
      return { problem: 'does not have {ns}, some text, and then {name}' };
    if (/\{ns\}[\p{L}\p{N}%]/u.test(text)) return { problem: 'has a letter, a digit or a % right after {ns}' };
    const other = /\{(?!name\}|ns\})[^}]*\}/.exec(text);
    return other === null ? { value: text } : { problem: `contains ${other[0]}, which is not a known placeholder` };
  });
}

/** The name of a cluster of Redis nodes (`--redis-cluster`), which appears in Redis keys. */
export function clusterId(): ValueKind<string, string> {
  return kindOf('<id>', '1 to 32 of a-z, 0-9 and -', (text) =>
    /^[a-z0-9-]{1,32}$/.test(text) ? { value: text } : { problem: 'is not an id' },
  );
}
