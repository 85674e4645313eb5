import { hash, randomUUID } from 'node:crypto';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { text } from 'node:stream/consumers';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { awaitAll, eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { type CommandRun, runHoldfast } from '#support/holdfast-command.js';
import { pageText } from '#support/markdown-blocks.js';
import { PostgresServer } from '#support/postgres/postgres-server.js';
import type { LogLine, ServerProcess } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';

const PERMISSIONS = `
shop schedule default/jobs/*
shop acquire default/locks/*
shop acquire default/intent:payments/*
operator acquire,inspect,admin *
`;

/** A server, and the proxies that keep its addresses through a deploy. */
interface Replica {
  server: ServerProcess;
  readonly grpc: TcpProxy;
  readonly http: TcpProxy;
}

/** Returns the URL of a new database whose owner is no superuser, of which `doctor` would warn. */
async function createOwnDatabase(postgres: PostgresServer): Promise<string> {
  const admin = await postgres.client();
  await admin.query('create role holdfast login');
  await admin.query('create database holdfast owner holdfast');
  await admin.end();
  return postgres.url('holdfast', 'holdfast');
}

/** Two replicas with mutual TLS, access tokens and permissions, and an operator's routine work on them. */
export class Service {
  readonly #deployment: Deployment;
  readonly #authority = new CertificateAuthority();
  readonly #servers: ServerProcess[] = [];
  readonly #operatorToken = randomUUID();
  #shopToken = randomUUID();
  #flags: readonly string[] = [];
  #replicas: readonly Replica[] = [];

  constructor(store: 'postgres' | 'redis') {
    const user = /^user holdfast .*/m.exec(pageText('docs/operations/redis.md'))?.[0] ?? '';
    this.#deployment = new Deployment({ store, postgres: { durable: true }, redis: () => ({ file: [user] }) });
    this.#deployment.own({ stop: () => this.#authority.remove() });
  }

  /** A folder that is removed with the service. */
  get folder(): string {
    return this.#authority.path('');
  }

  /** The log of every server that has run. */
  get logs(): readonly LogLine[] {
    return this.#servers.flatMap(({ logs }) => logs);
  }

  async start(): Promise<void> {
    const deployment = await this.#deployment.start();
    const isRedis = deployment.config.store === 'redis';
    const postgres = isRedis ? deployment.own(await PostgresServer.start({ durable: true })) : deployment.postgres;
    const database = await createOwnDatabase(postgres);
    deployment.urls = isRedis ? deployment.urls.map((url) => url.replace('//', '//holdfast:secret@')) : [database];
    this.#issueCertificates();
    this.#allowTokens(this.#shopToken);
    this.#write('shop.token', this.#shopToken);
    this.#write('operator.token', this.#operatorToken);
    this.#write('permissions', PERMISSIONS);
    const files = {
      ...{ '--tls-cert': 'server.pem', '--tls-key': 'server.key', '--tls-client-ca': 'ca.pem' },
      ...{ '--tokens': 'tokens', '--permissions': 'permissions' },
    };
    this.#flags = [
      ...Object.entries(files).flatMap(([flag, file]) => [flag, this.#authority.path(file)]),
      ...['--http-listen', '127.0.0.1:0', ...(isRedis ? ['--intents-url', database] : [])],
    ];
    const startReplica = async (): Promise<Replica> => {
      const server = await this.#launch();
      const grpc = deployment.own(await TcpProxy.start(server.address));
      return { server, grpc, http: deployment.own(await TcpProxy.start(new URL(server.httpUrl).host)) };
    };
    this.#replicas = await awaitAll([startReplica(), startReplica()]);
    const init = async (): Promise<true | undefined> => (await this.holdfast('admin', 'init')).code === 0 || undefined;
    if (isRedis) await eventually(PATIENCE_MS, 'the new cluster', init);
    await this.#untilServing();
  }

  stop(): Promise<void> {
    return this.#deployment.stop();
  }

  /** Returns the variables with which a client reaches both replicas. */
  environmentOf(identity: 'shop' | 'operator', usesHttp = false): Readonly<Record<string, string>> {
    const addresses = this.#replicas.map(({ grpc, http }) => (usesHttp ? http : grpc).address);
    return {
      [usesHttp ? 'HOLDFAST_HTTP_SERVER' : 'HOLDFAST_SERVER']: addresses.join(),
      HOLDFAST_CA: this.#authority.file,
      HOLDFAST_CLIENT_CERT: this.#authority.path('client.pem'),
      HOLDFAST_CLIENT_KEY: this.#authority.path('client.key'),
      HOLDFAST_ACCESS_TOKEN_FILE: this.#authority.path(`${identity}.token`),
    };
  }

  holdfast(...args: readonly string[]): Promise<CommandRun> {
    return runHoldfast(['--connect-timeout', `${PATIENCE_MS}ms`, ...args], { env: this.environmentOf('operator') });
  }

  /** Returns the metrics of each replica. */
  scrape(): Promise<string[]> {
    const [ca, cert, key] = ['ca.pem', 'client.pem', 'client.key'].map((file) =>
      readFileSync(this.#authority.path(file)),
    );
    const options = { ca, cert, key, agent: false, headers: { authorization: `Bearer ${this.#operatorToken}` } };
    const scrapeOne = ({ server }: Replica): Promise<string> =>
      new Promise((resolve, reject) => {
        get(server.metricsUrl ?? '', options, (response) => resolve(text(response))).on('error', reject);
      });
    return Promise.all(this.#replicas.map(scrapeOne));
  }

  /** Follows the manual: adds a line, gives the clients the new token, and removes the old line. */
  async rotateToken(): Promise<void> {
    const oldToken = this.#shopToken;
    this.#shopToken = randomUUID();
    await this.#reload('tokens_renewed', () => this.#allowTokens(oldToken, this.#shopToken));
    this.#write('shop.token', this.#shopToken);
    await this.#reload('tokens_renewed', () => this.#allowTokens(this.#shopToken));
  }

  renewCertificates(): Promise<void> {
    return this.#reload('certificate_renewed', () => this.#issueCertificates());
  }

  /** Replaces one server after the other. */
  async deploy(): Promise<void> {
    for (const replica of this.#replicas) {
      await replica.server.kill('SIGTERM');
      replica.server = await this.#launch();
      replica.grpc.redirect(Number(replica.server.address.split(':').at(-1)));
      replica.http.redirect(Number(new URL(replica.server.httpUrl).port));
      await this.#untilServing();
    }
  }

  breakConnections(): void {
    for (const { grpc, http } of this.#replicas) for (const proxy of [grpc, http]) proxy.cut();
  }

  async #launch(): Promise<ServerProcess> {
    const server = await this.#deployment.launch({ args: this.#flags });
    this.#servers.push(server);
    return server;
  }

  async #untilServing(): Promise<void> {
    const lines = ['store_available 1', 'intents_available 1', 'servers_known 2'];
    const serves = (metrics: string): boolean => lines.every((line) => metrics.includes(`\nholdfast_${line}\n`));
    await eventually(PATIENCE_MS, 'two serving replicas', async () => (await this.scrape()).every(serves) || undefined);
  }

  /** Changes files, and waits until both servers have logged the event again. */
  async #reload(event: string, change: () => void): Promise<void> {
    const earlier = new Set(this.logs);
    change();
    await awaitAll(
      this.#replicas.map(({ server }) => server.logged((line) => line.event === event && !earlier.has(line))),
    );
  }

  #issueCertificates(): void {
    for (const name of ['server', 'client']) {
      const { pem } = this.#authority.issue(name);
      this.#write(`${name}.pem`, pem.cert);
      this.#write(`${name}.key`, pem.key);
    }
  }

  #allowTokens(...tokens: readonly string[]): void {
    const line = (identity: string, token: string): string => `${identity} sha256:${hash('sha256', token)}\n`;
    this.#write(
      'tokens',
      [line('operator', this.#operatorToken), ...tokens.map((each) => line('shop', each))].join(''),
    );
  }

  #write(file: string, content: string): void {
    writeFileSync(this.#authority.path('next'), content);
    renameSync(this.#authority.path('next'), this.#authority.path(file));
  }
}
