import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { acquire, type FrameKind, WireClient, type WireStream } from '#support/wire/wire-client.js';
import { guard } from '../../harness/disabled-safeguards.js';
import {
  freeAgainMs,
  MAX_TTL_MS,
  type ProxiedDeployment,
  SLACK_MS,
  STEP_TIMEOUT_MS,
} from '../../harness/proxied-deployment.js';
import type { Stage } from '../../harness/stage.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { SMALL } from '../steps.js';
import { servedWhile } from './served-while.js';

const SILENT = 'left to itself';
const QUEUED = 'waited for in silence';
/** Number of heartbeats sent at one per millisecond. */
const STEADY_HEARTBEATS = 3_000;
/** Number of messages sent as fast as the server reads them. */
const FLOOD_MESSAGES = 400;
const FLOOD_HEARTBEATS = 1_000;
const HEARTBEAT: FrameKind = { $case: 'heartbeat', value: { pushSeen: 0n, heldCount: 0, heldHash: 0n } };

/** Builds heartbeats with consecutive ids starting at `from`. */
function heartbeats(from: number, count: number): { readonly id: number; readonly kind: FrameKind }[] {
  return Array.from({ length: count }, (_, index) => ({ id: from + index, kind: HEARTBEAT }));
}

/** Waits for `count` responses in total. All but the first answer heartbeats. */
async function answered(stream: WireStream, count: number): Promise<void> {
  await eventually(PATIENCE_MS, `${count} answers`, () => {
    if (stream.end !== undefined) throw new Error(`the stream ended: ${JSON.stringify(stream.end)}`);
    return stream.frames.length >= count || undefined;
  });
}

/** Checks that a holder and a waiter without heartbeats lose their resources to other clients. */
async function silence(stage: Stage, deployment: ProxiedDeployment, wire: WireClient): Promise<number> {
  const [holder, next] = [deployment.client(1), deployment.client(2)];
  const [silent, queued] = [await wire.openSession(), await wire.openSession()];
  silent.write({ id: 2, kind: acquire(SILENT) });
  await silent.answer(2);
  await holder.acquire(QUEUED, MAX_TTL_MS);
  queued.write({ id: 2, kind: waiting(QUEUED) });
  await deployment.waiting(1);
  const second = next.acquire(QUEUED, MAX_TTL_MS, 2 * STEP_TIMEOUT_MS);
  second.catch(() => undefined);
  await deployment.waiting(2);
  const startMs = performance.now();
  await holder.acquire(SILENT, MAX_TTL_MS, STEP_TIMEOUT_MS);
  const freeMs = performance.now() - startMs;
  stage.check('L3', `free only after ${seconds(freeMs)}`, freeMs <= freeAgainMs(MAX_TTL_MS) + SLACK_MS);
  // By now the waiter has also missed more than three heartbeats.
  await holder.release(QUEUED);
  await second;
  stage.check('L2', 'a silent waiter was granted before another', !hasGrant(queued));
  await Promise.all([holder.release(SILENT), next.release(QUEUED)]);
  await Promise.all([silent, queued].map((stream) => closed(stream, 3)));
  return freeMs;
}

function hasGrant({ frames }: WireStream): boolean {
  return frames.some(({ kind }) => kind?.$case === 'granted');
}

/** Checks that a previously silent stream can still close its session. */
async function closed(stream: WireStream, id: number): Promise<void> {
  stream.write({ id, kind: { $case: 'close', value: {} } });
  await stream.ended();
}

function waiting(name: string): FrameKind {
  const asked = acquire(name);
  if (asked.$case !== 'acquire') throw new Error(asked.$case);
  return { ...asked, value: { ...asked.value, waitMs: BigInt(4 * STEP_TIMEOUT_MS) } };
}

/** Sends 1,000 heartbeats per second and expects a response to each. */
async function steady(stream: WireStream): Promise<void> {
  const startMs = performance.now();
  for (let sent = 0; sent < STEADY_HEARTBEATS;) {
    const due = Math.min(STEADY_HEARTBEATS, Math.floor(performance.now() - startMs));
    if (due > sent) stream.write(...heartbeats(2 + sent, due - sent));
    sent = Math.max(sent, due);
    await new Promise((resolve) => setImmediate(resolve));
  }
  await answered(stream, 1 + STEADY_HEARTBEATS);
}

/** Sends heartbeats as fast as the server accepts them, and reads the responses. */
async function flood(stream: WireStream): Promise<void> {
  for (let message = 0; message < FLOOD_MESSAGES; message += 1) {
    stream.write(...heartbeats(2 + message * FLOOD_HEARTBEATS, FLOOD_HEARTBEATS));
    await answered(stream, Math.max(0, message - 1) * FLOOD_HEARTBEATS);
  }
  await answered(stream, 1 + FLOOD_MESSAGES * FLOOD_HEARTBEATS);
}

const H12: Scenario = {
  id: 'H12',
  runsAlone: true,
  title: 'streams with no heartbeats, 1,000 per second, and as many as the server answers',
  control: {
    without: 'skipping silent waiters',
    edits: guard('detached-waiters'),
    breaks: /^L2: a silent waiter was granted before another/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, nodes: 0, servers: 1 });
    const { address } = deployment.server();
    await Promise.all(deployment.clients.map((client) => client.connect(address)));
    const wire = new WireClient(address);
    try {
      const freeMs = await silence(stage, deployment, wire);
      // The control does not concern excessive heartbeats.
      if (stage.control !== undefined) return measured;
      const beating = await wire.openSession();
      const steadyMs = await servedWhile(deployment.client(2), steady(beating));
      stage.check('I5', `served within ${seconds(steadyMs)}`, steadyMs < SLACK_MS);
      const flooding = await wire.openSession();
      const startMs = performance.now();
      const floodMs = await servedWhile(deployment.client(2), flood(flooding));
      const rate = Math.round((FLOOD_MESSAGES * FLOOD_HEARTBEATS) / (performance.now() - startMs));
      stage.check('I5', `served within ${seconds(floodMs)}`, floodMs < SLACK_MS);
      await closed(beating, 2 + STEADY_HEARTBEATS);
      await closed(flooding, 2 + FLOOD_MESSAGES * FLOOD_HEARTBEATS);
      await stage.soon('I7', 'nothing is left', STEP_TIMEOUT_MS, async () => {
        const left = await Promise.all(['leases', 'waiters'].map((each) => deployment.metric(`holdfast_${each}`)));
        return (
          left.every((each) => each === 0) &&
          (await deployment.metric('holdfast_streams')) === deployment.clients.length
        );
      });
      const others = `others served within ${seconds(steadyMs)} and, at ${rate} heartbeats a millisecond, ${seconds(floodMs)}`;
      return (figures) => `left alone, free after ${seconds(freeMs)}; ${others}; ${measured(figures)}`;
    } finally {
      wire.close();
    }
  },
};

export const HEARTBEAT_SCENARIOS = { H12 };
