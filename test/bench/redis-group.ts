/** `make bench-sentinel`: measures the rate of a Redis group against a single node's. */
import { type Client, connect } from '@holdfast/client';
import { Deployment } from '#support/deployment.js';

const WORKERS = 64;
const RATE_RUNS = 9;
const RATE_RUN_MS = 2_000;

const say = (line: string): boolean => process.stdout.write(`${line}\n`);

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

await measureRate();
