import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import type { LogLine, ServerProcess } from '#support/server-process.js';
import { guard } from '../../harness/disabled-safeguards.js';
import {
  type ProxiedDeployment,
  quarantineOf,
  STEP_TIMEOUT_MS,
  TTL_MS,
  WINDOW_MS,
} from '../../harness/proxied-deployment.js';
import { OVERLAPPING_HOLDERS } from '../../harness/stage.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { clocks, LONG_TTL_MS, R, SMALL } from '../steps.js';

const HOUR_MS = 3_600_000;
const DRIFTING_TTL_MS = 5_000;
/** Long enough that the overlap of two holders exceeds the slack for machine load. */
const LOST_TTL_MS = 12_000;

/** Resolves to the server's next matching log line. */
function nextLine(server: ServerProcess, what: string, fits: (line: LogLine) => boolean): Promise<LogLine> {
  const before = server.logs.length;
  return eventually(PATIENCE_MS, what, () => server.logs.slice(before).find(fits));
}

const E4: Scenario = {
  id: 'E4',
  title: 'three node clocks run 0.5% fast and two 0.5% slow; the holder is cut off (at 5% holders may overlap)',
  control: {
    without: "the drift bound (clocks drift 5%), clock monitoring and the client's safety margin",
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/clocks/clock-monitor.ts',
        original: 'const FAULT_MS = 100;',
        replacement: 'const FAULT_MS = 1e9;',
      },
      ...guard('client-abort-margin'),
    ],
    breaks: OVERLAPPING_HOLDERS,
  },
  play: async (stage) => {
    const [share, ttlMs] = stage.control === undefined ? [0.005, DRIFTING_TTL_MS] : [0.05, LOST_TTL_MS];
    const [fast, slow] = [clocks(stage, 1, 2, 3), clocks(stage, 4, 5)];
    const redisEnv = (number: number) => (number <= 3 ? fast : slow).envOf(number);
    const deployment = await stage.deployment({ ...SMALL, maxTtlMs: ttlMs, redisEnv });
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all([holder.connect(deployment.clientProxy(1).address), other.connect(deployment.server(2).address)]);
    fast.gain(share);
    slow.gain(-share);
    const { atUs } = await holder.acquire(R, ttlMs, STEP_TIMEOUT_MS);
    // Block heartbeats and their responses, so that the lease is no longer extended.
    for (const direction of ['up', 'down'] as const) deployment.clientProxy(1).treat(direction, { kind: 'swallow' });
    const next = await other.acquire(R, ttlMs, ttlMs + STEP_TIMEOUT_MS);
    const afterMs = (next.atUs - atUs) / 1_000;
    await other.release(R);
    return (figures) => `next grant after ${seconds(afterMs)} (TTL ${ttlMs / 1_000} s); ${measured(figures)}`;
  },
};

/** Returns the latest time at which a node accepted a token, in milliseconds. */
async function seenMs(deployment: ProxiedDeployment, node: number): Promise<number> {
  return Number(await deployment.redis(node).client.get('holdfast\0default\0now')) / 1_000;
}

/** Waits for the three shifted nodes to be readmitted, since an hour's jump outlasts their admission. */
async function waitForReadmission(deployment: ProxiedDeployment): Promise<void> {
  const others = /^holdfast_node_clock_offset_seconds\{node="redis-[45]"\} -3\d{3}\b/gm;
  const three = /^holdfast_node_state\{node="redis-[123]",state="admitted"\} 1$/gm;
  await eventually(
    deployment.quarantineMs + STEP_TIMEOUT_MS,
    'a server that goes by three nodes an hour ahead',
    async () => {
      const text = await deployment.metrics();
      return text.match(others)?.length === 2 && text.match(three)?.length === 3 ? true : undefined;
    },
  );
}

/**
 * Makes only node 3 accept a token from an hour ahead. Nodes 1 to 3 are ahead and the servers follow them, but 1 and 2
 * are silent during the request, so no lease is granted.
 */
async function sendFutureTokenToNodeThree(deployment: ProxiedDeployment): Promise<void> {
  for (const node of [1, 2]) deployment.nodeProxy(1, node).treat('up', { kind: 'swallow' });
  await eventually(PATIENCE_MS, 'a token an hour ahead at node 3', async () => {
    const words = await deployment.client(1).refusal('ahead', TTL_MS);
    if (words === undefined) throw new Error('a lease was granted by one node instead of a quorum');
    return (await seenMs(deployment, 3)) > Date.now() + HOUR_MS / 2 ? true : undefined;
  });
}

/** Acquires and releases at the second server. Returns whether node 3 voted for the lease. */
async function didNodeThreeVote(deployment: ProxiedDeployment): Promise<boolean> {
  await deployment.client(2).acquire('asked', TTL_MS, STEP_TIMEOUT_MS);
  const [, , taken] = await deployment.locks('asked');
  await deployment.client(2).release('asked');
  return taken !== null;
}

/** Retries until node 3 accepts a token (true) or rejects one as too old (false). */
async function asked(deployment: ProxiedDeployment, withinMs: number): Promise<boolean> {
  const refused = 'holdfast_votes_refused_total\\{vote="behind"\\}';
  return eventually(withinMs, 'a vote of node 3', async () => {
    if (await didNodeThreeVote(deployment)) return true;
    return (await deployment.metric(refused, 2)) > 0 ? false : undefined;
  });
}

const E7: Scenario = {
  id: 'E7',
  title: 'a node accepted a token while an hour ahead: it refuses tokens for an hour, or until it is reset',
  control: {
    without: 'the highest time a node has seen',
    edits: guard('node-time-script'),
    breaks: /^E7: the node took a token from before/,
  },
  play: async (stage) => {
    const clock = clocks(stage, 1, 2, 3);
    const deployment = await stage.deployment({ ...SMALL, redisEnv: clock.envOf });
    const [early, late] = [deployment.client(1), deployment.client(2)];
    await Promise.all([early.connect(deployment.server(1).address), late.connect(deployment.server(2).address)]);
    clock.shiftBy(HOUR_MS);
    await waitForReadmission(deployment);
    await sendFutureTokenToNodeThree(deployment);
    clock.shiftBy(0);
    deployment.heal();
    const tookIt = await asked(deployment, 2 * deployment.quarantineMs + STEP_TIMEOUT_MS);
    stage.check('E7', 'the node took a token from before what it had taken', !tookIt);
    await preventCopies(deployment.redises);
    const startMs = performance.now();
    const reset = await runHoldfast(['admin', 'node', 'reset', 'redis-3', '--yes'], {
      server: deployment.server(1).address,
    });
    stage.check('E7', `the reset said ${reset.stdout}${reset.stderr}`, reset.code === 0);
    await deployment.admitted(3, deployment.quarantineMs + STEP_TIMEOUT_MS);
    const admittedMs = performance.now() - startMs;
    // One node's quarantine follows the longest lease that may remain, not the maximum TTL, and is never below 2w.
    stage.check('E7', `admitted after ${seconds(admittedMs)}`, admittedMs >= quarantineOf(0, WINDOW_MS));
    await eventually(
      PATIENCE_MS,
      'a token taken by node 3',
      async () => (await didNodeThreeVote(deployment)) || undefined,
    );
    return (figures) => `refused; reset, it votes again after ${seconds(admittedMs)}; ${measured(figures)}`;
  },
};

const E8: Scenario = {
  id: 'E8',
  title: 'the only node in two quorums is wiped, and clocks of the second go back by the limit, q − 2w',
  control: {
    without: 'the bound on backward clock steps (they exceed q)',
    edits: [],
    breaks: /^S2\/I1 at .* came after/,
  },
  play: async (stage) => {
    const clock = clocks(stage, 3, 4, 5);
    const apart = (server: number): readonly number[] => (server === 1 ? [4, 5] : []);
    const deployment = await stage.deployment({ ...SMALL, maxTtlMs: LONG_TTL_MS, apart, redisEnv: clock.envOf });
    const [first, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all([first.connect(deployment.server(1).address), other.connect(deployment.server(2).address)]);
    const { token } = await first.acquire(R, LONG_TTL_MS, STEP_TIMEOUT_MS);
    await first.release(R);
    const withinMs = deployment.quarantineMs - 2 * WINDOW_MS;
    const byMs = stage.control === undefined ? withinMs : deployment.quarantineMs + STEP_TIMEOUT_MS;
    const alarms = ['redis-4', 'redis-5'].map((node) =>
      nextLine(
        deployment.server(2),
        `an alarm for ${node}`,
        (line) => line.event === 'clock_shifted' && line['node'] === node,
      ),
    );
    // A server that measured the new node before the step would see most clocks shift, and suspect its own.
    deployment.cut(2, 3);
    await deployment.redis(3).restart({ empty: true });
    clock.shiftBy(-byMs);
    deployment.nodeProxy(2, 3).heal();
    await Promise.all(alarms);
    // A majority has lost its data, so the cluster must re-form, which needs all nodes.
    await eventually(2 * deployment.quarantineMs + STEP_TIMEOUT_MS, 'a cluster that has begun anew', async () => {
      const states = [3, 4, 5].map((node) => `holdfast_node_state\\{node="redis-${node}",state="admitted"\\}`);
      return (await Promise.all(states.map((state) => deployment.metric(state, 2)))).every(Boolean) || undefined;
    });
    // The second server now reaches no node that has the earlier data.
    deployment.cut(2, 1, 2);
    const next = await other.acquire(R, LONG_TTL_MS, 2 * deployment.quarantineMs + STEP_TIMEOUT_MS);
    const aheadMs = (Number(next.token) - Number(token)) / 1_000;
    await other.release(R);
    return (figures) =>
      `set back by ${seconds(withinMs)}: the next token is ${seconds(aheadMs)} greater; the server reported both clocks; ${measured(figures)}`;
  },
};

export const WRONG_CLOCK_SCENARIOS = { E4, E7, E8 } satisfies Readonly<Record<string, Scenario>>;
