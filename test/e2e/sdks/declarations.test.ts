// Runs the rules of "Declaring a schedule" in client/src/jobs/README.md.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { awaitAll, eventually, PATIENCE_MS, within } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { has, SDKS, type Sdk } from '#support/sdks/clients.js';
import { startMethodProxy } from '#support/sdks/method-proxy.js';
import type { ScheduleStep } from '#support/sdks/protocol.js';
import { type Endpoint, proxyFor, Worker, withEachSdk } from '#support/sdks/worker.js';
import { CURRENT_SERVER, startServer } from '#support/server-process.js';
import { WallClock } from '#support/wall-clock.js';

const HTTP = ['--http-listen', '127.0.0.1:0'];
const HOUR_MS = 3_600_000;
const SINCE = '2020-01-01';
const CATCH_UP = { within: 3 * 3_600, since: Date.parse(SINCE) };
/** Half the deadline of a declaration, so that a client which waits for one misses this limit. */
const LIMIT_MS = 15_000;

interface Listed {
  readonly namespace: string;
  readonly name: string;
  readonly state: string;
  readonly cron?: string;
  readonly timeZone?: string;
  readonly everyMs?: string;
  readonly nextTickMs?: string;
  readonly latestRun?: { readonly state: string };
}

/** The gRPC status and the HTTP status with which a proxy answers each declaration. */
const FAULTS = { 'are unknown': [12, 404], fail: [14, 503], hang: undefined } as const;

async function listJobs({ httpUrl }: Endpoint): Promise<readonly Listed[]> {
  const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{}' };
  const response = await fetch(`${httpUrl}/holdfast.v1.ScheduleService/ListJobs`, post);
  expect(response.status).to.equal(200);
  return ((await response.json()) as { jobs?: Listed[] }).jobs ?? [];
}

function tick(server: Endpoint, name: string, times: readonly string[], ...command: readonly string[]) {
  // With the default tolerance, the command would wait up to 20 s for a tick that is nearly due.
  const args = ['tick', name, ...times, '--tolerance', '500ms', '--within', '3h', '--since', SINCE, '--', ...command];
  return runHoldfast(args, { server: server.address });
}

describe('every SDK declares the schedule of a job with records:', () => {
  const owned: { stop(): Promise<unknown> }[] = [];
  let jobCount = 0;

  function own<Part extends { stop(): Promise<unknown> }>(part: Part): Part {
    owned.push(part);
    return part;
  }

  /** Starts a job that is due every second, in a worker that has a second server to go to. */
  async function startJob(sdk: Sdk, server: Endpoint, first = server) {
    const { endpoint, proxy: second } = await proxyFor(sdk, server);
    own(second).treat('up', { kind: 'hold' });
    const worker = new Worker(sdk, [first, endpoint], { command: 'steps' });
    const name = `${sdk}-${jobCount++}`;
    // A first tick without its whole period could be reported as missed. So connect first, and start as a second begins.
    await worker.does({ step: 'lock', name: `warm-up/${name}` }, 'ok');
    await sleep(1_010 - (Date.now() % 1_000));
    worker.send({ step: 'schedule', name, every: 1, ...CATCH_UP });
    let latestMs = (await worker.next('held', name)).at;
    return {
      async runsOn(): Promise<void> {
        for (const fromMs = Date.now(); latestMs < fromMs + 2_000;) {
          const { at } = await within(LIMIT_MS, `a tick of ${name}`, worker.next('held', name));
          expect(at).to.be.above(latestMs);
          latestMs = at;
        }
      },
      async endsQuietly(): Promise<void> {
        worker.send({ step: 'end', name });
        await within(LIMIT_MS, `the close of ${name}`, worker.next('closed', name));
        await within(LIMIT_MS, `the exit of ${name}`, worker.finish());
        expect(worker.has('error', name), worker.output).to.equal(false);
        // A busy machine can skip a tick of this frequency.
        expect(worker.log.filter((line) => !/ticks? skipped|--trace-warnings/.test(line))).to.deep.equal([]);
        expect(second.hasBufferedBytes, `${name} has called its second server`).to.equal(false);
      },
    };
  }

  async function expectTickToRun(server: Endpoint): Promise<void> {
    const running = tick(server, `shell-${jobCount++}`, ['--every', '1m'], 'sh', '-c', 'sleep 1; echo ran; exit 3');
    const { code, stderr, stdout } = await within(LIMIT_MS, 'holdfast tick', running);
    expect({ code, stderr, stdout }).to.deep.equal({ code: 3, stderr: '', stdout: 'ran\n' });
  }

  afterEach(async () => {
    await Worker.killAll();
    await awaitAll(owned.splice(0).map((each) => each.stop()));
  });

  it('the server lists the job with its schedule, and as overdue once its process is dead', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-declarations-'));
    own({ stop: async () => rmSync(folder, { recursive: true }) });
    const clock = new WallClock(folder, 'server');
    const server = own(await startServer({ args: HTTP, env: clock.env, program: CURRENT_SERVER }));
    const cron = { cron: '7 * * * *', timeZone: 'Asia/Tokyo' };
    const expected: Record<string, Partial<Listed>> = {};
    const parkedMs = Date.parse('2200-01-01');
    await withEachSdk(async (sdk) => {
      const worker = new Worker(sdk, [server], { command: 'steps', namespace: 'shop' });
      const start = (name: string, step: Partial<ScheduleStep>, listed?: Partial<Listed>): void => {
        worker.send({ step: 'schedule', name, ...step });
        if (listed) expected[`shop/${name}`] = listed;
      };
      if (has(sdk, 'unrecordedTicks')) start(`${sdk}-unrecorded`, { every: 1 });
      start(`${sdk} 5%@é`, { ...cron, ...CATCH_UP }, cron);
      start(`${sdk}-every`, { every: 3_600, ...CATCH_UP }, { everyMs: String(HOUR_MS) });
      const nextTickMs = String(parkedMs + HOUR_MS);
      start(`${sdk}-parked`, { every: 3_600, ...CATCH_UP, since: parkedMs }, { nextTickMs });
      if (sdk !== 'typescript') return;
      const at = Math.floor(Date.now() / HOUR_MS) * HOUR_MS;
      worker.send({
        step: 'run',
        name: 'nest',
        nestjs: true,
        server: server.address,
        at,
        within: 7_200,
        ttl: 10,
        grace: 1,
      });
      worker.send({ step: 'act', name: 'nest', act: 'return' });
      expected['default/nest'] = { cron: `0 0 ${new Date(at).getUTCHours()} * * *`, timeZone: 'UTC' };
    });
    await tick(server, 'shell', ['--cron', cron.cron, '--time-zone', cron.timeZone], 'true');
    await tick(server, 'shell-every', ['--every', '1h'], 'true');
    await tick(server, 'shell-by-hand', ['--at', 'now'], 'true');
    Object.assign(expected, { 'default/shell': cron, 'default/shell-every': { everyMs: String(HOUR_MS) } });

    const watched = async (): Promise<Record<string, Listed>> => {
      const jobs = (await listJobs(server)).filter(({ state }) => state !== 'STATE_UNWATCHED');
      return Object.fromEntries(jobs.map((job) => [`${job.namespace}/${job.name}`, job]));
    };
    const alive = await eventually(PATIENCE_MS, 'all jobs to be listed', async () => {
      const jobs = await watched();
      const isReady = (key: string) =>
        key.endsWith('-parked') ? jobs[key] : jobs[key]?.latestRun?.state === 'STATE_DONE';
      return Object.keys(expected).every(isReady) ? jobs : undefined;
    });
    expect(alive).to.have.all.keys(Object.keys(expected));
    for (const [key, job] of Object.entries(alive))
      expect(job, key).to.include({ ...expected[key], state: 'STATE_OK' });

    await Worker.killAll();
    clock.shiftBy(26 * HOUR_MS);
    const dead = await watched();
    for (const key of Object.keys(expected))
      expect(dead[key]?.state, key).to.equal(key.endsWith('-parked') ? 'STATE_OK' : 'STATE_OVERDUE');
  });

  for (const [fault, answer] of Object.entries(FAULTS)) {
    it(`declarations that ${fault} leave the ticks, the connections, the log and the exit alone (timed)`, async () => {
      const server = own(await startServer({ args: HTTP }));
      await withEachSdk(async (sdk) => {
        const proxy = own(await startMethodProxy(server, 'DeclareJob', answer));
        const job = await startJob(sdk, server, proxy);
        await eventually(PATIENCE_MS, `a declaration of ${sdk}`, () => proxy.seen.calls || undefined);
        await job.runsOn();
        expect(proxy.seen, sdk).to.deep.equal({ calls: 1, open: answer ? 0 : 1, closedConnections: 0 });
        await job.endsQuietly();
      });
      const proxy = own(await startMethodProxy(server, 'DeclareJob', answer));
      await expectTickToRun(proxy);
      expect(proxy.seen.calls).to.equal(1);
    });
  }

  it('jobs run while PostgreSQL stores their declarations slowly, or not at all (timed)', async () => {
    const deployment = own(new Deployment({ store: 'postgres', postgres: { durable: true }, args: HTTP }));
    const server = await (await deployment.start()).addServer({ program: CURRENT_SERVER });
    const sql = await deployment.postgres.client();
    own({ stop: () => sql.on('error', () => undefined).end() });
    const startAll = async (seconds: number) => {
      await sql.query(`
        create or replace function slow() returns trigger language plpgsql
          as 'begin perform pg_sleep(${seconds}); return new; end';
        create or replace trigger slow before insert on holdfast.jobs for each row execute function slow()`);
      const jobs = await withEachSdk((sdk) => startJob(sdk, server));
      const sleeping = "select from pg_stat_activity where wait_event = 'PgSleep'";
      await eventually(PATIENCE_MS, 'a waiting declaration', async () => (await sql.query(sleeping)).rows[0]);
      await awaitAll([...jobs.map((job) => job.runsOn()), expectTickToRun(server)]);
      return jobs;
    };

    const slow = await startAll(1);
    await eventually(PATIENCE_MS, 'all declarations to be stored', async () => {
      return (await sql.query('select from holdfast.jobs')).rowCount === SDKS.length + 1 || undefined;
    });
    await awaitAll(slow.map((job) => job.endsQuietly()));
    await awaitAll((await startAll(600)).map((job) => job.endsQuietly()));
  });
});
