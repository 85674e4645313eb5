import { nowUs } from '#support/history/events.js';
import type { HistoryRecord } from '#support/history/record.js';
import { NetworkNamespace } from '../../harness/network-namespace.js';
import type { Participant } from '../../harness/participant.js';
import { type ProxiedDeployment, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import type { Stage } from '../../harness/stage.js';
import { NO_OWN_CLOCK } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { R, SMALL, sleepUntil } from '../steps.js';

const LOSSES = [5, 20, 50];
const LOSSY_MS = 3_000;
const SLOW_BITS = 1_000;
const WAIT_MS = 1_000;
const HOLD_MS = 50;

/** Acquires and releases until `untilUs`. Returns the number of grants. */
async function contends(client: Participant, name: string, untilUs: number): Promise<number> {
  let grants = 0;
  while (nowUs() < untilUs) {
    if ((await client.refusal(name, TTL_MS, WAIT_MS)) !== undefined) continue;
    grants += 1;
    await sleepUntil(nowUs() + HOLD_MS * 1_000);
    await client.mayWrite(name);
    await client.release(name);
  }
  return grants;
}

/** Returns the longest delay of an acquire response beyond its wait timeout. */
function latestAnswerMs({ events }: HistoryRecord): number {
  const dueUs = new Map<string, number>();
  let latestUs = Number.NEGATIVE_INFINITY;
  for (const event of events) {
    if (event.kind === 'invoke') dueUs.set(`${event.client} ${event.operation}`, event.atUs + event.waitMs * 1_000);
    if (event.kind !== 'grant' && event.kind !== 'failure') continue;
    const due = dueUs.get(`${event.client} ${event.operation}`);
    if (due !== undefined) latestUs = Math.max(latestUs, event.atUs - due);
  }
  return latestUs / 1_000;
}

/** Puts the servers in one network namespace, two clients in another, and a third client on the host. */
async function apart(stage: Stage, servers: NetworkNamespace, clients: NetworkNamespace) {
  const deployment = await stage.deployment({
    ...SMALL,
    serverArgs: ['--insecure', '--listen', `${servers.far}:0`, '--metrics-listen', `${servers.far}:0`],
    serverLaunch: { inside: servers.command },
    clientLaunch: { inside: clients.command },
    nodeProxyHost: servers.near,
    clientProxyHost: clients.near,
  });
  const near = await deployment.addClient('client-3', {});
  await Promise.all([
    ...deployment.clients.map((client) => client.connect(...deployment.clientProxies)),
    near.connect(...addresses(deployment)),
  ]);
  return { deployment, near };
}

function addresses({ servers }: ProxiedDeployment): readonly string[] {
  return servers.map(({ address }) => address);
}

const D10: Scenario = {
  id: 'D10',
  runsAlone: true,
  title: `${LOSSES.join(', ')} % of packets lost on every link of servers and clients; ${SLOW_BITS / 1_000} kbit/s for clients`,
  control: NO_OWN_CLOCK,
  impossible: () => NetworkNamespace.impossible(),
  play: async (stage) => {
    const sides = [await NetworkNamespace.begin(), await NetworkNamespace.begin()] as const;
    try {
      return await throughLoss(stage, ...sides);
    } finally {
      for (const side of sides) side.end();
    }
  },
};

const throughLoss = async (
  stage: Stage,
  servers: NetworkNamespace,
  clients: NetworkNamespace,
): ReturnType<Scenario['play']> => {
  const { deployment, near } = await apart(stage, servers, clients);
  const [first, second] = [deployment.client(1), deployment.client(2)];
  const granted: number[] = [];
  for (const percent of LOSSES) {
    for (const side of [servers, clients]) side.lose(percent);
    const untilUs = nowUs() + LOSSY_MS * 1_000;
    const grants = await Promise.all([first, second, near].map((client) => contends(client, R, untilUs)));
    granted.push(grants.reduce((sum, each) => sum + each, 0));
    for (const side of [servers, clients]) side.heal();
  }
  const again = servers.retransmits + clients.retransmits;
  stage.check('D10', 'nothing had to be sent again: nothing was lost', again > 0);
  const healedMs = performance.now();
  await first.acquire('slow', TTL_MS, STEP_TIMEOUT_MS);
  const backMs = performance.now() - healedMs;
  const next = near.acquire('slow', TTL_MS, STEP_TIMEOUT_MS);
  next.catch(() => undefined);
  clients.slow(SLOW_BITS);
  const slowly = contends(second, R, nowUs() + LOSSY_MS * 1_000);
  const { atUs } = await next;
  stage.check('I3', 'the holder believed in its lease, and another had it', !(await first.mayWrite('slow')));
  const notifiedMs = stage.control === undefined ? (atUs - (await first.lost())) / 1_000 : 0;
  await slowly;
  clients.heal();
  const late = latestAnswerMs(stage.record);
  return (figures) =>
    `${granted.join(', ')} grants with ${again} segments sent again, granted ${seconds(backMs)} after that; on the slow link lost, ` +
    `and said so ${seconds(notifiedMs)} before the next grant; latest answer ${late.toFixed(0)} ms after its wait; ${measured(figures)}`;
};

export const LOSSY_SCENARIOS = [D10];
