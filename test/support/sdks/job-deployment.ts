import { Deployment, type Store } from '../deployment.js';
import { PostgresServer } from '../postgres/postgres-server.js';

/** The variable `JOB_STORE` replaces the usual store of the scenarios for jobs. */
export const jobStore = (usual: Store): Store => (process.env['JOB_STORE'] as Store | undefined) ?? usual;

/** One server that keeps records, and serves HTTP. */
export class JobDeployment extends Deployment {
  #records: readonly string[] = [];

  constructor(usual: Store) {
    super({ store: jobStore(usual), args: ['--http-listen', '127.0.0.1:0'] });
  }

  override async start(): Promise<this> {
    await super.start();
    if (this.config.store === 'redis') {
      const postgres = this.own(await PostgresServer.start({ durable: true }));
      this.#records = ['--intents-url', this.own(await postgres.newDatabase()).url];
    }
    await this.addServer();
    return this;
  }

  override flags(urls?: readonly string[]): readonly string[] {
    return [...super.flags(urls), ...this.#records];
  }
}
