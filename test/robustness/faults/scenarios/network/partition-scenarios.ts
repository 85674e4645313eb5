import { eventually, PATIENCE_MS } from '#support/deadline.js';
import type { Treatment } from '#support/tcp-proxy.js';
import { guard } from '../../harness/disabled-safeguards.js';
import { type ProxiedDeployment, SLACK_MS, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import { NO_MAJORITY } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { heldEverywhere, LASTING_TTL_MS, R, SMALL, sleepUntil } from '../steps.js';

const CUT = 'a server is cut off from three nodes';
const FAILS_WITH = ['UnavailableError', 'WaitTimeoutError'];

export const D1: Scenario = {
  id: 'D1',
  title:
    'a server is cut off from two nodes, then from three, under a lease that a client of the other server waits for',
  control: { ...NO_MAJORITY, breaks: /^I10 at .* when nothing could be certain/ },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, clients: 3 });
    const [holder, alone, elsewhere] = [deployment.client(1), deployment.client(2), deployment.client(3)];
    await Promise.all([
      holder.connect(deployment.server(1).address),
      alone.connect(deployment.server(1).address),
      elsewhere.connect(deployment.server(2).address),
    ]);
    const { atUs } = await holder.acquire(R, TTL_MS);
    const next = elsewhere.acquire(R, TTL_MS, 3 * STEP_TIMEOUT_MS);
    next.catch(() => undefined);
    deployment.cut(1, 1, 2);
    await alone.acquire('with three nodes', TTL_MS, STEP_TIMEOUT_MS);
    await alone.release('with three nodes');
    await sleepUntil(atUs + 1.3 * TTL_MS * 1_000);
    stage.check('I11', 'two nodes cost the holder its lease', await holder.mayWrite(R));
    deployment.cut(1, 3);
    const names = ['with two nodes'];
    stage.record.add({ kind: 'fault_begins', fault: CUT, closes: { resources: names, codes: FAILS_WITH } });
    const words = await alone.refusal('with two nodes', TTL_MS);
    const saysWhy = /\b3 of 5 nodes (unreachable|did not vote): redis-1 .*, redis-2 .*, redis-3 /.test(words ?? '');
    stage.check('I10', `the refusal was: ${words ?? 'a grant'}`, saysWhy);
    // With the quorum rule disabled, the lease is extended indefinitely.
    if (stage.control !== undefined) return measured;
    const lostUs = await holder.lost();
    const nextUs = (await next).atUs;
    await elsewhere.release(R);
    const withinMs = TTL_MS + 2_000 + SLACK_MS;
    stage.record.add({ kind: 'fault_ends', fault: CUT, recovers: { resources: names, withinMs } });
    const healedMs = performance.now();
    deployment.heal();
    await alone.acquire('with two nodes', TTL_MS, STEP_TIMEOUT_MS);
    const backMs = performance.now() - healedMs;
    return (figures) =>
      `from two: lease kept, others granted; from three: refused, let go ${seconds((nextUs - lostUs) / 1_000)} before the ` +
      `next grant; healed, granted after ${seconds(backMs)}; ${measured(figures)}`;
  },
};

const MAJORITY = [1, 2, 3];
const HOLD: Treatment = { kind: 'hold' };

/** Resolves when these links have delivered all buffered requests to their nodes. */
async function waitForDelivery(deployment: ProxiedDeployment, nodes: readonly number[]): Promise<void> {
  deployment.heal();
  await eventually(PATIENCE_MS, 'links that hold nothing back', () =>
    nodes.every((node) => !deployment.nodeProxy(1, node).hasBufferedBytes) ? true : undefined,
  );
}

export const D4: Scenario = {
  id: 'D4',
  title: 'requests to three nodes arrive after the acquire was abandoned, before and after a disconnect',
  control: {
    without: 'the marker that rejects late requests of a failed acquire, and the token window',
    edits: [...guard('tombstone-script'), ...guard('window-script')],
    breaks: /^I6: a late request took/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, servers: 1, clients: 1, maxTtlMs: LASTING_TTL_MS });
    const client = deployment.client(1);
    await client.connect(deployment.server().address);
    const refused = async (name: string): Promise<void> => {
      for (const node of MAJORITY) deployment.nodeProxy(1, node).treat('up', HOLD);
      const words = await client.refusal(name, LASTING_TTL_MS);
      stage.check('I10', `the refusal was: ${words ?? 'a grant'}`, /timed out|not answered/.test(words ?? ''));
    };
    await refused('in order');
    await waitForDelivery(deployment, MAJORITY);
    const startMs = performance.now();
    await client.acquire('in order', LASTING_TTL_MS, STEP_TIMEOUT_MS);
    const tookMs = performance.now() - startMs;
    await client.release('in order');
    await heldEverywhere(deployment, 'meanwhile');
    await client.release('meanwhile');
    await refused(R);
    const late = MAJORITY.map((node) => deployment.nodeProxy(1, node).strand());
    deployment.heal();
    // Once a later lease is on all nodes, they have received all earlier requests.
    await heldEverywhere(deployment, 'afterwards');
    await client.release('afterwards');
    await Promise.all(late.map((each) => each.deliver()));
    const values = await deployment.locks(R);
    stage.check(
      'I6',
      `a late request took what nobody wants any more: ${JSON.stringify(values)}`,
      values.every((value) => value === null),
    );
    await stage.noLocksLeft([R, 'in order', 'meanwhile', 'afterwards'], LASTING_TTL_MS / 3, LASTING_TTL_MS);
    return (figures) =>
      `granted to the retry after ${seconds(tookMs)}; late requests took nothing, 0 keys left; ${measured(figures)}`;
  },
};
