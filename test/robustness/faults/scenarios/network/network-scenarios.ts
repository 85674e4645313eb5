import { nowUs } from '#support/history/events.js';
import { guard } from '../../harness/disabled-safeguards.js';
import { STEP_TIMEOUT_MS } from '../../harness/proxied-deployment.js';
import { OVERLAPPING_HOLDERS } from '../../harness/stage.js';
import { NO_DELETION, NO_MAJORITY, NO_OWN_CLOCK } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { D13 } from '../servers/storm-scenarios.js';
import { mustNotWrite, R, SMALL, sleepUntil, startHolderAndWaiter, underLoad } from '../steps.js';
import { D8, D9 } from './broken-link-scenarios.js';
import { D7 } from './late-scenarios.js';
import { D8B, D11, D14 } from './link-scenarios.js';
import { LOSSY_SCENARIOS } from './lossy-scenarios.js';
import { D1, D4 } from './partition-scenarios.js';

const LONG_TTL_MS = 30_000;
const DELAYED_TTL_MS = 5_000;

const D2: Scenario = {
  id: 'D2',
  title: 'two servers with different majorities, A, B, C and C, D, E, contend',
  control: NO_MAJORITY,
  play: async (stage) => {
    const apart = (server: number): readonly number[] => (server === 1 ? [4, 5] : [1, 2]);
    const deployment = await stage.deployment({ ...SMALL, apart });
    const { shifts, failures } = await underLoad(stage, deployment, () => sleepUntil(nowUs() + 5_000_000));
    stage.check('I11', `${failures} failures, though both have their majorities`, failures === 0);
    return (figures) => `${shifts.join(' and ')} leases, ${failures} failures; ${measured(figures)}`;
  },
};

const D3: Scenario = {
  id: 'D3',
  title: 'requests of a server arrive at three nodes, and the replies do not',
  control: NO_DELETION,
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, servers: 1, clients: 1, maxTtlMs: LONG_TTL_MS });
    const client = deployment.client(1);
    await client.connect(deployment.server().address);
    for (const node of [1, 2, 3]) deployment.nodeProxy(1, node).treat('down', { kind: 'hold' });
    const words = await client.refusal(R, LONG_TTL_MS);
    stage.check('I10', `the refusal was: ${words ?? 'a grant'}`, /timed out|not answered/.test(words ?? ''));
    deployment.heal();
    const freeMs = await stage.soon('I6', 'all keys freed', LONG_TTL_MS / 3, async () =>
      (await deployment.locks(R)).every((value) => value === null),
    );
    await client.acquire(R, LONG_TTL_MS, STEP_TIMEOUT_MS);
    await client.release(R);
    return (figures) => `all keys freed after ${seconds(freeMs)}, and granted to the retry; ${measured(figures)}`;
  },
};

const D5: Scenario = {
  id: 'D5',
  title: 'the holder is cut off from its servers, which reach their store',
  control: NO_OWN_CLOCK,
  play: async (stage) => {
    const { deployment, holder, waiter, granted } = await startHolderAndWaiter(stage);
    for (const server of [1, 2]) {
      deployment.clientProxy(server).treat('up', { kind: 'swallow' });
      deployment.clientProxy(server).treat('down', { kind: 'swallow' });
    }
    const next = await granted;
    const mayWrite = await mustNotWrite(stage, deployment, holder.write(R, deployment.resource.address, 'late'));
    const lostMs = mayWrite ? 0 : (next.atUs - (await holder.lost())) / 1_000;
    await waiter.release(R);
    return (figures) => `let go ${seconds(lostMs)} before the next grant; ${measured(figures)}`;
  },
};

const D6: Scenario = {
  id: 'D6',
  title: "the holder's messages are dropped while earlier extensions keep arriving",
  control: { without: 'the anchor of an extension', edits: guard('client-anchor'), breaks: OVERLAPPING_HOLDERS },
  play: async (stage) => {
    const { deployment, holder, waiter, granted } = await startHolderAndWaiter(
      stage,
      { ...SMALL, servers: 1, maxTtlMs: DELAYED_TTL_MS },
      DELAYED_TTL_MS,
    );
    const clientProxy = deployment.clientProxy();
    // Every response reaches the client with this delay.
    clientProxy.treat('down', { kind: 'delay', ms: 0.3 * DELAYED_TTL_MS });
    await sleepUntil(nowUs() + 2 * DELAYED_TTL_MS * 1_000);
    stage.check('I11', 'the delay alone cost the lease', await holder.mayWrite(R));
    clientProxy.treat('up', { kind: 'swallow' });
    await granted;
    await waiter.release(R);
    return measured;
  },
};

export const NETWORK_SCENARIOS: readonly Scenario[] = [
  D1,
  D2,
  D3,
  D4,
  D5,
  D6,
  D7,
  D8,
  D8B,
  D9,
  ...LOSSY_SCENARIOS,
  D11,
  D13,
  D14,
];
