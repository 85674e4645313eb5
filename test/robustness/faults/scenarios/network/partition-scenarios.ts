import { SLACK_MS, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import { NO_MAJORITY } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { R, SMALL, sleepUntil } from '../steps.js';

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
