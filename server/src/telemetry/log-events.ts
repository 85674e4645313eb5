import type { CoreEvent } from '../core/ports/index.js';

export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'fatal';

/** One kind of log line. */
export interface LogEventSpec {
  readonly level: LogLevel;
  /** The line's `msg`. */
  readonly message: string;
  /** The line's fields besides `level`, `time`, `event` and `msg`. */
  readonly fields: readonly string[];
}

function event<const F extends readonly string[]>(level: LogLevel, message: string, ...fields: F) {
  return { level, message, fields } as const;
}

/** All log events, by name. The logger and the reference documentation both use this table. */
export const LOG_EVENTS = {
  ready: event(
    'info',
    'ready',
    'address',
    'http',
    'metrics',
    'store',
    'dataDir',
    'nodes',
    'serverId',
    'version',
    'pid',
  ),
  insecure: event('warn', 'insecure configuration: TLS or authentication is missing', 'missing'),
  certificate_renewed: event('info', 'certificate reloaded: new connections use it', 'notAfter'),
  certificate_kept: event('error', 'certificate reload failed: the previous certificate stays in use', 'cause'),
  // Throttled, like `limit_reached`. `others` counts the lines that were left out since the previous one.
  caller_refused: event('warn', 'caller rejected', 'peer', 'cause', 'others'),
  tokens_renewed: event('info', 'access tokens reloaded', 'tokens'),
  permissions_renewed: event('info', 'permissions reloaded', 'rules'),
  permissions_kept: event('error', 'permissions reload failed: nothing new is granted', 'cause'),
  tokens_kept: event('error', 'token file reload failed: no new token is accepted', 'cause'),
  jwt_keys_renewed: event('info', 'JWT signing keys reloaded', 'keys'),
  jwt_keys_kept: event('error', 'JWT signing keys failed to load: any previous keys stay valid', 'cause'),
  unknown_variable: event('warn', 'unknown environment variable ignored; see --help', 'variable'),
  data_dir_empty: event('warn', 'data directory empty: creating a new store', 'dataDir'),
  data_dir_copied: event('warn', 'data directory is a copy: leases granted after it was copied are unknown', 'dataDir'),
  data_dir_remote: event(
    'warn',
    'data directory may be shared: its lock does not exclude servers on other machines',
    'dataDir',
    'fileSystem',
  ),
  data_dir_rewritten: event('warn', 'data directory deleted while in use: all leases were written again', 'dataDir'),
  data_dir_lost: event(
    'error',
    'data directory lost: granting has stopped, and the server exits when its leases have expired',
    'dataDir',
    'cause',
    'endsInMs',
  ),
  grants_paused: event(
    'warn',
    'grants paused: the data directory is a copy, or the last server crashed with --defer-flush',
    'dataDir',
    'endsInMs',
  ),
  grants_resumed: event('info', 'grants resumed'),
  start_refused: event('fatal', 'cannot start', 'reason'),
  draining: event('info', 'draining; another signal stops at once', 'signal', 'streams', 'timeoutMs'),
  trace_setting_ignored: event('warn', 'unsupported tracing setting ignored', 'variable', 'value', 'supported'),
  traces_lost: event('warn', 'trace export failed: some spans did not reach the collector', 'cause'),
  stopped: event('info', 'stopped'),
  stopped_at_once: event('warn', 'second signal: stopping at once', 'signal'),
  session_opened: event('info', 'session opened', 'sessionId', 'clientName', 'identity', 'resumed'),
  session_detached: event('info', 'session lost its stream', 'sessionId', 'leases', 'waiters'),
  session_ended: event('info', 'session ended', 'sessionId', 'cause'),
  held_set_differs: event('warn', 'client and server disagree on what the client holds', 'sessionId'),
  minimum_hold_refused: event(
    'warn',
    'minimum hold not kept: the store lacks the lease, and the client lacks the permission or exceeds its rate',
    'sessionId',
    'clientName',
    'identity',
    'namespace',
    'resource',
  ),
  acquire_refused: event(
    'warn',
    'acquire rejected: permission denied',
    'sessionId',
    'clientName',
    'identity',
    'namespace',
    'resource',
  ),
  limit_reached: event('warn', 'identity limit reached', 'identity', 'limit', 'most', 'others'),
  server_limit_reached: event('warn', 'server limit reached', 'cause', 'others'),
  order_given: event('info', 'admin command', 'identity', 'order', 'request', 'outcome'),
  lease_granted: event(
    'info',
    'lease granted',
    'sessionId',
    'leaseId',
    'namespace',
    'resources',
    'token',
    'clientName',
    'identity',
  ),
  lease_ended: event('info', 'lease ended', 'sessionId', 'leaseId', 'namespace', 'resources', 'token', 'end', 'heldMs'),
  lease_lost: event(
    'warn',
    'lease lost',
    'sessionId',
    'clientName',
    'identity',
    'leaseId',
    'namespace',
    'resource',
    'token',
    'reason',
    'ttlMs',
    'silentMs',
  ),
  lease_long_held: event(
    'warn',
    'a lease is held for longer than --long-held',
    'sessionId',
    'clientName',
    'identity',
    'leaseId',
    'namespace',
    'resource',
    'heldMs',
  ),
  lease_revoked: event(
    'warn',
    'lease revoked by an operator',
    'sessionId',
    'clientName',
    'identity',
    'leaseId',
    'namespace',
    'resource',
    'token',
    'now',
  ),
  deadlock_suspected: event('warn', 'deadlock suspected', 'circle'),
  store_unavailable: event('warn', 'store unavailable', 'cause'),
  store_available: event('info', 'store available again'),
  node_up: event('info', 'connected to a node', 'node', 'version'),
  node_down: event('warn', 'node unavailable', 'node', 'kind', 'cause'),
  node_admitted: event('info', 'node admitted: it now votes', 'node'),
  nodes_look_new: event(
    'warn',
    'the nodes look new, so grants wait for their quarantine; on a first installation, if no client can hold a lease yet, run holdfast admin init, but never after a data loss',
  ),
  node_quarantined: event(
    'warn',
    'node quarantined: it may have lost data, and does not vote until the quarantine ends',
    'node',
    'leftMs',
  ),
  node_copy_started: event('info', 'copying the locks to a quarantined node', 'node'),
  node_copied: event('info', 'locks copied: the quarantine ends', 'node', 'durationMs'),
  node_not_copied: event('warn', 'locks not copied: the quarantine continues', 'node', 'cause'),
  redis_failover: event(
    'warn',
    'Redis failover: the group has a new primary, so grants pause',
    'node',
    'primary',
    'leftMs',
  ),
  peer_messages_lost: event(
    'error',
    'messages from other servers do not arrive: deadlocks across servers go undetected, and waiters poll',
    'cause',
  ),
  peer_messages_restored: event('info', 'messages from other servers arrive again'),
  server_too_old: event(
    'warn',
    'server too old: another server on this store must not run beside this release; stop or upgrade it',
    'server',
    'version',
  ),
  postgres_failover: event('warn', 'database failover: a standby was promoted, so grants pause', 'leftMs'),
  postgres_purge_failing: event(
    'warn',
    'old rows cannot be deleted, so the lease table may grow; the server keeps trying',
    'cause',
  ),
  postgres_too_slow: event('warn', 'database too slow: check its load, the pooler and the network', 'tookMs'),
  postgres_split_brain: event('error', 'several PostgreSQL hosts are writable: stop the superseded one', 'cause'),
  postgres_commits_lost: event(
    'error',
    'the database lacks acknowledged commits, so --postgres-lossless-failover is false: grants pause for the longest TTL',
  ),
  postgres_scope_mismatch: event(
    'error',
    'servers on this database use different lock scopes: plain SQL locks do not exclude all of their clients',
    'scope',
    'others',
  ),
  intents_down: event(
    'error',
    'the database of the records is unavailable: calls with an idempotency key fail',
    'cause',
  ),
  intents_up: event('info', 'the database of the records works again'),
  intents_kept_longer: event(
    'warn',
    'records are kept for longer than --intents-keep: another or an earlier server set that period',
    'keepMs',
  ),
  intents_apart: event(
    'error',
    'record databases differ between servers on these Redis nodes: work may run twice; use the same --intents-url',
    'server',
  ),
  node_evicts: event(
    'error',
    'node is evicting keys: it is out of memory and may have lost locks',
    'node',
    'evictedKeys',
  ),
  node_full: event('warn', 'node out of memory: it extends and releases leases, but grants no new ones', 'node'),
  members_changed: event('info', 'cluster membership changed', 'generation', 'nodes'),
  single_node_replicated: event(
    'warn',
    'the only Redis node has a replica: a failover can give one lock two holders; use --redis-sentinels, 3 or 5 independent nodes, or PostgreSQL',
    'node',
  ),
  database_shared: event(
    'warn',
    'cluster name also used in another database of this Redis: unless the services are separate, a lock can have two holders',
    'node',
    'database',
  ),
  clock_shifted: event('warn', 'node clock jumped', 'node', 'byMs'),
  self_suspected: event('warn', 'possible clock jump: granting is paused until clocks are measured again', 'why'),
  self_trusted: event('info', 'clocks were measured again'),
  configuration_conflict: event(
    'error',
    'configuration conflict: the cluster has different settings, so this server grants no leases',
    'cause',
  ),
  not_granting: event('warn', 'cannot grant leases', 'voting', 'quorum', 'cause'),
  granting: event('info', 'leases can be granted', 'voting', 'quorum'),
  store_failed: event('fatal', 'store failed: stopping; the next start recovers the stored leases', 'error'),
  library_line: event('warn', 'library output', 'text'),
  event_loop_stalled: event('warn', 'event loop stalled', 'stalledMs'),
  defect: event('error', 'internal error: one call failed, and the server continues', 'where', 'error'),
  crashed: event('fatal', 'unexpected error: stopping', 'origin', 'error'),
} as const satisfies Readonly<Record<string, LogEventSpec>> & Readonly<Record<CoreEvent['kind'], LogEventSpec>>;

export type LogEventName = keyof typeof LOG_EVENTS;

/** The fields an event must come with. */
export type LogFields<E extends LogEventName> = Readonly<Record<(typeof LOG_EVENTS)[E]['fields'][number], unknown>>;
