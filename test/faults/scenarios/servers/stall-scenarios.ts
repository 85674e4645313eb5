import { readFileSync } from 'node:fs';
import { nowUs } from '../../../history/events.js';
import type { Edit } from '../../../mutants/mutant.js';
import { eventually } from '../../../support/deadline.js';
import type { LogLine, ServerProcess } from '../../../support/server-process.js';
import { type Deployment, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/deployment.js';
import { guard } from '../../harness/disabled-safeguards.js';
import { OVERLAPPING_HOLDERS, type Stage } from '../../harness/stage.js';
import { measured, type ProcessScenario, seconds } from '../scenario.js';
import { LASTING_TTL_MS, SMALL, sleepUntil, underLoad } from '../steps.js';

const STALLS = 20;
/** Longer than the server's stall threshold, and shorter than any deadline. */
const STALL_US = 150_000;

/** Log events that blame a node for a clock shift. */
const BLAMES = new Set(['clock_shifted', 'node_quarantined']);

function since(server: ServerProcess, before: number): readonly LogLine[] {
  return server.logs.slice(before);
}

const C25: ProcessScenario = {
  id: 'C25',
  title: `a server stalls for 150 ms, ${STALLS} times, with node replies in its buffers`,
  kind: 'played',
  controlRuns: 'afterwards',
  control: {
    without: 'stall detection',
    edits: [
      {
        file: 'server/src/store/redlock/coordinator/members/membership.ts',
        original: '    this.#clockMonitor.stalled();',
        replacement: '',
      },
    ],
    breaks: /^C25: it suspects itself/,
  },
  play: async (stage) => {
    const deployment = await stage.deployment(SMALL);
    const server = deployment.server(1);
    const before = deployment.servers.map(({ logs }) => logs.length);
    const pausesMs: number[] = [];
    const { shifts, failures } = await underLoad(stage, deployment, async () => {
      // An idle server probes too rarely to notice such a short stall.
      await eventually(
        STEP_TIMEOUT_MS,
        'leases',
        async () => (await deployment.metric('holdfast_leases')) > 0 || undefined,
      );
      for (let stalls = 0; stalls < STALLS; stalls += 1) {
        // Before the first stall, this also outlasts the last timer that the server set while it was idle.
        await sleepUntil(nowUs() + STALL_US);
        const seen = server.logs.length;
        server.signal('SIGSTOP');
        await sleepUntil(nowUs() + STALL_US);
        server.signal('SIGCONT');
        // The server reports this only after detecting its own stall.
        const pauseMs = await stage.soon('C25', 'it suspects itself, and no more', STEP_TIMEOUT_MS / 5, () =>
          since(server, seen).some(({ event }) => event === 'self_trusted'),
        );
        pausesMs.push(pauseMs);
        // One round is enough for the control to show the violation.
        if (stage.control !== undefined) return;
      }
    });
    const blamed = deployment.servers.flatMap((each, index) =>
      since(each, before[index] ?? 0).filter(({ event }) => BLAMES.has(event ?? '')),
    );
    stage.check('C25', `nodes were blamed: ${JSON.stringify(blamed)}`, blamed.length === 0);
    stage.check('C25', `${failures} requests failed`, failures === 0);
    const longest = seconds(Math.max(...pausesMs));
    return (figures) => `itself again within ${longest}, ${shifts.join(' and ')} leases; ${measured(figures)}`;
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
    file: 'server/src/core/acquire/attempts.ts',
    original: '    const timing = this.#grants.deliverableValidity(',
    replacement: `    ${suspendCode(COUNTED_LATE)}\n    const timing = this.#grants.deliverableValidity(`,
  },
  {
    file: 'server/src/core/acquire/attempts.ts',
    original: '    this.#grants.deliver(',
    replacement: `    ${suspendCode(GRANTED_LATE)} ${suspendCode(GRANTED_IN_TIME)}\n    this.#grants.deliver(`,
  },
];

/** Resolves when the server process is suspended. */
async function waitUntilSuspended(server: ServerProcess): Promise<void> {
  await eventually(STEP_TIMEOUT_MS, 'a stalled server', () =>
    /\) T /.test(readFileSync(`/proc/${server.pid}/stat`, 'utf8')) ? true : undefined,
  );
}

/** Suspends the server until another client holds the resource that it was about to grant. */
async function overtaken(stage: Stage, deployment: Deployment, name: string): Promise<void> {
  const [late, other] = [deployment.client(1), deployment.client(2)];
  await late.connect(deployment.server(1).address);
  const granted = late.acquire(name, TTL_MS, 3 * STEP_TIMEOUT_MS);
  granted.catch(() => undefined);
  await waitUntilSuspended(deployment.server(1));
  await other.acquire(name, LASTING_TTL_MS, STEP_TIMEOUT_MS);
  deployment.server(1).signal('SIGCONT');
  await eventually(STEP_TIMEOUT_MS, 'what becomes of it', async () => {
    const isWaiting = stage.control === undefined && (await deployment.metric('holdfast_waiters')) === 1;
    return late.has('granted') || isWaiting || undefined;
  });
  stage.check('I3', `${name}: a grant was relied on whose time was over`, !late.has('granted'));
  await other.release(name);
  await granted;
  await late.release(name);
}

const B3: ProcessScenario = {
  id: 'B3',
  title: 'the server stalls between quorum and response: for 0.5 TTL, and until another client holds',
  kind: 'played',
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
