import { eventually } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import { STEP_TIMEOUT_MS } from '../../harness/proxied-deployment.js';
import { NO_QUARANTINE, NO_REPAIR } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { acquireEverywhere, heldByThree, isEverywhere, LONG_TTL_MS, R, SMALL } from '../steps.js';

export const C5: Scenario = {
  id: 'C5',
  title: 'one of the three nodes of a lease restarts empty; another server reaches all nodes',
  control: NO_QUARANTINE,
  play: async (stage) => {
    const { afterMs } = await heldByThree(stage, {}, (deployment) => deployment.redis(3).restart({ empty: true }));
    return (figures) => `next grant ${seconds(afterMs)} after the wipe; ${measured(figures)}`;
  },
};

export const C9: Scenario = {
  id: 'C9',
  title: 'FLUSHALL on one node, on two, then on three of five, under a lease that another server’s client waits for',
  control: NO_QUARANTINE,
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, maxTtlMs: LONG_TTL_MS });
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all([holder.connect(deployment.server(1).address), other.connect(deployment.server(2).address)]);
    const { token } = await acquireEverywhere(deployment, holder, LONG_TTL_MS);
    const granted = other.acquire(R, LONG_TTL_MS, 3 * deployment.quarantineMs + 6 * STEP_TIMEOUT_MS);
    granted.catch(() => undefined);
    await deployment.waiting(1, [2]);
    const flush = (...nodes: readonly number[]) =>
      Promise.all(nodes.map((node) => deployment.redis(node).client.flushall()));
    for (const nodes of [[3], [1, 2]]) {
      await flush(...nodes);
      await eventually(
        deployment.quarantineMs + STEP_TIMEOUT_MS,
        'the lease put back',
        async () => (await isEverywhere(deployment, token)) || undefined,
      );
      // A copy puts the lease back just before the node votes again.
      for (const node of nodes) await deployment.admitted(node, STEP_TIMEOUT_MS);
      stage.check('I11', `${nodes.length} flushed cost the lease`, await holder.mayWrite(R));
    }
    const flushedUs = nowUs();
    await flush(1, 2, 4);
    const next = await granted;
    const afterMs = (next.atUs - flushedUs) / 1_000;
    await other.release(R);
    return (figures) => `one, and two: put back; three: next grant ${seconds(afterMs)} after; ${measured(figures)}`;
  },
};

export const C22: Scenario = {
  id: 'C22',
  title: 'five empty restarts, one node after another with its quarantine between, under one lease',
  control: { ...NO_REPAIR, breaks: /^I11: the lease was lost at node/ },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, servers: 1, clients: 1, maxTtlMs: LONG_TTL_MS });
    const holder = deployment.client(1);
    await holder.connect(deployment.server().address);
    const { token, atUs } = await acquireEverywhere(deployment, holder, LONG_TTL_MS);
    for (const number of [1, 2, 3, 4, 5]) {
      await preventCopies(deployment.redises);
      await deployment.redis(number).restart({ empty: true });
      await deployment.admitted(number, deployment.quarantineMs + STEP_TIMEOUT_MS);
      const isKept = await holder.mayWrite(R);
      stage.check('I11', `the lease was lost at node ${number}`, isKept);
      if (!isKept) return measured;
    }
    await stage.soon('I11', 'the lease at every node', STEP_TIMEOUT_MS, () => isEverywhere(deployment, token));
    const heldMs = (nowUs() - atUs) / 1_000;
    await holder.release(R);
    return (figures) => `held ${seconds(heldMs)} with one token; ${measured(figures)}`;
  },
};
