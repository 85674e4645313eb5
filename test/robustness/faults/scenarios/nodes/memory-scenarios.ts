import { readdirSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import { runHoldfast } from '#support/holdfast-command.js';
import type { RedisServer } from '#support/redis-server.js';
import { admitWithoutQuarantine } from '#support/redlock/admit-without-quarantine.js';
import { lockKey } from '#support/redlock/node-keys.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import { type ProxiedDeployment, STEP_TIMEOUT_MS } from '../../harness/proxied-deployment.js';
import { OVERLAPPING_HOLDERS } from '../../harness/stage.js';
import { NO_QUARANTINE, NO_REPAIR } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { acquireEverywhere, heldByThree, LONG_TTL_MS, R, SMALL, votesWhenLeaseIsOver } from '../steps.js';

/** Returns node 3's remaining quarantine as seen by a server, or NaN if there is none. */
async function leftS(deployment: ProxiedDeployment, server: number): Promise<number> {
  const text = await deployment.metrics(server);
  return Number(/^holdfast_node_quarantine_left_seconds\{node="redis-3"\} (\S+)$/m.exec(text)?.[1] ?? Number.NaN);
}

const C6: Scenario = {
  id: 'C6',
  title: 'a node restarts empty as in C5, and the admin command does not shorten its quarantine',
  control: {
    without: 'the quarantine (the operator writes the membership record manually)',
    edits: [],
    breaks: OVERLAPPING_HOLDERS,
  },
  play: async (stage) => {
    const { deployment, afterMs, faultAtUs } = await heldByThree(stage, {}, async (before) => {
      await preventCopies(before.redises);
      await before.redis(3).restart({ empty: true });
      await eventually(PATIENCE_MS, 'its quarantine', async () => (await leftS(before, 2)) > 0 || undefined);
      if (stage.control !== undefined) return admitWithoutQuarantine(before.redises, 'default', 'redis-3');
      const order = ['admin', 'node', 'reset', 'redis-3', '--yes'];
      const { code, stderr } = await runHoldfast(order, { server: before.server(2).address });
      stage.check('C6', `the reset said ${stderr}`, code === 0);
    });
    await votesWhenLeaseIsOver(stage, deployment, faultAtUs);
    return (figures) => `next grant ${seconds(afterMs)} after the restart; ${measured(figures)}`;
  },
};

const KEEPS_ALL = [
  ['appendonly', 'yes'],
  ['appendfsync', 'always'],
] as const;

/**
 * Returns a function that discards everything the node writes to disk from now on. Call it while the node is stopped.
 */
function snapshotDisk({ directory }: RedisServer): () => void {
  const folder = join(directory, 'appendonlydir');
  const name = readdirSync(folder).find((file) => file.endsWith('.incr.aof'));
  if (name === undefined) throw new Error('the node writes nothing to its disk');
  const file = join(folder, name);
  const { size } = statSync(file);
  return () => truncateSync(file, size);
}

const C7: Scenario = {
  id: 'C7',
  title: 'all nodes restart from disk, and one has undetectably lost its last writes',
  control: NO_QUARANTINE,
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, maxTtlMs: LONG_TTL_MS, redis: { directives: KEEPS_ALL } });
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all([holder.connect(deployment.server(1).address), other.connect(deployment.server(2).address)]);
    deployment.cut(1, 4, 5);
    deployment.cut(2, 1, 2);
    const loses = snapshotDisk(deployment.redis(3));
    await holder.acquire(R, LONG_TTL_MS, STEP_TIMEOUT_MS);
    const granted = other.acquire(R, LONG_TTL_MS, 2 * deployment.quarantineMs + 2 * STEP_TIMEOUT_MS);
    granted.catch(() => undefined);
    await deployment.waiting(1, [2]);
    const restartedUs = nowUs();
    await Promise.all(deployment.redises.map((redis) => redis.kill()));
    loses();
    await Promise.all(deployment.redises.map((redis) => redis.restart()));
    deployment.heal();
    const next = await granted;
    const afterMs = (next.atUs - restartedUs) / 1_000;
    stage.check('S1', `granted ${seconds(afterMs)} after the restart`, afterMs >= deployment.quarantineMs);
    await other.release(R);
    return (figures) => `next grant ${seconds(afterMs)} after; ${measured(figures)}`;
  },
};

/** TTL of the lease that nodes keep losing: long enough to extend on a loaded machine, short enough to wait for. */
const FORGOTTEN_TTL_MS = 3_000;

type Forgotten = 'lock' | 'ballot';

async function forget(
  deployment: ProxiedDeployment,
  nodes: readonly number[],
  what: readonly Forgotten[],
): Promise<void> {
  const keys = what.map((each) => (each === 'lock' ? lockKey(R) : ballotKey(R)));
  await Promise.all(nodes.map((number) => deployment.redis(number).client.del(...keys)));
}

function ballotKey(name: string): string {
  return `${lockKey(name)}\0b`;
}

/** Whether every node has the lease and rejects tokens up to the lease's own. */
async function isWhole(deployment: ProxiedDeployment, value: string, token: string): Promise<boolean> {
  const values = await deployment.locks(R);
  const ballots = await Promise.all(deployment.redises.map(({ client }) => client.get(ballotKey(R))));
  return values.every((each) => each === value) && ballots.every((ballot) => BigInt(ballot ?? 0) >= BigInt(token));
}

const C10: Scenario = {
  id: 'C10',
  title: 'a contended lock is deleted on two nodes, then with its ballot on two others',
  control: NO_REPAIR,
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, maxTtlMs: LONG_TTL_MS });
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all([holder.connect(deployment.server(1).address), other.connect(deployment.server(2).address)]);
    const { token } = await acquireEverywhere(deployment, holder, FORGOTTEN_TTL_MS);
    const value = (await deployment.locks(R))[2] ?? '';
    const granted = other.acquire(R, FORGOTTEN_TTL_MS, 6 * STEP_TIMEOUT_MS);
    granted.catch(() => undefined);
    await deployment.waiting(1, [2]);
    const tookMs: number[] = [];
    // The control never restores the lease, so wait only for the next extensions.
    const withinMs = stage.control === undefined ? STEP_TIMEOUT_MS : FORGOTTEN_TTL_MS;
    for (const [nodes, what] of [
      [[1, 4], ['lock']],
      [
        [2, 5],
        ['lock', 'ballot'],
      ],
    ] as const) {
      await forget(deployment, nodes, what);
      const whole = (): Promise<boolean> => isWhole(deployment, value, token);
      tookMs.push(await stage.soon('I11', `${what} put back at nodes ${nodes}`, withinMs, whole));
    }
    stage.check('I11', 'the holder lost its lease', await holder.mayWrite(R));
    await forget(deployment, [1, 3], ['ballot']);
    await holder.release(R);
    const next = await granted;
    stage.check('I1', 'the token does not rise', BigInt(next.token) > BigInt(token));
    await other.release(R);
    const [first, second] = tookMs.map(seconds);
    return (figures) => `put back within ${first} and ${second}, token unchanged; ${measured(figures)}`;
  },
};

/** Maximum remaining quarantine at the second wipe. */
const LEFT_S = 1.8;

const C24: Scenario = {
  id: 'C24',
  title: 'a node is wiped again near the end of a quarantine that two servers are timing',
  control: NO_QUARANTINE,
  play: async (stage) => {
    const { deployment, faultAtUs, afterMs } = await heldByThree(stage, {}, async (before) => {
      await preventCopies(before.redises);
      await before.redis(3).client.flushall();
      if (stage.control !== undefined) return;
      await eventually(before.quarantineMs + STEP_TIMEOUT_MS, 'most of the wait', async () => {
        const left = await leftS(before, 2);
        return (left > 0 && left < LEFT_S) || undefined;
      });
      await before.redis(3).client.flushall();
    });
    await votesWhenLeaseIsOver(stage, deployment, faultAtUs);
    return (figures) => `next grant ${seconds(afterMs)} after the first wipe; ${measured(figures)}`;
  },
};

export const MEMORY_SCENARIOS = { C6, C7, C10, C24 };
