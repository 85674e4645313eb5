import { CrowdProcess } from '../../harness/crowd-process.js';
import { SLACK_MS, STEP_TIMEOUT_MS, TTL_MS } from '../../harness/proxied-deployment.js';
import type { Stage } from '../../harness/stage.js';
import { NO_HOLDER_CHECK } from '../controls.js';
import { measured, type Scenario, seconds } from '../scenario.js';
import { R, SMALL } from '../steps.js';

/** As many as two cores can run alongside the servers and nodes. */
const CLIENTS = 1_000;
/** The control concerns ownership rather than scale. */
const FEW_CLIENTS = 100;
const LONG_TTL_MS = 60_000;
const BACK_MS = 30_000;
/** The clients share one process, so one attempt may take as long as all of them. */
const OF_CROWD = { attemptTimeoutMs: 10_000 };
/** The client's initial backoff. It doubles, and jitter removes at most half. */
const FIRST_PAUSE_MS = 50;
const LONGEST_PAUSE_MS = 2_000;

/** Returns the maximum number of connection attempts during an outage of `withinMs`. */
function maxAttempts(withinMs: number): number {
  // One immediate attempt, and one when the client detects the lost connection.
  let attempts = 2;
  for (let [passedMs, pauseMs] = [0, FIRST_PAUSE_MS]; passedMs < withinMs; attempts += 1) {
    passedMs += pauseMs / 2;
    pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS);
  }
  return attempts;
}

export const D13: Scenario = {
  id: 'D13',
  runsAlone: true,
  title: `the server of ${CLIENTS} clients is killed, each of which holds a lease, and comes back`,
  control: NO_HOLDER_CHECK,
  play: async (stage) => {
    const crowd = await CrowdProcess.start();
    try {
      return await storm(stage, crowd, stage.control === undefined ? CLIENTS : FEW_CLIENTS);
    } finally {
      await crowd.kill();
    }
  },
};

const storm = async (stage: Stage, crowd: CrowdProcess, clients: number): ReturnType<Scenario['play']> => {
  const deployment = await stage.deployment({ ...SMALL, nodes: 3, maxTtlMs: LONG_TTL_MS });
  const [holder, rival] = [deployment.client(1), deployment.client(2)];
  const clientProxy = deployment.clientProxy();
  await Promise.all([holder.connect(clientProxy.address), rival.connect(deployment.server(2).address)]);
  await crowd.join([clientProxy.address], clients, OF_CROWD);
  await crowd.hold(LONG_TTL_MS);
  const first = await holder.acquire(R, LONG_TTL_MS);
  const askedBefore = clientProxy.asked;
  const killedMs = performance.now();
  await deployment.server(1).kill();
  const refused = rival.refusal(R, LONG_TTL_MS, SLACK_MS);
  await deployment.restart(1);
  const upMs = performance.now();
  await holder.acquire('fresh', TTL_MS, STEP_TIMEOUT_MS);
  const freshMs = performance.now() - upMs;
  const backMs = await stage.soon(
    'I11',
    'all clients back',
    BACK_MS,
    async () => (await crowd.count()).connected === clients,
  );
  const wholeMs = performance.now() - killedMs;
  const attempts = (clientProxy.asked - askedBefore) / clients;
  stage.check('D13', `${attempts} attempts each in ${seconds(wholeMs)}`, attempts <= maxAttempts(wholeMs));
  const { held, lost } = await crowd.count();
  stage.check('I11', `${held} of ${clients} leases came back, ${lost} were lost`, held === clients && lost === 0);
  stage.check('I3', 'what is held was granted by the other server', (await refused) !== undefined);
  stage.check('I11', 'the holder lost its lease', await holder.mayWrite(R));
  const lag = async (rank: string): Promise<string> =>
    seconds(1_000 * (await deployment.metric(`holdfast_event_loop_lag_seconds\\{rank="${rank}"\\}`)));
  const [p99, longest] = [await lag('p99'), await lag('longest')];
  await holder.release(R);
  const next = await rival.acquire(R, TTL_MS, STEP_TIMEOUT_MS);
  stage.check('I1', 'the token does not rise', BigInt(next.token) > BigInt(first.token));
  return (figures) =>
    `${clients} back with their leases ${seconds(freshMs + backMs)} after the server, a fresh one granted after ${seconds(freshMs)}, ` +
    `${attempts.toFixed(1)} attempts each; the server’s turns late by ${p99} (99 %), ${longest} at most; ${measured(figures)}`;
};
