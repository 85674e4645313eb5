import type { EntryFault, NodeFault } from '../coordinator/nodes/redis-node.js';

const OUT_OF_MEMORY: NodeFault = { kind: 'error', message: 'is full: it grants no leases until memory is freed' };
const TOO_FEW_REPLICAS: NodeFault = {
  kind: 'cannot_persist',
  message: 'takes no writes because it has too few replicas (min-replicas-to-write)',
};

/** Faults by Redis error code, the first word of the error. */
const BY_CODE: Readonly<Record<string, NodeFault>> = {
  WRONGPASS: { kind: 'refused_password', message: 'refused the password' },
  NOAUTH: { kind: 'refused_password', message: 'requires a password, and none is configured' },
  NOPERM: { kind: 'no_permission', message: 'denies this user a required permission' },
  READONLY: { kind: 'read_only', message: 'is a replica' },
  MASTERDOWN: { kind: 'read_only', message: 'is a replica without its primary' },
  LOADING: { kind: 'loading', message: 'is still loading its data' },
  MISCONF: { kind: 'cannot_persist', message: 'takes no writes because it cannot save them to its disk' },
  NOREPLICAS: TOO_FEW_REPLICAS,
  NOSCRIPT: { kind: 'unverified', message: 'has lost its scripts' },
  BUSY: { kind: 'overloaded', message: 'is busy with a script from another client' },
  OOM: OUT_OF_MEMORY,
  DENIED: { kind: 'unsuitable', message: 'is in protected mode and accepts only local connections: set a password' },
  MOVED: { kind: 'unsuitable', message: 'runs in cluster mode, not standalone' },
  CLUSTERDOWN: { kind: 'unsuitable', message: 'runs in cluster mode, not standalone' },
  CROSSSLOT: { kind: 'unsuitable', message: 'runs in cluster mode, not standalone' },
};

/** Redis sends this in reply to the first command, and then disconnects. */
export const FULL: NodeFault = { kind: 'overloaded', message: 'has too many clients' };

/** Faults by substring, for Redis errors without a specific code. */
const BY_TEXT: readonly (readonly [part: string, fault: NodeFault])[] = [
  ['max number of clients', FULL],
  ['without any password configured', { kind: 'refused_password', message: 'has no password, and one is configured' }],
  ["unknown command 'sentinel'", { kind: 'unsuitable', message: 'is a Redis server, not a Sentinel' }],
  ['No such master', { kind: 'unsuitable', message: 'monitors no group of this name; check --redis-sentinel-group' }],
  ['DB index', { kind: 'unsuitable', message: 'has no such database: the DB index is out of range' }],
];

/** Substrings of an ACL error inside a script: the first in Redis 7.0, the second in later versions and Valkey. */
export const REFUSED_IN_SCRIPT = ['user executing the script', 'ACL failure in script'] as const;

const RESET = 'reset the connection';

/** Messages by Node.js socket error code. */
const BY_SOCKET: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'refused the connection',
  ECONNRESET: RESET,
  EPIPE: RESET,
  ETIMEDOUT: 'cannot be reached',
  EHOSTUNREACH: 'cannot be reached',
  ENETUNREACH: 'cannot be reached',
  ENOTFOUND: 'has an unknown host name',
  EAI_AGAIN: 'has a host name that cannot be looked up',
  ENOENT: 'has no such socket',
  EACCES: 'has a socket that this user may not open',
};

const UNTRUSTED = 'its certificate is not trusted; pass the CA certificate with --redis-ca';

/** Messages by Node.js TLS error code. */
const BY_TLS: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: 'certificate has expired',
  CERT_NOT_YET_VALID: 'certificate is not valid yet',
  ERR_TLS_CERT_ALTNAME_INVALID: 'its certificate is for another host; append ?server-name=… to its address',
  DEPTH_ZERO_SELF_SIGNED_CERT: UNTRUSTED,
  SELF_SIGNED_CERT_IN_CHAIN: UNTRUSTED,
  UNABLE_TO_GET_ISSUER_CERT: UNTRUSTED,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: UNTRUSTED,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: UNTRUSTED,
  ERR_SSL_WRONG_VERSION_NUMBER: 'the port does not use TLS; write redis://',
};

const PASS_CERTIFICATE = 'pass one with --redis-cert and --redis-key';
const REJECTED = 'it rejects the client certificate of --redis-cert';

/** Messages by the TLS alert that the node sent. The rest of the error code depends on the version of OpenSSL. */
const BY_ALERT: Readonly<Record<string, string>> = {
  CERTIFICATE_REQUIRED: `it requires a client certificate; ${PASS_CERTIFICATE}`,
  // TLS 1.2 has no alert of its own for a missing certificate.
  HANDSHAKE_FAILURE: `it refused the TLS handshake; if it requires a client certificate, ${PASS_CERTIFICATE}`,
  UNKNOWN_CA: `${REJECTED}, whose CA it does not trust`,
  CERTIFICATE_EXPIRED: `${REJECTED}, which has expired`,
  BAD_CERTIFICATE: REJECTED,
  UNSUPPORTED_CERTIFICATE: REJECTED,
};

export const CLOSED: NodeFault = { kind: 'unreachable', message: 'closed the connection' };

/**
 * Adds the likely mistake to the fault of a connection that ended before its first reply. Redis hangs up on plain text
 * at its TLS port, and its reset can overtake the alert about a client certificate.
 */
export function withTlsHint(fault: NodeFault, isEncrypted: boolean): NodeFault {
  if (fault !== CLOSED && fault.message !== RESET) return fault;
  const hint = isEncrypted
    ? 'if it requires a client certificate, check --redis-cert and --redis-key'
    : 'if the port uses TLS, write rediss://';
  return { kind: 'unreachable', message: `closed the connection before its first reply; ${hint}` };
}

export const REMEDIES: Readonly<Record<NodeFault['kind'], string>> = {
  unreachable: 'start it, or correct its address, its TLS settings or the network',
  timed_out: 'check its load and the network',
  refused_password: 'give it and the servers the same user name and password',
  no_permission: 'give its user the ACL in docs/operations/redis.md',
  read_only: 'point its address at the primary; see "Replicas and failover" in docs/operations/redis-nodes.md',
  loading: 'wait until it has loaded its data',
  cannot_persist: 'free space on its disk and run BGSAVE, or turn its persistence off',
  unverified: 'run this command again',
  unsuitable: 'correct that; see "Node requirements" in docs/operations/redis.md',
  overloaded: 'wait for that script, or end it with SCRIPT KILL',
  error: 'read its log',
};

/** Returns what an operator must do to end a node's fault. */
export function remedyOf(fault: NodeFault): string {
  if (fault === OUT_OF_MEMORY) return "raise its maxmemory, or delete other programs' keys";
  if (fault === TOO_FEW_REPLICAS) return 'start its replicas, or lower min-replicas-to-write';
  return fault === FULL ? 'raise its maxclients' : REMEDIES[fault.kind];
}

/** Rewrites a fault's advice for a Sentinel, which has its own TLS flags. */
export function asSentinelFault(message: string): string {
  return message.replace(/--redis-(?=ca|cert|key)/g, '--redis-sentinel-');
}

/** Command names that are safe to repeat from a Redis error, which may also quote arguments. */
const COMMANDS: ReadonlySet<string> = new Set([
  ...['auth', 'select', 'info', 'script', 'script|load', 'evalsha', 'subscribe', 'publish', 'time', 'scan'],
  ...['get', 'mget', 'set', 'del', 'exists', 'pexpire', 'pttl'],
  ...['sentinel', 'sentinel|myid', 'sentinel|master', 'sentinel|get-master-addr-by-name'],
]);

/**
 * Maps a Redis, socket or TLS error to a fault. Never passes on Redis's text, which can echo arguments: a Redis without
 * `AUTH` repeats the password.
 */
export function nodeFault(error: unknown): NodeFault {
  if (!(error instanceof Error)) return { kind: 'error', message: 'failed' };
  const { message } = error;
  const socketCode = 'code' in error && typeof error.code === 'string' ? error.code : '';
  const bySocket = BY_SOCKET[socketCode];
  if (bySocket !== undefined) return { kind: 'unreachable', message: bySocket };
  if (socketCode !== '') {
    const why =
      BY_TLS[socketCode] ?? BY_ALERT[socketCode.split('_ALERT_')[1] ?? ''] ?? socketCode.replace(/[^\w]/g, '');
    return { kind: 'unreachable', message: `could not be connected to: ${why}` };
  }
  if (message === 'Connection is closed.' || message.startsWith("Stream isn't writeable")) return CLOSED;
  return faultOfText(message);
}

/** Maps a script's error for one batch entry to a fault. */
export function entryFault(code: EntryFault['code'], text: string): EntryFault {
  const message = code === 'wrong_type' ? NO_LOCK : faultOfText(text).message;
  return { kind: 'fault', code, message };
}

/** The key holds foreign data, which will not expire as a lock does. */
const NO_LOCK = 'has foreign data under the lock key: `holdfast forget` deletes it';

function faultOfText(text: string): NodeFault {
  const byCode = BY_CODE[/^-?([A-Z]+)\b/.exec(text)?.[1] ?? ''];
  const isRefusal = byCode?.kind === 'no_permission' || REFUSED_IN_SCRIPT.some((part) => text.includes(part));
  if (isRefusal) return noPermission(text);
  if (byCode !== undefined) return byCode;
  const byText = BY_TEXT.find(([part]) => text.includes(part))?.[1];
  if (byText !== undefined) return byText;
  if (!/unknown (redis )?command/i.test(text)) return { kind: 'error', message: 'answered with an unexpected error' };
  const command = commandIn(text);
  return { kind: 'unsuitable', message: `does not know ${command ?? 'a command'}, which Holdfast requires` };
}

const KEYS = 'the keys of Holdfast';
const CHANNEL = 'the channel of Holdfast';

function noPermission(text: string): NodeFault {
  const command = commandIn(text);
  const what = command ?? (/\bkeys?\b/.test(text) ? KEYS : text.includes('channel') ? CHANNEL : undefined);
  const message = 'denies this user a required permission';
  return { kind: 'no_permission', message: what === undefined ? message : `${message}: the ACL must allow ${what}` };
}

/** Returns the first known command that the error quotes. */
function commandIn(text: string): string | undefined {
  for (const [, quoted = ''] of text.matchAll(/['`]([^'`]*)['`]/g)) {
    const command = quoted.toLowerCase();
    if (COMMANDS.has(command)) return `the command ${command.replace('|', ' ')}`;
  }
  return undefined;
}
