import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { awaitAll, eventually, PATIENCE_MS } from '#support/deadline.js';
import { type CommandRun, runHoldfast } from '#support/holdfast-command.js';
import { JobDeployment } from '#support/sdks/job-deployment.js';
import { Worker } from '#support/sdks/worker.js';
import type { ServerProcess } from '#support/server-process.js';

const name = 'billing';
const timeZone = 'UTC';
const PERIOD_MS = 2_000;
const REPLICAS = ['typescript', 'python', 'go', 'go-grpc', 'java', 'shell'] as const;
type Replica = (typeof REPLICAS)[number];

interface Schedule {
  readonly cron: string;
  readonly since: number;
}

describe('one job on TypeScript, Python, Go, Java and shell replicas', () => {
  const deployment = new JobDeployment('embedded');
  const workers = new Map<Replica, Worker>();
  const runs: { readonly by: Replica; readonly at: number; readonly token: number }[] = [];
  /** Stops a running replica gracefully. */
  const running = new Map<Replica, () => Promise<unknown>>();
  let server: ServerProcess;

  beforeEach(async () => {
    server = (await deployment.start()).server();
    for (const sdk of REPLICAS) if (sdk !== 'shell') workers.set(sdk, new Worker(sdk, [server], { command: 'steps' }));
    await awaitAll([...workers.values()].map((worker) => worker.next('started')));
  });
  afterEach(async () => {
    await Worker.killAll();
    await running.get('shell')?.();
    await deployment.stop();
  });

  async function tick({ cron, since }: Schedule): Promise<CommandRun> {
    const times = ['--cron', cron, '--time-zone', timeZone, '--since', new Date(since).toISOString()];
    const command = ['sh', '-c', 'echo "$HOLDFAST_TICK $HOLDFAST_TOKEN"'];
    const flags = [...times, '--within', '1h', '--tolerance', '500ms'];
    const run = await runHoldfast(['tick', name, ...flags, '--', ...command], { server: server.address });
    const [at = '', token] = run.stdout.split(' ');
    if (at !== '') runs.push({ by: 'shell', at: Date.parse(at), token: Number(token) });
    return run;
  }

  function start(replica: Replica, schedule: Schedule): void {
    const worker = workers.get(replica);
    if (worker !== undefined) {
      worker.send({ step: 'schedule', name, timeZone, within: 3_600, tolerance: 0.5, lasts: 0.2, ...schedule });
      running.set(replica, () => {
        worker.send({ step: 'end', name });
        return awaitAll([worker.next('done', name), worker.next('closed', name)]);
      });
      return;
    }
    const stopped = new AbortController();
    const crontab = (async () => {
      while (!stopped.signal.aborted) {
        await tick(schedule);
        await sleep(PERIOD_MS - (Date.now() % PERIOD_MS), undefined, stopped).catch(() => undefined);
      }
    })();
    running.set(replica, () => {
      stopped.abort();
      return crontab;
    });
  }

  async function stop(replicas: readonly Replica[]): Promise<void> {
    await awaitAll(replicas.map(async (replica) => await running.get(replica)?.()));
    for (const replica of replicas) running.delete(replica);
  }

  async function collectRuns(): Promise<typeof runs> {
    for (const [by, worker] of workers) {
      while (worker.has('held', name)) {
        const { at, token } = await worker.next('held', name);
        runs.push({ by, at, token: Number(token) });
      }
    }
    return runs;
  }

  const runAfter = (ms: number, what: string): Promise<unknown> =>
    eventually(PATIENCE_MS, what, async () => (await collectRuns()).find(({ at }) => at > ms));

  it('runs each tick once, through a deploy and an outage', async () => {
    const frequent = { cron: '*/2 * * * * *', since: 0 };
    // Each replica is the only one for a tick. The others then start while that tick is still within its window.
    for (const survivor of REPLICAS) {
      for (const replica of REPLICAS) if (!running.has(replica)) start(replica, frequent);
      await runAfter(Date.now(), 'a run among all replicas');
      await stop(REPLICAS.filter((replica) => replica !== survivor));
      await runAfter(Date.now(), `a run by ${survivor}`);
    }
    await stop(REPLICAS);

    // The next deploy makes the job daily, and the server is down when its tick is due.
    const since = Date.now();
    const night = new Date(Math.ceil(since / 1_000) * 1_000 + 1_000);
    const daily = { cron: `${night.getUTCSeconds()} ${night.getUTCMinutes()} ${night.getUTCHours()} * * *`, since };
    // After a crash, the store could restore the last run's lease for a whole TTL.
    await server.kill('SIGTERM');
    for (const replica of workers.keys()) start(replica, daily);
    await sleep(night.getTime() - Date.now());
    const machines = [tick(daily), tick(daily)];
    await sleep(1_000);
    await deployment.restart(1);
    for (const { code, stderr } of await Promise.all(machines)) expect(code, stderr).to.equal(0);
    await stop(REPLICAS);

    const byTime = (await collectRuns()).toSorted((a, b) => a.at - b.at);
    const ticks = byTime.map(({ at }) => at);
    expect(ticks).to.deep.equal([...new Set(ticks)]);
    expect(ticks.at(-1)).to.equal(night.getTime());
    expect(byTime.toSorted((a, b) => a.token - b.token)).to.deep.equal(byTime);
    expect([...new Set(byTime.map(({ by }) => by))]).to.have.members([...REPLICAS]);
    const { stdout } = await runHoldfast(['jobs', name, '--json'], { server: server.address });
    const records: readonly { at: string; outcome: string }[] = JSON.parse(stdout);
    const latest = ticks.toReversed().slice(0, 20);
    expect(records.map(({ at, outcome }) => [Date.parse(at), outcome])).to.deep.equal(latest.map((at) => [at, 'done']));
  });
});
