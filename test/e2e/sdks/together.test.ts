import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, WaitTimeoutError } from '@holdfast/client';
import { fencedTransaction, installGuard } from '@holdfast/client/postgres';
import { expect } from 'chai';
import * as fc from 'fast-check';
import pg from 'pg';
import { awaitAll, eventually, PATIENCE_MS } from '#support/deadline.js';
import { FeatureDeployment } from '#support/features/feature-deployment.js';
import { endPool } from '#support/postgres/postgres-server.js';
import { PREVIOUS_RELEASE } from '#support/releases.js';
import { has, SDKS, SDKS_AND_RELEASED, type Sdk, sdksWith } from '#support/sdks/clients.js';
import { jobStore } from '#support/sdks/job-deployment.js';
import type { Job, OnceStep, TickStep } from '#support/sdks/protocol.js';
import { type Endpoint, eachSdkWith, proxyFor, Worker, withEachSdk } from '#support/sdks/worker.js';
import { startServer } from '#support/server-process.js';
import { storedKey } from '../../../client/src/once/key.js';
import { leaseName } from '../../../client/src/once/once.js';

/** Outside `default`, a client that ignores its namespace somewhere no longer meets the others. */
const namespace = 'billing';

describe('every SDK, together with the others,', () => {
  const deployment = new FeatureDeployment(jobStore('postgres'));
  const cleanups: (() => Promise<unknown>)[] = [];
  let client: Client;
  let database: pg.Pool;

  const start = (sdk: Sdk, job: Job, endpoints: readonly Endpoint[] = [deployment]): Worker =>
    new Worker(sdk, endpoints, { namespace, ...job });

  async function ready(sdk: Sdk, endpoints?: readonly Endpoint[]): Promise<Worker> {
    const worker = start(sdk, { command: 'steps' }, endpoints);
    await worker.next('started');
    return worker;
  }

  async function proxied(sdk: Sdk): ReturnType<typeof proxyFor> {
    const proxied = await proxyFor(sdk, deployment.replica(0));
    cleanups.push(() => proxied.proxy.stop());
    return proxied;
  }

  before(async () => {
    await deployment.start();
    client = await deployment.connect({ namespace });
    // With another store, only the scenarios for jobs can run.
    if (deployment.config.store !== 'postgres') return;
    database = new pg.Pool({ connectionString: deployment.database.url });
    await installGuard(database);
    await database.query('create table writes (id serial, writer text)');
  });
  afterEach(async () => {
    await Worker.killAll();
    await awaitAll(cleanups.splice(0).map((cleanup) => cleanup()));
  });
  after(async () => {
    if (database !== undefined) await endPool(database);
    await deployment.closeClients();
    await deployment.stop();
  });

  describe('with the fencing guard,', () => {
    it('refuses a stale holder after a successor in any language has written', async () => {
      const write = { step: 'write', database: deployment.database.url } as const;
      const names = SDKS_AND_RELEASED.map((_, index) => `orders/${index}`);

      // A second store grants the same names, as a store does that has lost its data.
      const forgotten = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
      cleanups.push(() => forgotten.stop());
      const stale = SDKS_AND_RELEASED.map((sdk, index) =>
        start(sdk, { names: names.slice(index, index + 1), name: 'stale' }, [forgotten]),
      );
      const tokens = await awaitAll(stale.map(async (worker) => BigInt((await worker.next('held')).token)));

      for (const sdk of SDKS_AND_RELEASED) {
        const successor = start(sdk, { names });
        const { token } = await successor.next('held');
        expect(tokens.filter((earlier) => earlier >= BigInt(token))).to.deep.equal([]);
        await database.query('truncate holdfast_guard.tokens, writes');
        await awaitAll(stale.map((worker) => worker.does(write, 'ok')));
        await successor.does(write, 'ok');
        const refusals = await awaitAll(stale.map((worker) => worker.does(write, 'lost')));
        expect(refusals.map(({ how }) => how)).to.deep.equal(stale.map(() => 'displaced'));
        const written = await database.query('select writer from writes order by id');
        expect(written.rows.map(({ writer }) => writer)).to.deep.equal([...stale.map(() => 'stale'), sdk]);
        await successor.finish();
      }
    });

    it('keeps a call without a namespace from its names, but not a lease of the default namespace', async () => {
      const write = { step: 'write', database: deployment.database.url } as const;
      await withEachSdk(async (sdk) => {
        const names = [`two-teams/${sdk}`];
        await start(sdk, { names }).does(write, 'ok');
        const pass = `set local holdfast.guard = 'on'; select holdfast_guard.pass('{${names}}', '{1}')`;
        expect(await database.query(pass).catch(String), sdk).to.contain('namespace missing');
        await start(sdk, { names, namespace: 'default' }).does(write, 'ok');
      });
    });

    it('writes for the sequencer of a TypeScript holder, and refuses it once a successor has written', async () => {
      await withEachSdk(async (sdk) => {
        const receiver = await ready(sdk);
        for (const wanted of [`sent/${sdk}`, { name: `slots/${sdk}`, of: 2, permits: 2 }]) {
          const isSemaphore = typeof wanted !== 'string';
          const sent = await client.using(wanted, ({ name, sequencer }) => ({ name, sequencer, isSemaphore }));
          const write = { step: 'write', database: deployment.database.url, namespace, ...sent } as const;
          await receiver.does(write, 'ok');
          await client.using(wanted, async (successor) => {
            await fencedTransaction(database, successor, () => undefined, { namespace });
            await receiver.does(write, 'lost');
            await receiver.does({ ...write, sequencer: successor.sequencer }, 'ok');
          });
        }
      });
    });

    it('writes for the sequencer of a Java holder, and refuses it once a successor has written', async () => {
      const receivers = await withEachSdk((sdk) => ready(sdk));
      const write = { step: 'write', database: deployment.database.url, namespace } as const;
      const name = "from Java: it's {é😀}?";
      for (const size of [{}, { permits: 2, weight: 2 }]) {
        const sender = start('java', { names: [name], ...size });
        const { sequencer } = await sender.next('held');
        const sent = { ...write, name, sequencer, isSemaphore: 'permits' in size };
        await awaitAll(receivers.map((receiver) => receiver.does(sent, 'ok')));
        await sender.finish();
        await start('java', { names: [name], ...size }).does(write, 'ok');
        await awaitAll(receivers.map((receiver) => receiver.does(sent, 'lost')));
      }
    });

    it('lets a leader rejoin after the guard has refused its term, but after another error only in Java', async () => {
      await withEachSdk(async (sdk) => {
        const name = `leader/${sdk}`;
        const write = { step: 'write', database: deployment.database.url } as const;
        const worker = start(sdk, { command: 'campaign', names: [name] });
        const first = BigInt((await worker.next('held')).token);
        await worker.does(write, 'ok');
        await database.query('update holdfast_guard.tokens set token = token + 1 where name = $1', [name]);
        worker.send({ ...write, escapes: true });
        expect(BigInt((await worker.next('held')).token) > first).to.equal(true);
        await worker.does(write, 'ok');
        if (sdk === 'java') {
          worker.send({ step: 'lock', name: '', escapes: true });
          await worker.next('held');
          expect(worker.output).to.contain(`campaign for ${name} failed`);
        } else {
          worker.send({ step: 'once', key: name, work: 'fail', escapes: true });
          await worker.ends('failed');
        }
      });
    });
  });

  describe('with a scheduled job,', () => {
    const withEachSdk = eachSdkWith('unrecordedTicks');
    const tick = (name: string, at = Date.now()): TickStep => ({ step: 'tick', name, at, tolerance: 28 });

    it('runs each tick once, also beside the last release, and skips an overlap and a late tick', async () => {
      const workers = await awaitAll(sdksWith('unrecordedTicks', SDKS_AND_RELEASED).map((sdk) => ready(sdk)));
      for (const first of workers) {
        const step = tick(`first/${first.sdk}`);
        await first.does(step, 'ran');
        await awaitAll(workers.map((worker) => worker.does(step, 'claimed')));
      }
      const contested = tick('contested', Date.now() + 500);
      const answers = await awaitAll(workers.map((worker) => worker.step(contested)));
      expect(answers.map(({ outcome }) => outcome)).to.have.members(['ran', ...workers.slice(1).map(() => 'claimed')]);

      await using _running = await client.acquire('long');
      const now = Date.now();
      await awaitAll(workers.map((worker, index) => worker.does(tick('long', now + index), 'overlap')));
      await awaitAll(workers.map((worker) => worker.does(tick('past', now - 29_000), 'late')));
    });

    it('claims nothing with a TTL that the server refuses', async () => {
      await withEachSdk(async (sdk) => {
        const [worker, step] = [await ready(sdk), tick(`invalid/${sdk}`)];
        await worker.does({ ...step, ttl: 3_600 }, 'refused');
        await worker.does({ ...step, ttl: 30 }, 'ran');
      });
    });

    for (const lock of ['tick', 'run']) {
      it(`runs the tick although an outage swallows the grant of the ${lock} lock`, async () => {
        await withEachSdk(async (sdk) => {
          const { proxy, endpoint } = await proxied(sdk);
          const [worker, step] = [await ready(sdk, [endpoint]), tick(`${lock}/${sdk}`)];
          proxy.treat('down', { kind: 'delay', ms: 1_000 });
          const outage = async (): Promise<void> => {
            const name = lock === 'tick' ? `${step.name}/tick/${step.at}` : step.name;
            for await (const holder of client.observe(name, { signal: AbortSignal.timeout(PATIENCE_MS) }))
              if (holder !== undefined) break;
            proxy.cut(true);
            await sleep(3_000);
            proxy.heal();
          };
          await awaitAll<unknown>([outage(), worker.does(step, 'ran')]);
        });
      });
    }

    it('leaves a frozen server within the tolerance', async () => {
      await withEachSdk(async (sdk) => {
        const { proxy, endpoint } = await proxied(sdk);
        const worker = await ready(sdk, [endpoint, deployment.replica(1)]);
        await worker.does(tick(`frozen/${sdk}/before`), 'ran');
        proxy.treat('down', { kind: 'swallow' });
        await worker.does({ ...tick(`frozen/${sdk}`), tolerance: 12 }, 'ran');
      });
    });
  });

  describe('with a job that catches up,', () => {
    const owed = (name: string, agoMs = 60_000): TickStep => ({
      step: 'tick',
      name: `owed@${name}`,
      at: Date.now() - agoMs,
      tolerance: 5,
      ttl: 5,
      within: 600,
    });
    const revoke = (name: string) => deployment.cli('revoke', name, '--now', '--yes', '--namespace', namespace);

    it('shares one job among all languages, and runs each tick once, whether it succeeds or fails', async () => {
      const workers = await withEachSdk((sdk) => ready(sdk));
      for (const first of workers) {
        for (const [work, outcome] of [
          [{}, 'ran'],
          [{ work: 'fail' }, 'failed'],
        ] as const) {
          const step = owed('shared');
          await first.does({ ...step, ...work }, outcome);
          await awaitAll(workers.map((worker) => worker.does({ ...step, ifUnknown: 'retry' }, 'claimed')));
        }
      }
      const contested = owed('shared', 0);
      const answers = await awaitAll(workers.map((worker) => worker.step(contested)));
      expect(answers.map(({ outcome }) => outcome)).to.have.members(['ran', ...workers.slice(1).map(() => 'claimed')]);
      const { stdout } = await deployment.cli('jobs', 'owed@shared', '--namespace', namespace);
      for (const { sdk } of workers) expect(stdout).to.match(new RegExp(` ${sdk} +failed: the work failed`));
    });

    it('owes no tick beyond the window or up to `since`, and refuses a window beyond the retention', async () => {
      await withEachSdk(async (sdk) => {
        const worker = await ready(sdk);
        await worker.does(owed(sdk, 601_000), 'late');
        await worker.does({ ...owed(sdk), since: Date.now() - 30_000 }, 'late');
        await worker.does({ ...owed(`long/${sdk}`, -5_000), within: 7 * 86_400 }, 'refused');
        expect(worker.output).to.match(
          has(sdk, 'runScheduled') ? /job cannot run: .*--intents-keep/ : /--intents-keep/,
        );
      });
    });

    it('keeps the last release from a timely tick', async () => {
      await eachSdkWith('unrecordedTicks')(async (sdk) => {
        const [worker, released] = await awaitAll([ready(sdk), ready(`typescript-${PREVIOUS_RELEASE.version}` as Sdk)]);
        const { within: _, ...step } = { ...owed(`timely/${sdk}`, 0), tolerance: 28 };
        await worker?.does({ ...step, within: 600 }, 'ran');
        await released?.does(step, 'claimed');
      });
    });

    it('waits for an earlier run and through an outage', async () => {
      await withEachSdk(async (sdk) => {
        const { proxy, endpoint } = await proxied(sdk);
        const worker = await ready(sdk, [endpoint]);
        const name = `waiting/${sdk}`;
        const running = await client.acquire(`owed@${name}`);
        const outage = async (): Promise<void> => {
          await sleep(500);
          proxy.cut(true);
          await running.release();
          await sleep(3_000);
          proxy.heal();
        };
        await awaitAll<unknown>([worker.does(owed(name), 'ran'), outage()]);
      });
    });

    it('leaves a crashed run unknown for every language, until one retries it', async () => {
      await withEachSdk(async (sdk) => {
        const [victim, worker] = (await awaitAll([ready(sdk), ready(SDKS.at(SDKS.indexOf(sdk) - 1) as Sdk)])) as [
          Worker,
          Worker,
        ];
        const step = owed(`crash/${sdk}`);
        victim.send({ ...step, work: 'hang' });
        await victim.next('held');
        victim.signal('SIGKILL');
        await worker.does(step, 'unknown');
        await worker.does({ ...step, ifUnknown: 'retry' }, 'ran');
      });
    });

    it('begins an interval with its latest tick, and reports an unknown outcome only once', async () => {
      await eachSdkWith('runScheduled')(async (sdk) => {
        const worker = await ready(sdk);
        // The latest tick of this interval was a minute ago, and the next comes in 30 s.
        const nowMs = Date.now();
        const everyMs = Array.from({ length: 2_000 }, (_, index) => 90_000 + index).find(
          (each) => Math.abs((nowMs % each) - 60_000) < 1_000,
        ) as number;
        const { at: _, ...step } = { ...owed(`interval/${sdk}`), every: everyMs / 1_000 };
        worker.send({ ...step, work: 'hang' });
        await worker.next('held');
        await revoke(step.name);
        expect((await worker.next('done')).outcome, worker.output).to.equal('lost');
        await worker.does(step, 'unknown');
        await worker.does(step, 'ran');
      });
    });
  });

  describe('with partitions,', () => {
    it('shares a group evenly, also with the last release, and takes over from workers that end', async () => {
      const sdks = sdksWith('partitions', SDKS_AND_RELEASED);
      const partitions = 2 * sdks.length;
      const workers = sdks.map((sdk) => start(sdk, { command: 'partitions', names: ['outbox'], partitions, ttl: 8 }));
      const settle = (): Promise<true> =>
        eventually(PATIENCE_MS, `even shares for ${workers.length} workers`, () => {
          const shares = workers.map((worker) => worker.partitions);
          const isEven = shares.every(({ length }) => Math.abs(length - partitions / workers.length) < 1);
          const all = shares.flat();
          return (isEven && all.length === partitions && new Set(all).size === partitions) || undefined;
        });
      await settle();
      // Workers with different digests would take each other for workers of another list of partitions.
      const digests = new Map<string, string | undefined>();
      for await (const { holder, name } of client.watch({ prefix: 'outbox/partition-worker/' }))
        if (holder !== undefined && digests.set(name, holder.value).size === workers.length) break;
      expect(new Set(digests.values()).size).to.equal(1);

      workers.splice(1, 1)[0]?.signal('SIGKILL');
      await workers.pop()?.finish();
      await settle();
      await awaitAll(workers.map((worker) => worker.finish()));
      expect(workers.flatMap((worker) => worker.partitions)).to.deep.equal([]);
    });

    // The new count needs a worker, and `SDKS` may select only clients without partitions.
    const newer = sdksWith('partitions');
    for (const older of newer.length > 0 ? sdksWith('partitions', SDKS_AND_RELEASED) : []) {
      it(`starts a new count only when a worker in ${older} with the old count has left`, async () => {
        const job = { command: 'partitions', names: [`recounted/${older}`], ttl: 20 } as const;
        const old = start(older, { ...job, partitions: 2 });
        await eventually(PATIENCE_MS, 'the old count', () => old.partitions.length === 2 || undefined);
        const workers = newer.map((sdk) => start(sdk, { ...job, partitions: 12 }));
        const owned = (): readonly string[] => workers.flatMap((worker) => worker.partitions);
        const isWaiting = ({ log }: Worker): boolean => log.some((line) => line.includes('worker waiting'));
        await eventually(PATIENCE_MS, 'the warnings', () => workers.every(isWaiting) || undefined);
        await sleep(1_000);
        expect(owned()).to.deep.equal([]);
        await old.finish();
        await eventually(PATIENCE_MS, 'the new count', () => new Set(owned()).size === 12 || undefined);
        await awaitAll(workers.map((worker) => worker.finish()));
      });
    }
  });

  describe('with idempotency keys,', () => {
    const withEachSdk = eachSdkWith('once');
    /** Work that fails shows that it ran. */
    const retry = (key: string, rest?: Partial<OnceStep>): OnceStep => ({ step: 'once', key, work: 'fail', ...rest });

    // This test comes first, because the next one would fill doctor's list with other clients.
    it('lets doctor name a client whose keys keep being refused', async () => {
      await client.once('taken', { fingerprint: 1 }, () => 1);
      for (const [index, sdk] of sdksWith('once').entries()) {
        const worker = start(sdk, { command: 'steps', name: `reuser-${sdk}` });
        await worker.next('started');
        // Doctor names only the worst clients, so each is refused more often than the previous one.
        const count = 3 + index;
        for (let round = 0; round < count; round += 1) await worker.does(retry('taken', { fingerprint: 2 }), 'reused');
        const report = (await deployment.cli('doctor')).stdout.replace(/\s+/g, ' ');
        expect(report).to.match(new RegExp(`"reuser-${sdk}".{1,60} changed fingerprint ${count} times`));
      }
    });

    it('gives every language the outcome that any other has recorded', async () => {
      const workers = await withEachSdk((sdk) => ready(sdk));
      const everyone = (check: (worker: Worker) => Promise<unknown>) => awaitAll(workers.map(check));
      const fingerprint = { to: 'Zoë', cents: 1_250 };
      // Quoted once more, this result would not fit into a request.
      const result = { text: '😀\0<', quotes: '"'.repeat(30_000) };
      for (const first of workers) {
        const key = (kind: string): string => `${first.sdk}/${kind}`;
        const paid = await first.does({ step: 'once', key: key('paid'), fingerprint, result }, 'ok');
        expect(paid).to.deep.include({ result, replayed: false });
        await first.does({ step: 'once', key: key('large'), result: 'a'.repeat(62_000) }, 'ok');
        await first.does(retry(key('declined'), { work: 'final', result: { code: 51 } }), 'final');
        await first.does(retry(key('unknown')), 'failed');
        await everyone(async (worker) => {
          const replay = await worker.does(retry(key('paid'), { fingerprint }), 'ok');
          expect(replay).to.deep.include({ result, replayed: true });
          await worker.does(retry(key('paid'), { fingerprint: { ...fingerprint, cents: 1 } }), 'reused');
          await worker.does(retry(key('large')), 'missing');
          const declined = await worker.does(retry(key('declined')), 'final');
          expect(declined).to.deep.include({ message: 'declined', result: { code: 51 }, replayed: true });
          await worker.does(retry(key('unknown')), 'unknown');
          await worker.does(retry(key('undone'), { work: 'nothing-done' }), 'nothing-done');
        });
      }
    });

    it('resolves an unknown outcome by a retry or a lookup, and waits for a running attempt', async () => {
      await withEachSdk(async (sdk) => {
        const worker = await ready(sdk);
        for (const ifUnknown of ['retry', 'done'] as const) {
          const key = `${sdk}/${ifUnknown}`;
          await client.once(key, {}, () => Promise.reject(new Error('crash'))).catch(() => undefined);
          const answer = await worker.does({ step: 'once', key, ifUnknown, result: 7 }, 'ok');
          expect(answer).to.include({ result: 7, replayed: ifUnknown === 'done' });
          expect(await client.once(key, {}, () => 8)).to.deep.equal({ result: 7, replayed: true });
        }
        for (const key of [`${sdk}/running`, sdk.padEnd(250, 'k'), sdk.padEnd(300, 'k')]) {
          await using _attempt = await client.acquire(leaseName(storedKey(key)));
          await worker.does(retry(key, { wait: 0 }), 'in-progress');
        }
      });
    });

    it('gives every language the digits of a 64-bit id, and other numbers as before', async () => {
      const workers = await withEachSdk((sdk) => ready(sdk));
      const numbers = { id: '1234567890123456789', result: 12.5 };
      for (const first of workers) {
        const step: OnceStep = { step: 'once', key: `${first.sdk}/id`, ...numbers };
        expect(await first.does(step, 'ok')).to.include({ ...numbers, replayed: false });
        const replays = await awaitAll(workers.map((worker) => worker.does(step, 'ok')));
        for (const replay of replays) expect(replay).to.include({ ...numbers, replayed: true });
      }
    });

    /** Interrupts a step whose attempt has begun at the server, before the worker gets that answer. */
    async function cancelled(sdk: Sdk, step: OnceStep): Promise<Worker> {
      const { proxy, endpoint } = await proxied(sdk);
      const worker = await ready(sdk, [endpoint]);
      proxy.treat('down', { kind: 'delay', ms: 1_000 });
      worker.send(step);
      await eventually(PATIENCE_MS, `${sdk} to begin`, async () => {
        const query = 'select from holdfast.intents where key = $1 and client_name = $2';
        return (await database.query(query, [step.key, sdk])).rows[0];
      });
      worker.signal('SIGINT');
      return worker;
    }

    it('leaves a key free that is cancelled before its work, with and without retries', async () => {
      const check = async (sdk: Sdk, step: OnceStep): Promise<void> => {
        const worker = await cancelled(sdk, step);
        // This attempt gets the key's lease as soon as the cancelled one releases it.
        expect(await client.once(step.key, {}, () => 8), step.key).to.deep.equal({ result: 8, replayed: false });
        expect((await worker.next('done')).outcome, step.key).to.equal('cancelled');
      };
      await withEachSdk((sdk) =>
        awaitAll([check(sdk, retry(`${sdk}/free`)), check(sdk, retry(`${sdk}/free-too`, { ifUnknown: 'retry' }))]),
      );
    });

    it('keeps a record that a cancelled attempt has taken over', async () => {
      await withEachSdk(async (sdk) => {
        const key = `${sdk}/taken-over`;
        await client.once(key, {}, () => Promise.reject(new Error('crash'))).catch(() => undefined);
        const worker = await cancelled(sdk, retry(key, { ifUnknown: 'retry' }));
        // Go carries on with a key whose outcome is unknown.
        expect((await worker.next('done')).outcome, sdk).to.equal(sdk.startsWith('go') ? 'failed' : 'cancelled');
        expect(await client.once(key, {}, () => 8).catch((error) => error.code), sdk).to.equal('OUTCOME_UNKNOWN');
      });
    });

    it('runs the work once when all languages try at the same time', async () => {
      const workers = await withEachSdk((sdk) => ready(sdk));
      const step = (worker: Worker): OnceStep => ({ step: 'once', key: 'contested', result: worker.sdk });
      const answers = await awaitAll(workers.map((worker) => worker.does(step(worker), 'ok')));
      expect(answers.filter(({ replayed }) => !replayed)).to.have.lengthOf(1);
      expect(new Set(answers.map(({ result }) => result)).size).to.equal(1);
    });

    it('derives the same stored keys and fingerprints', async () => {
      const wide = (count: number) => Object.fromEntries(Array.from({ length: count }, (_, index) => [index, index]));
      const fingerprints = [
        ...(await fc.sample(fc.jsonValue({ stringUnit: 'binary' }), 30)).filter((value) => value !== null),
        await fc.sample(fc.double({ noNaN: true, noDefaultInfinity: true }), 200),
        [1e21, 1e20, 1e-6, 1e-7, 0.000015, 5, '<&>"\\\b\f\n\r\t\x01\x7f\u2028'],
        ...[{}, { '\uffff': 1, '😀': 2, '': [] }, wide(68), wide(69), wide(94)],
      ];
      const endings = ['', '\0', '\x85k', '😀'.repeat(70), 'k'.repeat(253), 'k'.repeat(254)];
      const steps = fingerprints.map((fingerprint, index) =>
        retry(`${String(index).padStart(3)}${endings[index % endings.length]}`, { fingerprint }),
      );
      await awaitAll(steps.map(({ fingerprint, key }) => client.once(key, { fingerprint }, () => 'recorded')));
      await withEachSdk(async (sdk) => {
        const worker = await ready(sdk);
        for (const step of steps) {
          const answer = await worker.step(step);
          expect(answer, `${sdk}: ${JSON.stringify(step)}`).to.include({ outcome: 'ok', result: 'recorded' });
        }
      });
    });
  });

  describe('in a graceful shutdown,', () => {
    it('ends its waits, lets running work take a further lock, and passes the lock to another language', async () => {
      await awaitAll(
        SDKS.map(async (sdk, index) => {
          const job = { names: [`closing/${sdk}`], ttl: 5 };
          const worker = start(sdk, job);
          await worker.next('held');
          const successor = start(SDKS.at(index - 1) as Sdk, job);
          await worker.does({ step: 'close', grace: 3_600 }, 'closed');
          await sleep((job.ttl + 1) * 1_000);
          await worker.does({ step: 'lock', name: `second/${sdk}` }, 'ok');
          await worker.finish();
          await successor.next('held');
        }),
      );
    });

    it('frees no lock whose work goes on after a close, or after the end of its grace period', async () => {
      const check = async (sdk: Sdk, grace: number, declares = false): Promise<void> => {
        const name = `lingering/${sdk}/${grace}/${declares}`;
        const worker = start(sdk, { names: [name], lingers: true, declares });
        await worker.next('held');
        worker.send({ step: 'close', grace });
        await worker.next('stopped');
        // This wait outlasts that of every client's close.
        const early = await client.acquire(name, { waitMs: 7_000 }).catch((error: unknown) => error);
        expect(early, worker.output).to.be.instanceOf(WaitTimeoutError);
        await worker.finish('lost');
      };
      await withEachSdk((sdk) =>
        awaitAll([check(sdk, 0), check(sdk, 0.5), ...(sdk === 'typescript' ? [check(sdk, 0, true)] : [])]),
      );
    });

    it('ends and releases a lease that outlasts the grace period', async () => {
      await withEachSdk(async (sdk) => {
        const worker = start(sdk, { names: [`overdue/${sdk}`] });
        await worker.next('held');
        await worker.does({ step: 'close', grace: 2 }, 'closed');
        expect((await worker.ends('lost')).how, sdk).to.equal('closed');
        await (await client.acquire(`overdue/${sdk}`, { waitMs: 0 })).release();
      });
    });
  });
});
