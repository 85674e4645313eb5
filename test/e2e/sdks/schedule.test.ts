// Runs the rules of `schedule` in client/src/jobs/README.md. Each job has its own client inside its language's worker.
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { awaitAll, eventually, PATIENCE_MS } from '#support/deadline.js';
import { has, SDKS, type Sdk, usesHttp } from '#support/sdks/clients.js';
import { JobDeployment } from '#support/sdks/job-deployment.js';
import { startMethodProxy } from '#support/sdks/method-proxy.js';
import type { Act, ScheduleStep, WorkerEvent } from '#support/sdks/protocol.js';
import { addressFor, type Endpoint, eachSdkWith, proxyFor, Worker, withEachSdk } from '#support/sdks/worker.js';
import { CURRENT_SERVER, type ServerProcess, startServer } from '#support/server-process.js';
import { tickKey } from '../../../client/src/jobs/tick-key.js';
import { makeToken } from '../../../server/src/access/tokens.js';

type Options = Partial<ScheduleStep>;

const HTTP = ['--http-listen', '127.0.0.1:0'];
const EACH_SECOND = { cron: '* * * * * *', timeZone: 'UTC' };
const YEARLY = { cron: '0 3 29 2 *', timeZone: 'UTC' };
/** The window of a job that catches up, in seconds. It is far longer than the time between two ticks. */
const CATCH_UP = { within: 3 * 3_600 };
/** In seconds. Short enough to outlast in a test, long enough for a busy machine. */
const TTL = 30;

/** Refused expressions, with the spelling that keeps their ticks, and that of the other scheduler's meaning. */
const RIGHT_SPELLINGS = {
  '0 3 * * ? *': ['0 3 * * * *', '0 3 * * *'],
  '0 3 ? * 2-6 *': ['0 3 * * 2-6 *', '0 3 * * MON-FRI'],
  '0 3 ? * 2/2 *': ['0 3 * * 2/2 *'],
  '? 3 * * *': ['* 3 * * *'],
  '0 3 ? * 1,7': ['0 3 * * 1,7', '0 3 * * SUN,SAT'],
  '0 0 3 ? * 6#3': ['0 0 3 * * 6#3', '0 0 3 * * FRI#3'],
  '0 0 3 ? * 0': ['0 0 3 * * 0'],
};

const modesOf = (sdk: Sdk): readonly Options[] => (has(sdk, 'unrecordedTicks') ? [{}, CATCH_UP] : [CATCH_UP]);
const latestSecond = (): number => Math.floor(Date.now() / 1_000) * 1_000;

describe('every SDK follows the rules of schedule:', () => {
  const { line, token } = makeToken('jobs');
  const workers = new Map<Sdk, Worker>();
  /** The servers and proxies of the current test, and those of the whole suite. */
  const owned: { stop(): Promise<unknown> }[] = [];
  const shared: typeof owned = [];
  let folder: string;
  let server: ServerProcess;
  let client: Client;
  let outage: Awaited<ReturnType<typeof beginOutage>>;
  let jobCount = 0;

  async function own(starting: Promise<ServerProcess>): Promise<ServerProcess> {
    owned.push(await starting);
    return await starting;
  }

  /** One call of `schedule`. */
  class Job {
    readonly worker: Worker;
    readonly name: string;

    constructor(
      readonly sdk: Sdk,
      options: Options,
      { address, httpUrl }: Endpoint = server,
    ) {
      this.worker = workers.get(sdk) as Worker;
      this.name = options.name ?? `${sdk}-${jobCount++}`;
      const settings = has(sdk, 'unrecordedTicks') ? options : { ...CATCH_UP, ...options };
      this.worker.send({ step: 'schedule', name: this.name, server: usesHttp(sdk) ? httpUrl : address, ...settings });
    }

    next(kind: WorkerEvent['event']): Promise<WorkerEvent> {
      return this.worker.next(kind, this.name);
    }

    has(kind: WorkerEvent['event']): boolean {
      return this.worker.has(kind, this.name);
    }

    /** Resolves to the tick of the next run that is later than `ms`. */
    async runAfter(ms = 0): Promise<number> {
      const { at } = await this.next('held');
      return at > ms ? at : await this.runAfter(ms);
    }

    /** Resolves to the next error, apart from the ticks that a busy machine misses. */
    async error(): Promise<WorkerEvent> {
      const error = await this.next('error');
      return error.outcome === 'unavailable' ? await this.error() : error;
    }

    /** The lines of the log that name this job, and contain a text. */
    warnings(text: string): readonly string[] {
      return this.worker.log.filter((each) => each.includes(text) && each.split(/:? /).includes(this.name));
    }

    warning(text: string, index = 0): Promise<string> {
      return eventually(PATIENCE_MS, `${this.name} to log "${text}"`, () => this.warnings(text)[index]);
    }

    async act(act: Act): Promise<void> {
      this.worker.send({ step: 'act', name: this.name, act });
      if (act !== 'return' && act !== 'throw') await this.next('acted');
    }

    /** Closes the client. The call must have lasted until then, and must end without an error. */
    async end(): Promise<void> {
      expect(this.has('done'), this.worker.output).to.equal(false);
      this.worker.send({ step: 'end', name: this.name });
      expect((await this.next('done')).outcome, this.worker.output).to.equal('ok');
      await this.next('closed');
    }
  }

  async function behindProxy(sdk: Sdk, options: Options, first: Endpoint = server) {
    const { endpoint, proxy } = await proxyFor(sdk, first);
    owned.push(proxy);
    const moveTo = (other: Endpoint): void => {
      proxy.redirect(Number(addressFor(sdk, other).split(':')[1]));
      proxy.cut();
    };
    return { job: new Job(sdk, options, endpoint), proxy, moveTo };
  }

  /** Runs a scenario for all SDKs at once, with and without records. */
  const inBothModes = <Result>(scenario: (sdk: Sdk, options: Options) => Promise<Result>): Promise<Result[]> =>
    awaitAll(SDKS.flatMap((sdk) => modesOf(sdk).map((mode) => scenario(sdk, { ...EACH_SECOND, ...mode }))));

  async function expectRefusals(sdk: Sdk, calls: readonly Options[], { hasHandler = true } = {}): Promise<void> {
    for (const options of calls) {
      const job = new Job(sdk, options);
      const { outcome } = await job.next('done');
      expect([outcome, job.has('held')], `${sdk}: ${JSON.stringify(options)}`).to.deep.equal(['refused', false]);
      if (hasHandler) expect((await job.error()).outcome, `the handler of ${job.name}`).to.equal('refused');
    }
  }

  /** Kills a server, and lets a run of each SDK end without it. */
  async function beginOutage() {
    const crashing = await own(startServer({ args: HTTP }));
    const jobs = await withEachSdk(async (sdk) => {
      const started = await behindProxy(sdk, { ...EACH_SECOND, ttl: TTL, work: 'acts' }, crashing);
      await started.job.next('held');
      return started;
    });
    await crashing.kill();
    for (const { job } of jobs) await job.act('return');
    return { jobs, dataDir: crashing.dataDir, startedMs: Date.now() };
  }

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-schedule-'));
    const deployment = await new JobDeployment('embedded').start();
    owned.push(deployment);
    server = deployment.server();
    client = await connect(server.address);
    await withEachSdk(async (sdk) => {
      workers.set(sdk, new Worker(sdk, [server], { command: 'steps', token }));
      // The first job loads the worker's libraries.
      const job = new Job(sdk, { every: 0.1 });
      await job.next('held');
      await job.end();
    });
    // The last test needs a long outage, which passes during the others.
    outage = await beginOutage();
    shared.push(...owned.splice(0));
  });
  afterEach(() => awaitAll(owned.splice(0).map((each) => each.stop())));
  after(async () => {
    await Worker.killAll();
    await client.close();
    await awaitAll([...owned, ...shared].map((each) => each.stop()));
    rmSync(folder, { recursive: true });
  });

  it('1: it takes an interval, or a cron expression of five or six fields', async () => {
    const periods = [
      [{ every: 0.7 }, 700],
      [{ cron: '*/2 * * * * *', timeZone: 'UTC' }, 2_000],
      [{ cron: '*/5 * * * *', timeZone: 'Asia/Tokyo', ...CATCH_UP }, 300_000],
    ] as const;
    await withEachSdk((sdk) =>
      awaitAll(
        periods.map(async ([options, periodMs]) => {
          const job = new Job(sdk, options);
          const at = await job.runAfter();
          expect([at % periodMs, at <= Date.now()], job.name).to.deep.equal([0, true]);
          await job.end();
        }),
      ),
    );
  });

  it('1: it refuses H, an expression that never fires, and a missing or unknown zone', () =>
    withEachSdk(async (sdk) => {
      await expectRefusals(sdk, [
        { ...EACH_SECOND, cron: 'H 3 * * *' },
        { ...EACH_SECOND, cron: '0 3 30 2 *' },
        { ...EACH_SECOND, timeZone: 'Europe/Atlantis' },
      ]);
      // In Java, these do not compile.
      if (sdk !== 'java') await expectRefusals(sdk, [{ cron: EACH_SECOND.cron }, { ...EACH_SECOND, every: 1 }, {}]);
    }));

  it('1: a cron expression must say whether it catches up, and an interval need not', () =>
    eachSdkWith('unrecordedTicks')(async (sdk) => {
      const { message, outcome } = await new Job(sdk, { ...EACH_SECOND, omitsCatchUp: true }).next('done');
      expect(outcome, sdk).to.equal('refused');
      expect(message).to.match(/catch_?up.*(false|NoCatchUp)/is);
      const job = new Job(sdk, { every: 1, omitsCatchUp: true });
      await job.runAfter();
      await job.end();
    }));

  it('2: it reports a proxy without the route for ticks, and keeps the ticks that it has asked for', async () => {
    const noRoute = await startMethodProxy(server, 'GetTicks', [12, 404]);
    owned.push(noRoute);
    await withEachSdk(async (sdk) => {
      const { job, moveTo } = await behindProxy(sdk, EACH_SECOND, noRoute);
      expect((await job.next('error')).message, sdk).to.contain('route');
      await sleep(1_500);
      expect([job.has('error'), job.has('held')], sdk).to.deep.equal([false, false]);
      moveTo(server);
      await job.runAfter();
      moveTo(noRoute);
      await job.runAfter(Date.now());
      await job.end();
    });
  });

  it('2: a short outage costs no tick', () =>
    withEachSdk(async (sdk) => {
      const [first, second] = [latestSecond(), latestSecond() + 3_000];
      const cron = `${[first, second].map((ms) => new Date(ms).getUTCSeconds())} * * * * *`;
      const { job, proxy } = await behindProxy(sdk, { ...EACH_SECOND, ...CATCH_UP, cron });
      // A slow start leaves only the second tick.
      const { at } = await job.next('freed');
      proxy.cut(true);
      await sleep(Math.max(0, second + 500 - Date.now()));
      proxy.heal();
      expect(at === second ? at : await job.runAfter(first), sdk).to.equal(second);
      await job.end();
    }));

  it('3: a daily time in a zone is the same tick in every language, and for runScheduled', async () => {
    const at = new Date(Math.floor(Date.now() / 60_000) * 60_000 - 3_600_000);
    const inNepal = new Date(at.getTime() + (5 * 60 + 45) * 60_000);
    const daily = { cron: `${inNepal.getUTCMinutes()} ${inNepal.getUTCHours()} * * *`, timeZone: 'Asia/Kathmandu' };
    await withEachSdk(async (sdk) => {
      const job = new Job(sdk, { ...daily, ...CATCH_UP });
      expect(await job.runAfter(), sdk).to.equal(at.getTime());
      await job.end();
      const catchUp = { withinMs: CATCH_UP.within * 1_000, since: new Date(0) };
      expect(await client.runScheduled(job.name, { at, catchUp }, () => 0)).to.include({ reason: 'claimed' });
    });
  });

  it('4: after a long run, only the latest tick runs', () =>
    inBothModes(async (sdk, options) => {
      const job = new Job(sdk, { ...options, work: 'acts' });
      await job.runAfter();
      await sleep(2_100);
      const latest = latestSecond();
      await job.act('return');
      expect(await job.runAfter(), job.name).to.be.at.least(latest);
      await job.end();
    }));

  it('4: after an outage, only the latest tick runs', () =>
    inBothModes(async (sdk, options) => {
      const { job, proxy } = await behindProxy(sdk, options);
      await job.next('freed');
      proxy.cut(true);
      const cutMs = Date.now();
      await sleep(2_500);
      const latest = latestSecond();
      proxy.heal();
      expect(await job.runAfter(cutMs), job.name).to.be.at.least(latest);
      await job.end();
    }));

  it("4: a tick that waits for another replica's run is owed only until the next is due", () =>
    withEachSdk(async (sdk) => {
      const name = `${sdk}-${jobCount++}`;
      const otherRun = await client.acquire(name);
      const job = new Job(sdk, { ...EACH_SECOND, ...CATCH_UP, name });
      await sleep(2_500);
      const latest = latestSecond();
      await otherRun.release();
      expect(await job.runAfter(), name).to.be.at.least(latest);
      await job.end();
    }));

  it('5: a bad option fails the call at once and reaches the handler, also if only the server knows the limit', () =>
    withEachSdk(async (sdk) => {
      await expectRefusals(sdk, [
        { ...YEARLY, ttl: 3_600 },
        { ...YEARLY, ttl: 3_600, ...CATCH_UP },
        { ...YEARLY, within: 300 * 86_400 },
      ]);
      // Java's builder throws before it has a handler.
      await expectRefusals(sdk, [{ every: 0.01 }], { hasHandler: sdk !== 'java' });
      if (!has(sdk, 'unrecordedTicks')) return;
      await expectRefusals(sdk, [
        { ...YEARLY, tolerance: 0.1 },
        { ...YEARLY, within: 5 },
        { ...YEARLY, tolerance: 3_600 },
      ]);
    }));

  it('5: errors go to the handler, and a failed tick is not repeated', () =>
    inBothModes(async (sdk, options) => {
      const job = new Job(sdk, { ...options, work: 'fail' });
      const first = await job.runAfter();
      expect((await job.error()).outcome, job.name).to.equal('failed');
      expect(await job.runAfter(), job.name).to.be.above(first);
      await job.end();
    }));

  it('5: a denial names the permission that cures it, once for each tick', async () => {
    const [tokens, permissions] = [join(folder, 'tokens'), join(folder, 'permissions')];
    writeFileSync(tokens, line);
    writeFileSync(permissions, 'jobs acquire default/other\n');
    const args = [...HTTP, '--tokens', tokens, '--permissions', permissions];
    const strict = await own(startServer({ args, program: CURRENT_SERVER }));
    await inBothModes(async (sdk, options) => {
      const startedMs = latestSecond();
      const job = new Job(sdk, { ...options, name: `${sdk} #${jobCount++} @100%*` }, strict);
      const { message, outcome } = await job.error();
      const lines = message.match(/^<identity> .*/gm) ?? [];
      expect([outcome, lines.length], message).to.deep.equal(['refused', 1]);
      appendFileSync(permissions, `${lines.join('\n').replaceAll('<identity>', 'jobs')}\n`);
      await job.next('freed');
      await job.end();
      let errors = 0;
      for (; job.has('error'); errors += 1) await job.next('error');
      expect(errors, job.name).to.be.at.most(Math.ceil((Date.now() - startedMs) / 1_000));
    });
  });

  it('6: a graceful close lets a run finish, also when the block of its client ends, and starts no other', () =>
    inBothModes(async (sdk, options) => {
      const job = new Job(sdk, { ...options, work: 'acts' });
      const at = new Date(await job.runAfter());
      await job.act('close');
      await job.act('leave');
      await sleep(1_100);
      expect([job.has('done'), (await client.holders(job.name)).length], job.name).to.deep.equal([false, 1]);
      while (job.has('error')) await job.next('error');
      await job.act('return');
      const { outcome } = await job.next('done');
      expect([outcome, job.has('held'), job.has('error')], job.worker.output).to.deep.equal(['ok', false, false]);
      if (!('within' in options)) return;
      const catchUp = { withinMs: CATCH_UP.within * 1_000, since: new Date(0) };
      expect(await client.runScheduled(job.name, { at, catchUp }, () => 0)).to.include({ reason: 'claimed' });
    }));

  it('6: a cancellation stops further ticks, and in Go returns while the run continues', () =>
    // A blocking call of Python has no cancellation.
    awaitAll(
      SDKS.filter((sdk) => !sdk.startsWith('python')).map(async (sdk) => {
        const job = new Job(sdk, { ...EACH_SECOND, work: 'acts' });
        await job.runAfter();
        await job.act('cancel');
        const early = sdk.startsWith('go') ? await job.next('done') : undefined;
        expect(await client.holders(job.name), sdk).to.have.lengthOf(1);
        await job.act('return');
        expect((early ?? (await job.next('done'))).outcome, sdk).to.equal('cancelled');
        await sleep(1_500);
        expect([job.has('held'), job.has('error')], job.worker.output).to.deep.equal([false, false]);
      }),
    ));

  it('6: a run that throws after a cancellation has an unknown outcome', () =>
    awaitAll(
      SDKS.filter((sdk) => !sdk.startsWith('python')).map(async (sdk) => {
        const job = new Job(sdk, { ...EACH_SECOND, ...CATCH_UP, work: 'acts' });
        const at = new Date(await job.runAfter());
        await job.act('cancel');
        await job.act('throw');
        const catchUp = { withinMs: CATCH_UP.within * 1_000, since: new Date(0), ifUnknown: 'retry' } as const;
        expect(await client.runScheduled(job.name, { at, catchUp }, () => 0), sdk).to.include({ ran: true });
      }),
    ));

  it('7: it warns of the first tick that a hung run costs, and then summarises', () =>
    inBothModes(async (sdk, options) => {
      const job = new Job(sdk, { ...options, work: 'acts' });
      await job.runAfter();
      await job.warning('not handled here');
      await sleep(5_000);
      expect(job.warnings('not handled here'), job.name).to.have.lengthOf(1);
      await job.act('return');
      await job.runAfter();
      await job.end();
      expect(await job.warning('not handled here', 1)).to.match(/\d+ ticks of/);
    }));

  it('7: it stays quiet about the ticks that a record or claim shows at another replica', () =>
    inBothModes(async (sdk, options) => {
      const job = new Job(sdk, { ...options, work: 'acts' });
      const at = await job.runAfter();
      const take = (ms: number): Promise<unknown> =>
        'within' in options
          ? client.once(tickKey(job.name, ms), {}, () => null)
          : client.using(`${job.name}/tick/${ms}`, { ttlMs: 60_000, holdLeastMs: 60_000 }, () => null);
      await awaitAll(Array.from({ length: 30 }, (_, index) => take(at + (index + 1) * 1_000)));
      const takenMs = Date.now();
      await sleep(3_500);
      await job.act('close');
      await job.act('return');
      await job.next('done');
      // On a busy machine, ticks can pass before they are taken.
      const firstTicks = job.warnings('not handled here').map((text) => Date.parse(/\d{4}-\S+/.exec(text)?.[0] ?? ''));
      for (const ms of firstTicks) expect(ms, job.worker.output).to.be.at.most(takenMs - 1_000);
    }));

  it('7: it warns of the ticks that pass while its process is paused', async () => {
    const jobs = await inBothModes(async (sdk, options) => {
      const job = new Job(sdk, options);
      await job.next('freed');
      return job;
    });
    for (const worker of workers.values()) worker.signal('SIGSTOP');
    await sleep(3_100);
    for (const worker of workers.values()) worker.signal('SIGCONT');
    await awaitAll(jobs.map((job) => job.warning('not handled here').then(() => job.end())));
  });

  it('8: it refuses the expressions of AWS and Quartz without asking a server, and gives their right spellings', () =>
    withEachSdk(async (sdk) => {
      const silent = await startMethodProxy(server, 'GetTicks', undefined);
      owned.push(silent);
      for (const [cron, [same, other]] of Object.entries(RIGHT_SPELLINGS)) {
        const job = new Job(sdk, { cron, timeZone: 'UTC', ...CATCH_UP }, silent);
        const { message, outcome } = await job.next('done');
        const advice = `Write "${same}" to keep these ticks${other ? `, or "${other}" for the other meaning` : ''}`;
        expect([outcome, message.slice(-advice.length)], job.name).to.deep.equal(['refused', advice]);
        expect(message).to.contain(`ambiguous cron expression: in "${cron}"`);
      }
    }));

  it('8: it warns of other expressions that schedulers read differently, and takes those that are clear', () =>
    withEachSdk(async (sdk) => {
      const start = (cron: string): Job => new Job(sdk, { cron, timeZone: 'UTC', ...CATCH_UP });
      const step = start('0 * * * 1/1');
      expect(await step.warning('ambiguous schedule')).to.include('"0 * * * 1-6/1" for the other meaning');
      expect((await step.runAfter()) % 3_600_000, step.name).to.equal(0);
      await step.end();
      const clear = ['@hourly', '0\t*\t* * 0,1-6,7', '0 0 * * * ?', '0 * ? * SUN-SAT', '0 0 * ? * */1'];
      for (const job of clear.map(start)) {
        expect((await job.runAfter()) % 3_600_000, job.name).to.equal(0);
        await job.end();
        expect(job.warnings('ambiguous')).to.deep.equal([]);
      }
    }));

  it('a run that ends during an outage does not block later ticks', async () => {
    await sleep(Math.max(0, outage.startedMs + (TTL + 2) * 1_000 - Date.now()));
    // The embedded store gives the leases that it finds at its start a whole TTL, unless their clients release them.
    const restarted = await own(startServer({ args: HTTP, dataDir: outage.dataDir }));
    const restartedMs = Date.now();
    await awaitAll(
      outage.jobs.map(async ({ job, moveTo }) => {
        moveTo(restarted);
        expect((await job.runAfter()) - restartedMs, job.name).to.be.below((TTL - 5) * 1_000);
        await job.end();
      }),
    );
  });
});
