import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { listed } from '#support/listed.js';
import { CrowdProcess } from '../../harness/crowd-process.js';
import { ONE_SERVER } from '../../harness/plan.js';
import { type ProxiedDeployment, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import type { Stage } from '../../harness/stage.js';
import { type Scenario, seconds } from '../scenario.js';
import { R } from '../steps.js';

const QUEUE = 1_000;
/** Number of client processes. */
const LINES = 4;
/** Consecutive requests from one process. */
const AT_A_TIME = 125;
/** Three in ten give up. */
const LEAVING = 0.43;
const WAIT_MS = 120_000;

const J12: Scenario = {
  id: 'J12',
  runsAlone: true,
  title: `${QUEUE} waiters in ${LINES} processes on one resource, with random cancellations`,
  control: {
    without: 'FIFO order (the queue is a stack)',
    edits: [
      {
        file: 'server/src/core/structures/linked-list.ts',
        original: 'let link = behind === undefined ? this.#first : behind.after; link !== undefined; link = link.after',
        replacement: 'let link = this.#last; link !== undefined; link = link.before',
      },
    ],
    breaks: /^L2\/I8 at .* who had come first and stayed/,
  },
  play: async (stage) => {
    const crowds = await Promise.all(Array.from({ length: LINES }, () => CrowdProcess.start()));
    try {
      return await queueServed(stage, crowds);
    } finally {
      await Promise.all(crowds.map((crowd) => crowd.kill()));
    }
  },
};

async function queueServed(stage: Stage, crowds: readonly CrowdProcess[]): ReturnType<Scenario['play']> {
  const deployment = await stage.deployment({ ...ONE_SERVER, clients: 1 });
  const { address } = deployment.server();
  const holder = deployment.client(1);
  await Promise.all([holder.connect(address), ...crowds.map((crowd) => crowd.join([address], 1))]);
  await holder.acquire(R, TTL_MS);
  for (let asked = 0; asked < QUEUE;) {
    const crowd = crowds[(asked / AT_A_TIME) % LINES];
    await crowd?.lineUp({ name: R, from: asked, count: AT_A_TIME, leaving: LEAVING, ttlMs: TTL_MS, waitMs: WAIT_MS });
    asked += AT_A_TIME;
    await deployment.waiting(asked);
  }
  const startMs = performance.now();
  await holder.release(R);
  const moves = await Promise.all(crowds.map((crowd) => crowd.dissolved()));
  const tookMs = performance.now() - startMs;
  for (const [number, ofOne] of moves.entries()) {
    for (const { place, kind, atUs } of ofOne)
      stage.record.take(`line ${number}`, { atUs, kind, server: 'the server', resource: R, waiter: `${place}` });
  }
  const [served, left] = (['served', 'left_queue'] as const).map(
    (kind) => moves.flat().filter((move) => move.kind === kind).length,
  );
  stage.check('I5', `of ${QUEUE} ${served} were served, ${left} left`, Number(served) + Number(left) === QUEUE);
  await stage.soon(
    'I7',
    'nothing left',
    STEP_TIMEOUT_MS,
    async () => (await deployment.metric('holdfast_leases')) === 0,
  );
  return () => `${served} served in the order in which they had come, in ${seconds(tookMs)}; ${left} gave up`;
}

const CROWD = 500;
const CLIENTS = 50;
/** Number of waiters that get a position update after a grant. */
const NOTIFIED = 8;
/** Upper bound on the traffic of a call for one waiter, including background calls. */
const A_CALL_BYTES = 10_000;

const J16: Scenario = {
  id: 'J16',
  title: `a resource with ${CROWD} waiters is released`,
  control: {
    without: 'grant calls for the head of the queue only, and sparse position updates',
    edits: [
      {
        file: 'server/src/core/acquire/releases.ts',
        original: 'if (holder.revokedUntilMs !== undefined) return false;',
        replacement: 'if (holder.ttlMs > 0) return false;',
      },
      {
        file: 'server/src/core/acquire/scheduler.ts',
        original: '    this.#grantCalls.acquire(request);',
        replacement:
          "    for (const place of [...request.resource.waiters.owners()]) if (place.request.state === 'waiting') this.#grantCalls.acquire(place.request);",
      },
      {
        file: 'server/src/core/queues/queue-positions.ts',
        original: 'overall !== sent && (sent === 0 || overall <= 8 || overall <= (sent * 7) / 8);',
        replacement: 'overall !== sent;',
      },
    ],
    breaks: /^J16: \d+ (bytes to a node|were notified)/,
  },
  play: async (stage) => {
    const crowd = await CrowdProcess.start();
    try {
      return await releasedToCrowd(stage, crowd);
    } finally {
      await crowd.kill();
    }
  },
};

async function releasedToCrowd(stage: Stage, crowd: CrowdProcess): ReturnType<Scenario['play']> {
  const deployment = await stage.deployment({ ...ONE_SERVER, nodes: 5, clients: 1 });
  const { address } = deployment.server();
  const holder = deployment.client(1);
  await Promise.all([holder.connect(address), crowd.join([address], CLIENTS)]);
  await holder.acquire(R, TTL_MS);
  const atFirst = await costs(deployment);
  await crowd.flood({ name: R, times: CROWD / CLIENTS, ttlMs: TTL_MS, waitMs: WAIT_MS });
  await deployment.waiting(CROWD);
  await waitForPushes(deployment, atFirst, 0);
  const before = await costs(deployment);
  await holder.release(R);
  await eventually(PATIENCE_MS, 'a grant', async () => (await crowd.count()).held > 0 || undefined);
  const bytes = (await costs(deployment)).bytes - before.bytes;
  await waitForPushes(deployment, before, NOTIFIED + 1);
  const received = (await costs(deployment)).unasked - before.unasked;
  const { held } = await crowd.count();
  const [lease] = await listed(address);
  stage.check('J16', `${held} hold it`, held === 1);
  stage.check('J16', `${lease?.waiters} still wait`, lease?.waiters === CROWD - 1);
  stage.check('J16', `${bytes} bytes to a node`, bytes < A_CALL_BYTES);
  stage.check('J16', `${received} were notified`, received < CROWD / 10);
  return () =>
    `1 grant, ${CROWD - 1} wait on, ${bytes} bytes to each node, ${received} received a grant or a queue position`;
}

/** Resolves when the server has pushed `more` additional frames, not counting immediate responses. */
async function waitForPushes(deployment: ProxiedDeployment, { unasked }: Costs, more: number): Promise<void> {
  await eventually(
    PATIENCE_MS,
    'the notifications',
    async () => (await costs(deployment)).unasked >= unasked + more || undefined,
  );
}

interface Costs {
  /** Bytes read by a node. */
  readonly bytes: number;
  /** Frames sent minus frames received. Heartbeats and releases have one response each; waiters have none yet. */
  readonly unasked: number;
}

async function costs(deployment: ProxiedDeployment): Promise<Costs> {
  const [info, said, heard] = await Promise.all([
    deployment.redis(1).client.info('stats'),
    deployment.metric('holdfast_stream_frames_total\\{direction="out"\\}'),
    deployment.metric('holdfast_stream_frames_total\\{direction="in"\\}'),
  ]);
  const bytes = /^total_net_input_bytes:(\d+)/m.exec(info)?.[1];
  if (bytes === undefined) throw new Error('the node does not report its input bytes');
  return { bytes: Number(bytes), unasked: said - heard };
}

export const WAITER_SCENARIOS = { J12, J16 };
