import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import type { Direction } from '#support/tcp-proxy.js';
import { SLACK_MS, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import { NO_DELETION, NO_MAJORITY } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { LASTING_TTL_MS, R, SMALL, sleepUntil } from '../steps.js';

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

const FAILS_WITH = ['UnavailableError', 'WaitTimeoutError'];
const BLIND = 'the second server sees no majority';

export const D14: Scenario = {
  id: 'D14',
  title: 'clients connect to a server that reaches two of five nodes, then none; another reaches all',
  control: { ...NO_MAJORITY, breaks: /^I10 at .* when nothing could be certain/ },
  play: async (stage) => {
    const apart = (server: number): readonly number[] => (server === 2 ? MAJORITY : []);
    const deployment = await stage.deployment({ ...SMALL, clients: 3, maxTtlMs: LASTING_TTL_MS, apart });
    const [sighted, blind] = deployment.addresses as [string, string];
    const [holder, alone, both] = [deployment.client(1), deployment.client(2), deployment.client(3)];
    await Promise.all([holder.connect(sighted), alone.connect(blind), both.connect(blind, sighted)]);
    await holder.acquire(R, LASTING_TTL_MS);
    const names = ['apart-2', 'apart-0'];
    stage.record.add({ kind: 'fault_begins', fault: BLIND, closes: { resources: names, codes: FAILS_WITH } });
    const said: string[] = [];
    for (const name of names) {
      if (name === 'apart-0') deployment.cut(2, 1, 2, 3, 4, 5);
      const words = await alone.refusal(name, TTL_MS);
      const isNamed = /nodes (unreachable|did not vote)/.test(words ?? '');
      stage.check('I10', `the refusal was: ${words ?? 'a grant'}`, isNamed);
      said.push(/\d of 5 nodes \w+/.exec(words ?? '')?.[0] ?? 'nothing');
    }
    stage.record.add({ kind: 'fault_ends', fault: BLIND });
    // The first response of the isolated server sends its client to the other server.
    let tries = 0;
    const movedMs = await stage.soon('I11', 'a grant to who knows both servers', STEP_TIMEOUT_MS, async () => {
      tries += 1;
      return (await both.refusal('elsewhere', TTL_MS)) === undefined;
    });
    stage.check('I3', 'what is held was granted', (await both.refusal(R, TTL_MS)) !== undefined);
    stage.check('I11', 'the holder lost its lease', await holder.mayWrite(R));
    deployment.heal();
    await alone.acquire('healed', TTL_MS, STEP_TIMEOUT_MS);
    return (figures) =>
      `${said.join(', ')}: refused; who knows both had it from the other after ${tries} tries in ${seconds(movedMs)}; ${measured(figures)}`;
  },
};
