import { nowUs } from '#support/history/events.js';
import { MAX_TTL_MS, type ProxiedDeployment, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import { OVERLAPPING_HOLDERS } from '../../harness/stage.js';
import { NO_FENCE } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { clocks, R, SMALL, sleepUntil, startHolderAndWaiter } from '../steps.js';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const MINUTE_MS = 60_000;

const A12: Scenario = {
  id: 'A12',
  title: 'the wall clock of a client is set back by an hour and by a day, and it is cut off; then it is set forward',
  control: {
    without: 'the monotonic clock',
    edits: [
      {
        file: 'client/src/session/deadline.ts',
        original: 'Math.min(this.#monotonicMs - clock.nowMs(), this.#wallMs - clock.wallMs())',
        replacement: 'this.#wallMs - clock.wallMs()',
      },
    ],
    breaks: OVERLAPPING_HOLDERS,
  },
  play: async (stage) => {
    const clock = clocks(stage, 1);
    const plan = { ...SMALL, clientLaunch: { env: clock.envOf(1) } };
    const { deployment, holder, waiter, granted } = await startHolderAndWaiter(stage, plan);
    clock.shiftBy(-HOUR_MS);
    await sleepUntil(nowUs() + TTL_MS * 1_000);
    stage.check('I11', 'a clock set back cost the lease', await holder.mayWrite(R));
    clock.shiftBy(-DAY_MS);
    for (const server of [1, 2]) deployment.clientProxy(server).treat('down', { kind: 'swallow' });
    for (const server of [1, 2]) deployment.clientProxy(server).treat('up', { kind: 'swallow' });
    await granted;
    stage.check('I3', 'it believes that it may write', !(await holder.mayWrite(R)));
    clock.shiftBy(HOUR_MS);
    const after = await waiter.mayWrite(R);
    return (figures) => `set forward by a day and an hour: ${after ? 'kept' : 'lost early'}; ${measured(figures)}`;
  },
};

/** Sets up a holder and a waiter at two servers. */
async function contended(deployment: ProxiedDeployment) {
  const [holder, other] = [deployment.client(1), deployment.client(2)];
  await Promise.all([holder.connect(deployment.server(1).address), other.connect(deployment.server(2).address)]);
  const first = await holder.acquire(R, MAX_TTL_MS, STEP_TIMEOUT_MS);
  await holder.write(R, deployment.resource.address, 'first');
  return { holder, other, first };
}

const E2: Scenario = {
  id: 'E2',
  title: 'three node clocks jump 60 s ahead: holders may overlap, as documented, but tokens stay ordered',
  control: NO_FENCE,
  play: async (stage) => {
    const clock = clocks(stage, 1, 2, 3);
    const deployment = await stage.deployment({ ...SMALL, redisEnv: clock.envOf });
    const { holder, other, first } = await contended(deployment);
    stage.overlapAllowedFromUs = nowUs();
    clock.shiftBy(MINUTE_MS);
    const next = await other.acquire(R, MAX_TTL_MS, 2 * deployment.quarantineMs + STEP_TIMEOUT_MS);
    stage.check('I1', 'the token does not rise', BigInt(next.token) > BigInt(first.token));
    await other.write(R, deployment.resource.address, 'next');
    await deployment.resource.entry('next');
    await holder.write(R, deployment.resource.address, 'late', { by: 'nothing' });
    const { kind } = await deployment.resource.entry('late');
    stage.check('I2', 'the older token was taken after the newer', kind === 'write_refused');
    await other.release(R);
    return (figures) => `tokens rise; ${measured(figures)}`;
  },
};

const E5: Scenario = {
  id: 'E5',
  title: 'the wall clock of a server is set forward and back by a day, under a lease',
  control: {
    without: 'the monotonic clock of a server',
    edits: [
      {
        file: 'server/src/process/system-clock.ts',
        original: 'nowMs: monotonicNow,',
        replacement: 'nowMs: wallNow,',
      },
    ],
    breaks: /^I11: a step of -?\d+ ms cost the lease/,
  },
  play: async (stage) => {
    const clock = clocks(stage, 1);
    const deployment = await stage.deployment({ ...SMALL, serverEnv: clock.envOf });
    const { holder, other } = await contended(deployment);
    const aheadMs: number[] = [];
    for (const ms of [DAY_MS, -DAY_MS]) {
      clock.shiftBy(ms);
      const { token } = await holder.acquire(`after a step of ${ms} ms`, MAX_TTL_MS, STEP_TIMEOUT_MS);
      aheadMs.push(Math.abs(Number(token) / 1_000 - Date.now()));
      await sleepUntil(nowUs() + MAX_TTL_MS * 1_000);
      const shownMs = (await deployment.wallClockMs(1)) - Date.now();
      if (Math.abs(shownMs - ms) > MINUTE_MS) throw new Error(`the server's clock is ${seconds(shownMs)} ahead`);
      const isHeld = await holder.mayWrite(R);
      stage.check('I11', `a step of ${ms} ms cost the lease`, isHeld);
      // A lost lease cannot be recovered.
      if (!isHeld) return measured;
    }
    const wrongMs = Math.max(...aheadMs);
    stage.check('E5', `a token is ${seconds(wrongMs)} off the time`, wrongMs < MINUTE_MS);
    clock.shiftBy(0);
    await holder.release(R);
    await other.acquire(R, TTL_MS, STEP_TIMEOUT_MS);
    return (figures) => `the lease kept, tokens at most ${seconds(wrongMs)} off the time; ${measured(figures)}`;
  },
};

export const CLOCK_SCENARIOS = { A12, E2, E5 } satisfies Readonly<Record<string, Scenario>>;
