import { nowUs } from '#support/client-process.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { listed } from '#support/listed.js';
import { guard } from '../../harness/disabled-safeguards.js';
import type { Granted, Participant } from '../../harness/participant.js';
import {
  freeAgainMs,
  MAX_TTL_MS,
  type ProxiedDeployment,
  SLACK_MS,
  STEP_TIMEOUT_MS,
  TTL_MS,
} from '../../harness/proxied-deployment.js';
import { OVERLAPPING_HOLDERS, STALE_WRITE, type Stage } from '../../harness/stage.js';
import { NO_FENCE, NO_OWN_CLOCK } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { LASTING_TTL_MS, mustNotWrite, R, SMALL, sleepUntil, startHolderAndWaiter } from '../steps.js';

/** Resolves when the next holder has written. */
async function nextWrites(deployment: ProxiedDeployment, next: Participant, granted: Promise<Granted>): Promise<void> {
  await granted;
  await next.write(R, deployment.resource.address, 'next');
  await deployment.resource.entry('next');
}

/** Terminates the holder while one of its writes is still in flight. */
async function holderGone(stage: Stage, end: (deployment: ProxiedDeployment) => Promise<void>) {
  const plan = { ...SMALL, maxTtlMs: LASTING_TTL_MS };
  const { deployment, holder, waiter, granted } = await startHolderAndWaiter(stage, plan, LASTING_TTL_MS);
  const link = await deployment.startResourceProxy();
  link.treat('up', { kind: 'hold' });
  await holder.write(R, { host: '127.0.0.1', port: Number(link.address.split(':')[1]) }, 'late');
  await eventually(PATIENCE_MS, 'the write on its way', () => link.hasBufferedBytes || undefined);
  const onItsWay = link.strand();
  const goneUs = nowUs();
  await end(deployment);
  const next = await granted;
  const freeMs = (next.atUs - goneUs) / 1_000;
  const isInTime = freeMs <= freeAgainMs(LASTING_TTL_MS) + SLACK_MS;
  stage.check('L3', `free only after ${seconds(freeMs)}`, isInTime);
  await nextWrites(deployment, waiter, granted);
  await onItsWay.deliver();
  const late = await deployment.resource.entry('late');
  stage.check(
    'I2',
    'the write of a holder that is gone was taken after that of the next',
    late.kind === 'write_refused',
  );
  await waiter.release(R);
  await stage.noLocksLeft([R], SLACK_MS, LASTING_TTL_MS);
  stage.check('I7', 'somebody still waits', (await deployment.metric('holdfast_waiters')) === 0);
  return { freeMs };
}

function endOfHolder(id: string, title: string, end: (holder: Participant) => Promise<void>): Scenario {
  return {
    id,
    title,
    control: NO_FENCE,
    play: async (stage) => {
      const { freeMs } = await holderGone(stage, (deployment) => end(deployment.client(1)));
      const free = `free again after ${seconds(freeMs)} (TTL ${LASTING_TTL_MS / 1_000} s)`;
      return (figures) => `${free}, ${measured(figures)}, 0 keys left`;
    },
  };
}

const A1 = endOfHolder('A1', 'the holder is killed, with a write on its way', (holder) => holder.kill());

const A2: Scenario = {
  id: 'A2',
  title: 'the holder is paused beyond its lease, then resumes and writes',
  control: NO_OWN_CLOCK,
  play: async (stage) => {
    const { deployment, holder, waiter, granted } = await startHolderAndWaiter(stage);
    // Delay the server's loss notice, so that the resumed process has only its own clock to go by.
    for (const number of [1, 2]) deployment.clientProxy(number).treat('down', { kind: 'hold' });
    holder.stop();
    await nextWrites(deployment, waiter, granted);
    holder.continue();
    await mustNotWrite(stage, deployment, holder.write(R, deployment.resource.address, 'late'));
    deployment.heal();
    // The old holder's heartbeats must neither revive its lease nor affect the new holder.
    await holder.refusal('other', TTL_MS, 0);
    stage.check('S4', 'it may write again', !(await holder.mayWrite(R)));
    stage.check('I3', 'the other lost its lease', await waiter.mayWrite(R));
    await waiter.release(R);
    return measured;
  },
};

const A5: Scenario = {
  id: 'A5',
  title: 'the event loop blocks for 1.5 TTL, then the holder writes without yielding',
  control: { without: 'assertHeld (only the signal is checked)', edits: [], breaks: STALE_WRITE, unfenced: true },
  play: async (stage) => {
    const { deployment, holder, waiter, granted } = await startHolderAndWaiter(stage, SMALL, MAX_TTL_MS);
    const by = stage.control === undefined ? 'assertHeld' : 'signal';
    const late = holder.write(R, deployment.resource.address, 'late', { by, stallMs: 1.5 * MAX_TTL_MS });
    await nextWrites(deployment, waiter, granted);
    await mustNotWrite(stage, deployment, late);
    await waiter.release(R);
    return measured;
  },
};

const A3: Scenario = {
  id: 'A3',
  title: 'a grant arrives while its client is paused, and is read after expiry',
  control: {
    without: 'measuring validity from when the anchor was sent',
    edits: guard('client-grant-anchor'),
    breaks: OVERLAPPING_HOLDERS,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, servers: 1 });
    const [late, other] = [deployment.client(1), deployment.client(2)];
    const clientProxy = deployment.clientProxy();
    await Promise.all([late.connect(clientProxy.address), other.connect(deployment.server().address)]);
    clientProxy.treat('down', { kind: 'hold' });
    const granted = late.acquire(R, TTL_MS, 3 * STEP_TIMEOUT_MS);
    await eventually(PATIENCE_MS, 'the grant on its way', async () => {
      const isGranted = (await listed(deployment.server().address)).some(({ sessionState }) => sessionState === 1);
      return (isGranted && clientProxy.hasBufferedBytes) || undefined;
    });
    late.stop();
    clientProxy.treat('down', { kind: 'pass' });
    clientProxy.treat('down', { kind: 'hold' });
    await other.acquire(R, TTL_MS, STEP_TIMEOUT_MS);
    late.continue();
    await late.flushCommands();
    const believed = late.has('granted');
    stage.check('I3', 'a grant that was dead on arrival was relied on', !believed);
    deployment.heal();
    await other.release(R);
    if (!believed) await granted;
    await late.release(R);
    return measured;
  },
};

const A4: Scenario = {
  id: 'A4',
  title: 'the holder is paused for 0.9 and 1.1 TTL between its grant and its first write',
  control: NO_OWN_CLOCK,
  play: async (stage) => {
    const deployment = await stage.deployment(SMALL);
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all([holder.connect(...deployment.clientProxies), other.connect(deployment.server(2).address)]);
    for (const [name, share] of [
      ['short', 0.9],
      ['long', 1.1],
    ] as const) {
      const { atUs } = await holder.acquire(name, TTL_MS, STEP_TIMEOUT_MS);
      for (const number of [1, 2]) deployment.clientProxy(number).treat('down', { kind: 'hold' });
      holder.stop();
      const next = other.acquire(name, TTL_MS, STEP_TIMEOUT_MS);
      await sleepUntil(atUs + share * TTL_MS * 1_000);
      if (share > 1) await next;
      holder.continue();
      const { mayWrite } = await holder.write(name, deployment.resource.address, `late-${name}`);
      stage.check('I4', 'it believed that it might write after 1.1 TTL', !mayWrite || share < 1);
      await next;
      deployment.heal();
      await other.write(name, deployment.resource.address, `next-${name}`);
      await other.release(name);
    }
    return measured;
  },
};

const A8 = endOfHolder('A8', 'the holder exits in the middle of its work, without a word', (holder) => holder.leave());

const A10: Scenario = {
  id: 'A10',
  title: 'a release arrives after the next grant, after expiry, or twice',
  control: {
    without: 'the owner check of a release, on the nodes',
    edits: guard('release-owner-script'),
    breaks: OVERLAPPING_HOLDERS,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, maxTtlMs: LASTING_TTL_MS });
    const [first, next] = [deployment.client(1), deployment.client(2)];
    await Promise.all([first.connect(deployment.server(1).address), next.connect(deployment.server(2).address)]);
    await first.acquire(R, TTL_MS);
    const granted = next.acquire(R, LASTING_TTL_MS, STEP_TIMEOUT_MS);
    const nodeProxies = deployment.storeProxies(1);
    for (const nodeProxy of nodeProxies) nodeProxy.treat('up', { kind: 'hold' });
    const released = first.release(R);
    const held = Promise.all(
      nodeProxies.map((nodeProxy) =>
        eventually(TTL_MS / 2, 'a release', () => nodeProxy.hasBufferedBytes || undefined),
      ),
    );
    await held;
    const onTheirWay = nodeProxies.map((nodeProxy) => nodeProxy.strand());
    await granted;
    await Promise.all(onTheirWay.map((each) => each.deliver()));
    deployment.heal();
    const outcomes = [await released, await first.release(R)];
    const rightly = outcomes.every((outcome) => outcome !== 'released');
    stage.check('S6', `released twice: ${outcomes.join(', ')}`, rightly);
    stage.check('I3', 'it was granted to the first again', (await first.refusal(R, TTL_MS, TTL_MS)) !== undefined);
    stage.check('I2', 'the next holder lost its lease', await next.mayWrite(R));
    stage.check('I2', 'the next holder could not give it back', (await next.release(R)) === 'released');
    await stage.noLocksLeft([R], SLACK_MS, LASTING_TTL_MS);
    await first.acquire(R, TTL_MS, STEP_TIMEOUT_MS);
    first.stop();
    await next.acquire(R, LASTING_TTL_MS, STEP_TIMEOUT_MS);
    first.continue();
    const late = await first.release(R);
    stage.check('S6', `released after the expiry: ${late}`, late === 'expired');
    stage.check('I2', 'the next holder lost its lease', await next.mayWrite(R));
    return (figures) => `${outcomes.join(', ')}, ${late}; ${measured(figures)}, 0 keys left`;
  },
};

export const CLIENT_SCENARIOS = [A1, A2, A3, A4, A5, A8, A10];
