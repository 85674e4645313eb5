import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import { NODE_DEADLINE_MS, SLACK_MS, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import type { Control } from '../../harness/stage.js';
import { NO_DELETION } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { LASTING_TTL_MS, R, SMALL, sleepUntil } from '../steps.js';

const MAJORITY = [1, 2, 3];
const MINORITY = [4, 5];
/** Longer than any scenario. */
const NEVER = '3_600_000';
const PING_MS = 1_000;
const PINGS = ['--keepalive-interval', '1s', '--keepalive-timeout', '1s'];
/** A connection to a node that is silent for so long is replaced. */
const SILENCE_MS = 3_000;
/** With a heartbeat every sixth of this TTL, four go unanswered before expiry. */
const BEATEN_TTL_MS = 4_000;

const NOTHING_NOTICED: Control = {
  without: 'server pings and the detection of silent nodes',
  edits: [
    {
      file: 'server/src/rpc/rpc-server.ts',
      original: "'grpc.keepalive_time_ms': settings.keepaliveIntervalMs,",
      replacement: `'grpc.keepalive_time_ms': ${NEVER},`,
    },
    {
      file: 'server/src/store/redlock/coordinator/members/member.ts',
      original: 'const SILENCE_MS = 3_000;',
      replacement: `const SILENCE_MS = ${NEVER};`,
    },
    {
      file: 'server/src/store/redlock/node/ioredis-node.ts',
      original: 'const CHECK_EVERY_MS = 5_000;',
      replacement: `const CHECK_EVERY_MS = ${NEVER};`,
    },
  ],
  breaks: /^(I7|I11): half-open connections/,
};

export const D8: Scenario = {
  id: 'D8',
  title: 'open connections of a holder, a paused client and three nodes drop all traffic',
  control: NOTHING_NOTICED,
  play: async (stage) => {
    const deployment = await stage.deployment({
      ...SMALL,
      servers: 1,
      clients: 3,
      maxTtlMs: LASTING_TTL_MS,
      serverArgs: PINGS,
    });
    const [holder, still, other] = [deployment.client(1), deployment.client(2), deployment.client(3)];
    const clientProxy = deployment.clientProxy();
    await Promise.all([
      holder.connect(clientProxy.address),
      still.connect(clientProxy.address),
      other.connect(deployment.server().address),
    ]);
    await holder.acquire(R, BEATEN_TTL_MS);
    const before = clientProxy.asked;
    still.stop();
    clientProxy.deafen();
    const deafMs = performance.now();
    await eventually(PATIENCE_MS, 'another connection of the holder', () => clientProxy.asked > before || undefined);
    const noticedMs = performance.now() - deafMs;
    await holder.acquire('after', BEATEN_TTL_MS, STEP_TIMEOUT_MS);
    stage.check('I11', 'the holder has not come back in time for its lease', await holder.mayWrite(R));
    const left = stage.soon('I7', 'half-open connections of clients ended', 2 * PING_MS + SLACK_MS, async () => {
      return (await deployment.metric('holdfast_streams')) === 2;
    });
    // The later await reports any failure.
    left.catch(() => undefined);
    for (const node of MAJORITY) deployment.nodeProxy(1, node).deafen();
    const startMs = performance.now();
    const words = await other.refusal('half-open', LASTING_TTL_MS);
    const refusedMs = performance.now() - startMs;
    stage.check(
      'I10',
      `the refusal was: ${words ?? 'a grant'}`,
      /\b3 of 5 nodes .*redis-1 timed out after/.test(words ?? ''),
    );
    stage.check('I5', `refused only after ${seconds(refusedMs)}`, refusedMs < 2 * NODE_DEADLINE_MS + SLACK_MS / 4);
    await stage.soon('I11', 'half-open connections to nodes replaced', SILENCE_MS + SLACK_MS, async () => {
      return (await other.refusal('replaced', LASTING_TTL_MS)) === undefined;
    });
    const replacedMs = performance.now() - startMs;
    const endedMs = noticedMs + (await left);
    if (stage.control !== undefined) return measured;
    await other.release('replaced');
    await stage.noLocksLeft(['half-open', 'replaced'], LASTING_TTL_MS / 3, LASTING_TTL_MS);
    return (figures) =>
      `the holder back after ${seconds(noticedMs)} with its lease, the other ended after ${seconds(endedMs)}; nodes: refused after ` +
      `${seconds(refusedMs)}, connected anew after ${seconds(replacedMs)}; ${measured(figures)}`;
  },
};

/** Cut points in a script reply: before it, after one byte, within its first line and after that line. */
const CUT_AFTER = [0, 1, 3, 60];

export const D9: Scenario = {
  id: 'D9',
  title: `connections to three nodes reset after ${CUT_AFTER.join(', ')} reply bytes; then two reset repeatedly`,
  control: NO_DELETION,
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, servers: 1, maxTtlMs: LASTING_TTL_MS });
    const [holder, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all(deployment.clients.map((client) => client.connect(deployment.server().address)));
    let freeMs = 0;
    for (const bytes of CUT_AFTER) {
      const name = `after-${bytes}`;
      for (const node of MAJORITY) deployment.nodeProxy(1, node).treat('down', { kind: 'hold' });
      const refused = other.refusal(name, LASTING_TTL_MS);
      await eventually(PATIENCE_MS, 'answers', async () =>
        (await deployment.locks(name)).every((value) => value !== null) ? true : undefined,
      );
      // Forward part of the buffered reply, then reset the connection.
      for (const node of MAJORITY) deployment.nodeProxy(1, node).treat('down', { kind: 'reset_after', bytes });
      const words = await refused;
      stage.check('I10', `the refusal was: ${words ?? 'a grant'}`, /\b3 of 5 nodes /.test(words ?? ''));
      deployment.heal();
      const ms = await stage.soon('I6', 'all keys freed', LASTING_TTL_MS / 3, async () =>
        (await deployment.locks(name)).every((value) => value === null),
      );
      freeMs = Math.max(freeMs, ms);
      // One round is enough for the control to show the violation.
      if (stage.control !== undefined) return measured;
      await deployment.allNodesVote();
      await other.acquire(name, LASTING_TTL_MS, STEP_TIMEOUT_MS);
      await other.release(name);
    }
    await holder.acquire(R, TTL_MS, STEP_TIMEOUT_MS);
    await other.acquire('given back', LASTING_TTL_MS, STEP_TIMEOUT_MS);
    const asked = (): number => MINORITY.reduce((sum, node) => sum + deployment.nodeProxy(1, node).asked, 0);
    const before = asked();
    for (const node of MINORITY) deployment.nodeProxy(1, node).treat('down', { kind: 'reset_after', bytes: 20 });
    await sleepUntil(nowUs() + 2 * TTL_MS * 1_000);
    stage.check('I11', 'a minority cost the holder its lease', await holder.mayWrite(R));
    stage.check('I11', 'given back to no majority', (await other.release('given back')) === 'released');
    const again = asked() - before;
    deployment.heal();
    await stage.noLocksLeft(
      ['given back', ...CUT_AFTER.map((bytes) => `after-${bytes}`)],
      LASTING_TTL_MS / 2,
      LASTING_TTL_MS,
    );
    stage.check('I11', 'the holder lost its lease', (await holder.release(R)) === 'released');
    return (figures) =>
      `all keys freed after ${seconds(freeMs)}; a lease kept while two nodes were reached ${again} times anew; ${measured(figures)}`;
  },
};
