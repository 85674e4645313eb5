import { setTimeout as elapsed } from 'node:timers/promises';
import { Child } from '../../support/child.js';
import type { Deployment } from '../../support/deployment.js';
import { TcpProxy } from '../../support/tcp-proxy.js';
import { startSynchronousStandby } from '../systems/stores.js';

const RESTARTS_APART_MS = 10_000;
export const DOWN_MS = 1_000;
const STANDBY_DOWN_MS = 10_000;
const SLOW_CALL_MS = 2_000;
const SLOW_FOR_MS = 60_000;

/** Prepares a store that has no servers yet, and returns the event. `program` is the server under measurement. */
export type Event = (deployment: Deployment, program: string) => Promise<() => Promise<unknown>>;

/** Restarts three nodes by the clock, from the last to the first, as a StatefulSet does. */
export async function restartInTurn(restart: (index: number) => Promise<unknown>): Promise<void> {
  for (const index of [2, 1, 0]) await Promise.all([restart(index), elapsed(RESTARTS_APART_MS)]);
}

export const deploy: Event = async (deployment, program) => async () => {
  for (const [index, server] of deployment.servers.entries()) {
    await server.kill('SIGTERM');
    await deployment.restart(index + 1, { program });
  }
};

export const killServer: Event = async (deployment, program) => async () => {
  await deployment.server().kill();
  if (deployment.servers.length > 1) return;
  // `restart` would wait for the end of a pause, and the leases granted then would count as kept.
  const { address, dataDir } = deployment.server();
  await deployment.launch({ program, dataDir, args: ['--listen', address] });
};

export const restartPostgres: Event = async (deployment) => async () => {
  await deployment.postgres.halt('fast');
  await elapsed(DOWN_MS);
  await deployment.postgres.start();
};

export const restartStandby: Event = async (deployment) => {
  const standby = deployment.own(await startSynchronousStandby(deployment.postgres));
  return async () => {
    await standby.halt('fast');
    await elapsed(STANDBY_DOWN_MS);
    await standby.start();
  };
};

export const restartRedis: Event = async (deployment) => () =>
  restartInTurn(async (index) => {
    await deployment.redis(index + 1).kill('SIGTERM');
    await elapsed(DOWN_MS);
    await deployment.redis(index + 1).restart({ empty: true });
  });

/** Stops the primary, and promotes its synchronous standby. The mode `immediate` ends the primary like a crash. */
export function failOverPostgres(mode: 'fast' | 'immediate'): Event {
  return async (deployment) => {
    const { postgres: primary } = deployment;
    const standby = deployment.own(await startSynchronousStandby(primary));
    deployment.urls = [`postgres://postgres@127.0.0.1:${primary.port},127.0.0.1:${standby.port}/postgres`];
    return () => primary.halt(mode).then(() => standby.promote());
  };
}

export const failOverGroup: Event = async (deployment) => () => deployment.group.failOver();

export const killPrimary: Event = async (deployment) => async () => (await deployment.group.primary()).kill();

export const slowDisk: Event = async (deployment) => async () => {
  const delay = ['--trace=fdatasync', `--inject=fdatasync:delay_enter=${SLOW_CALL_MS}ms`];
  const tracer = new Child(['strace', '--follow-forks', ...delay, `--attach=${deployment.server().pid}`]);
  await elapsed(SLOW_FOR_MS);
  await tracer.stop(2 * SLOW_CALL_MS);
  if (!tracer.output.includes('DELAYED')) throw new Error(`strace delayed no flush: ${tracer.output}`);
};

export const slowNetwork: Event = async (deployment) => {
  const relays = await relaysToStore(deployment);
  return async () => {
    for (const relay of relays) relay.treat('up', { kind: 'delay', ms: SLOW_CALL_MS });
    await elapsed(SLOW_FOR_MS);
    for (const relay of relays) relay.heal();
  };
};

/** A cell connects its second server past the relays of this event. */
export const slowServer: Event = (deployment, program) => slowNetwork(deployment, program);

async function relaysToStore(deployment: Deployment): Promise<readonly TcpProxy[]> {
  if (deployment.config.group) return deployment.redises.map((redis) => deployment.group.relaysOf(redis).servers);
  const { urls } = deployment;
  const relays = await Promise.all(urls.map(async (url) => deployment.own(await TcpProxy.start(new URL(url).host))));
  deployment.urls = urls.map((url, index) => url.replace(new URL(url).host, relays[index]?.address ?? ''));
  return relays;
}
