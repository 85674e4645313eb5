import { mock } from 'node:test';
import { expect } from 'chai';
import { CronJob } from 'cron';
import fc from 'fast-check';
import nodeCron from 'node-cron';
import { latestTime, untimedTime } from '../../../client/src/nestjs/cron-times.js';

const MINUTE_MS = 60_000;
const STEP_MS = 5 * MINUTE_MS;
const HOUR_MS = 3_600_000;
/** The two changes of the clocks in 2027, in both hemispheres, at midnight and by half an hour. */
const CHANGES = {
  'Europe/Berlin': ['2027-03-28T01:00Z', '2027-10-31T01:00Z'],
  'America/New_York': ['2027-03-14T07:00Z', '2027-11-07T06:00Z'],
  'Australia/Sydney': ['2027-04-03T16:00Z', '2027-10-02T16:00Z'],
  'Australia/Lord_Howe': ['2027-04-03T15:00Z', '2027-10-02T15:30Z'],
  'America/Santiago': ['2027-04-04T03:00Z', '2027-09-05T04:00Z'],
};

/** Luxon resolves a repeated time by the offset that it saw first in a process. */
function startProcess(job: CronJob, nowMs: number): void {
  Date.now = () => nowMs;
  (job.nextDate().constructor as unknown as { resetCache(): void }).resetCache();
}

/** The calls of a timer that starts at `fromMs`. The clock shows each call's time while it is yielded. */
function* timerCalls(job: CronJob, fromMs: number, untilMs: number): Generator<number> {
  startProcess(job, fromMs);
  // While its next date is in the past, the timer fires without pause. One call in five minutes stands for that.
  const next = (): number => Math.max(job.nextDate().toMillis(), Math.ceil(Date.now() / STEP_MS) * STEP_MS);
  for (let atMs = next(); atMs < untilMs; atMs = next()) {
    Date.now = () => atMs + 5;
    yield atMs;
  }
}

/** The ticks that a NestJS replica asks for: at its start, and at each call. */
function nestTicks(job: CronJob, fromMs: number, untilMs: number, withinMs: number): readonly number[] {
  startProcess(job, fromMs);
  const ticks = [latestTime(job, fromMs, withinMs), untimedTime(job, fromMs)];
  for (const atMs of timerCalls(job, fromMs, untilMs)) ticks.push(latestTime(job, atMs + 5, withinMs));
  return [...new Set(ticks.filter((tick) => tick !== undefined))];
}

for (const [zone, changes] of Object.entries(CHANGES)) {
  for (const change of changes) {
    describe(`when the clocks change in ${zone} at ${change}`, () => {
      const { now } = Date;
      afterEach(() => {
        mock.timers.reset();
        Date.now = now;
      });

      const changeMs = Date.parse(change);
      const [eveningMs, morningMs] = [changeMs - 5 * HOUR_MS, changeMs + 5 * HOUR_MS];
      const clock = new Intl.DateTimeFormat('en-GB', { timeZone: zone, timeStyle: 'short' });
      const lastHour = Number.parseInt(clock.format(changeMs - 1), 10);
      const isThatNight = (ms: number): boolean => ms > eveningMs && ms < morningMs;
      const jobOf = (schedule: string): CronJob => new CronJob(schedule, String, null, false, zone);

      /** Checks daily times around the change, each with a replica that starts around it. */
      function forAll(check: (schedule: string, startMs: number, shown: string) => void): void {
        const values = [fc.integer({ min: -1, max: 2 }), fc.nat(11), fc.integer({ min: -70, max: 130 })] as const;
        const property = fc.property(...values, (hours, step, start) => {
          const time = [(lastHour + hours + 24) % 24, 5 * step];
          const shown = time.map((part) => String(part).padStart(2, '0')).join(':');
          check(`${time[1]} ${time[0]} * * *`, changeMs + start * MINUTE_MS + 1_500, shown);
        });
        fc.assert(property, {
          numRuns: 6,
          examples: [
            [0, 6, 100],
            [1, 0, -10],
            [1, 6, 10],
          ],
        });
      }

      it('a daily @Cron has one tick, at which a timer fires, whenever a replica starts', () => {
        forAll((schedule, startMs, shown) => {
          const job = jobOf(schedule);
          // Replicas up to 0.7.0 take every call for a tick. If the time is skipped, the last call stands in for it.
          const calls = [...timerCalls(job, eveningMs, morningMs)];
          const tick = calls.find((ms) => clock.format(ms) === shown) ?? calls.at(-1);
          expect(nestTicks(job, eveningMs, morningMs, 20_000)).to.deep.equal([tick]);
          expect(nestTicks(job, startMs, morningMs, 6 * HOUR_MS)).to.deep.equal([tick]);
          expect([tick]).to.include.members([...nestTicks(job, startMs, morningMs, 20_000)]);
        });
      });

      it('an hourly @Cron keeps every call at one of its minutes', () => {
        for (const minutes of [[0], [10, 30]]) {
          const job = jobOf(`${minutes} * * * *`);
          const calls = [...timerCalls(job, eveningMs, morningMs)];
          const timely = calls.filter((ms) => minutes.includes(Number(clock.format(ms).slice(3))));
          expect(timely).to.have.length.of.at.least(9 * minutes.length);
          expect(nestTicks(job, eveningMs, morningMs, 20_000)).to.include.members(timely);
        }
      });

      it('a @Cron with two daily times has two ticks', () => {
        const job = jobOf(`45 ${lastHour},${(lastHour + 1) % 24} * * *`);
        expect(nestTicks(job, eveningMs, morningMs, 20_000)).to.have.length(2);
      });

      it('a daily task of node-cron has at most one tick, whenever a replica starts', () => {
        mock.timers.enable({ apis: ['Date'] });
        forAll((schedule, startMs) => {
          const task = nodeCron.createTask(schedule, String, { timezone: zone });
          const times = [eveningMs, startMs].flatMap((nowMs) => {
            mock.timers.setTime(nowMs);
            return task.getNextRuns(2).map(Number);
          });
          void task.destroy();
          expect(times).to.have.length(4);
          expect(new Set(times.filter(isThatNight)).size).to.be.at.most(1);
        });
      });
    });
  }
}
