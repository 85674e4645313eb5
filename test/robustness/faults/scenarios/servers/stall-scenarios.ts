import { readFileSync } from 'node:fs';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import type { LogLine, ServerProcess } from '#support/server-process.js';
import type { Edit } from '../../../mutants/mutant.js';
import { guard } from '../../harness/disabled-safeguards.js';
import { type ProxiedDeployment, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import { OVERLAPPING_HOLDERS, type Stage } from '../../harness/stage.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { LASTING_TTL_MS, SMALL, sleepUntil, underLoad } from '../steps.js';

const STALLS = 20;
/** Longer than the clock shift that counts as a fault. */
const STALL_US = 150_000;

/** Log events that blame a clock. */
const BLAMES = new Set(['self_suspected', 'clock_shifted', 'node_quarantined']);

function since(server: ServerProcess, before: number): readonly LogLine[] {
  return server.logs.slice(before);
}

const C25: Scenario = {
  id: 'C25',
  runsAlone: true,
  title: `a server stalls for 150 ms, ${STALLS} times, with node replies in its buffers`,
  control: {
    without: 'the allowance for replies that are read late',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/clocks/clock-monitor.ts',
        original: 'offsetInterval(clockUs, sentMs, receivedMs)',
        replacement: 'offsetInterval(clockUs, receivedMs, receivedMs)',
      },
    ],
    breaks: /^C25: clocks were blamed/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment(SMALL);
    const server = deployment.server(1);
    const before = deployment.servers.map(({ logs }) => logs.length);
    const { shifts, failures } = await underLoad(stage, deployment, async () => {
      for (let stalls = 0; stalls < STALLS; stalls += 1) {
        await sleepUntil(nowUs() + STALL_US);
        server.signal('SIGSTOP');
        await sleepUntil(nowUs() + STALL_US);
        server.signal('SIGCONT');
      }
    });
    const blamed = deployment.servers.flatMap((each, index) =>
      since(each, before[index] ?? 0).filter(({ event }) => BLAMES.has(event ?? '')),
    );
    stage.check('C25', `clocks were blamed: ${JSON.stringify(blamed)}`, blamed.length === 0);
    stage.check('C25', `${failures} requests failed`, failures === 0);
    return (figures) => `${shifts.join(' and ')} leases; ${measured(figures)}`;
  },
};

/**
 * Returns code that suspends the server at the patch point, once per resource and never for the other client's long
 * lease.
 */
function suspendCode(name: string): string {
  const isIt = `request.resource.key.endsWith('${name}') && request.ttlMs < ${LASTING_TTL_MS}`;
  const once = `${isIt} && process.env['STOOD_STILL'] !== '${name}'`;
  const stops = `process.env['STOOD_STILL'] = '${name}'; process.kill(process.pid, 'SIGSTOP');`;
  // The signal may take a moment to reach this thread.
  return `if (${once}) { ${stops} for (const end = performance.now() + 20; performance.now() < end; ); }`;
}

/** Half of this TTL exceeds the delay from machine load. */
const LONG_TTL_MS = 3_000;
const COUNTED_LATE = 'counted late';
const GRANTED_LATE = 'granted late';
const GRANTED_IN_TIME = 'granted in time';

/** Two stall points: between the node replies and the clock check, and between that check and the response. */
export const STALL_POINTS: readonly Edit[] = [
  {
    file: 'server/src/core/acquire/grant-calls.ts',
    original: '    const timing = this.#grants.deliverableValidity(',
    replacement: `    ${suspendCode(COUNTED_LATE)}\n    const timing = this.#grants.deliverableValidity(`,
  },
  {
    file: 'server/src/core/acquire/grant-calls.ts',
    original: '    this.#grants.deliver(',
    replacement: `    ${suspendCode(GRANTED_LATE)} ${suspendCode(GRANTED_IN_TIME)}\n    this.#grants.deliver(`,
  },
];

/** Resolves when the server process is suspended. */
async function waitUntilSuspended(server: ServerProcess): Promise<void> {
  await eventually(PATIENCE_MS, 'a stalled server', () =>
    /\) T /.test(readFileSync(`/proc/${server.pid}/stat`, 'utf8')) ? true : undefined,
  );
}

/** Suspends the server until another client holds the resource that it was about to grant. */
async function overtaken(stage: Stage, deployment: ProxiedDeployment, name: string): Promise<void> {
  const [late, other] = [deployment.client(1), deployment.client(2)];
  await late.connect(deployment.server(1).address);
  const granted = late.acquire(name, TTL_MS, 3 * STEP_TIMEOUT_MS);
  granted.catch(() => undefined);
  await waitUntilSuspended(deployment.server(1));
  await other.acquire(name, LASTING_TTL_MS, STEP_TIMEOUT_MS);
  deployment.server(1).signal('SIGCONT');
  await eventually(PATIENCE_MS, 'what becomes of it', async () => {
    const isWaiting = stage.control === undefined && (await deployment.metric('holdfast_waiters')) === 1;
    return late.has('granted') || isWaiting || undefined;
  });
  stage.check('I3', `${name}: a grant was relied on whose time was over`, !late.has('granted'));
  await other.release(name);
  await granted;
  await late.release(name);
}

const B3: Scenario = {
  id: 'B3',
  title: 'the server stalls between the store’s grant and its response: for 0.5 TTL, and until another client holds',
  control: {
    without: "the server's remaining-validity check, and the client's measuring from its anchor",
    edits: [
      ...guard('client-grant-anchor'),
      {
        file: 'server/src/core/acquire/grants.ts',
        original:
          'return leftMs >= minimumValidity(this.ctx.settings, request.durationFrom(calledAtMs)) ? timing : undefined;',
        replacement: 'return leftMs > Number.NEGATIVE_INFINITY ? timing : undefined;',
      },
    ],
    breaks: OVERLAPPING_HOLDERS,
  },
  play: async (stage) => {
    const deployment = await stage.deployment({ ...SMALL, maxTtlMs: LASTING_TTL_MS, edits: STALL_POINTS });
    const [client, other] = [deployment.client(1), deployment.client(2)];
    await Promise.all([client.connect(deployment.server(1).address), other.connect(deployment.server(2).address)]);
    const granted = client.acquire(GRANTED_IN_TIME, LONG_TTL_MS, STEP_TIMEOUT_MS);
    await waitUntilSuspended(deployment.server(1));
    await sleepUntil(nowUs() + 0.5 * LONG_TTL_MS * 1_000);
    deployment.server(1).signal('SIGCONT');
    const { remainingMs } = await granted;
    stage.check('S3', `${seconds(remainingMs)} were left of it`, remainingMs <= 0.5 * LONG_TTL_MS);
    await client.release(GRANTED_IN_TIME);
    await overtaken(stage, deployment, COUNTED_LATE);
    await overtaken(stage, deployment, GRANTED_LATE);
    return (figures) =>
      `0.5 TTL: ${seconds(remainingMs)} of ${LONG_TTL_MS / 1_000} s left; later: dead on arrival; ${measured(figures)}`;
  },
};

export const STALL_SCENARIOS = { B3, C25 };
