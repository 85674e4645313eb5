import type { ServerConfig, StoreConfig } from '../../config/server-config.js';
import { addressText } from '../../config/values.js';
import type { Logger } from '../../telemetry/logger.js';
import type { NodeSummary } from '../health/node-summary.js';
import type { RunningServer } from '../running-server.js';

/** The address that clients use by default. */
const DEFAULT_ADDRESS = '127.0.0.1:7420';

/** How long the startup message waits for the store's nodes to connect. */
const NODES_KNOWN_MS = 1_500;

/** The contents of the startup message. */
export interface ReadyFacts {
  readonly version: string;
  readonly address: string;
  readonly http?: string | undefined;
  readonly metrics: string | undefined;
  /** The flags that the `holdfast` CLI needs to connect, if any. */
  readonly flags?: string;
  readonly store:
    | { readonly kind: 'embedded'; readonly directory: string }
    | { readonly kind: 'postgres'; readonly database: string; readonly summary: NodeSummary }
    | { readonly kind: 'redlock'; readonly nodes: readonly string[]; readonly summary: NodeSummary }
    | {
        readonly kind: 'group';
        readonly name: string;
        readonly sentinels: readonly string[];
        readonly summary: NodeSummary;
      };
}

/** Reports that the server is ready, as a JSON log line or as a readable summary with a command to try. */
export async function announce(
  config: ServerConfig,
  server: RunningServer,
  logger: Logger,
  format: 'json' | 'pretty',
): Promise<void> {
  const { access } = config;
  const { serverId, version, nodeMonitor, httpUrl: http } = server;
  const address = addressText(server.address);
  const metrics =
    server.metricsAddress && `${access.tls ? 'https' : 'http'}://${addressText(server.metricsAddress)}/metrics`;
  if (config.insecure && access.missing.length > 0) logger.log('insecure', { missing: access.missing.join(' and ') });
  const { kind } = config.store;
  const dataDir = config.store.kind === 'embedded' ? config.store.directory : undefined;
  const nodes = config.store.kind === 'redlock' ? config.store.nodes.map(({ id }) => id) : undefined;
  if (format === 'json') {
    logger.log('ready', { address, http, metrics, store: kind, dataDir, nodes, serverId, version, pid: process.pid });
    return;
  }
  await nodeMonitor?.settled(NODES_KNOWN_MS);
  const summary = nodeMonitor?.summary();
  process.stderr.write(
    readySummary({
      version,
      address,
      http,
      metrics,
      flags: flagsFor(access),
      store: storeFacts(config.store, summary),
    }),
  );
}

function flagsFor({ jwt, tls, tokens }: ServerConfig['access']): string {
  const certificate = tls?.clientAuth === 'required' ? ' --client-cert FILE --client-key FILE' : '';
  const token = (tokens ?? jwt) === undefined ? '' : ' --access-token-file FILE';
  return `${tls === undefined ? '' : ' --ca FILE'}${certificate}${token}`;
}

function storeFacts(store: StoreConfig, summary: NodeSummary | undefined): ReadyFacts['store'] {
  if (summary !== undefined && store.kind === 'redlock') {
    const { group } = store;
    if (group) return { kind: 'group', name: group.name, sentinels: group.sentinels.map(({ id }) => id), summary };
    return { kind: 'redlock', nodes: store.nodes.map(({ id }) => id), summary };
  }
  if (summary !== undefined && store.kind === 'postgres') {
    return { kind: 'postgres', database: store.database.shown, summary };
  }
  return { kind: 'embedded', directory: store.kind === 'embedded' ? store.directory : '' };
}

export function readySummary({ version, address, http, metrics, flags = '', store }: ReadyFacts): string {
  const command = `node_modules/.bin/holdfast${address === DEFAULT_ADDRESS ? '' : ` --server ${address}`}${flags}`;
  const lines = [
    `Holdfast ${version} ${isGrantable(store) ? 'is ready' : 'listens'} at ${address}`,
    ...storeLines(store, command),
    ...(http === undefined ? [] : [`  console   ${http}/ (also the HTTP API)`]),
    `  metrics   ${metrics ?? 'off'}`,
    `  try       ${command} run demo -- echo hello`,
    '',
  ];
  return lines.join('\n');
}

function isGrantable(store: ReadyFacts['store']): boolean {
  return store.kind === 'embedded' || store.summary.grantable;
}

function storeLines(store: ReadyFacts['store'], command: string): readonly string[] {
  switch (store.kind) {
    case 'embedded':
      return [`  leases    ${store.directory}`];
    case 'postgres': {
      const { blockingReason } = store.summary;
      const leases =
        blockingReason === undefined ? 'in its schema holdfast' : `waiting for the database: ${blockingReason}`;
      return [`  database  ${store.database}`, `  leases    ${leases}`];
    }
    case 'group': {
      // There is no hint at `admin init`, because a group that has had a failover looks like a new one.
      const leases = store.summary.blockingReason ?? 'on its primary';
      return [`  group     ${store.name}, at the Sentinels ${store.sentinels.join(', ')}`, `  leases    ${leases}`];
    }
    case 'redlock': {
      const { nodes, summary } = store;
      // Empty nodes do not vote at first, because they may have lost data. `admin init` declares them new instead.
      const hint = summary.looksNew ? `; if no client can hold a lease yet, run \`${command} admin init\`` : '';
      return [`  nodes     ${nodes.join(', ')}`, `  leases    ${summary.text}${hint}`];
    }
  }
}
