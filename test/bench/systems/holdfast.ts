import { hash } from 'node:crypto';
import { once } from 'node:events';
import { stat, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { CertificateAuthority } from '../../support/certificate-authority.js';
import { SERVER_MAIN } from '../project-files.js';
import { declareNewCluster } from './declare-cluster.js';
import type { Deployment, System } from './deployment.js';
import { freePort } from './free-port.js';
import { applicationDatabase, postgres, redisNodes } from './stores.js';

/** More frequent than a typical Prometheus scrape. */
const SCRAPE_MS = 1_000;

/** The addresses of a running server. */
interface Listening {
  readonly grpc: string;
  readonly metrics: string;
  readonly http: string;
}

/** Starts the built server, with defaults except for its addresses and `flags`. */
async function startHoldfast(deployment: Deployment, flags: readonly string[], env = {}): Promise<Listening> {
  const address = `127.0.0.1:${await freePort()}`;
  const args = [SERVER_MAIN, '--listen', address, '--metrics-listen', '127.0.0.1:0', ...flags];
  const [line] = await deployment.startServer(process.execPath, args, /^.*"event":"ready".*$/, env);
  return { ...JSON.parse(line), grpc: await deployment.link(address) };
}

async function startEmbedded(deployment: Deployment, flags: readonly string[] = [], env = {}): Promise<Listening> {
  const directory = await deployment.newDirectory();
  deployment.storeBytes = async () => (await stat(join(directory, 'leases.mdb'))).size;
  return startHoldfast(deployment, ['--data-dir', directory, ...flags], env);
}

/** Starts servers in turn, so that their addresses are in the order of `deployment.servers`. */
async function startReplicas(deployment: Deployment, count: number, flags: readonly string[]): Promise<string[]> {
  const addresses: string[] = [];
  while (addresses.length < count) addresses.push((await startHoldfast(deployment, flags)).grpc);
  return addresses;
}

export const embedded: System = async (deployment) => (await startEmbedded(deployment)).grpc;

export const embeddedDeferring: System = async (deployment) =>
  (await startEmbedded(deployment, ['--defer-flush'])).grpc;

export function onPostgres(replicas: number, ...flags: readonly string[]): System {
  return async (deployment) => {
    const store = ['--store', 'postgres', '--postgres-url', await postgres(deployment)];
    return (await startReplicas(deployment, replicas, [...store, ...flags])).join(',');
  };
}

export function onRedis(replicas: number): System {
  return async (deployment) => {
    const nodes = (await redisNodes(deployment)).split(',').map((node, index) => `redis-${index + 1}=redis://${node}`);
    const flags = ['--store', 'redlock', '--redis-nodes', nodes.join(',')];
    const { grpc } = await startHoldfast(deployment, flags);
    await declareNewCluster(grpc);
    return [grpc, ...(await startReplicas(deployment, replicas - 1, flags))].join(',');
  };
}

/** The target is the URL of the HTTP API. */
export const embeddedByHttp: System = async (deployment) =>
  (await startEmbedded(deployment, ['--http-listen', '127.0.0.1:0'])).http;

/** The target is `SERVER#DATABASE_URL`. */
export const embeddedBesideDatabase: System = async (deployment) =>
  `${await embedded(deployment)}#${await applicationDatabase(deployment)}`;

export const embeddedWithTls: System = async (deployment) => {
  const authority = new CertificateAuthority();
  deployment.onStop(() => authority.remove());
  const { cert, key } = authority.issue('holdfast');
  return `${(await startEmbedded(deployment, ['--tls-cert', cert, '--tls-key', key])).grpc}#${authority.file}`;
};

/** With an access token, permissions and quotas. */
export const embeddedWithIdentity: System = async (deployment) => {
  const folder = await deployment.newDirectory();
  const token = 'hf_bench';
  const [tokens, permissions] = [join(folder, 'tokens'), join(folder, 'permissions')];
  const others = Array.from({ length: 20 }, (_, index) => `service-${index} acquire default/service-${index}/*`);
  const own = ['bench inspect default/*', 'bench acquire default/reports/*', 'bench acquire default/*'];
  const limits = ['* limit sessions=1000,leases=100000,waiters=100000,requests=1000000'];
  await writeFile(tokens, `bench sha256:${hash('sha256', token)}\n`);
  await writeFile(permissions, `${[...others, ...own, '* acquire default/playground', ...limits].join('\n')}\n`);
  return `${(await startEmbedded(deployment, ['--tokens', tokens, '--permissions', permissions])).grpc}##${token}`;
};

/** Scraped every second, with every acquire traced to a collector that discards it. */
export const embeddedTraced: System = async (deployment) => {
  const collector = createServer((request, response) => {
    request.resume().on('end', () => response.writeHead(200, { 'content-type': 'application/json' }).end('{}'));
  }).listen(0, '127.0.0.1');
  await once(collector, 'listening');
  deployment.onStop(() => collector.close());
  const { grpc, metrics } = await startEmbedded(deployment, [], {
    OTEL_EXPORTER_OTLP_ENDPOINT: `http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
    OTEL_TRACES_SAMPLER: 'parentbased_traceidratio',
    OTEL_TRACES_SAMPLER_ARG: '1',
  });
  const scrape = async (): Promise<string> => (await fetch(metrics)).text();
  await scrape();
  const scraping = setInterval(() => void scrape().catch(() => undefined), SCRAPE_MS);
  deployment.onStop(() => clearInterval(scraping));
  return grpc;
};
