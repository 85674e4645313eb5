import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { guard } from '../../harness/disabled-safeguards.js';
import { ONE_SERVER } from '../../harness/plan.js';
import { freeAgainMs, SLACK_MS, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import { type Scenario, seconds } from '../scenario.js';
import { R } from '../steps.js';

const A7: Scenario = {
  id: 'A7',
  title: 'a critical section throws or never ends, and a disposal cannot reach the server',
  control: {
    without: 'the timeout of a release, and the limit on waiting for it in an outage',
    edits: [
      {
        file: 'client/src/session/releases.ts',
        original:
          'this.ctx.alarms.set(request.alarm, ended === undefined ? forgetAtMs : nowMs + Math.max(0, answerWithinMs));',
        replacement:
          'this.ctx.alarms.set(request.alarm, ended === undefined ? forgetAtMs : nowMs + 3_600_000 + answerWithinMs);',
      },
      {
        file: 'client/src/locks/lease.ts',
        original: 'this.#leases.releaseWaits.wait(this.#release())',
        replacement: 'this.#release()',
      },
    ],
    breaks: /^A7: the disposal/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...ONE_SERVER, nodes: 5, clients: 2 });
    const [client, endless] = [deployment.client(1), deployment.client(2)];
    await Promise.all(deployment.clients.map((each) => each.connect(deployment.server().address)));
    const { isAsThrown, error } = await client.section(R, TTL_MS, 'throws');
    stage.check('A7', `rejected with ${error}`, isAsThrown);
    await stage.noLocksLeft([R], TTL_MS / 2, TTL_MS);
    const never = endless.section(R, TTL_MS, 'never ends');
    await client.acquire('other', TTL_MS, STEP_TIMEOUT_MS);
    // The server counts a lease before its grant arrives, so ask the client.
    await eventually(PATIENCE_MS, 'the section to begin', async () => endless.has('section_began') || undefined);
    await deployment.server().kill();
    let isDisposed = false;
    void client.dispose('other').then(
      () => {
        isDisposed = true;
      },
      () => undefined,
    );
    const tookMs = await stage.soon('A7', 'the disposal has ended', TTL_MS + SLACK_MS, () => isDisposed);
    const ended = await never;
    const isLost = ended.error.startsWith('LeaseLostError');
    stage.check('A7', `what never ends ended with ${ended.error}`, isLost);
    return () => `the error as it was thrown, 0 keys left; a disposal without a server took ${seconds(tookMs)}`;
  },
};

const HOARD = 10_000;
/** The control concerns only the remaining waiters, so it uses a few short leases. */
const SMALL_HOARD = 100;
const HOARD_TTL_MS = 6_000;
const LAG_MS = 100;
const LAG_MEMORY_MS = 20_000 + SLACK_MS;
const OTHERS = 'waited for by the one who is killed';

const A11: Scenario = {
  id: 'A11',
  runsAlone: true,
  title: `a client with ${HOARD} leases, which waits for one more, is killed`,
  control: {
    without: 'removing disconnected waiters from the queues',
    edits: guard('dead-session-waiter'),
    breaks: /^I7: .*nothing of it left/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({
      ...ONE_SERVER,
      clients: 2,
      maxTtlMs: HOARD_TTL_MS,
      serverArgs: ['--grace', '1s'],
    });
    const [client, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all(deployment.clients.map((each) => each.connect(deployment.server().address)));
    const [count, ttlMs] = stage.control === undefined ? [HOARD, HOARD_TTL_MS] : [SMALL_HOARD, TTL_MS];
    await other.acquire(OTHERS, ttlMs);
    await client.hoard(count, ttlMs);
    const readLagMs = async (): Promise<number> =>
      1_000 * (await deployment.metric('holdfast_event_loop_lag_seconds\\{rank="p99"\\}'));
    // The metric remembers the burst of acquires for two windows. Meanwhile, the leases come to be renewed together.
    await stage.soon('A11', 'little lag while it holds them', LAG_MEMORY_MS, async () => (await readLagMs()) < LAG_MS);
    client.acquire(OTHERS, ttlMs, 4 * STEP_TIMEOUT_MS).catch(() => undefined);
    await deployment.waiting(1);
    await client.kill();
    let lagMs = 0;
    const tookMs = await stage.soon('L3', 'all its leases gone', freeAgainMs(ttlMs) + SLACK_MS, async () => {
      lagMs = Math.max(lagMs, await readLagMs());
      return (await deployment.metric('holdfast_leases')) === 1;
    });
    stage.check('A11', `turns were late by ${lagMs} ms`, lagMs < LAG_MS);
    await stage.soon('I7', 'nothing of it left', SLACK_MS, async () => {
      const gauges = ['waiters', 'streams', 'sessions\\{state="detached"\\}', 'leases'];
      const [waiters, streams, detached, leases] = await Promise.all(
        gauges.map((each) => deployment.metric(`holdfast_${each}`)),
      );
      return waiters === 0 && streams === 1 && detached === 0 && leases === 1;
    });
    const late = `99 % of the server’s turns late by ${lagMs.toFixed(1)} ms at most`;
    return () => `all gone after ${seconds(tookMs)} (TTL ${HOARD_TTL_MS / 1_000} s), 0 waiters, 0 streams; ${late}`;
  },
};

export const LIBRARY_SCENARIOS = { A7, A11 };
