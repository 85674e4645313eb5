import { eventually } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import { guard } from '../../harness/disabled-safeguards.js';
import { SLACK_MS, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import { type Control, OVERLAPPING_HOLDERS } from '../../harness/stage.js';
import { NO_HOLDER_CHECK, NO_OWN_CLOCK, NO_QUARANTINE } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { isEverywhere, LONG_TTL_MS, mustNotWrite, R, SMALL, sleepUntil } from '../steps.js';
import { CLUSTER_SCENARIOS } from './cluster-scenarios.js';
import { B8 } from './flood-scenarios.js';
import { ROLLING_SCENARIOS } from './rolling-scenarios.js';
import { STALL_SCENARIOS } from './stall-scenarios.js';

const FREES_AT_OWN_DEADLINE: Control = {
  without: 'the owner check of a release, by a server that frees at its own deadline',
  edits: [...guard('release-owner-script'), ...guard('no-freeing-at-lapse')],
  breaks: OVERLAPPING_HOLDERS,
};

const B1: Scenario = {
  id: 'B1',
  title: "the server with the holder's stream and the queue is killed",
  control: NO_HOLDER_CHECK,
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, clients: 3, maxTtlMs: LONG_TTL_MS });
    const [holder, waiter, rival] = [deployment.client(1), deployment.client(2), deployment.client(3)];
    const both = deployment.addresses;
    await Promise.all([holder.connect(...both), waiter.connect(...both), rival.connect(deployment.server(2).address)]);
    const first = await holder.acquire(R, LONG_TTL_MS);
    const granted = waiter.acquire(R, LONG_TTL_MS, 6 * STEP_TIMEOUT_MS);
    granted.catch(() => undefined);
    await deployment.waiting(1, [1]);
    // A client at the other server is excluded only by the nodes.
    const refused = rival.refusal(R, LONG_TTL_MS, LONG_TTL_MS);
    const startMs = performance.now();
    await deployment.server(1).kill();
    // The count includes the rival.
    await deployment.waiting(2, [2]);
    const movedMs = performance.now() - startMs;
    stage.check('I3', 'granted at the other server while it is held', (await refused) !== undefined);
    await sleepUntil(first.atUs + 1.5 * LONG_TTL_MS * 1_000);
    stage.check('I3', 'the waiter was granted what is held', !waiter.has('granted'));
    const stillHeld = await holder.mayWrite(R);
    stage.check('I11', 'the holder lost its lease', stillHeld);
    stage.check('S6', 'it has another token', await isEverywhere(deployment, first.token));
    await holder.write(R, deployment.resource.address, 'holder');
    await holder.release(R);
    const next = await granted;
    stage.check('I1', 'the token does not rise', BigInt(next.token) > BigInt(first.token));
    await waiter.release(R);
    return (figures) =>
      `the waiter at the other server within ${seconds(movedMs)}, the lease kept with its token, ${measured(figures)}`;
  },
};

const B2: Scenario = {
  id: 'B2',
  title: "the holder's server is paused beyond the lease, then resumes",
  control: NO_OWN_CLOCK,
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, maxTtlMs: LONG_TTL_MS });
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all([holder.connect(deployment.server(1).address), other.connect(deployment.server(2).address)]);
    await holder.acquire(R, TTL_MS);
    deployment.server(1).signal('SIGSTOP');
    const next = await other.acquire(R, LONG_TTL_MS, 2 * STEP_TIMEOUT_MS);
    deployment.server(1).signal('SIGCONT');
    await mustNotWrite(stage, deployment, holder.write(R, deployment.resource.address, 'late'));
    // The server's late requests must not affect the new holder, which must still hold a full TTL later.
    await sleepUntil(next.atUs + 1.2 * LONG_TTL_MS * 1_000);
    stage.check('I3', 'the next holder lost its lease', await other.mayWrite(R));
    await other.release(R);
    await stage.noLocksLeft([R], SLACK_MS, LONG_TTL_MS);
    return measured;
  },
};

const B4B: Scenario = {
  id: 'B4b',
  title: 'the holder moves; its first server still has waiters when its own deadline for the lease passes',
  control: FREES_AT_OWN_DEADLINE,
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, maxTtlMs: LONG_TTL_MS });
    const [holder, waiter] = [deployment.client(1), deployment.client(2)];
    await Promise.all([
      holder.connect(deployment.clientProxies[0] ?? '', deployment.clientProxies[1] ?? ''),
      waiter.connect(deployment.server(1).address),
    ]);
    await holder.acquire(R, LONG_TTL_MS);
    const granted = waiter.acquire(R, LONG_TTL_MS, 6 * STEP_TIMEOUT_MS);
    granted.catch(() => undefined);
    await deployment.waiting(1, [1]);
    deployment.clientProxy(1).treat('up', { kind: 'swallow' });
    deployment.clientProxy(1).treat('down', { kind: 'swallow' });
    await eventually(LONG_TTL_MS + STEP_TIMEOUT_MS, 'the lease to lapse at the first server', async () => {
      const moved = await deployment.metric('holdfast_leases_ended_total{end="moved"}', 1);
      return moved > 0 || waiter.has('granted') || undefined;
    });
    const lapsedUs = process.hrtime.bigint() / 1_000n;
    await sleepUntil(Number(lapsedUs) + LONG_TTL_MS * 1_000);
    stage.check('I3', 'the first server has handed it on', !waiter.has('granted'));
    stage.check('I11', 'the holder lost its lease', await holder.mayWrite(R));
    await holder.release(R);
    await granted;
    await waiter.release(R);
    return measured;
  },
};

const B4: Scenario = {
  id: 'B4',
  title: "the holder's server is paused for 0.5, 1 and 2 TTL while a client waits at the other",
  control: NO_OWN_CLOCK,
  play: async (stage) => {
    const deployment = await stage.deployment(SMALL);
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all([holder.connect(deployment.server(1).address), other.connect(deployment.server(2).address)]);
    const kept: number[] = [];
    for (const share of [0.5, 1, 2]) {
      const name = `during-${share}`;
      await holder.acquire(name, TTL_MS, STEP_TIMEOUT_MS);
      const granted = other.acquire(name, TTL_MS, 2 * STEP_TIMEOUT_MS);
      granted.catch(() => undefined);
      deployment.server(1).signal('SIGSTOP');
      await sleepUntil(nowUs() + share * TTL_MS * 1_000);
      if (share > 1) await granted;
      deployment.server(1).signal('SIGCONT');
      const { mayWrite } = await holder.write(name, deployment.resource.address, `after-${share}`);
      if (mayWrite) kept.push(share);
      await holder.release(name);
      await granted;
      await other.release(name);
    }
    stage.check('I11', 'half a TTL cost the lease', kept.includes(0.5));
    stage.check('I4', 'a lease outlasted a server that stalled for 2 TTL', !kept.includes(2));
    return (figures) => `kept through ${kept.join(', ') || 'none'} TTL; ${measured(figures)}`;
  },
};

const B6: Scenario = {
  id: 'B6',
  title: 'both servers are killed while they time the quarantine of a node, and started again',
  control: { ...NO_QUARANTINE, breaks: /^S1: it votes while the lease/ },
  play: async (stage) => {
    // A quarantine longer than a server takes to start.
    const longestMs = 12_000;
    const deployment = await stage.deployment({ ...SMALL, maxTtlMs: longestMs });
    const client = deployment.client(1);
    await client.connect(deployment.server(1).address);
    const askedMs = performance.now();
    const first = await client.acquire(R, longestMs, STEP_TIMEOUT_MS);
    await preventCopies(deployment.redises);
    await deployment.redis(3).restart({ empty: true });
    await sleepUntil(nowUs() + longestMs * 250);
    await Promise.all(deployment.servers.map((server) => server.kill()));
    const startMs = performance.now();
    await Promise.all([deployment.restart(1), deployment.restart(2)]);
    await deployment.admitted(3, deployment.quarantineMs + STEP_TIMEOUT_MS);
    const waitedMs = performance.now() - startMs;
    stage.check('S1', 'it votes while the lease it forgot could stand', performance.now() - askedMs >= longestMs);
    const next = await client.acquire('after', TTL_MS, STEP_TIMEOUT_MS);
    stage.check('I1', 'the token does not rise', BigInt(next.token) > BigInt(first.token));
    return (figures) => `the node votes ${seconds(waitedMs)} after their start; ${measured(figures)}`;
  },
};

const { B9 } = CLUSTER_SCENARIOS;
const { B5, B7 } = ROLLING_SCENARIOS;
const { B3 } = STALL_SCENARIOS;

export const SERVER_SCENARIOS: readonly Scenario[] = [B1, B2, B3, B4, B4B, B5, B6, B7, B8, B9];
