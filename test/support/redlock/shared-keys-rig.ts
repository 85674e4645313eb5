import type { Redis } from 'ioredis';
import { declareNewCluster } from '../declare-cluster.js';
import { Deployment } from '../deployment.js';
import type { ServerProcess } from '../server-process.js';
import { nodeRedlock, type OtherLibrary, redisSemaphore } from './other-libraries.js';

const NODES = 5;

/** A library, and a server that shares its keys. */
export interface Sharing {
  readonly library: OtherLibrary;
  readonly server: ServerProcess;
}

/** Five Redis nodes and both libraries. Each library has its own Holdfast cluster with a matching key template. */
export class SharedKeysRig {
  private constructor(
    private readonly deployment: Deployment,
    /** In the order of the libraries. */
    readonly sharings: readonly Sharing[],
  ) {}

  static async start(): Promise<SharedKeysRig> {
    const deployment = await new Deployment({ store: 'redis', nodes: NODES }).start();
    const clients = deployment.redises.map(({ client }) => client);
    const sharings: Sharing[] = [];
    const rig = new SharedKeysRig(deployment, sharings);
    try {
      // Bootstrap in order. The cluster whose template matches every key goes first, because it must find none.
      for (const library of [nodeRedlock(clients), redisSemaphore(clients)]) {
        const server = await deployment.launch({ args: flags(library) });
        sharings.push({ library, server });
        await declareNewCluster(server.address);
      }
    } catch (error) {
      await rig.stop();
      throw error;
    }
    return rig;
  }

  /** A client of the first node. */
  get firstNode(): Redis {
    return this.deployment.redis(1).client;
  }

  get lastNode(): Redis {
    return this.deployment.redis(NODES).client;
  }

  /** Returns a key's value on each node. */
  values(key: string): Promise<readonly (string | null)[]> {
    return Promise.all(this.deployment.redises.map(({ client }) => client.get(key)));
  }

  async setEverywhere(key: string, value: string): Promise<void> {
    await Promise.all(this.deployment.redises.map(({ client }) => client.set(key, value)));
  }

  /** All keys that any node has. */
  async keys(): Promise<ReadonlySet<string>> {
    return new Set((await Promise.all(this.deployment.redises.map(({ client }) => client.keys('*')))).flat());
  }

  stop(): Promise<void> {
    return this.deployment.stop();
  }
}

function flags({ title, keyTemplate }: OtherLibrary): readonly string[] {
  return [
    ...['--redis-cluster', title],
    ...['--redis-key-template', keyTemplate, '--redis-foreign-max-ttl', '10s', '--min-ttl', '500ms'],
  ];
}
