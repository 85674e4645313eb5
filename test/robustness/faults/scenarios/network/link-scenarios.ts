import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import type { Direction } from '#support/tcp-proxy.js';
import { SLACK_MS, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import { NO_DELETION } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { SMALL, sleepUntil } from '../steps.js';

const LONG_TTL_MS = 30_000;
const DIRECTIONS: readonly Direction[] = ['up', 'down'];
const MAJORITY = [1, 2, 3];

export const D8B: Scenario = {
  id: 'D8b',
  title: 'half-closed connections: to three nodes during an acquire, and to the holder',
  control: NO_DELETION,
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, servers: 1, maxTtlMs: LONG_TTL_MS });
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all([holder.connect(deployment.clientProxy().address), other.connect(deployment.server().address)]);
    await holder.acquire('kept', LONG_TTL_MS);
    const nodeProxies = MAJORITY.map((node) => deployment.nodeProxy(1, node));
    let freeMs = 0;
    let backMs = 0;
    for (const direction of DIRECTIONS) {
      const name = `request-${direction}`;
      await deployment.allNodesVote();
      for (const nodeProxy of nodeProxies) nodeProxy.treat('down', { kind: 'hold' });
      const refused = other.refusal(name, LONG_TTL_MS);
      await eventually(
        PATIENCE_MS,
        'replies',
        async () => (await deployment.locks(name)).every((value) => value !== null) || undefined,
      );
      for (const nodeProxy of nodeProxies) nodeProxy.halfClose(direction);
      const words = await refused;
      stage.check('I10', `the refusal was: ${words ?? 'a grant'}`, words !== undefined);
      deployment.heal();
      const ms = await stage.soon('I6', 'all keys freed', LONG_TTL_MS / 3, async () =>
        (await deployment.locks(name)).every((value) => value === null),
      );
      freeMs = Math.max(freeMs, ms);
      const startMs = performance.now();
      deployment.clientProxy().halfClose(direction);
      await holder.acquire(`after-${direction}`, LONG_TTL_MS, STEP_TIMEOUT_MS);
      backMs = Math.max(backMs, performance.now() - startMs);
      stage.check('I11', `the holder lost its lease with its way ${direction}`, await holder.mayWrite('kept'));
    }
    stage.check('I3', 'what is held was granted', (await other.refusal('kept', TTL_MS)) !== undefined);
    await holder.release('kept');
    await other.acquire('kept', TTL_MS, STEP_TIMEOUT_MS);
    return (figures) =>
      `all keys freed after ${seconds(freeMs)}, the holder back after ${seconds(backMs)} with its lease; ${measured(figures)}`;
  },
};

/** A scaled-down version of a typical load balancer: a 350 s idle timeout, with pings every 10 s. */
const FORGETS_MS = 2_500;
const FORGETS_SOONER_MS = 500;
const IDLE_MS = 2 * FORGETS_MS;
/**
 * Heartbeats come every sixth of this TTL: too rarely to keep the connection alive, but often enough to detect a
 * missing response.
 */
const SELDOM_TTL_MS = LONG_TTL_MS;
const OFTEN_TTL_MS = 6_000;
const PINGS = ['--keepalive-interval', '1s', '--keepalive-timeout', '1s'];

export const D11: Scenario = {
  id: 'D11',
  title: `a proxy drops connections idle for ${FORGETS_MS / 1_000} s, then ${FORGETS_SOONER_MS / 1_000} s; 1 s pings`,
  control: {
    without: 'the server’s pings',
    edits: [
      {
        file: 'server/src/rpc/rpc-server.ts',
        original: "'grpc.keepalive_time_ms': settings.keepaliveIntervalMs,",
        replacement: "'grpc.keepalive_time_ms': 3_600_000,",
      },
    ],
    breaks: /^I11: pings have kept the connection/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({
      ...SMALL,
      nodes: 3,
      servers: 1,
      maxTtlMs: LONG_TTL_MS,
      serverArgs: PINGS,
    });
    const [holder, waiter] = [deployment.client(1), deployment.client(2)];
    const clientProxy = deployment.clientProxy();
    await Promise.all([holder.connect(deployment.server().address), waiter.connect(clientProxy.address)]);
    const forgets = (ms: number): void => {
      for (const direction of DIRECTIONS) clientProxy.treat(direction, { kind: 'forget_idle', ms });
    };
    const handedOn = async (name: string, ttlMs: number, meanwhile: () => Promise<void>): Promise<number> => {
      await holder.acquire(name, ttlMs, STEP_TIMEOUT_MS);
      const granted = waiter.acquire(name, ttlMs, 2 * STEP_TIMEOUT_MS);
      granted.catch(() => undefined);
      await deployment.waiting(1);
      await meanwhile();
      const releasedUs = nowUs();
      await holder.release(name);
      const { atUs } = await granted;
      await waiter.release(name);
      return (atUs - releasedUs) / 1_000;
    };
    forgets(FORGETS_MS);
    const keptMs = await handedOn('idle', SELDOM_TTL_MS, () => sleepUntil(nowUs() + IDLE_MS * 1_000));
    const isKept = keptMs < SLACK_MS / 2 && clientProxy.forgotten === 0;
    stage.check(
      'I11',
      `pings have kept the connection: ${clientProxy.forgotten} forgotten, granted after ${seconds(keptMs)}`,
      isKept,
    );
    forgets(FORGETS_SOONER_MS);
    let noticedMs = 0;
    const lateMs = await handedOn('forgotten', OFTEN_TTL_MS, async () => {
      const startMs = performance.now();
      await eventually(PATIENCE_MS, 'another connection', () => clientProxy.asked > 1 || undefined);
      noticedMs = performance.now() - startMs;
    });
    return (figures) =>
      `granted within ${seconds(keptMs)} on a connection kept by pings; a forgotten one noticed after ${seconds(noticedMs)}, ` +
      `granted ${seconds(lateMs)} after the release; ${measured(figures)}`;
  },
};
