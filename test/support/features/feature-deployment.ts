import { type Client, connect } from '@holdfast/client';
import { eventually, PATIENCE_MS } from '../deadline.js';
import { Deployment, type Store } from '../deployment.js';
import { type CommandRun, type RunningCommand, startHoldfast } from '../holdfast-command.js';
import { PostgresServer } from '../postgres/postgres-server.js';
import { acquiresAt, type ServerProcess } from '../server-process.js';

/** One embedded server, or three replicas behind nginx, and the clients that a user would run against them. */
export class FeatureDeployment extends Deployment {
  /** The address that users are given. */
  address = '';
  /** The base URL of the HTTP API and the console that users are given. */
  httpUrl = '';
  readonly #clients: Client[] = [];

  constructor(store: Store, token?: string) {
    super({ store, ...(token !== undefined && { token }) });
  }

  override async start(serverArgs: readonly string[] = []): Promise<this> {
    await super.start();
    const args = [...(await this.#intentsFlags()), ...serverArgs, '--http-listen', '127.0.0.1:0'];
    const count = this.config.store === 'embedded' ? 1 : 3;
    await this.addServers(Array.from({ length: count }, () => ({ args })));
    const entry = count === 1 ? this.server() : await this.balance();
    this.address = entry.address;
    this.httpUrl = entry.httpUrl;
    return this;
  }

  /** Returns a replica. The index wraps around, so a test can name several on any deployment. */
  replica(index: number): ServerProcess {
    return this.server((index % this.servers.length) + 1);
  }

  /** Connects a client that is closed after the test. Consecutive clients reach different replicas. */
  async connect(options: Parameters<typeof connect>[1] = {}, address = this.address): Promise<Client> {
    const client = await connect(address, options);
    this.#clients.push(client);
    return client;
  }

  /** Runs `holdfast` to completion. */
  cli(...args: readonly string[]): Promise<CommandRun> {
    return this.startCli(...args).ended;
  }

  startCli(...args: readonly string[]): RunningCommand {
    return startHoldfast(args, { server: this.address });
  }

  async closeClients(): Promise<void> {
    await Promise.all(this.#clients.splice(0).map((client) => client.close()));
  }

  /** Repeats `load` until one running replica has answered all acquires for `forMs`, and returns its index. */
  async onlyBusyReplica(load: () => Promise<unknown>, forMs: number): Promise<number> {
    const counts = () => Promise.all(this.servers.map((each) => (this.running.includes(each) ? acquiresAt(each) : 0)));
    return await eventually(PATIENCE_MS, 'all clients to use one replica', async () => {
      const [before, untilMs] = [await counts(), performance.now() + forMs];
      while (performance.now() < untilMs) await load();
      const busy = (await counts()).flatMap((count, index) => (count === before[index] ? [] : [index]));
      return busy.length === 1 ? busy[0] : undefined;
    });
  }

  /** Restarts replicas that have exited. Call it from a `before` or `after` hook. */
  async restartEnded(): Promise<void> {
    await Promise.all(this.servers.map((server, index) => this.running.includes(server) || this.restart(index + 1)));
  }

  /** With Redis, idempotency records are kept in PostgreSQL. A database for them alone is refused without fsync. */
  async #intentsFlags(): Promise<readonly string[]> {
    if (this.config.store !== 'redis') return [];
    const postgres = this.own(await PostgresServer.start({ durable: true }));
    return ['--intents-url', this.own(await postgres.newDatabase()).url];
  }
}
