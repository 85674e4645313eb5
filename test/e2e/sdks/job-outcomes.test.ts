// Runs the table of outcomes in client/src/jobs/README.md. Most rows wait for a lease or an outage, so all run at once.
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import pg from 'pg';
import { awaitAll, eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { pageText } from '#support/markdown-blocks.js';
import { SDKS, usesHttp } from '#support/sdks/clients.js';
import { JobDeployment } from '#support/sdks/job-deployment.js';
import type { Act, Outcome, RunStep } from '#support/sdks/protocol.js';
import { type Endpoint, proxyFor, Worker } from '#support/sdks/worker.js';
import type { TcpProxy } from '#support/tcp-proxy.js';
import { tickKey } from '../../../client/src/jobs/tick-key.js';

type Row = readonly [ending: string, meanwhile: string, record: string, answer: string, retry: string];

const TABLE = /^\| The function \|.*\n.*\n((?:\|.*\n)+)/m.exec(pageText('client/src/jobs/README.md'))?.[1] ?? '';
const ROWS = TABLE.trim()
  .split('\n')
  .map((line) => line.slice(2, -2).split(' | ') as unknown as Row);
const LANGUAGES = [...SDKS, 'nestjs'] as const;
type Language = (typeof LANGUAGES)[number];

/** In seconds. Short enough to outlast in a test, long enough for a busy machine. */
const TTL = 12;
/** Longer than the 20 s for which every call on a record is repeated. */
const OUTAGE_MS = 24_000;
/** Several times the first backoff. */
const QUIET_MS = 2_500;
const ANSWERS: Readonly<Record<string, Outcome>> = {
  'the result': 'ran',
  'its error': 'failed',
  'lease lost': 'lost',
  'outcome unknown': 'unknown',
  'tick missed': 'unavailable',
  '`overlap`': 'overlap',
};

const isPython = (language: Language): boolean => /python|asyncio/.test(language);

function isReachable(language: Language, [ending, meanwhile]: Row): boolean {
  // Only Go's lease tells of a cancellation. Go and NestJS tell a job nothing while they wait for it at a close.
  if (ending === 'stopped early' && meanwhile === 'a cancellation') return language.startsWith('go');
  if (ending === 'stopped early' && meanwhile === 'a close') return !language.startsWith('go') && language !== 'nestjs';
  return language !== 'nestjs' || meanwhile !== 'a cancellation';
}

function answerOf(language: Language, [ending, , , answer]: Row): Outcome | undefined {
  if (isPython(language) && ending === 'threw') return 'failed';
  return ANSWERS[answer];
}

// A client that gets no answer for a few seconds at the end of a window reports an outage in place of an overlap.
describe('every SDK follows the table of outcomes (timed):', () => {
  const deployment = new JobDeployment('postgres');
  const paused = new Deployment({ store: 'postgres', servers: 1, args: ['--http-listen', '127.0.0.1:0'] });
  const workers = new Map<Language, Worker>();
  const starts: (() => void)[] = [];
  let lastStart: Promise<unknown> = Promise.resolve();
  let client: Client;
  let jobCount = 0;

  async function post(server: Endpoint, method: string, body: object): Promise<{ intent?: { state: string } }> {
    const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
    const response = await fetch(`${server.httpUrl}/holdfast.v1.${method}`, request);
    const text = await response.text();
    expect(response.status, text).to.equal(200);
    return JSON.parse(text);
  }

  /** A job of one language, with a client of its own. */
  class Job {
    readonly name = `job-${jobCount++}`;
    readonly worker: Worker;
    server: Endpoint = deployment.server();
    step: Omit<RunStep, 'server'>;
    /** The error of the latest answer. */
    message: string | undefined;

    constructor(language: Language, retries: boolean) {
      this.worker = workers.get(language) as Worker;
      const at = Math.floor(Date.now() / 1_000) * 1_000 - 60_000;
      const options = { nestjs: language === 'nestjs', ...(retries && ({ ifUnknown: 'retry' } as const)) };
      this.step = { step: 'run', name: this.name, at, within: 600, ttl: 60, grace: 60, ...options };
    }

    call(changes: Partial<RunStep> = {}, { address, httpUrl } = this.server): void {
      this.step = { ...this.step, ...changes };
      this.worker.send({ ...this.step, server: usesHttp(this.worker.sdk) ? httpUrl : address });
    }

    /** Jobs start one after another, so that a slow machine is not swamped. */
    async start(changes?: Partial<RunStep>, endpoint?: Endpoint): Promise<void> {
      lastStart = lastStart.then(() => {
        this.call(changes, endpoint);
        return this.worker.next('held', this.name);
      });
      await lastStart;
    }

    async startAndCut(changes?: Partial<RunStep>): Promise<TcpProxy> {
      const { endpoint, proxy } = await proxyFor(this.worker.sdk, this.server);
      deployment.own(proxy);
      await this.start(changes, endpoint);
      proxy.cut(true);
      return proxy;
    }

    async act(act: Act): Promise<void> {
      this.worker.send({ step: 'act', name: this.name, act });
      if (act !== 'return' && act !== 'throw') await this.worker.next('acted', this.name);
    }

    async startAndRevoke(now: boolean): Promise<void> {
      await this.start({ ttl: now ? TTL : 2 * TTL });
      await post(this.server, 'AdminService/RevokeLease', { name: this.name, now });
      await this.act(now ? 'await-loss' : 'await-revocation');
    }

    async answer(): Promise<Outcome> {
      // Nobody calls a NestJS job, so its record stands in for the result.
      const hasAnswer = (): boolean => !this.step.nestjs || this.worker.has('done', this.name);
      await eventually(PATIENCE_MS, `the end of ${this.name}`, async () =>
        hasAnswer() || (await this.#state()) === 'done' ? true : await sleep(250, undefined),
      );
      if (!hasAnswer()) return 'ran';
      const { outcome, message } = await this.worker.next('done', this.name);
      this.message = message;
      return outcome;
    }

    get hasRunAgain(): boolean {
      return this.worker.has('held', this.name);
    }

    /** Reads the record once the key's lock is free. */
    async record(): Promise<string> {
      const key = tickKey(this.name, this.step.at);
      await client.using(`intent:${key}`, { waitMs: PATIENCE_MS }, () => undefined);
      return await this.#state();
    }

    async #state(): Promise<string> {
      const { intent } = await post(this.server, 'IdempotencyService/Get', { key: tickKey(this.name, this.step.at) });
      return intent?.state.replace('STATE_', '').toLowerCase() ?? 'none';
    }

    async expectIdleWithoutLock(): Promise<void> {
      await sleep(QUIET_MS);
      await client.using(this.name, () => undefined);
      expect(this.hasRunAgain, 'a second run beside the first').to.equal(false);
    }
  }

  /** Each starts a call, and resolves when its function may end. */
  const EVENTS: Readonly<Record<string, (job: Job) => Promise<unknown>>> = {
    nothing: (job) => job.start(),
    'a close': (job) => job.start().then(() => job.act('close')),
    "a close's deadline": async (job) => {
      // The lock of a function that outlasts the close has to expire.
      await job.start({ grace: 0.1, ttl: TTL });
      await job.act('close');
      await job.act('await-loss');
    },
    'a cancellation': (job) => job.start().then(() => job.act('cancel')),
    'a revocation': (job) => job.startAndRevoke(false),
    'a lost lease': (job) => job.startAndRevoke(true),
    'a lease lost to an outage': async (job) => {
      const proxy = await job.startAndCut({ ttl: TTL });
      await job.act('await-loss');
      await client.using(job.name, { waitMs: PATIENCE_MS }, () => undefined);
      proxy.heal();
    },
    'the maximum hold': (job) => job.start({ maxHold: TTL }).then(() => job.act('await-loss')),
    "the server's maximum hold": async (job) => {
      await job.start({ ttl: TTL }, deployment.server(2));
      await job.act('await-loss');
    },
    'a short outage': async (job) => {
      const proxy = await job.startAndCut();
      setTimeout(() => proxy.heal(), OUTAGE_MS);
    },
    'a long outage': (job) => job.startAndCut({ ttl: TTL }),
    'an outage for the whole window': async (job) => {
      job.server = paused.server();
      job.call({ within: 80 });
    },
    'an earlier run for the whole window': async (job) => {
      (await client.acquire(job.name)).ignoreLoss();
      job.call({ within: 80 });
    },
  };

  async function check(language: Language, row: Row, retries: boolean): Promise<void> {
    const [ending, meanwhile, record, , retry] = row;
    const job = new Job(language, retries);
    expect(EVENTS).to.have.property(meanwhile);
    await EVENTS[meanwhile]?.(job);
    if (ending === 'is still running') {
      await job.expectIdleWithoutLock();
      expect(await job.record()).to.equal(record);
    }
    if (ending === 'stopped early') await job.act('await-stop');
    await job.act(ending === 'threw' ? 'throw' : 'return');

    const expected =
      retries && retry === 'in the same call' ? ['ran', 'done', true] : [answerOf(language, row), record, false];
    expect([await job.answer(), await job.record(), job.hasRunAgain], job.message).to.deep.equal(expected);
    if (retry === 'in another client' && meanwhile.includes('maximum hold')) {
      job.call();
      expect(await job.answer(), 'a further call').to.equal('unknown');
    }
    const catchUp = { withinMs: job.step.within * 1_000, since: new Date(0), ifUnknown: 'retry' } as const;
    const { ran } = await client.runScheduled(job.name, { at: new Date(job.step.at), catchUp }, () => undefined);
    expect(ran, 'a retry by another client').to.equal(retry !== 'no' && !job.hasRunAgain);
  }

  /** Defines a test that starts together with the others. */
  function concurrently(
    title: string,
    languages: readonly Language[],
    run: (language: Language) => Promise<unknown>,
  ): void {
    let failures: Promise<string[][]>;
    starts.push(() => {
      failures = Promise.all(
        languages.map((each) =>
          run(each).then(
            () => [],
            (error) => [`${each}: ${error}`],
          ),
        ),
      );
    });
    it(title, async () => {
      expect((await failures).flat()).to.deep.equal([]);
    });
  }

  before(async () => {
    await awaitAll([deployment.start(), paused.start()]);
    await deployment.addServer({ args: ['--max-hold', `${TTL + 3}s`] });
    client = await connect(deployment.server().address);
    for (const language of LANGUAGES) {
      const worker = new Worker(language === 'nestjs' ? 'typescript' : language, [deployment.server()], {
        command: 'steps',
      });
      workers.set(language, worker);
      // The first job loads the worker's libraries, which must not use up a window.
      await check(language, ROWS[0] as Row, false);
    }
    const database = new pg.Client(paused.database.url);
    await database.connect();
    // As after a failover, the store answers but grants nothing for a minute.
    await database.query('select holdfast.accept_restore()').finally(() => database.end());
    // The longest rows come last in the table. The pause lets them open their proxies and keep that lead.
    for (const start of starts.toReversed()) {
      start();
      await sleep(50);
    }
  });
  after(async () => {
    await Worker.killAll();
    await client.close();
    await awaitAll([deployment.stop(), paused.stop()]);
  });

  // The rows for a lost lease run twice: after a revocation, and after an outage.
  const lostToOutage = ROWS.filter((row) => row[1] === 'a lost lease').map(
    ([ending, , ...rest]): Row => [ending, 'a lease lost to an outage', ...rest],
  );
  for (const row of [...lostToOutage, ...ROWS]) {
    const languages = LANGUAGES.filter((language) => isReachable(language, row));
    // In the other rows, the option changes nothing for the call.
    const modes = row[4] === 'in the same call' ? [true, false] : [true];
    concurrently(`the function ${row[0]}, after ${row[1]}`, languages, (language) =>
      awaitAll(modes.map((retries) => check(language, row, retries))),
    );
  }

  concurrently('a newer tick waits for a function that has outlasted its lease', SDKS, async (language) => {
    const job = new Job(language, false);
    await job.startAndRevoke(true);
    job.call({ at: job.step.at + 1_000 });
    await job.expectIdleWithoutLock();
    await job.act('return');
    expect([await job.answer(), await job.answer()]).to.have.members(['lost', 'ran']);
  });
});
