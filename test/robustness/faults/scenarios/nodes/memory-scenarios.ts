import { readdirSync, statSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import { runHoldfast } from '#support/holdfast-command.js';
import type { RedisServer } from '#support/redis-server.js';
import { admitWithoutQuarantine } from '#support/redlock/admit-without-quarantine.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import { type ProxiedDeployment, STEP_TIMEOUT_MS } from '../../harness/proxied-deployment.js';
import { OVERLAPPING_HOLDERS } from '../../harness/stage.js';
import { NO_QUARANTINE } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { heldByThree, LONG_TTL_MS, R, SMALL, votesWhenLeaseIsOver } from '../steps.js';

/** Returns node 3's remaining quarantine as seen by a server, or NaN if there is none. */
async function leftS(deployment: ProxiedDeployment, server: number): Promise<number> {
  const text = await deployment.metrics(server);
  return Number(/^holdfast_node_quarantine_left_seconds\{node="redis-3"\} (\S+)$/m.exec(text)?.[1] ?? Number.NaN);
}

const C6: Scenario = {
  id: 'C6',
  title: 'one of the three nodes of a lease restarts empty, and the admin command does not shorten its quarantine',
  control: {
    without: 'the quarantine (the operator writes the membership record manually)',
    edits: [],
    breaks: OVERLAPPING_HOLDERS,
  },
  play: async (stage) => {
    const { deployment, afterMs, faultAtUs } = await heldByThree(stage, async (before) => {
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

export const MEMORY_SCENARIOS = { C6, C7 };
