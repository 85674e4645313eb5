/**
 * Steps that scenarios share. Clients, servers and nodes learn of an event at different times: a server counts a lease
 * before the client has it, and the client has it before the last nodes do. So each step waits at the party that the
 * next fault or check concerns.
 */

import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import { WallClock } from '#support/wall-clock.js';
import type { Wrote } from '../harness/participant.js';
import type { Plan } from '../harness/plan.js';
import { type ProxiedDeployment, STEP_TIMEOUT_MS, TTL_MS } from '../harness/proxied-deployment.js';
import type { Stage } from '../harness/stage.js';

/** The default deployment. */
export const SMALL: Plan = { nodes: 5, servers: 2, clients: 2 };

/** The contended resource. */
export const R = 'r';

/** Long enough that machine load is negligible and no lease expires during a check. */
export const LASTING_TTL_MS = 10_000;

/** Outlasts a node fault on a loaded machine. */
export const LONG_TTL_MS = 5_000;

/** Minimum number of leases per client for a workload to be meaningful. */
export const MIN_LEASES_PER_CLIENT = 5;

/** Starts a deployment in which client 1 holds and client 2 waits. Both know all servers. */
export async function startHolderAndWaiter(stage: Stage, plan: Plan = SMALL, ttlMs = TTL_MS) {
  const deployment = await stage.deployment(plan);
  const [holder, waiter] = [deployment.client(1), deployment.client(2)];
  // Only the holder's links can be disturbed.
  await Promise.all([holder.connect(...deployment.clientProxies), waiter.connect(...deployment.addresses)]);
  const first = await holder.acquire(R, ttlMs);
  const granted = waiter.acquire(R, ttlMs, 3 * STEP_TIMEOUT_MS);
  // The later await reports any failure.
  granted.catch(() => undefined);
  await deployment.waiting(1);
  return { deployment, holder, waiter, first, granted };
}

/** Checks `late`, the write attempt of a client whose lease has expired. Returns whether its lease check passed. */
export async function mustNotWrite(
  stage: Stage,
  deployment: ProxiedDeployment,
  late: Promise<Wrote>,
): Promise<boolean> {
  const { mayWrite } = await late;
  stage.check('I3', 'it believed that it might write', !mayWrite);
  if (mayWrite) await deployment.resource.entry('late');
  return mayWrite;
}

/**
 * Makes all clients contend for one resource, each at its own server, until `disturb` completes. `disturb` starts when
 * every client has used a lease, since it would otherwise hit idle servers. Earlier leases do not count as progress.
 */
export async function underLoad(stage: Stage, deployment: ProxiedDeployment, disturb: () => Promise<void>) {
  const servers = deployment.servers.length;
  await Promise.all(
    deployment.clients.map((client, index) => client.connect(deployment.server((index % servers) + 1).address)),
  );
  for (const client of deployment.clients) client.work([R], TTL_MS, 2, deployment.resource.address);
  let before: readonly number[] = [];
  await stage.soon('I11', 'a write by every client', STEP_TIMEOUT_MS, () => {
    const { log } = deployment.resource;
    before = deployment.clients.map(({ name }) => log.filter(({ client }) => client === name).length);
    return before.every((writes) => writes > 0);
  });
  await disturb();
  const { shifts: all, failures } = await stopWorkloads(stage, deployment);
  const shifts = all.map((count, index) => count - (before[index] ?? 0));
  // With a safeguard disabled, the clients may never make progress.
  const isEnough = stage.control !== undefined || Math.min(...shifts) > MIN_LEASES_PER_CLIENT;
  stage.check('I11', `leases held to their ends: ${shifts}`, isEnough);
  return { shifts, failures };
}

/** Stops all workloads, and returns the numbers of completed and failed leases. */
export async function stopWorkloads(stage: Stage, deployment: ProxiedDeployment) {
  const worked = await Promise.all(deployment.clients.map((client) => client.rest()));
  const failures = worked.flatMap((each) => each.failures);
  for (const failure of failures)
    stage.check('I10', failure, /^(Unavailable|WaitTimeout|LeaseLost)Error\b/.test(failure));
  return { shifts: worked.map(({ shifts }) => shifts.length), failures: failures.length };
}

/** Retries until the lease is granted. */
export async function granted(
  deployment: ProxiedDeployment,
  client: number,
  name: string,
  withinMs: number,
): Promise<void> {
  const endMs = performance.now() + withinMs;
  for (;;) {
    const words = await deployment.client(client).refusal(name, TTL_MS, STEP_TIMEOUT_MS);
    if (words === undefined) return;
    if (performance.now() > endMs) throw new Error(`${name} is refused: ${words}`);
    await sleepUntil(nowUs() + 100_000);
  }
}

/** Whether every node stores the lease on `R` that has this token. */
export async function isEverywhere(deployment: ProxiedDeployment, token: string): Promise<boolean> {
  return (await deployment.locks(R)).every((value) => value?.endsWith(`:${token}`) === true);
}

/** Reacquires a lease until it is on every node, which shows that no node is still skipped as unresponsive. */
export async function heldEverywhere(deployment: ProxiedDeployment, name: string): Promise<void> {
  const client = deployment.client(1);
  await eventually(PATIENCE_MS, `${name} at all nodes`, async () => {
    await client.acquire(name, LASTING_TTL_MS, STEP_TIMEOUT_MS);
    if ((await deployment.locks(name)).every((value) => value !== null)) return true;
    await client.release(name);
    return undefined;
  });
}

/** How long a node keeps a server's report of the members that it reaches; see poll.lua. */
const REACHABILITY_REPORT_US = 5_000_000;

/**
 * Grants a lease on nodes 1 to 3 only, injects a fault into node 3, and requests the resource at a server that also
 * reaches 4 and 5.
 */
export async function heldByThree(stage: Stage, injectFault: (deployment: ProxiedDeployment) => Promise<unknown>) {
  const apart = (server: number): readonly number[] => (server === 1 ? [4, 5] : []);
  const deployment = await stage.deployment({ ...SMALL, maxTtlMs: LONG_TTL_MS, apart });
  const [holder, other] = [deployment.client(1), deployment.client(2)];
  await Promise.all([holder.connect(deployment.server(1).address), other.connect(deployment.server(2).address)]);
  // Server 1's last reports at nodes 4 and 5 would keep node 3 from being replaced, and hide a missing quarantine.
  await sleepUntil(nowUs() + REACHABILITY_REPORT_US);
  await holder.acquire(R, LONG_TTL_MS, STEP_TIMEOUT_MS);
  const on = (await deployment.locks(R)).map((value) => value !== null);
  if (String(on) !== 'true,true,true,false,false') throw new Error(`the lease stands on ${on}`);
  const faultAtUs = nowUs();
  await injectFault(deployment);
  const next = await other.acquire(R, LONG_TTL_MS, 2 * deployment.quarantineMs + 2 * STEP_TIMEOUT_MS);
  const afterMs = (next.atUs - faultAtUs) / 1_000;
  await other.release(R);
  return { deployment, faultAtUs, afterMs };
}

/**
 * After `heldByThree`, checks that node 3 waits out the lease that it lost. Other nodes may grant right after the
 * release.
 */
export async function votesWhenLeaseIsOver(
  stage: Stage,
  deployment: ProxiedDeployment,
  faultAtUs: number,
): Promise<void> {
  await deployment.admitted(3, deployment.quarantineMs + STEP_TIMEOUT_MS);
  stage.check('S1', 'it votes while the lease it forgot could stand', nowUs() - faultAtUs >= LONG_TTL_MS * 1_000);
}

/** Creates a wall clock for each of these process numbers. */
export function clocks(stage: Stage, ...numbers: readonly number[]) {
  const all = new Map(numbers.map((number) => [number, new WallClock(stage.folder, `clock-${number}`)]));
  return {
    envOf: (number: number): Readonly<Record<string, string>> => all.get(number)?.env ?? {},
    shiftBy: (ms: number): void => {
      for (const clock of all.values()) clock.shiftBy(ms);
    },
    gain: (share: number): void => {
      for (const clock of all.values()) clock.gain(share);
    },
  };
}

/** Resolves at a time on the machine's monotonic clock. */
export async function sleepUntil(atUs: number): Promise<void> {
  await eventually(6 * STEP_TIMEOUT_MS, 'a moment to come', () => (nowUs() >= atUs ? true : undefined));
}
