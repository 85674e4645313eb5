import { randomUUID } from 'node:crypto';
import { Intent_State } from '@holdfast/protocol';
import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { OPTIONS } from '../../../../server/src/config/options.js';
import type { CallContext } from '../../../../server/src/handlers/handler.js';
import type { AttemptLeases } from '../../../../server/src/handlers/intents/attempt-leases.js';
import type { IntentContext } from '../../../../server/src/handlers/intents/intent-context.js';
import type { Intent, IntentId } from '../../../../server/src/idempotency/intent.js';
import { IntentsUnavailableError } from '../../../../server/src/idempotency/intent-store.js';
import {
  EXTRA_RUN,
  JOB_KEY_PREFIX,
  type JobDeclaration,
  jobKey,
  jobName,
  MAX_JOBS,
  MAX_JOBS_PER_IDENTITY,
  tickKey,
} from '../../../../server/src/idempotency/job-entry.js';
import type { KeyRange } from '../../../../server/src/idempotency/key-ranges.js';
import { MemoryIntents } from '../../../../server/src/in-process/memory-intents.js';
import { JobCatalog, type JobReport } from '../../../../server/src/jobs/job-catalog.js';
import { JobGauge } from '../../../../server/src/jobs/job-gauge.js';
import { jobHandlers } from '../../../../server/src/jobs/job-handlers.js';
import { DEFAULT_KEEP_MS } from '../../../../server/src/jobs/job-state.js';
import { beginRerun } from '../../../../server/src/jobs/rerun.js';
import { EmbeddedIntents } from '../../../../server/src/store/embedded/intents/embedded-intents.js';
import type { StoredJob } from '../../../../server/src/store/embedded/intents/intent-log.js';

const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
const cron = (text: string, timeZone = 'UTC'): Partial<JobDeclaration> => ({ cron: text, timeZone });
const HOURLY = cron('0 * * * *');
const BILLING = { namespace: 'default', key: jobKey('billing') };
const allow = (): undefined => undefined;
const CONTEXT = {
  authorizer: { checkRateLimit: allow, checkPermission: allow },
  leases: { checkHeld: allow },
  count: allow,
} as unknown as IntentContext;

/** Ends its turns by itself, and counts them. */
class Calendar extends VirtualClock {
  turns = 0;

  override atTurnEnd(callback: () => void): void {
    this.turns += 1;
    setImmediate(callback);
  }
}

/** A store with its catalog. Times are in UTC, and in 2027 unless they name a year. */
class Jobs {
  readonly clock = new Calendar(0, timeOf('01-01T00:30'));
  /** When each run in progress got its lease. */
  readonly held = new Map<string, number>();
  readonly store: EmbeddedIntents;
  readonly catalog: JobCatalog;

  constructor(keepMs = 7 * DAY, stored: readonly StoredJob[] = []) {
    const { clock, held } = this;
    const log = Object.assign(new MemoryIntents(), { jobs: () => stored });
    this.store = new EmbeddedIntents({ log, clock, keepMs, onFailure: expect.fail });
    const leases = {
      isRunning: async ({ key }: Intent) => held.has(key),
      grantedAtMs: async ({ key }: IntentId) => held.get(key),
    } as unknown as AttemptLeases;
    this.catalog = new JobCatalog(this.store, leases, clock);
  }

  goTo(time: string): this {
    this.clock.stall(timeOf(time) - this.clock.wallMs());
    return this;
  }

  declare(fields: Partial<JobDeclaration>, name = 'billing', startedFor?: string): ReturnType<JobCatalog['declare']> {
    const empty = { cron: '', timeZone: '', everyMs: 0, sinceMs: 0, identity: '' };
    return this.catalog.declare(
      { namespace: 'default', key: jobKey(name), ...empty, ...fields },
      startedFor === undefined ? 0 : timeOf(startedFor),
    );
  }

  /** Records a tick now. */
  async run(
    tick: string,
    end: 'done' | 'failed' | 'running' | 'crashed' = 'done',
    name = 'billing',
    fingerprint = '',
  ): Promise<IntentId> {
    const key = tickKey(jobKey(name), timeOf(tick));
    const attempt = { namespace: 'default', key, leaseId: 'l', token: 1n, identity: '' };
    await this.store.begin(attempt, { fingerprint, clientName: 'host', takeOver: false });
    if (end === 'running') this.held.set(key, this.clock.wallMs());
    if (end === 'done') await this.store.finish(attempt, { kind: 'done', json: undefined });
    if (end === 'failed') await this.store.finish(attempt, { kind: 'failed', message: 'no', json: undefined });
    return attempt;
  }

  /** Returns whether the tick may begin now. */
  async admits(tick: string, fingerprint = ''): Promise<boolean> {
    return (
      (await this.catalog.checkTick({ ...BILLING, key: tickKey(BILLING.key, timeOf(tick)) }, fingerprint)) === undefined
    );
  }

  /** Returns the state of the record that a rerun finds, or the start of its refusal. */
  async rerun(tick: string, takeOver = false): Promise<string> {
    const key = tickKey(BILLING.key, timeOf(tick));
    const attempt = { namespace: 'default', key, leaseId: randomUUID(), token: 2n };
    const answer = await beginRerun({ attempt, clientName: 'host', takeOver }, this.catalog, CONTEXT);
    if ('failure' in answer) return `${answer.failure.reason} ${answer.failure.message.split(':')[0]}`;
    if (answer.response.intent?.state !== Intent_State.STATE_NEW) return 'not begun';
    this.held.set(key, this.clock.wallMs());
    return 'begun';
  }

  async list(ranges?: readonly KeyRange[]): Promise<readonly JobReport[]> {
    const all: JobReport[] = [];
    let after: IntentId | undefined;
    do {
      const page = await this.catalog.list({ namespace: '', keyPrefix: JOB_KEY_PREFIX, after }, ranges);
      all.push(...page.jobs);
      after = page.next;
    } while (after !== undefined);
    return all;
  }

  /** Returns the first job's state at each of some times. */
  async states(...times: readonly string[]): Promise<string> {
    const states: string[] = [];
    for (const time of times) states.push((await this.goTo(time).list())[0]?.state ?? 'gone');
    return states.join(' ');
  }
}

function timeOf(time: string): number {
  return Date.parse(`${/^\d{4}/.test(time) ? '' : '2027-'}${time}Z`);
}

describe('the state of a job', () => {
  let jobs: Jobs;
  beforeEach(() => {
    jobs = new Jobs();
  });

  it('is overdue five minutes after a missed tick, also before its first run, until a tick runs', async () => {
    await jobs.declare(HOURLY);
    expect(await jobs.states('01-01T01:04:59', '01-01T01:05', '01-01T03:01')).to.equal('ok overdue overdue');
    expect((await jobs.list())[0]?.nextTickMs).to.equal(timeOf('01-01T01:00'));
    await jobs.run('01-01T03:00');
    expect(await jobs.states('01-01T04:04', '01-01T04:05')).to.equal('ok overdue');
  });

  it('stays overdue in a crash loop that declares again and again', async () => {
    for (const time of ['01-01T00:30', '01-01T00:59', '01-01T01:06']) await jobs.goTo(time).declare(HOURLY);
    await jobs.declare({ ...HOURLY, sinceMs: 1 });
    expect(await jobs.states('01-01T01:07')).to.equal('overdue');
  });

  it('is hung an hour after the next tick while a run holds its lease, and overdue without the lease', async () => {
    await jobs.declare(HOURLY);
    await jobs.goTo('01-01T01:00').run('01-01T01:00', 'running');
    expect(await jobs.states('01-01T02:59', '01-01T03:00')).to.equal('ok hung');
    jobs.held.clear();
    expect(await jobs.states('01-01T03:00')).to.equal('overdue');
  });

  for (const [kind, end] of [
    ['a failed', 'failed'],
    ['an unknown', 'crashed'],
  ] as const) {
    it(`is hung only an hour after the late rerun of ${kind} tick has begun`, async () => {
      await jobs.declare(HOURLY);
      await jobs.goTo('01-01T01:00').run('01-01T01:00', end);
      expect(await jobs.goTo('01-01T09:30').rerun('01-01T01:00', true)).to.equal('begun');
      expect(await jobs.states('01-01T09:30', '01-01T10:29', '01-01T10:30')).to.equal('ok ok hung');
    });
  }

  it('is early if the newest tick began over a minute before its time, also without a schedule', async () => {
    await jobs.run('01-01T00:31');
    expect(await jobs.states('01-01T00:30')).to.equal('unwatched');
    await jobs.run('01-01T00:31:01');
    expect(await jobs.states('01-01T00:30', '01-01T00:40')).to.equal('early early');
    await jobs.run('01-01T00:40');
    expect(await jobs.states('01-01T00:41')).to.equal('unwatched');
  });

  it('is overdue although a tick of the far future has a record', async () => {
    await jobs.declare(HOURLY);
    await jobs.run('06-01T00:00');
    expect(await jobs.states('01-01T01:04', '01-01T01:05')).to.equal('early overdue');
  });

  it('allows a job that runs every second five minutes too', async () => {
    await jobs.declare({ everyMs: 1_000 });
    await jobs.goTo('01-01T00:40').run('01-01T00:40');
    expect(await jobs.states('01-01T00:45', '01-01T00:45:01')).to.equal('ok overdue');
  });

  it('expects no tick of a weekday job at the weekend', async () => {
    await jobs.declare(cron('0 9 * * 1-5'));
    await jobs.goTo('01-01T09:00').run('01-01T09:00');
    expect(await jobs.states('01-03T12:00', '01-04T09:04', '01-04T09:05')).to.equal('ok ok overdue');
  });

  it('judges a monthly job with a week of records, until the missed tick is older than they', async () => {
    await jobs.declare(cron('0 3 1 * *'));
    // The replica's clock is a little ahead, so its record expires before the tick is a week old.
    await jobs.goTo('01-01T02:59:50').run('01-01T03:00');
    await jobs.goTo('01-07T00:00').declare(cron('0 3 1 * *'));
    expect(await jobs.states('01-08T02:59:55', '01-20T00:00', '02-01T03:05')).to.equal('ok ok overdue');
    await jobs.declare(cron('0 3 1 * *'));
    expect(await jobs.states('02-08T02:00', '02-08T03:01')).to.equal('overdue ok');
  });

  for (const [change, ran, ok, overdue] of [
    ['skips', '03-27T01:30', '03-28T01:34', '03-28T01:35'],
    ['repeats', '10-31T00:30', '11-01T01:34', '11-01T01:35'],
  ] as const) {
    it(`expects one tick when summer time ${change} its hour`, async () => {
      await jobs.goTo(ran).declare(cron('30 2 * * *', 'Europe/Berlin'));
      await jobs.run(ran);
      expect(await jobs.states(ok, overdue)).to.equal('ok overdue');
    });
  }

  it('expects no tick up to the start date, and keeps the entry until after it', async () => {
    await jobs.declare({ ...HOURLY, sinceMs: timeOf('03-01T00:00') });
    expect(await jobs.states('02-28T00:00', '03-01T01:04', '03-01T01:05')).to.equal('ok ok overdue');
  });

  it('starts afresh when a deploy changes the schedule, and again at its rollback', async () => {
    await jobs.declare(cron('0 3 * * *'));
    await jobs.goTo('01-01T03:00').run('01-01T03:00');
    await jobs.goTo('01-01T12:30').declare(HOURLY);
    expect(await jobs.states('01-01T13:04', '01-01T13:05')).to.equal('ok overdue');
    await jobs.goTo('01-02T12:00').declare(cron('0 3 * * *'));
    expect(await jobs.states('01-03T03:04', '01-03T03:05')).to.equal('ok overdue');
  });

  it('counts the runs of a client that declares nothing, until the entry expires', async () => {
    await jobs.declare(HOURLY);
    await jobs.goTo('01-08T00:00').run('01-08T00:00');
    expect(await jobs.states('01-08T00:59', '01-08T01:00')).to.equal('ok unwatched');
  });

  it('misses no expired record with a short retention period, and still sees a hung run', async () => {
    jobs = new Jobs(20 * MINUTE);
    await jobs.declare(HOURLY);
    await jobs.goTo('01-01T01:00').run('01-01T01:00');
    expect(await jobs.states('01-01T01:30', '01-01T02:10', '01-01T02:30')).to.equal('ok overdue ok');
    await jobs.goTo('01-01T03:00').run('01-01T03:00', 'running');
    expect(await jobs.states('01-01T05:30')).to.equal('hung');
  });

  it('is gone once retired, and starts afresh at the next declaration', async () => {
    await jobs.declare(HOURLY);
    expect(await jobs.states('01-01T02:30')).to.equal('overdue');
    await jobs.catalog.retire({ namespace: 'default', key: jobKey('billing') });
    expect(await jobs.states('01-01T02:30')).to.equal('gone');
    await jobs.declare(HOURLY);
    expect(await jobs.states('01-01T02:30')).to.equal('ok');
  });

  it('is failed from a failed or unknown tick until a later one has succeeded, also without a schedule', async () => {
    await jobs.run('01-01T00:00', 'failed');
    expect(await jobs.states('01-01T00:30')).to.equal('failed');
    await jobs.run('01-01T00:10', 'running');
    expect(await jobs.states('01-01T00:30')).to.equal('failed');
    await jobs.run('01-01T00:20');
    await jobs.run('01-01T00:25', 'running');
    expect(await jobs.states('01-01T00:30')).to.equal('unwatched');
    jobs.held.clear();
    expect(await jobs.states('01-01T00:30')).to.equal('failed');
  });

  it('is not failed by an unknown tick that has outlived the record of a later success', async () => {
    await jobs.run('01-01T00:00', 'crashed');
    await jobs.goTo('01-01T01:00').run('01-01T01:00');
    expect(await jobs.states('01-08T00:59', '01-08T01:01')).to.equal('unwatched unwatched');
  });

  it('stays failed by an unknown tick for as long as no later tick can have lost its record', async () => {
    await jobs.declare(cron('0 3 1 * *'));
    await jobs.goTo('01-01T03:00').run('01-01T03:00', 'crashed');
    await jobs.goTo('01-07T00:00').declare(cron('0 3 1 * *'));
    expect(await jobs.states('01-09T00:00', '01-31T00:00')).to.equal('failed failed');
    await jobs.goTo('02-01T03:00').run('02-01T03:00');
    await jobs.declare(cron('0 3 1 * *'));
    expect(await jobs.states('02-08T02:59', '02-08T03:01')).to.equal('ok ok');
  });

  it('has both problems if it stops after a failure', async () => {
    await jobs.declare(HOURLY);
    await jobs.goTo('01-01T01:00').run('01-01T01:00', 'failed');
    expect((await jobs.goTo('01-01T02:05').list())[0]?.problems).to.deep.equal(['overdue', 'failed']);
  });

  it('is retired whatever its earlier runs did, also without a schedule, until it runs again', async () => {
    await jobs.run('01-01T00:00', 'crashed');
    expect([await jobs.catalog.retire(BILLING), await jobs.catalog.retire(BILLING)]).to.deep.equal([true, false]);
    expect(await jobs.states('01-01T00:31', '01-09T00:00', '02-01T00:00')).to.equal('retired retired unwatched');
    await jobs.catalog.retire(BILLING);
    await jobs.goTo('02-01T01:00').run('02-01T01:00', 'failed');
    expect(await jobs.states('02-01T01:01')).to.equal('failed');
    await jobs.catalog.retire(BILLING);
    expect(await jobs.states('02-01T01:01')).to.equal('retired');
  });

  it('expects the tick for which it was started, unless that is late and the job has run before', async () => {
    await jobs.declare(HOURLY, 'billing', '01-01T00:00');
    await jobs.run('01-01T00:10', 'done', 'mail');
    await jobs.declare(cron('20 * * * *'), 'mail', '01-01T00:20');
    await jobs.run('01-01T00:10', 'done', 'report');
    await jobs.declare(cron('30 * * * *'), 'report', '01-01T00:30');
    expect((await jobs.goTo('01-01T00:35').list()).map(({ state }) => state)).to.deep.equal([
      'overdue',
      'ok',
      'overdue',
    ]);
  });

  it('comes with its missed ticks, back to the first declaration and at most 100', async () => {
    const missed = async (time: string) => jobs.catalog.missedTicks((await jobs.goTo(time).list())[0] as JobReport);
    await jobs.declare(HOURLY);
    for (const time of ['01-01T02:00', '01-01T05:00']) await jobs.goTo(time).run(time);
    const ticksMs = ['04', '03', '01'].map((hour) => timeOf(`01-01T${hour}:00`));
    expect(await missed('01-01T06:04')).to.deep.equal({ ticksMs, sinceMs: timeOf('01-01T00:30'), hasMore: false });
    const times = ['00:00', '01:00', '01:01', '06:00'].map((time) => timeOf(`01-01T${time}`));
    expect(await Promise.all(times.map((ms) => jobs.catalog.judgeUnrecorded(BILLING, ms)))).to.deep.equal([
      'notExpected',
      'missed',
      'notExpected',
      'notExpected',
    ]);
    expect(await missed('01-06T00:05')).to.include({ sinceMs: timeOf('01-01T20:00'), hasMore: true });
  });

  it('is unwatched if this server cannot compute the stored schedule', async () => {
    const entry = { namespace: 'default', key: jobKey('billing'), everyMs: 0, sinceMs: 0, identity: '' };
    await jobs.store.jobs.declare({ ...entry, cron: '@daily', timeZone: 'Mars/Olympus' }, DAY);
    expect(await jobs.states('01-01T02:30')).to.equal('unwatched');
  });
});

describe('a late tick without a record', () => {
  let jobs: Jobs;
  beforeEach(async () => {
    jobs = new Jobs();
    await jobs.declare(cron('0 3 * * *'));
    await jobs.goTo('01-01T03:00').run('01-01T03:00');
  });

  it('is refused after a move within the night, before and after the new declaration', async () => {
    const admitted = async (): Promise<readonly boolean[]> => [
      await jobs.admits('01-01T02:00'),
      await jobs.admits('01-01T03:00'),
    ];
    jobs.goTo('01-01T05:00');
    expect(await admitted()).to.deep.equal([false, true]);
    await jobs.declare(cron('0 2 * * *'), 'billing', '01-01T02:00');
    expect(await admitted()).to.deep.equal([false, true]);
  });

  it('runs if its night has not, or if it is on time', async () => {
    expect(await jobs.goTo('01-01T04:01').admits('01-01T04:00')).to.equal(true);
    await jobs.goTo('01-02T02:30').declare(cron('0 2 * * *'));
    expect(await jobs.admits('01-02T02:00')).to.equal(true);
  });

  it('runs on a Friday, although Monday is far away, and after an extra run by hand', async () => {
    await jobs.goTo('01-07T03:00').run('01-07T03:00');
    await jobs.goTo('01-08T05:00').declare(cron('0 3 * * 1-5'));
    expect(await jobs.admits('01-08T03:00')).to.equal(true);
    await jobs.goTo('01-11T04:00').run('01-11T04:00');
    expect(await jobs.admits('01-11T03:00')).to.equal(true);
  });

  it('is not refused because of an extra run', async () => {
    await jobs.goTo('01-02T02:01').run('01-02T02:01', 'done', 'billing', EXTRA_RUN);
    await jobs.goTo('01-02T02:02').declare(cron('0 2 * * *'));
    expect(await jobs.admits('01-02T02:00')).to.equal(true);
  });

  it('is refused after a move although extra runs have followed the night', async () => {
    for (const time of ['01-01T20:00', '01-01T21:00']) await jobs.goTo(time).run(time, 'done', 'billing', EXTRA_RUN);
    expect(await jobs.admits('01-01T02:00')).to.equal(false);
  });

  it('is never refused if it is an extra run', async () => {
    jobs.goTo('01-01T05:00');
    expect([await jobs.admits('01-01T04:00'), await jobs.admits('01-01T04:00', EXTRA_RUN)]).to.deep.equal([
      false,
      true,
    ]);
  });

  it('is not decided while the declaration cannot be read, which a tick on time never needs', async () => {
    jobs.store.jobs.list = () => Promise.reject(new IntentsUnavailableError('down'));
    expect(await jobs.goTo('01-02T03:01').admits('01-02T03:00')).to.equal(true);
    expect(await jobs.admits('01-02T02:00').catch((error) => error)).to.be.instanceOf(IntentsUnavailableError);
  });
});

describe('the catalog of jobs', () => {
  const names = (count: number): string[] => Array.from({ length: count }, (_, n) => `j${String(n).padStart(4, '0')}`);
  const STORED = {
    ...{ cron: '', timeZone: '', everyMs: HOUR, sinceMs: 0 },
    ...{ firstDeclaredAtMs: 0, declaredAtMs: 0, expiresAtMs: timeOf('01-02T00:00') },
  };

  it('lists each job once, whether it has an entry, records or both, and only in the permitted ranges', async () => {
    const jobs = new Jobs();
    for (const [index, name] of names(130).entries()) {
      if (index % 3 !== 0) await jobs.declare(HOURLY, name);
      for (const tick of index % 3 === 1 ? [] : ['01-01T00:00', '01-01T00:10']) await jobs.run(tick, 'done', name);
    }
    const stranger = { namespace: 'default', key: `${JOB_KEY_PREFIX}j0007`, leaseId: 'l', token: 1n, identity: '' };
    await jobs.store.begin(stranger, { fingerprint: '', clientName: '', takeOver: false });
    expect((await jobs.list()).map(({ key, latest, state }) => [jobName(key), state, latest?.atMs])).to.deep.equal(
      names(130).map((name, n) => [name, n % 3 ? 'ok' : 'unwatched', n % 3 === 1 ? undefined : timeOf('01-01T00:10')]),
    );
    const ranges = ['j001', 'j0100@'].map((key) => ({
      namespace: 'default',
      key: JOB_KEY_PREFIX + key,
      isPrefix: true,
    }));
    expect((await jobs.list(ranges)).map(({ key }) => jobName(key))).to.deep.equal([...names(20).slice(10), 'j0100']);
  });

  it('ends a listing without an empty page', async () => {
    const jobs = new Jobs();
    for (const name of names(50))
      await Promise.all([jobs.declare(HOURLY, name), jobs.run('01-01T00:00', 'done', name)]);
    expect(await jobs.catalog.list({}, undefined)).to.include({ next: undefined });
  });

  it('makes one call at a time, and refuses declarations that have waited long', async () => {
    const jobs = new Jobs();
    let [calls, answer] = [0, (_: boolean): void => undefined];
    const begun = new Promise<void>((resolve) => {
      jobs.store.jobs.declare = () => {
        calls += 1;
        resolve();
        return new Promise((settle) => {
          answer = settle;
        });
      };
    });
    const outcomes = Promise.allSettled(names(5).map((name) => jobs.declare(HOURLY, name)));
    await begun;
    await jobs.clock.settle();
    jobs.clock.stall(MINUTE);
    answer(true);
    expect((await outcomes).map(({ status }) => status === 'fulfilled')).to.deep.equal([
      true,
      false,
      false,
      false,
      false,
    ]);
    expect(calls).to.equal(1);
  });

  it('checks one cron expression in a turn of the event loop', async () => {
    const jobs = new Jobs();
    const { declareJob } = jobHandlers(jobs.catalog, CONTEXT);
    const turns = names(5).map(async (name) => {
      const request = { namespace: '', name, cron: '0 3 30 2 *', timeZone: 'UTC', everyMs: 0n, sinceMs: 0n };
      const answer = await declareJob(request, { identity: '' } as CallContext);
      expect(answer).to.have.nested.property('failure.field', 'cron');
      return jobs.clock.turns;
    });
    expect(new Set(await Promise.all(turns)).size).to.be.at.least(4);
    expect(await jobs.list()).to.deep.equal([]);
  });

  it('reads about ten times as many entries to list ten times as many jobs', async () => {
    const readsToList = async (count: number): Promise<number> => {
      let reads = 0;
      const stored = names(count).map((name) => ({
        ...{ ...STORED, namespace: 'a', identity: '' },
        get key(): string {
          reads += 1;
          return jobKey(name);
        },
      }));
      expect(await new Jobs(DAY, stored).list()).to.have.length(count);
      return reads;
    };
    expect(await readsToList(5_000)).to.be.below(12 * (await readsToList(500)));
  });

  it('bounds the entries of an identity and of the store, and reports a refusal until it has ended', async () => {
    const stored = names(MAX_JOBS - 1).map((name, index) => {
      const identity = index < MAX_JOBS_PER_IDENTITY ? 'ann' : '';
      return { namespace: 'a', key: jobKey(name), identity, ...STORED };
    });
    const jobs = new Jobs(DAY, stored);
    expect(await jobs.declare({ ...HOURLY, identity: 'ann' })).to.equal(false);
    expect(await jobs.declare({ ...HOURLY, identity: 'ben' }, 'mail')).to.equal(true);
    expect(await jobs.declare(HOURLY)).to.equal(false);
    expect(await jobs.declare({ ...HOURLY, identity: 'ann' }, 'mail')).to.equal(true);
    expect(jobs.catalog.symptoms()[0]?.finding).to.include('unwatched, such as "billing"');
    await jobs.run('01-01T00:00', 'done', 'mail');
    await jobs.catalog.retire({ namespace: 'default', key: jobKey('mail') });
    expect(await jobs.declare(HOURLY)).to.equal(true);
    expect(await jobs.declare(HOURLY, 'mail')).to.equal(false);
    expect(await jobs.goTo('01-02T01:00').declare(HOURLY, 'mail')).to.equal(true);
    expect(jobs.catalog.symptoms()).to.deep.equal([]);
  });

  describe('as a gauge', () => {
    /** Returns a function that scrapes, waits for the scan that this may start, and scrapes again. */
    function scraper({ catalog, clock }: Jobs, showsNames: boolean): (failed?: IntentId) => Promise<readonly string[]> {
      let scan: Promise<void> | undefined;
      async function* scanAll(): AsyncGenerator<JobReport, void, void> {
        let end = (): void => undefined;
        scan = new Promise((resolve) => {
          end = resolve;
        });
        try {
          yield* catalog.scan();
        } finally {
          end();
        }
      }
      const gauge = new JobGauge(
        { scan: scanAll, followsSuccess: catalog.followsSuccess.bind(catalog) },
        showsNames,
        clock,
        (error) => expect.fail(String(error)),
      );
      return async (failed) => {
        if (failed !== undefined) await gauge.recordFailure(failed);
        gauge.readings();
        await scan;
        await clock.settle();
        const series = gauge.readings().map((each) => [...Object.values(each.labels), 'value' in each && each.value]);
        return series.map((each) => each.join()).filter((each) => !/^(hung|early),,,0$/.test(each));
      };
    }

    it('names 96 of 1,000 jobs and counts the rest, with a turn of the event loop for every ten', async () => {
      const jobs = new Jobs();
      await Promise.all(names(1_000).map((name) => jobs.declare({ everyMs: HOUR }, name)));
      await jobs.goTo('01-01T02:00').run('06-01T00:00', 'done', 'undeclared');
      const before = jobs.clock.turns;
      const named = names(96).map((name) => `overdue,default,${name},1`);
      expect(await scraper(jobs, true)()).to.deep.equal([...named, 'overdue,,,904', 'failed,,,0']);
      expect(jobs.clock.turns - before).to.be.above(100);
    });

    it('names a job that keeps failing between successes for an hour, or until it is retired', async () => {
      const jobs = new Jobs();
      const scrape = scraper(jobs, true);
      const isNamedAfter = async (minute: number, ...ends: readonly ('done' | 'failed')[]): Promise<boolean> => {
        for (const [second, end] of ends.entries()) {
          const time = `01-01T01:${minute}:0${second}`;
          const run = await jobs.goTo(time).run(time, end);
          await scrape(end === 'failed' ? run : undefined);
        }
        jobs.clock.stall(3 * MINUTE);
        return (await scrape()).includes('failed,default,billing,1');
      };
      expect(await isNamedAfter(10, 'done', 'failed', 'failed', 'failed')).to.equal(true);
      expect(await isNamedAfter(20, 'done')).to.equal(false);
      expect(await isNamedAfter(30, 'failed', 'done')).to.equal(true);
      jobs.goTo('01-01T02:08');
      expect(await isNamedAfter(0)).to.equal(false);
      await scrape(await jobs.run('01-01T02:10', 'failed'));
      await jobs.catalog.retire(BILLING);
      expect(await isNamedAfter(0)).to.equal(false);
    });

    it('can leave out names, scans every two minutes, and shows nothing while the store is unavailable', async () => {
      const jobs = new Jobs();
      await jobs.declare(HOURLY);
      const scrape = scraper(jobs.goTo('01-01T01:04'), false);
      expect(await scrape()).to.deep.equal(['overdue,,,0', 'failed,,,0']);
      jobs.goTo('01-01T01:05:59');
      expect(await scrape()).to.include('overdue,,,0');
      jobs.goTo('01-01T01:06');
      expect(await scrape()).to.deep.equal(['overdue,,,1', 'failed,,,0']);
      jobs.goTo('01-01T01:08').store.jobs.now = () => Promise.reject(new IntentsUnavailableError('down'));
      expect(await scrape()).to.deep.equal([]);
    });
  });
});

describe('a rerun of a tick without a record', () => {
  it('begins only at a time that the job has missed', async () => {
    const jobs = new Jobs();
    await jobs.declare(cron('0 3 * * *'));
    await jobs.goTo('01-01T03:00').run('01-01T03:00');
    jobs.goTo('01-02T12:00');
    for (const tick of ['01-02T03:01', '01-03T03:00'])
      expect(await jobs.rerun(tick, true), tick).to.equal('ORDER_REFUSED no such tick');
    expect(await jobs.rerun('01-02T03:00')).to.equal('begun');
  });
});

describe('a rerun of an extra run', () => {
  it('takes an unknown outcome over, and leaves the record that of an extra run', async () => {
    const jobs = new Jobs();
    const id = await jobs.run('01-01T00:30', 'crashed', 'billing', EXTRA_RUN);
    expect([await jobs.rerun('01-01T00:30'), await jobs.rerun('01-01T00:30', true)]).to.deep.equal([
      'not begun',
      'begun',
    ]);
    expect(await jobs.store.find(id)).to.include({ fingerprint: EXTRA_RUN, token: 2n });
  });
});

describe('a tick without a record that is older than the default retention period, under a longer one', () => {
  let jobs: Jobs;
  /** Declares a schedule often enough to keep its entry until the 20th. */
  async function keepDeclared(schedule: string): Promise<void> {
    for (const day of ['01-07', '01-13', '01-19']) await jobs.goTo(`${day}T00:00`).declare(cron(schedule));
    jobs.goTo('01-20T00:00');
  }
  async function oldestMissed(): Promise<number | undefined> {
    return (await jobs.catalog.missedTicks((await jobs.list())[0] as JobReport))?.ticksMs.at(-1);
  }
  beforeEach(() => {
    jobs = new Jobs(30 * DAY);
  });

  it('is judged by the default of --intents-keep', () => {
    expect(OPTIONS.intentsKeep.fallback).to.equal(`${DEFAULT_KEEP_MS / HOUR}h`);
  });

  it('is not missed, and is rerun only on request, because its record may have expired', async () => {
    await jobs.declare(cron('0 3 * * *'));
    await keepDeclared('0 3 * * *');
    expect(await oldestMissed()).to.equal(timeOf('01-13T03:00'));
    expect(await jobs.rerun('01-05T03:00')).to.equal('ORDER_REFUSED outcome unknown');
    expect(await jobs.rerun('01-05T03:00', true)).to.equal('begun');
  });

  it('is not missed because of an older record that is unfinished, or has ended later', async () => {
    await jobs.declare(cron('0 3 * * *'));
    await jobs.goTo('01-01T03:00').run('01-01T03:00', 'crashed');
    await keepDeclared('0 3 * * *');
    await jobs.run('01-02T03:00');
    expect(await oldestMissed()).to.equal(timeOf('01-13T03:00'));
    expect(await jobs.rerun('01-05T03:00')).to.equal('ORDER_REFUSED outcome unknown');
  });

  it('is missed if a record that ended before it is still there', async () => {
    await jobs.declare(cron('0 3 * * *'));
    await jobs.goTo('01-02T03:00').run('01-02T03:00');
    await keepDeclared('0 3 * * *');
    expect(await oldestMissed()).to.equal(timeOf('01-03T03:00'));
    expect(await jobs.rerun('01-05T03:00')).to.equal('begun');
  });

  it('makes its job overdue only if such a record is there', async () => {
    for (const name of ['billing', 'mail']) await jobs.declare(cron('0 3 1,5 * *'), name);
    await jobs.goTo('01-01T03:00').run('01-01T03:00', 'done', 'mail');
    for (const name of ['billing', 'mail']) await jobs.goTo('01-06T00:00').declare(cron('0 3 1,5 * *'), name);
    expect((await jobs.goTo('01-20T00:00').list()).map(({ state }) => state)).to.deep.equal(['ok', 'overdue']);
  });

  it('keeps its job overdue while the latest run is unknown, and after that has been settled', async () => {
    const schedule = cron('0 3 1,2,5 * *');
    await jobs.declare(schedule);
    await jobs.goTo('01-01T03:00').run('01-01T03:00');
    await jobs.goTo('01-02T03:00').run('01-02T03:00', 'crashed');
    await jobs.goTo('01-06T00:00').declare(schedule);
    expect(await jobs.states('01-20T00:00')).to.equal('overdue');
    await jobs.run('01-02T03:00');
    expect(await jobs.states('01-20T00:00')).to.equal('overdue');
    expect(await oldestMissed()).to.equal(timeOf('01-05T03:00'));
  });
});
