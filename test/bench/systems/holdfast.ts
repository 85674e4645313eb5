import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { declareNewCluster } from '../../support/declare-cluster.js';
import { postgresFlags, redisFlags } from '../../support/deployment.js';
import { freePort } from '../../support/free-port.js';
import { SERVER_MAIN } from '../project-files.js';
import { DURABLE, postgres, postgresWithStandby, redisNodes } from './stores.js';
import type { System, Testbed } from './testbed.js';

/** As in the image. */
const NODE_FLAG = '--no-memory-reducer';
/** With these flags, a system's target has the URLs of the HTTP API instead of the gRPC addresses. */
export const BY_HTTP = ['--http-listen', '127.0.0.1:0'] as const;

/** The addresses of a running server. */
interface Listening {
  readonly grpc: string;
  /** The address for drivers. */
  readonly target: string;
}

/** Starts the built server, with defaults except for its addresses and `flags`. */
async function startHoldfast(testbed: Testbed, flags: readonly string[]): Promise<Listening> {
  const address = `127.0.0.1:${await freePort()}`;
  const args = [NODE_FLAG, SERVER_MAIN, '--listen', address, '--metrics-listen', '127.0.0.1:0', ...flags];
  const [line] = await testbed.startServer(process.execPath, args, /^.*"event":"ready".*$/);
  return { grpc: address, target: flags.includes(BY_HTTP[0]) ? JSON.parse(line).http : address };
}

async function startEmbedded(testbed: Testbed, flags: readonly string[] = []): Promise<Listening> {
  const directory = await testbed.newDirectory();
  testbed.storeBytes = async () => (await stat(join(directory, 'leases.mdb'))).size;
  return startHoldfast(testbed, ['--data-dir', directory, ...flags]);
}

/** Starts servers in turn, so that their addresses are in the order of `testbed.servers`. */
async function startReplicas(testbed: Testbed, count: number, flags: readonly string[]): Promise<string[]> {
  const addresses: string[] = [];
  while (addresses.length < count) addresses.push((await startHoldfast(testbed, flags)).target);
  return addresses;
}

export const embedded: System = async (testbed) => (await startEmbedded(testbed)).grpc;

export const embeddedDeferring: System = async (testbed) => (await startEmbedded(testbed, ['--defer-flush'])).grpc;

export function onPostgres(replicas: number, ...flags: readonly string[]): System {
  return async (testbed) => {
    const store = postgresFlags(await postgres(testbed), DURABLE);
    return (await startReplicas(testbed, replicas, [...store, ...flags])).join(',');
  };
}

/** Three replicas with the options of the documented setup for failovers. */
export const onReplicatedPostgres: System = async (testbed) => {
  const store = postgresFlags(await postgresWithStandby(testbed), DURABLE);
  const flags = [...store, '--postgres-lossless-failover', '--postgres-trusted-failover'];
  return (await startReplicas(testbed, 3, flags)).join(',');
};

export function onRedis(replicas: number, ...more: readonly string[]): System {
  return async (testbed) => {
    const flags = [...redisFlags((await redisNodes(testbed)).split(',').map((node) => `redis://${node}`)), ...more];
    const { grpc, target } = await startHoldfast(testbed, flags);
    await declareNewCluster(grpc);
    return [target, ...(await startReplicas(testbed, replicas - 1, flags))].join(',');
  };
}

export const embeddedByHttp: System = async (testbed) => (await startEmbedded(testbed, BY_HTTP)).target;
