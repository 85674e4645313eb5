import { CrowdProcess } from '../../harness/crowd-process.js';
import { MemoryCgroup } from '../../harness/memory-cgroup.js';
import { STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import type { Control, Stage } from '../../harness/stage.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { R, SMALL } from '../steps.js';

const MEMORY_LIMIT_MB = 256;
/** Heap limit, used when no cgroup can be created. */
const HEAP_MB = 128;
/** Long enough that no lease expires while a flood slows the machine. */
const LONG_TTL_MS = 30_000;
const FLOODERS = 20;
const FLOOD_EACH = 10_000;
const MOST_WAITERS = 10_000;
const PROBES = 10;

const NO_LIMIT: Control = {
  without: 'the limit of waiters for a resource',
  edits: [
    {
      file: 'server/src/core/acquire/request-factory.ts',
      original: "if (size >= limit) return tooMany('waiters for the resource', size + 1, limit);",
      replacement: '',
    },
  ],
  breaks: /^L4: the server ended/,
};

export const B8: Scenario = {
  id: 'B8',
  runsAlone: true,
  title: `${FLOODERS * FLOOD_EACH} requests at once for one resource, at a server in ${MEMORY_LIMIT_MB} MB`,
  control: NO_LIMIT,
  play: async (stage) => {
    const cgroup = MemoryCgroup.make(MEMORY_LIMIT_MB * 2 ** 20);
    const crowd = await CrowdProcess.start();
    try {
      return await flood(stage, crowd, cgroup);
    } finally {
      await crowd.kill();
      await stage.end();
      cgroup?.remove();
    }
  },
};

const flood = async (
  stage: Stage,
  crowd: CrowdProcess,
  cgroup: MemoryCgroup | undefined,
): ReturnType<Scenario['play']> => {
  const serverLaunch =
    cgroup === undefined ? { nodeArgs: [`--max-old-space-size=${HEAP_MB}`] } : { inside: cgroup.command };
  const deployment = await stage.deployment({
    ...SMALL,
    nodes: 0,
    servers: 1,
    maxTtlMs: LONG_TTL_MS,
    serverLaunch,
    serverArgs: ['--grace', '1s'],
  });
  const [holder, other] = [deployment.client(1), deployment.client(2)];
  const { address, ended } = deployment.server();
  let isOver = false;
  const gone = ended.then(({ code, signal }) => {
    stage.check('L4', `the server ended with ${code ?? signal}`, isOver);
    throw new Error('the server has ended');
  });
  gone.catch(() => undefined);
  await Promise.all([holder.connect(address), other.connect(address), crowd.join([address], FLOODERS)]);
  await holder.acquire(R, LONG_TTL_MS);
  const flooded = async (): Promise<readonly [number, number]> => {
    await crowd.flood({ name: R, times: FLOOD_EACH, ttlMs: LONG_TTL_MS, waitMs: 4 * STEP_TIMEOUT_MS });
    await stage.soon('L4', `${MOST_WAITERS} waiters`, STEP_TIMEOUT_MS, async () => (await waiters()) >= MOST_WAITERS);
    let latestMs = 0;
    for (let probe = 0; probe < PROBES; probe += 1) {
      const startMs = performance.now();
      await other.acquire(`probe-${probe}`, LONG_TTL_MS, STEP_TIMEOUT_MS);
      latestMs = Math.max(latestMs, performance.now() - startMs);
      await other.release(`probe-${probe}`);
      stage.check('L4', `${await waiters()} requests wait`, (await waiters()) <= MOST_WAITERS);
    }
    return [latestMs, await deployment.metric('holdfast_failures_total\\{reason="LIMIT_REACHED"\\}')];
  };
  const waiters = (): Promise<number> => deployment.metric('holdfast_waiters');
  const [latestMs, refused] = await Promise.race([flooded(), gone]);
  stage.check('L4', 'no request was refused', refused > 0);
  stage.check('I11', 'the holder lost its lease', await holder.mayWrite(R));
  const peak = cgroup === undefined ? undefined : cgroup.peakBytes;
  await crowd.kill();
  await stage.soon('I7', 'no waiter left', STEP_TIMEOUT_MS, async () => (await waiters()) === 0);
  await holder.release(R);
  await other.acquire(R, TTL_MS, STEP_TIMEOUT_MS);
  isOver = true;
  const memory =
    peak === undefined
      ? `a heap of ${HEAP_MB} MB at most, for no control group can be made here`
      : `${Math.round(peak / 2 ** 20)} MB at most`;
  return (figures) =>
    `${memory}; ${MOST_WAITERS} wait, RESOURCE_EXHAUSTED ${refused} times; others served within ${seconds(latestMs)}; ${measured(figures)}`;
};
