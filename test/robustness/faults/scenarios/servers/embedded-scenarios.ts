import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { nowUs } from '#support/history/events.js';
import type { ServerProcess } from '#support/server-process.js';
import { EXIT } from '../../../../../server/src/process/exit-codes.js';
import { CrowdProcess } from '../../harness/crowd-process.js';
import { guard } from '../../harness/disabled-safeguards.js';
import { type ProxiedDeployment, STEP_TIMEOUT_MS } from '../../harness/proxied-deployment.js';
import type { Stage } from '../../harness/stage.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { R, sleepUntil, stopWorkloads } from '../steps.js';

/** Longer than a loaded machine takes for a restart. */
const LONG_TTL_MS = 60_000;
const KILLS = 4;
/** Clients that take lease after lease and keep all of them. */
const GATHERERS = 4;
/** The server is killed within this time after reaching the required numbers of grants and writes. */
const WITHIN_MS = 100;
const GRANTS = 50;
const WRITES = 5;
/** TTL of the contended resource. A restart may block it for this long even after a release. */
const SHORT_TTL_MS = 500;
/** Size of the two LMDB meta pages. Writes beyond them are made to fail. */
const HEADER_BYTES = 8_192;

/** Resolves when the server has made new grants and the contended resource has new writes. */
async function waitForProgress(deployment: ProxiedDeployment): Promise<void> {
  const before = deployment.resource.log.length;
  await eventually(PATIENCE_MS, `${GRANTS} grants, and ${WRITES} writes`, async () => {
    const granted = /^holdfast_acquires_total\{outcome="granted"\} (\d+)$/m.exec(await deployment.metrics())?.[1];
    return (Number(granted) >= GRANTS && deployment.resource.log.length >= before + WRITES) || undefined;
  });
}

/** Waits for a random time. */
async function sleepRandomly(): Promise<void> {
  await sleepUntil(nowUs() + Math.random() * WITHIN_MS * 1_000);
}

/** Makes all further disk writes fail. Returns how the server exited. */
async function failDiskWrites(stage: Stage, { pid, ended, logs }: ServerProcess): Promise<string> {
  await promisify(execFile)('prlimit', ['--pid', String(pid), `--fsize=${HEADER_BYTES}`]);
  const { code, signal } = await ended;
  const words = logs.find(({ event }) => event === 'store_failed');
  const isRight = code === EXIT.storeRefused && words !== undefined;
  stage.check('G1', `the server ended with ${code ?? signal} when the disk refused a write`, isRight);
  return `exit code ${code}, ${words?.msg}`;
}

async function killRepeatedly(stage: Stage, crowd: CrowdProcess) {
  const deployment = await stage.deployment({ nodes: 0, servers: 1, clients: 2, maxTtlMs: LONG_TTL_MS });
  await Promise.all(deployment.clients.map((client) => client.connect(...deployment.clientProxies)));
  await crowd.join(deployment.clientProxies, GATHERERS, { maxBackoffMs: 100 });
  for (const client of deployment.clients) client.work([R], SHORT_TTL_MS, 1, deployment.resource.address);
  await crowd.gather(LONG_TTL_MS);
  let [longestMs, last] = [0, ''];
  await waitForProgress(deployment);
  for (let round = 0; round <= KILLS; round += 1) {
    await sleepRandomly();
    if (round < KILLS) await deployment.server().kill();
    else last = await failDiskWrites(stage, deployment.server());
    const startMs = performance.now();
    await deployment.restart(1);
    longestMs = Math.max(longestMs, performance.now() - startMs);
    await waitForProgress(deployment);
    // The control can stop at the first lost lease.
    if (stage.control !== undefined && (await crowd.count()).lost > 0) break;
  }
  await crowd.enough();
  await stopWorkloads(stage, deployment);
  await eventually(PATIENCE_MS, 'all back', async () => (await crowd.count()).connected === GATHERERS || undefined);
  const { gathered, unrisen, lost } = await crowd.count();
  stage.check('I1', `${unrisen} tokens did not rise`, unrisen === 0);
  stage.check('S1', `${lost} of ${gathered} acknowledged leases are lost`, lost === 0);
  if (lost === 0) {
    const all = async (): Promise<boolean> =>
      (await deployment.metric('holdfast_leases')) === (await crowd.count()).gathered;
    await stage.soon('S1', 'the server has all of them', STEP_TIMEOUT_MS, all);
  }
  return { gathered, longestMs, last };
}

const G1: Scenario = {
  id: 'G1',
  runsAlone: true,
  title: `a server with the embedded store is killed ${KILLS} times under load, and then its disk refuses a write`,
  control: {
    without: 'the disk sync before a grant is acknowledged',
    edits: guard('commit-before-answer'),
    breaks: /^S1: \d+ of \d+ acknowledged leases are lost/,
  },
  play: async (stage) => {
    const crowd = await CrowdProcess.start();
    try {
      const { gathered, longestMs, last } = await killRepeatedly(stage, crowd);
      return (figures) =>
        `${gathered} leases acknowledged, all kept; serves again within ${seconds(longestMs)}; a refused write: ${last}; ${measured(figures)}`;
    } finally {
      await crowd.kill();
    }
  },
};

export const EMBEDDED_SCENARIOS: readonly Scenario[] = [G1];
