import { HoldfastError, UnavailableError } from '../../errors.js';
import { KeepAlive, SystemClock } from '../../runtime/system-clock.js';
import type { Io } from '../args/definition.js';
import type { ServerOptions } from '../args/global-flags.js';
import { type ListedNodes, listNodes } from '../calls/admin-calls.js';
import { durationText } from '../duration.js';
import { NoServerError } from '../errors.js';
import { firstServer } from '../first-server.js';

type WaitOptions = ServerOptions & { readonly settleMs: number; readonly timeoutMs: number };

const POLL_MS = 250;

interface Observation {
  /** The version of the store's membership; `undefined` if a node cannot store leases. A quarantined node can. */
  readonly generation: number | undefined;
  readonly problem: string | undefined;
  readonly sharesKeys?: boolean;
}

/**
 * Runs `holdfast admin wait`, the step between two restarts of Redis nodes. Waits until any one node may restart
 * without costing a lease. A restarted node is quarantined at first: it does not vote on grants. When it votes again it
 * may still lack a lease until that lease's next extension. So all nodes must have voted for `settleMs`.
 */
export async function waitCommand(options: WaitOptions, { json, output }: Io): Promise<void> {
  const { settleMs, timeoutMs, connectTimeoutMs } = options;
  const clock = new SystemClock();
  const keepAlive = new KeepAlive();
  const deadlineMs = clock.nowMs() + timeoutMs;
  let stable: { readonly generation: number | undefined; readonly sinceMs: number } | undefined;
  for (;;) {
    const listing = firstServer(options, (server) => listNodes(server, clock.wallMs() + connectTimeoutMs));
    const { generation, problem, sharesKeys = true } = await listing.then(observe, unreachable);
    const nowMs = clock.nowMs();
    // Start over if the generation changed, which reveals a vote lost even between two polls. A brief check of a
    // node's clock does not change the generation.
    if (generation !== stable?.generation) stable = undefined;
    if (problem === undefined) {
      stable ??= { generation, sinceMs: nowMs };
      if (nowMs - stable.sinceMs >= settleMs) {
        const message = verdict(`all nodes have voted for ${durationText(settleMs)}`, sharesKeys);
        output.write(`${json ? JSON.stringify({ message }) : message}\n`);
        return;
      }
    }
    if (nowMs >= deadlineMs) {
      const reason = problem ?? `the nodes have not all voted for ${durationText(settleMs)} yet`;
      throw new UnavailableError(`not safe to restart a node after ${durationText(timeoutMs)}: ${reason}`);
    }
    // The clock's timers do not keep the process alive.
    keepAlive.set(true);
    await new Promise<void>((resolve) => clock.after(POLL_MS, resolve));
    keepAlive.set(false);
  }
}

/** A library's waiter can keep its own value on one node for as long as it retries, which no server notices. */
function verdict(voted: string, sharesKeys: boolean): string {
  if (!sharesKeys) return `safe to restart one node: ${voted}`;
  const advice = 'stop such waiters first, and restart a node only after a run of this command without them';
  return `${voted}, but keys are shared, and a library that waits for a lock can block its repair: ${advice}`;
}

function observe({ nodes, quorum, generation, sharesKeys }: ListedNodes): Observation {
  if (nodes.length <= quorum) {
    const message = 'no node to spare: every restart interrupts this store; use three or five Redis nodes';
    throw new HoldfastError('REFUSED', message, false);
  }
  // An admitted (voting) node has a `detail` when it is out of memory, and then cannot take leases back.
  const unready = nodes.filter(({ state, detail }) => state !== 'admitted' || detail !== '');
  return {
    generation: unready.every(({ state }) => state === 'quarantined') ? generation : undefined,
    problem: unready.map(({ node, state, detail }) => `${node} ${detail || `is ${state}`}`).join('; ') || undefined,
    sharesKeys,
  };
}

function unreachable(error: unknown): Observation {
  if (error instanceof NoServerError) return { generation: undefined, problem: error.message };
  throw error;
}
