import { nowUs } from '#support/history/events.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import { NODE_DEADLINE_MS, SLACK_MS, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import { NO_DELETION, NO_MAJORITY, NO_QUARANTINE } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { granted, heldEverywhere, LASTING_TTL_MS, R, SMALL, sleepUntil } from '../steps.js';

const C2: Scenario = {
  id: 'C2',
  title: 'three nodes of five killed; they come back empty',
  control: { ...NO_MAJORITY, breaks: /^I10 at .* when nothing could be certain/ },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, servers: 1 });
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all(deployment.clients.map((client) => client.connect(deployment.server().address)));
    await holder.acquire(R, TTL_MS);
    await Promise.all([1, 3, 5].map((number) => deployment.redis(number).kill()));
    stage.faultBegins('three nodes are gone', ['UnavailableError', 'WaitTimeoutError']);
    const words = await other.refusal('another', TTL_MS);
    const saysWhy = /3 of 5 nodes (unreachable|did not vote)/.test(words ?? '');
    stage.check('I10', `the refusal was: ${words ?? 'a grant'}`, saysWhy);
    await holder.lost();
    stage.check('I4', 'the holder may write without a majority', !(await holder.mayWrite(R)));
    stage.faultEnds('three nodes are gone', [R], deployment.quarantineMs + STEP_TIMEOUT_MS);
    const backMs = performance.now();
    // A majority has lost its data, so the cluster must re-form, which needs all nodes.
    await Promise.all([1, 3, 5].map((number) => deployment.redis(number).restart({ empty: true })));
    await granted(deployment, 2, R, deployment.quarantineMs + STEP_TIMEOUT_MS);
    const tookMs = performance.now() - backMs;
    stage.check('S1', 'granted before the quarantine was over', tookMs >= deployment.quarantineMs);
    await other.release(R);
    return (figures) => `granted again ${seconds(tookMs)} after they were back; ${measured(figures)}`;
  },
};

const ROUNDS = ['a', 'b', 'c', 'd', 'e', 'f'];
const KEPT = 'before';
const REFUSED = 'refused';
/** Resumed nodes process their backlog immediately. This is slack for machine load. */
const CLEAN_WITHIN_MS = 3_000;

const C3: Scenario = {
  id: 'C3',
  title: 'two nodes are paused during a failed acquire and several leases, then process their backlog',
  control: {
    without: 'the deferred cleanup of failed acquires and released leases on stalled nodes',
    edits: [
      ...NO_DELETION.edits,
      {
        file: 'server/src/store/redlock/coordinator/calls/release-call.ts',
        original: '    this.actions.cleanUp(node, this.entry, this.leftoverUntilMs);',
        replacement: "    if (node < 0) throw new Error('there is no such node');",
      },
    ],
    breaks: /^I6: no key of /,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, servers: 1, maxTtlMs: LASTING_TTL_MS });
    const [client, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all([client, other].map((each) => each.connect(deployment.server().address)));
    const silent = [deployment.redis(2), deployment.redis(5)];
    for (const redis of silent) redis.pause();
    deployment.cut(1, 4);
    const words = await other.refusal(REFUSED, LASTING_TTL_MS);
    stage.check('I10', 'two of five granted', words !== undefined);
    for (const redis of silent) redis.resume();
    deployment.heal();
    await heldEverywhere(deployment, KEPT);
    for (const redis of silent) redis.pause();
    const tookMs: number[] = [];
    for (const name of ROUNDS) {
      const startMs = performance.now();
      await client.acquire(name, LASTING_TTL_MS, STEP_TIMEOUT_MS);
      tookMs.push(performance.now() - startMs);
      await client.release(name);
    }
    // Once these nodes have missed a deadline, the server has to defer its requests to them.
    await sleepUntil(nowUs() + 2_000 * NODE_DEADLINE_MS);
    await client.release(KEPT);
    const longestMs = Math.max(...tookMs);
    const isInTime = longestMs < 2 * NODE_DEADLINE_MS + SLACK_MS / 4;
    stage.check('L6', `a silent node delayed a grant by ${seconds(longestMs)}`, isInTime);
    for (const redis of silent) redis.resume();
    const startMs = performance.now();
    const names = [[REFUSED], [...ROUNDS, KEPT]];
    await Promise.all(names.map((each) => stage.noLocksLeft(each, CLEAN_WITHIN_MS, LASTING_TTL_MS)));
    const cleanMs = performance.now() - startMs;
    return (figures) =>
      `grants in ${seconds(longestMs)} at most, 0 keys left ${seconds(cleanMs)} after; ${measured(figures)}`;
  },
};

const KEYS = 250;
const KEY_LOAD_US = 10_000;

const C17: Scenario = {
  id: 'C17',
  title: 'a node is loading its data for seconds',
  control: { ...NO_QUARANTINE, breaks: /^S1: it voted before its quarantine was over/ },
  play: async (stage) => {
    const slow = [
      ['appendonly', 'yes'],
      ['key-load-delay', String(KEY_LOAD_US)],
    ];
    const deployment = await stage.deployment({ ...SMALL, servers: 1, clients: 1, redis: { directives: slow } });
    const client = deployment.client(1);
    await client.connect(deployment.server().address);
    const fill = Array.from({ length: KEYS }, (_, index) => deployment.redis(3).client.set(`other-${index}`, '1'));
    await Promise.all(fill);
    await preventCopies(deployment.redises);
    const startMs = performance.now();
    const loading = deployment.redis(3).restart();
    let grants = 0;
    for (let isLoaded = false; !isLoaded; grants += 1) {
      await client.acquire(R, TTL_MS, STEP_TIMEOUT_MS);
      await client.release(R);
      isLoaded = await Promise.race([loading.then(() => true), sleepUntil(nowUs() + 50_000).then(() => false)]);
    }
    const loadedMs = performance.now() - startMs;
    stage.check('C17', `it was loaded after ${seconds(loadedMs)}`, loadedMs > (KEYS * KEY_LOAD_US) / 2_000);
    await deployment.admitted(3, deployment.quarantineMs + STEP_TIMEOUT_MS);
    const votesMs = performance.now() - startMs - loadedMs;
    stage.check('S1', 'it voted before its quarantine was over', votesMs >= deployment.quarantineMs - SLACK_MS / 4);
    return (figures) =>
      `loading for ${seconds(loadedMs)}, ${grants} grants meanwhile, votes ${seconds(votesMs)} later; ${measured(figures)}`;
  },
};

export const NODE_SCENARIOS = { C2, C3, C17 };
