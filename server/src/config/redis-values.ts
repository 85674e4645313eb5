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

type Address = RedisNodeSetting['address'];
type List = readonly RedisNodeSetting[];

/** The syntax of a setting that lists addresses. */
interface ListForm {
  /** What an entry names: "a node". */
  readonly noun: string;
  readonly readEntry: (entry: string) => ParseResult<RedisNodeSetting>;
  readonly countProblem: (count: number) => string | undefined;
}

const DEFAULT_PORT = 6_379;
const SENTINEL_PORT = 26_379;
const MAX_ENTRIES = 9;
const NODE_FORM = 'redis-1=redis://127.0.0.1:6379';

/**
 * `id=redis://user:password@host:port/db,…` or `rediss://` for TLS; `none` gives no nodes. Passwords are never shown.
 */
export function redisNodes(): ValueKind<List, string> {
  return listOf('<nodes>', 'none, or 1 or 3 to 9 of id=redis://[user:password@]host[:port][/db], comma-separated', {
    noun: 'a node',
    readEntry: readNode,
    countProblem: (count) => {
      if (count === 2) return 'has two nodes: a majority of two is both, so the second one only adds a way to fail';
      return count > MAX_ENTRIES ? `has ${count} nodes` : undefined;
    },
  });
}

/** Like `redisNodes`, but `redis://` is optional, and the id defaults to `host:port`. */
export function redisSentinels(): ValueKind<List, string> {
  return listOf('<sentinels>', 'none, or 3 to 9 of [id=][redis://[user:password@]]host[:port], comma-separated', {
    noun: 'a Sentinel',
    readEntry: readSentinel,
    countProblem: (count) => {
      if (count < 3)
        return 'has fewer than three Sentinels: list each one, because a majority must confirm the primary';
      return count > MAX_ENTRIES ? `has ${count} Sentinels` : undefined;
    },
  });
}

/** A group's name, or a URL with that name as its host. The value has at most one entry, whose id is the name. */
export function sentinelGroup(): ValueKind<List, string> {
  return listOf('<group>', 'none, a name, or redis://[user:password@]name[/db]', {
    noun: 'a group',
    readEntry: readGroup,
    countProblem: (count) => (count > 1 ? 'names more than one group' : undefined),
  });
}

function listOf(placeholder: string, bound: string, form: ListForm): ValueKind<List, string> {
  const read = (text: string, origin?: Origin): ParseResult<List> => readList(text, form, origin);
  return { ...kindOf(placeholder, bound, read), shown: (text) => redactList(text, form) };
}

function readList(text: string, form: ListForm, origin?: Origin): ParseResult<List> {
  if (text === 'none') return { value: [] };
  const nodes: RedisNodeSetting[] = [];
  for (const [index, entry] of text.split(',').entries()) {
    const read = form.readEntry(entry.trim());
    if ('problem' in read) return { problem: `has an entry that cannot be read: number ${index + 1} ${read.problem}` };
    const clash = nodes.find((node) => node.id === read.value.id || sameEndpoint(node, read.value));
    if (clash !== undefined) {
      const what = clash.id === read.value.id ? `the id ${clash.id}` : `the address of ${clash.id}`;
      return { problem: `names ${form.noun} twice: number ${index + 1} has ${what}` };
    }
    // `reread` returns text only for a setting that comes from a file, where passwords can change without a restart.
    nodes.push(origin?.reread() === undefined ? read.value : withRereadLogin(read.value, form, origin));
  }
  const problem = form.countProblem(nodes.length);
  return problem === undefined ? { value: nodes } : { problem };
}

/** Keeps the last credentials while the file is invalid or gives the node another address. */
function withRereadLogin(node: RedisNodeSetting, form: ListForm, origin: Origin): RedisNodeSetting {
  let latest = node.address;
  const rereadLogin = (): Address => {
    const read = readList(origin.reread() ?? 'none', form);
    const current = 'value' in read ? read.value.find(({ id }) => id === node.id) : undefined;
    if (current?.address.shown === latest.shown) latest = current.address;
    return latest;
  };
  return { id: node.id, address: { ...node.address, rereadLogin } };
}

const WITH_ID = /^([^=:/@]*)=(.*)$/s;
const ID = /^[a-z0-9-]{1,32}$/;
const BAD_ID = { problem: 'has an id that is not 1 to 32 of a-z, 0-9 and -' };

function readNode(entry: string): ParseResult<RedisNodeSetting> {
  const [, id, text] = WITH_ID.exec(entry) ?? [];
  if (id === undefined || text === undefined) return { problem: `has no id; write it like ${NODE_FORM}` };
  if (!ID.test(id)) return BAD_ID;
  const read = readAddress(text, DEFAULT_PORT, NODE_FORM);
  return 'problem' in read ? read : { value: { id, address: read.value } };
}

function readSentinel(entry: string): ParseResult<RedisNodeSetting> {
  const [, id, text = entry] = WITH_ID.exec(entry) ?? [];
  if (id !== undefined && !ID.test(id)) return BAD_ID;
  const read = readAddress(withScheme(text), SENTINEL_PORT, 'redis://127.0.0.1:26379');
  if ('problem' in read) return read;
  const { value: address } = read;
  if (address.database !== 0) return { problem: 'has a database, which belongs in --redis-sentinel-group' };
  // The id has no scheme, so that servers can turn on TLS one at a time.
  return { value: { id: id ?? address.shown.replace(/^.*\//, ''), address } };
}

function readGroup(entry: string): ParseResult<RedisNodeSetting> {
  const text = withScheme(entry);
  const read = readAddress(text, DEFAULT_PORT, 'redis://:password@main');
  if ('problem' in read) return read;
  // Unlike a host name, the name of a group is case-sensitive.
  const { host: id } = new URL(text);
  if (!/^[\w.-]{1,64}$/.test(id))
    return { problem: 'has a port, or a name that is not 1 to 64 of A-Z, a-z, 0-9 and ._-' };
  return { value: { id, address: { ...read.value, shown: read.value.shown.replace(/\/\/[^/]*/, `//${id}`) } } };
}

function withScheme(text: string): string {
  return text.includes('://') ? text : `redis://${text}`;
}

function readAddress(address: string, defaultPort: number, example: string): ParseResult<Address> {
  if (!/^rediss?:\/\//.test(address))
    return { problem: `has no redis:// or rediss:// address; write it like ${example}` };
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
    port: url.port === '' ? defaultPort : Number(url.port),
    encrypted: url.protocol === 'rediss:',
    ...serverName.value,
  } as const;
  const database = Number(path[1] ?? 0);
  const login = { username: username || undefined, password: password || undefined };
  return { value: { endpoint, ...login, database, shown: addressText(endpoint, database) } };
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

function addressText({ encrypted, host, port }: Address['endpoint'], database: number): string {
  const place = host.includes(':') ? `[${host}]` : host;
  return `${encrypted ? 'rediss' : 'redis'}://${place}:${port}${database === 0 ? '' : `/${database}`}`;
}

/** Hides the whole list if any entry is unreadable: a comma in a password makes part of it look like a host. */
function redactList(text: string, { readEntry }: ListForm): string {
  if (text === 'none') return text;
  const entries = text.split(',').map((entry) => readEntry(entry.trim()));
  const nodes = entries.flatMap((read) => ('value' in read ? [read.value] : []));
  if (nodes.length < entries.length) return '…';
  return nodes
    .map(({ id, address }) => {
      const name = text.includes(`${id}=`) ? `${id}=` : '';
      if (address.password === undefined) return `${name}${address.shown}`;
      return `${name}${address.shown.replace('://', () => `://${address.username ?? ''}:***@`)}`;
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
