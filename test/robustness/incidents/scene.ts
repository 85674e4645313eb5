import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { type Client, connect } from '@holdfast/client';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { makeToken } from '../../../server/src/access/tokens.js';
import type { Plan } from '../faults/harness/plan.js';
import type { ProxiedDeployment } from '../faults/harness/proxied-deployment.js';
import { Stage } from '../faults/harness/stage.js';

/** A realistic TTL, which gives clients time to notice the problem. */
const MAX_TTL_MS = 30_000;

/** The servers, stores and clients of an incident. */
export class Scene {
  readonly folder = mkdtempSync(join(tmpdir(), 'holdfast-incident-'));
  readonly #stage = new Stage(join(this.folder, 'stage'), undefined);
  readonly #ends: (() => unknown)[] = [];
  #server: ServerProcess | undefined;
  readonly #others: ServerProcess[] = [];
  #authority: string | undefined;
  #token: string | undefined;

  /** The affected server. */
  get server(): ServerProcess {
    if (this.#server === undefined) throw new Error('the scene has no server yet');
    return this.#server;
  }

  /** Starts one server. `authority` is the CA file for its certificate. */
  async begin(args: readonly string[] = [], authority?: string): Promise<void> {
    const server = await startServer({ args });
    this.finally(() => server.stop());
    this.#server = server;
    this.#authority = authority;
  }

  /** Starts one server with these permissions. The clients and the operator share a token of the identity `shop`. */
  async beginWithPermissions(rules: string): Promise<void> {
    const { line, token } = makeToken('shop');
    const [tokens, permissions] = [join(this.folder, 'tokens'), join(this.folder, 'permissions')];
    writeFileSync(tokens, line);
    writeFileSync(permissions, rules);
    this.#token = token;
    await this.begin(['--tokens', tokens, '--permissions', permissions]);
  }

  /** Starts a further server, which operators and Prometheus take for a replica. */
  async addServer(args: readonly string[] = []): Promise<ServerProcess> {
    const server = await startServer({ args });
    this.finally(() => server.stop());
    this.#others.push(server);
    return server;
  }

  get addresses(): readonly string[] {
    return [this.server, ...this.#others].map(({ address }) => address);
  }

  /** Starts a durable PostgreSQL. Pass its flags to `begin`. */
  async startPostgres(): Promise<Deployment> {
    const deployment = await new Deployment({ store: 'postgres', postgres: { durable: true } }).start();
    this.finally(() => deployment.stop());
    return deployment;
  }

  /** Starts one server over Redis nodes. */
  async beginWithNodes(plan: Partial<Plan> = {}): Promise<ProxiedDeployment> {
    const deployment = await this.#stage.deployment({
      nodes: 3,
      servers: 1,
      clients: 0,
      maxTtlMs: MAX_TTL_MS,
      ...plan,
    });
    this.#server = deployment.server();
    return deployment;
  }

  /** The environment that `holdfast` needs to reach the server. */
  get environment(): Readonly<Record<string, string>> {
    const secured = this.#authority === undefined ? {} : { HOLDFAST_CA: this.#authority };
    const access = this.#token === undefined ? {} : { HOLDFAST_ACCESS_TOKEN: this.#token };
    return { HOLDFAST_SERVER: this.addresses.join(), ...secured, ...access };
  }

  async client(name: string, address = this.server.address, namespace?: string): Promise<Client> {
    const client = await connect(address, { name, namespace, token: this.#token });
    this.finally(() => client.close());
    return client;
  }

  /** Runs `holdfast` as the operator, and returns its output. Rejects if the command fails. */
  async holdfast(...args: readonly string[]): Promise<string> {
    const { code, stderr, stdout } = await runHoldfast(args, { env: this.environment });
    if (code !== 0) throw new Error(`holdfast ${args.join(' ')} failed: ${stdout}${stderr}`);
    return stdout;
  }

  /** Runs the revocation that an output of `holdfast explain` suggests. */
  async revokeAsShown(explanation: string): Promise<void> {
    const command = /to revoke it: holdfast (.*)/.exec(explanation)?.[1];
    if (command === undefined) throw new Error(`no revocation is suggested: ${explanation}`);
    await this.holdfast(...command.split(' '));
  }

  /** Resolves once a new client has got the lock. */
  async untilGranted(name: string): Promise<void> {
    await (await this.client('newcomer')).using(name, { waitMs: MAX_TTL_MS + PATIENCE_MS }, () => undefined);
  }

  /** Resolves once `holdfast doctor` succeeds without this finding. */
  async untilNotReported(finding: RegExp): Promise<void> {
    await eventually(PATIENCE_MS, `the end of ${finding}`, async () => {
      const { code, stdout } = await runHoldfast(['doctor'], { env: this.environment });
      return (code === 0 && !finding.test(stdout)) || undefined;
    });
  }

  /** Returns the server's metrics as text, or an empty string if it has exited. */
  async metrics(): Promise<string> {
    const url = this.server.metricsUrl ?? '';
    if (this.#authority !== undefined) return textOf(url, readFileSync(this.#authority));
    const headers = this.#token === undefined ? {} : { authorization: `Bearer ${this.#token}` };
    return fetch(url, { headers }).then(
      (response) => response.text(),
      () => '',
    );
  }

  finally(end: () => unknown): void {
    this.#ends.push(end);
  }

  async end(): Promise<void> {
    await Promise.allSettled(this.#ends.map((end) => end()));
    await this.#stage.end();
    rmSync(this.folder, { recursive: true, force: true });
  }
}

function textOf(url: string, ca: Buffer): Promise<string> {
  return new Promise((resolve, reject) => {
    get(url, { ca }, (response) => resolve(text(response))).on('error', reject);
  });
}
