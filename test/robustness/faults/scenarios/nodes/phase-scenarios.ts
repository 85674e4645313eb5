import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { lockKey } from '#support/redlock/node-keys.js';
import type { Direction } from '#support/tcp-proxy.js';
import { guard } from '../../harness/disabled-safeguards.js';
import { type ProxiedDeployment, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import type { Stage } from '../../harness/stage.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { SMALL, underLoad } from '../steps.js';

/**
 * The first server reaches this node and two others, so its vote decides. The second server reaches all other nodes.
 */
const DECIDING = 3;
/** Whether the request or the reply is delayed. */
const PHASES: readonly (readonly [phase: string, direction: Direction])[] = [
  ['before', 'up'],
  ['after', 'down'],
];
const NODES = [1, 2, 3, 4, 5];
const ROUNDS = 2;
/** Number of grants that prove progress without the stalled node. */
const GRANTS_MEANWHILE = 3;

async function grants(deployment: ProxiedDeployment): Promise<number> {
  const texts = await Promise.all([deployment.metrics(1), deployment.metrics(2)]);
  const counts = texts.map((text) => /^holdfast_acquires_total\{outcome="granted"\} (\d+)$/m.exec(text)?.[1]);
  return counts.reduce((sum, count) => sum + Number(count ?? 0), 0);
}

/** Suspends each node in turn, at an arbitrary point, until the others have granted leases. */
async function pauseEachNode(stage: Stage, deployment: ProxiedDeployment): Promise<void> {
  for (const number of Array.from({ length: ROUNDS }, () => NODES).flat()) {
    deployment.redis(number).pause();
    const enough = (await grants(deployment)) + GRANTS_MEANWHILE;
    await stage.soon(
      'I11',
      `grants without node ${number}`,
      STEP_TIMEOUT_MS,
      async () => (await grants(deployment)) >= enough,
    );
    deployment.redis(number).resume();
  }
}

/** Waits until these nodes have voted on an acquire. The ballot remains whatever the outcome. */
async function votedFor(deployment: ProxiedDeployment, name: string, nodes: readonly number[]): Promise<void> {
  const ballot = `${lockKey(name)}\0b`;
  await eventually(PATIENCE_MS, `votes of nodes ${nodes} for ${name}`, async () => {
    const there = await Promise.all(nodes.map((number) => deployment.redis(number).client.exists(ballot)));
    return there.every((count) => count === 1) || undefined;
  });
}

/** Delays an acquire at a stalled node, or its vote, until another client holds the lease. */
async function votesLate(
  stage: Stage,
  deployment: ProxiedDeployment,
  phase: string,
  direction: Direction,
): Promise<number> {
  const [late, other] = [deployment.client(1), deployment.client(2)];
  const node = deployment.redis(DECIDING);
  const nodeProxy = deployment.nodeProxy(1, DECIDING);
  await stage.soon(
    'I11',
    `a lease of nodes 1 to 3 ${phase}`,
    STEP_TIMEOUT_MS,
    async () => (await late.refusal(`free ${phase}`, TTL_MS)) === undefined,
  );
  // A holder would reconnect when its extension hangs, and the late vote would never reach it.
  await late.release(`free ${phase}`);
  const name = `stopped ${phase} its vote`;
  nodeProxy.treat(direction, { kind: 'hold' });
  const refused = late.refusal(name, TTL_MS);
  await votedFor(deployment, name, phase === 'before' ? [1, 2] : [1, 2, DECIDING]);
  node.pause();
  // In the `before` phase, the stalled node receives the request but does not process it.
  if (phase === 'before') nodeProxy.heal();
  const startMs = performance.now();
  const { token } = await other.acquire(name, TTL_MS, STEP_TIMEOUT_MS);
  const tookMs = performance.now() - startMs;
  node.resume();
  nodeProxy.heal();
  const words = await refused;
  stage.check('S1', `a late vote made a grant when ${token} had been granted`, words !== undefined);
  stage.check('I3', 'the other lost its lease', await other.mayWrite(name));
  await other.release(name);
  return tookMs;
}

const C4: Scenario = {
  id: 'C4',
  title: 'nodes stall before voting or before replying, while two servers contend',
  control: {
    without: 'the vote deadline, the token window, and validity measured from the call at every layer',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/calls/round.ts',
        original: 'deadline = replyTimeout(clock, deadlineMs, () => {',
        replacement: 'deadline = replyTimeout(clock, 1_000 * deadlineMs, () => {',
      },
      ...guard('window-script'),
      ...guard('deadline-from-call'),
      ...guard('core-deadline-from-call'),
      ...guard('client-grant-anchor'),
    ],
    breaks: /^S2\/I1 at .* came after/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment(SMALL);
    const { shifts } = await underLoad(stage, deployment, () => pauseEachNode(stage, deployment));
    deployment.cut(1, 4, 5);
    deployment.cut(2, DECIDING);
    const tookMs: number[] = [];
    for (const [phase, direction] of PHASES) tookMs.push(await votesLate(stage, deployment, phase, direction));
    const [before, after] = tookMs.map(seconds);
    return (figures) =>
      `${shifts.join(' and ')} leases; stopped before and after the vote that decides: the other’s grant within ${before} and ${after}; ${measured(figures)}`;
  },
};

export const PHASE_SCENARIOS = { C4 };
