/**
 * `make bench-sentinel`: measures what a failover of a Redis group costs with the default settings, and the group's
 * rate against a single node's. The argument `outage` or `rate` selects one.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as elapsed } from 'node:timers/promises';
import { type Client, connect } from '@holdfast/client';
import { Deployment } from '#support/deployment.js';
import { LockCaller } from '#support/wire/lock-caller.js';

const PROBE_EVERY_MS = 100;
const FAILOVERS = 3;
const WORKERS = 64;
const RATE_RUNS = 9;
const RATE_RUN_MS = 2_000;

const say = (line: string): boolean => process.stdout.write(`${line}\n`);

/** Repeats `attempt` until it has failed and then succeeded. Returns the seconds between the successes. */
async function outageOf(attempt: () => Promise<boolean>): Promise<string> {
  let [succeededMs, hasFailed] = [performance.now(), false];
  for (; ; await elapsed(PROBE_EVERY_MS)) {
    if (!(await attempt())) hasFailed = true;
    else if (hasFailed) return ((performance.now() - succeededMs) / 1_000).toFixed(1);
    else succeededMs = performance.now();
  }
}

async function measureOutage(how: 'planned failover' | 'killed primary'): Promise<void> {
  const deployment = await new Deployment({ store: 'redis', group: { downAfterMs: 5_000 }, servers: 1 }).start();
  const { group } = deployment;
  const caller = new LockCaller(deployment.server().address);
  const succeeds = async (method: 'Acquire' | 'Extend', lock: object): Promise<boolean> =>
    (await caller.call(method, lock)).code === undefined;
  const newLock = () => ({ names: [randomUUID()], key: randomUUID() });
  const held = newLock();
  await succeeds('Acquire', held);
  const outages = Promise.all([
    outageOf(() => succeeds('Extend', held)),
    outageOf(() => succeeds('Acquire', newLock())),
  ]);
  await elapsed(2_000);
  await (how === 'planned failover' ? group.failOver() : (await group.primary()).kill());
  const [extensions, grants] = await outages;
  say(`${how}: no extensions for ${extensions} s, no grants for ${grants} s`);
  caller.close();
  await deployment.stop();
}

async function rateOf(client: Client): Promise<number> {
  const endMs = performance.now() + RATE_RUN_MS;
  let count = 0;
  const work = async (_: unknown, worker: number): Promise<void> => {
    for (; performance.now() < endMs; count += 1) await (await client.acquire(`lock-${worker}`)).release();
  };
  await Promise.all(Array.from({ length: WORKERS }, work));
  return Math.round((count * 1_000) / RATE_RUN_MS);
}

async function measureRate(): Promise<void> {
  const node = await new Deployment({ store: 'redis', nodes: 1, servers: 1 }).start();
  const group = await new Deployment({ store: 'redis', group: {}, servers: 1 }).start();
  const [atNode, atGroup] = [await connect(node.server().address), await connect(group.server().address)];
  const ratios: number[] = [];
  // The first run only warms up.
  for (let run = 0; run <= RATE_RUNS; run += 1) {
    const [ofNode, ofGroup] = [await rateOf(atNode), await rateOf(atGroup)];
    if (run === 0) continue;
    ratios.push(ofGroup / ofNode);
    say(`locks a second: ${ofNode} on a node, ${ofGroup} on a group`);
  }
  say(`median ratio: ${ratios.sort((a, b) => a - b)[RATE_RUNS >> 1]?.toFixed(2)}`);
  await Promise.all([atNode.close(), atGroup.close()]);
  await Promise.all([node.stop(), group.stop()]);
}

const [part] = process.argv.slice(2);
if (part !== 'rate') {
  // These mostly wait, so they can share the machine.
  const ways = ['planned failover', 'killed primary'] as const;
  await Promise.all(ways.flatMap((how) => Array.from({ length: FAILOVERS }, () => measureOutage(how))));
}
if (part !== 'outage') await measureRate();
