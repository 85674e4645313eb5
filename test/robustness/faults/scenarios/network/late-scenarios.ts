import { nowUs } from '#support/history/events.js';
import type { TcpProxy, Treatment } from '#support/tcp-proxy.js';
import { guard } from '../../harness/disabled-safeguards.js';
import { type ProxiedDeployment, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import { OVERLAPPING_HOLDERS, type Stage } from '../../harness/stage.js';
import { NO_SAFETY_MARGIN } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { MIN_LEASES_PER_CLIENT, R, SMALL, sleepUntil, stopWorkloads } from '../steps.js';

/** Long enough that the node deadline is close to its maximum. */
const LATE_TTL_MS = 3_000;
const LATE_ANSWER: Treatment = { kind: 'delay', ms: 200 };
const RANDOM_MS = 5_000;
/** Messages sent within this interval are delayed together. */
const SPELL_US = 50_000;

function shortly(mostMs: number): Treatment {
  return { kind: 'delay', ms: Math.random() * mostMs };
}

/** Delays some of a server's requests to a node by up to two TTLs, behind later ones. Returns how often. */
async function delayNodeRequests(nodeProxy: TcpProxy, untilUs: number): Promise<number> {
  const arrivals: Promise<void>[] = [];
  while (nowUs() < untilUs) {
    for (const direction of ['up', 'down'] as const) nodeProxy.treat(direction, shortly(30));
    await sleepUntil(nowUs() + (0.5 + Math.random()) * 1_000_000);
    nodeProxy.treat('up', { kind: 'hold' });
    await sleepUntil(nowUs() + SPELL_US);
    if (!nodeProxy.hasBufferedBytes) continue;
    const late = nodeProxy.strand();
    const arrivesUs = nowUs() + Math.random() * 2 * TTL_MS * 1_000;
    arrivals.push(sleepUntil(arrivesUs).then(() => late.deliver()));
  }
  await Promise.all(arrivals);
  nodeProxy.heal();
  return arrivals.length;
}

/** Delays traffic between clients and a server. Later messages wait behind it or for a new connection. */
async function delayClientTraffic(deployment: ProxiedDeployment, server: number, untilUs: number): Promise<number> {
  const clientProxy = deployment.clientProxy(server);
  let spells = 0;
  for (; nowUs() < untilUs; spells += 1) {
    for (const direction of ['up', 'down'] as const) clientProxy.treat(direction, shortly(30));
    await sleepUntil(nowUs() + (1 + Math.random()) * 1_000_000);
    clientProxy.treat(spells % 2 === 0 ? 'up' : 'down', shortly(2 * TTL_MS));
    await sleepUntil(nowUs() + SPELL_US);
  }
  clientProxy.heal();
  return spells;
}

/** Slows the nodes' replies, and makes the grant the last message that reaches the holder in time. */
async function lateAnswers(stage: Stage, deployment: ProxiedDeployment): Promise<number> {
  const [holder, other] = [deployment.client(1), deployment.client(3)];
  for (const proxy of deployment.storeProxies(1)) proxy.treat('down', LATE_ANSWER);
  await holder.acquire(R, LATE_TTL_MS, STEP_TIMEOUT_MS);
  for (const server of [1, 2]) {
    for (const direction of ['up', 'down'] as const) {
      deployment.clientProxy(server).treat(direction, { kind: 'delay', ms: 2 * LATE_TTL_MS });
    }
  }
  const { atUs } = await other.acquire(R, LATE_TTL_MS, 2 * STEP_TIMEOUT_MS);
  stage.check('I4', 'the holder may write when another has it', !(await holder.mayWrite(R)));
  const lostMs = stage.control === undefined ? (atUs - (await holder.lost())) / 1_000 : 0;
  await other.release(R);
  deployment.heal();
  return lostMs;
}

export const D7: Scenario = {
  id: 'D7',
  title: 'messages on every link are delayed by up to two TTLs and reordered',
  control: {
    without: "measuring validity from the node call in store and server, and the client's safety margin",
    edits: [...guard('deadline-in-both-layers'), ...NO_SAFETY_MARGIN],
    breaks: OVERLAPPING_HOLDERS,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, clients: 3, maxTtlMs: LATE_TTL_MS });
    const [first, second] = deployment.clientProxies as [string, string];
    await Promise.all([
      deployment.client(1).connect(first, second),
      deployment.client(2).connect(second, first),
      deployment.client(3).connect(deployment.server(2).address),
    ]);
    const lostMs = await lateAnswers(stage, deployment);
    // The remaining steps exercise the same safeguard, so the control skips them.
    if (stage.control !== undefined) return measured;
    for (const client of deployment.clients) client.work([R], TTL_MS, 2, deployment.resource.address);
    const untilUs = nowUs() + RANDOM_MS * 1_000;
    const late = await Promise.all([
      ...[1, 2].flatMap((server) => deployment.storeProxies(server).map((proxy) => delayNodeRequests(proxy, untilUs))),
      ...[1, 2].map((server) => delayClientTraffic(deployment, server, untilUs)),
    ]);
    const { shifts, failures } = await stopWorkloads(stage, deployment);
    // Count over all clients, since one that is mostly delayed completes few leases.
    const all = shifts.reduce((sum, each) => sum + each);
    const isEnough = Math.min(...shifts) > 0 && all > shifts.length * MIN_LEASES_PER_CLIENT;
    stage.check('I11', `leases held to their ends: ${shifts}`, isEnough);
    const spells = late.reduce((sum, each) => sum + each);
    return (figures) =>
      `let go ${seconds(lostMs)} before the next grant; ${spells} spells, ${shifts.join(' and ')} leases, ${failures} failures; ` +
      measured(figures);
  },
};
