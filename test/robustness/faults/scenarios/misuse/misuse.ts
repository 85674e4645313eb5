import { connect } from '@holdfast/client';
import type { ProcessEnd } from '#support/child.js';
import { eventually } from '#support/deadline.js';
import { WireClient } from '#support/wire/wire-client.js';
import { ONE_SERVER } from '../../harness/plan.js';
import { ProcessMonitor } from '../../harness/process-monitor.js';
import { type ProxiedDeployment, SLACK_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import type { Stage } from '../../harness/stage.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { R } from '../steps.js';
import { servedWhile } from './served-while.js';

const HELD = 'held all the while';
/** Long enough not to expire on a loaded machine. */
const HELD_TTL_MS = 5_000;
const MEGABYTE = 2 ** 20;
/** Connections used to scrape metrics. */
const METRICS_CONNECTIONS = 2;

const PING_MS = 1_500;

/** For connections that HTTP/2 abandoned without closing, which only an unanswered ping detects. */
export const FOUND_OUT_BY_PING = {
  serverArgs: ['--keepalive-interval', `${PING_MS}ms`, '--keepalive-timeout', `${PING_MS}ms`],
  goneWithinMs: 2 * PING_MS + SLACK_MS,
} as const;

/** One kind of client misbehaviour. */
export interface Misuse {
  readonly serverArgs?: readonly string[];
  /** Allowed growth in server memory during the misuse. */
  readonly maxGrowthMb: number;
  /** Time allowed for cleanup afterwards. Default: the usual timeout for a loaded machine. */
  readonly goneWithinMs?: number;
  /** Runs the misuse and returns a summary for the report. */
  readonly play: (misused: Misused) => Promise<string>;
}

/** The context passed to a misuse. */
export interface Misused {
  readonly id: string;
  readonly stage: Stage;
  readonly deployment: ProxiedDeployment;
  readonly wire: WireClient;
  readonly watch: ProcessMonitor;
}

/**
 * Misuses a server while a normal client holds one lease and acquires others. Checks from outside that the server and
 * the lease survive, all clients are served, and resources are freed afterwards.
 */
export function misuse(id: string, how: Misuse): Scenario['play'] {
  return async (stage) => {
    const { serverArgs = [] } = how;
    const deployment = await stage.deployment({ ...ONE_SERVER, clients: 1, maxTtlMs: HELD_TTL_MS, serverArgs });
    const { address, pid } = deployment.server();
    const wire = new WireClient(address);
    try {
      return await whileAlive(
        stage,
        deployment,
        runMisuse(how, { id, stage, deployment, wire, watch: new ProcessMonitor(pid) }),
      );
    } finally {
      wire.close();
    }
  };
}

async function runMisuse(how: Misuse, misused: Misused): ReturnType<Scenario['play']> {
  const { maxGrowthMb, goneWithinMs = SLACK_MS } = how;
  const { id, stage, deployment, wire, watch } = misused;
  const { address } = deployment.server();
  const client = deployment.client(1);
  await client.connect(address);
  await client.acquire(HELD, HELD_TTL_MS);
  await deployment.metrics();
  const [filesBefore, bytesBefore] = [watch.files, watch.residentBytes];
  watch.resetPeak();
  const misuse = how.play(misused);
  const servedMs = await servedWhile(client, misuse);
  const moreMb = Math.max(0, Math.round((watch.peakBytes - bytesBefore) / MEGABYTE));
  stage.check(id, `${moreMb} MB more, and ${maxGrowthMb} allowed`, moreMb <= maxGrowthMb);
  stage.check('I5', `served within ${seconds(servedMs)}`, servedMs < 2 * SLACK_MS);
  wire.close();
  let left = '';
  const goneMs = await stage.soon('I7', 'nothing left', goneWithinMs, async () => {
    const [streams, files] = [await deployment.metric('holdfast_streams'), watch.files];
    left = `${streams - deployment.clients.length} streams, ${files - filesBefore} files`;
    return streams === deployment.clients.length && files <= filesBefore + METRICS_CONNECTIONS;
  });
  const isLeft = goneMs >= goneWithinMs;
  stage.check('I7', `${left} left`, !isLeft);
  if (isLeft) throw new Error(`${left} left`);
  const refusal = await refusalOfNext(address);
  stage.check('L4', `the next is not served: ${refusal}`, refusal === undefined);
  stage.check('I3', 'the holder lost its lease', await client.mayWrite(HELD));
  await client.release(HELD);
  const figure = await misuse;
  const cost = `${moreMb} MB more at most, nothing left after ${seconds(goneMs)}`;
  return (figures) => `${figure}; ${cost}; others served within ${seconds(servedMs)}; ${measured(figures)}`;
}

/** Returns the error that a new client gets, or `undefined` if it is served. */
async function refusalOfNext(address: string): Promise<string | undefined> {
  try {
    const next = await connect(address, { connectTimeoutMs: 2 * SLACK_MS });
    await (await next.acquire(R, { ttlMs: TTL_MS })).release();
    await next.close();
    return undefined;
  } catch (error) {
    return String(error);
  }
}

/** Awaits `done` and checks that the server does not exit meanwhile. */
async function whileAlive<T>(stage: Stage, deployment: ProxiedDeployment, done: Promise<T>): Promise<T> {
  let end: ProcessEnd | undefined;
  const ended = deployment.server().ended.then((how): never => {
    end = how;
    throw new Error('the server has ended');
  });
  ended.catch(() => undefined);
  try {
    return await Promise.race([done, ended]);
  } catch (error) {
    // A client may see the failure before the process exit is reported.
    await eventually(SLACK_MS, 'the end of the server', () => end).catch(() => undefined);
    if (end !== undefined) stage.check('L4', `the server ended with ${end.code ?? end.signal}`, false);
    throw error;
  }
}
