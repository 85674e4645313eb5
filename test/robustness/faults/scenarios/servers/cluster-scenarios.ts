import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { redisFlags } from '#support/deployment.js';
import { nowUs } from '#support/history/events.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { lockKey } from '#support/redlock/node-keys.js';
import { canGrant } from '#support/server-process.js';
import type { Participant } from '../../harness/participant.js';
import {
  type ProxiedDeployment,
  SLACK_MS,
  STEP_TIMEOUT_MS,
  TTL_MS,
  WINDOW_MS,
} from '../../harness/proxied-deployment.js';
import { OVERLAPPING_HOLDERS, type Stage } from '../../harness/stage.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { clocks, LASTING_TTL_MS, R, SMALL, sleepUntil } from '../steps.js';

const SET_BACK_MS = 120_000;
/** Long enough to keep while the client waits for CPU time or an admin command. */
const KEPT_TTL_MS = 3_000;
const HOUR_MS = 3_600_000;
const MAJORITY = [1, 2, 3] as const;

/** Runs the admin command that forgets a resource, and returns its result. */
async function forgotten(deployment: ProxiedDeployment, name: string, ...how: readonly string[]) {
  const { code, stdout, stderr } = await runHoldfast(['forget', name, ...how], {
    server: deployment.server(1).address,
  });
  return { isDone: code === 0, words: `${stdout}${stderr}`.trim() };
}

/** Returns how much longer a majority holds the lock; negative if none does. */
async function quorumTtlMs({ redises }: ProxiedDeployment, name: string): Promise<number> {
  const leftsMs = await Promise.all(redises.map(({ client }) => client.pttl(lockKey(name))));
  return leftsMs.sort((a, b) => b - a)[Math.floor(redises.length / 2)] ?? 0;
}

/** Gives a lock an excessive expiry, as a node with a fast clock or another program would. */
async function outlast(deployment: ProxiedDeployment, name: string): Promise<void> {
  const value = `${'0'.repeat(32)}:${Date.now() * 1_000}`;
  await Promise.all(MAJORITY.map((number) => deployment.redis(number).client.set(lockKey(name), value, 'PX', HOUR_MS)));
}

const LEFT = 'left by nobody';

/** Checks that only an operator can free the lock, and only by force while a client relies on it. */
async function untilForgotten(stage: Stage, deployment: ProxiedDeployment): Promise<number> {
  const [, second, third] = deployment.clients as [Participant, Participant, Participant];
  await outlast(deployment, LEFT);
  stage.check('I3', 'granted what is held', (await third.refusal(LEFT, KEPT_TTL_MS)) !== undefined);
  const { words } = await forgotten(deployment, LEFT);
  stage.check('E3', `what was left: ${words}`, words === `${LEFT} was forgotten by 3 of 5 nodes`);
  await third.acquire(LEFT, KEPT_TTL_MS, STEP_TIMEOUT_MS);
  // The operator has forced the release, so holders may overlap from now on.
  stage.overlapAllowedFromUs = nowUs();
  const order = forgotten(deployment, R, '--always', '--yes');
  await eventually(
    PATIENCE_MS,
    'nodes that have forgotten',
    async () => (await quorumTtlMs(deployment, R)) < 0 || undefined,
  );
  const goneUs = nowUs();
  stage.check('E3', `the order by force: ${(await order).words}`, (await order).isDone);
  const notifiedMs = ((await second.lost()) - goneUs) / 1_000;
  await third.acquire(R, KEPT_TTL_MS, STEP_TIMEOUT_MS);
  return notifiedMs;
}

const E3: Scenario = {
  id: 'E3',
  title: 'three node clocks go back 120 s during a contended lease; an operator removes an overlong lock',
  control: {
    without: 'the refusal to forget a lock that may be in use',
    edits: [
      {
        file: 'server/src/store/redlock/node/scripts/lua/forget.lua',
        original: 'if outlasts then',
        replacement: 'outlasts = true if outlasts then',
      },
    ],
    breaks: OVERLAPPING_HOLDERS,
  },
  play: async (stage) => {
    const clock = clocks(stage, ...MAJORITY);
    const deployment = await stage.deployment({ ...SMALL, clients: 3, maxTtlMs: KEPT_TTL_MS, redisEnv: clock.envOf });
    const [holder, waiter, third] = [deployment.client(1), deployment.client(2), deployment.client(3)];
    const [first, second] = deployment.addresses as [string, string];
    await Promise.all([holder.connect(first), waiter.connect(second), third.connect(first)]);
    const { token } = await holder.acquire(R, KEPT_TTL_MS);
    const granted = waiter.acquire(R, KEPT_TTL_MS, 6 * STEP_TIMEOUT_MS);
    granted.catch(() => undefined);
    await deployment.waiting(1, [2]);
    const early = await forgotten(deployment, R);
    stage.check(
      'E3',
      `its holder relies on it: ${early.words}`,
      /^holdfast: .*may be an active lease/.test(early.words),
    );
    if (early.isDone) {
      await granted;
      return measured;
    }
    clock.shiftBy(-SET_BACK_MS);
    await sleepUntil(nowUs() + KEPT_TTL_MS * 1_000);
    stage.check('I11', 'clocks set back cost the lease', await holder.mayWrite(R));
    await holder.kill();
    await eventually(PATIENCE_MS, 'the end of the lease where clocks are right', async () => {
      const [, , , fourth, fifth] = await deployment.locks(R);
      return (fourth === null && fifth === null) || undefined;
    });
    const leftMs = await quorumTtlMs(deployment, R);
    stage.check('E3', `it will stand for ${seconds(leftMs)}`, leftMs > SET_BACK_MS / 2);
    stage.check('I3', 'granted by nodes whose clocks are wrong', !waiter.has('granted'));
    const rightUs = nowUs();
    clock.shiftBy(0);
    const next = await granted;
    stage.check('I1', 'the token does not rise', BigInt(next.token) > BigInt(token));
    const afterMs = (next.atUs - rightUs) / 1_000;
    const notifiedMs = await untilForgotten(stage, deployment);
    return (figures) =>
      `in the way for ${seconds(leftMs)}; granted ${seconds(afterMs)} after clocks were right; forgotten by force, its holder is notified after ${seconds(notifiedMs)}; ${measured(figures)}`;
  },
};

/** Lists a conflicting value for each setting that all servers must share. */
function conflictingSettings(
  deployment: ProxiedDeployment,
): readonly (readonly [what: string, args: readonly string[]])[] {
  const addresses = deployment.redises.map((_, index) => `redis://${deployment.nodeProxy(1, index + 1).address}`);
  const nodes = (names: readonly string[]): readonly string[] => [
    '--redis-nodes',
    names.map((name, index) => `${name}=${addresses[index]}`).join(','),
  ];
  return [
    ['another key template', ['--redis-key-template', 'locks:{ns}:{name}']],
    ['another window', ['--redis-window', `${2 * WINDOW_MS}ms`]],
    ['another allowance for drift', ['--clock-drift', '2%']],
    ['other names of the nodes', nodes(['a', 'b', 'c', 'd', 'e'])],
    ['three of the nodes', nodes(['redis-1', 'redis-2', 'redis-3'])],
  ];
}

const SAYS_WHY = / the cluster has .*: (start this server with the same settings|add them), or run/;

const B9: Scenario = {
  id: 'B9',
  title:
    'servers with other nodes, another window, drift or key template join; then one with other addresses and limits',
  control: {
    without: 'the configuration mismatch check',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/cluster-view.ts',
        original: 'if (differences.length === 0) return undefined;',
        replacement: 'if (differences.length >= 0) return undefined;',
      },
    ],
    breaks: OVERLAPPING_HOLDERS,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, servers: 1, maxTtlMs: LASTING_TTL_MS });
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    await holder.connect(deployment.server().address);
    const { token } = await holder.acquire(R, LASTING_TTL_MS);
    // One conflict is enough for the control.
    const all = conflictingSettings(deployment).slice(0, stage.control === undefined ? undefined : 1);
    const strangers = await Promise.all(
      all.map(async ([what, args]) => ({ what, server: await deployment.startExtraServer(args) })),
    );
    const fault = 'servers that do not belong to the cluster';
    const names = all.map(([what]) => what);
    stage.record.add({ kind: 'fault_begins', fault, closes: { resources: names, codes: ['UnavailableError'] } });
    for (const { what, server } of strangers) {
      await other.connect(server.address);
      await stage.soon('I10', `${what}: refused by its name`, STEP_TIMEOUT_MS, async () => {
        const words = await other.refusal(R, TTL_MS);
        return words === undefined || SAYS_WHY.test(words);
      });
      stage.check('I10', `${what}: granted`, (await other.refusal(what, TTL_MS)) !== undefined);
      // The log comes through a pipe, which may be read after the refusal.
      await stage.soon('I10', `${what}: logged`, SLACK_MS, () =>
        server.logs.some(({ event }) => event === 'configuration_conflict'),
      );
    }
    stage.record.add({ kind: 'fault_ends', fault });
    stage.check('I11', 'the holder lost its lease', await holder.mayWrite(R));
    const limits = ['--max-ttl', `${2 * LASTING_TTL_MS}ms`, '--redis-node-deadline', '200ms', '--max-sessions', '100'];
    const friend = await deployment.startExtraServer([...limits, ...redisFlags(deployment.urls)]);
    await canGrant(friend);
    await other.connect(friend.address);
    stage.check('I3', 'granted what is held', (await other.refusal(R, TTL_MS)) !== undefined);
    await holder.release(R);
    const next = await other.acquire(R, 2 * LASTING_TTL_MS, STEP_TIMEOUT_MS);
    stage.check('I1', 'the token does not rise', BigInt(next.token) > BigInt(token));
    return (figures) =>
      `${strangers.length} refused, each by its name; other addresses and limits serve; ${measured(figures)}`;
  },
};

export const CLUSTER_SCENARIOS = { B9, E3 };
