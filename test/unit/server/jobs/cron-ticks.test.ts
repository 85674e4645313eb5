import { expect } from 'chai';
import { CronDate, CronExpressionParser } from 'cron-parser';
import * as fc from 'fast-check';
import { listTicks } from '../../../../server/src/jobs/cron-ticks.js';

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
const DAY_MS = 86_400_000;
/** The changes of the clocks in 2027: in both hemispheres, at midnight, by half an hour and by two hours. */
const CHANGES = {
  'Europe/Berlin': ['2027-03-28T01:00Z', '2027-10-31T01:00Z'],
  'America/New_York': ['2027-03-14T07:00Z', '2027-11-07T06:00Z'],
  'America/Havana': ['2027-03-14T05:00Z', '2027-11-07T05:00Z'],
  'America/Santiago': ['2027-04-04T03:00Z', '2027-09-05T04:00Z'],
  'Australia/Lord_Howe': ['2027-04-03T15:00Z', '2027-10-02T15:30Z'],
  'Antarctica/Troll': ['2027-03-28T01:00Z', '2027-10-31T01:00Z'],
};
const EXPRESSIONS = [
  '0 3 * * *',
  '30 2 * * *',
  '0 0 * * *',
  '15,45 0-3 * * *',
  '0 * * * *',
  '*/20 * * * *',
  '30 */7 * * * *',
  '0 */6 * * *',
  '0 9 * * MON-FRI',
  '30 2 * * 0',
  '0 12 1,15 * THU',
  '0 0 L * *',
  '0 6 * * 1#2',
  '0 0 29 2 *',
  '10,50 5,20 L 2,3 5L',
];

function ticksAround(cron: string, timeZone: string, atMs: number): number[] {
  const answer = listTicks({ cron, timeZone, atMs: BigInt(atMs) }, 0);
  if ('failure' in answer) throw new Error(answer.failure.message);
  return answer.response.ticksMs.map(Number);
}

describe("the server's ticks of a cron expression", () => {
  for (const [zone, changes] of Object.entries(CHANGES)) {
    for (const change of changes) {
      describe(`when the clocks change in ${zone} at ${change}`, () => {
        const changeMs = Date.parse(change);
        const clock = new Intl.DateTimeFormat('en-GB', { timeZone: zone, timeStyle: 'short' });
        const night = Array.from({ length: 145 }, (_, step) => changeMs + (step - 72) * 5 * MINUTE_MS);
        const isThatNight = (ms: number): boolean => Math.abs(ms - changeMs) <= 6 * HOUR_MS;
        const nearby = fc.integer({ min: changeMs - 3 * HOUR_MS, max: changeMs + 3 * HOUR_MS });

        it('a daily time is one tick: the first of a repeated time, or when a skipped one would have come', async () => {
          // Each time is what the clock would show without the change.
          const daily = fc.property(fc.integer({ min: -30, max: 30 }), nearby, (step, askedMs) => {
            const unchangedMs = changeMs + step * 5 * MINUTE_MS;
            const time = clock.format(unchangedMs - DAY_MS);
            const [hour, minute] = time.split(':').map(Number);
            const expected = night.find((ms) => clock.format(ms) === time) ?? unchangedMs;
            const ticks = ticksAround(`${minute} ${hour} * * *`, zone, askedMs);
            expect(ticks.filter(isThatNight), time).to.deep.equal([expected]);
          });
          const examples = [-12, -6, -1, 0, 3, 6, 12].map((step): [number, number] => [step, changeMs]);
          await fc.assert(daily, { numRuns: 30, examples });
        });

        it('an hourly expression fires whenever the clock shows one of its minutes', () => {
          const expected = night.filter((ms) => /:[14]0$/.test(clock.format(ms)));
          expect(ticksAround('10,40 * * * *', zone, changeMs - 7 * HOUR_MS).filter(isThatNight)).to.deep.equal(
            expected,
          );
        });

        it('the ticks do not depend on when they are asked for', async () => {
          const agree = fc.property(fc.constantFrom(...EXPRESSIONS), nearby, (cron, askedMs) => {
            const early = ticksAround(cron, zone, changeMs - 4 * HOUR_MS);
            const fromEarly = early.slice(early.findLastIndex((ms) => ms <= askedMs));
            const late = ticksAround(cron, zone, askedMs);
            const shared = Math.min(fromEarly.length, late.length);
            expect(shared).to.be.at.least(2);
            expect(late.slice(0, shared)).to.deep.equal(fromEarly.slice(0, shared));
          });
          await fc.assert(agree, { numRuns: 20 });
        });
      });
    }
  }

  it("equal those of cron-parser in the zone, which 0.8.0's guide used, on days without a change", async () => {
    const zones = fc.constantFrom('UTC', 'Europe/Berlin', 'America/Havana', 'Asia/Kathmandu', 'Pacific/Kiritimati');
    const times = fc.integer({ min: Date.parse('2027-05-01T00:00Z'), max: Date.parse('2027-08-01T00:00Z') });
    const equal = fc.property(fc.constantFrom(...EXPRESSIONS), zones, times, (cron, tz, atMs) => {
      const ticks = ticksAround(cron, tz, atMs);
      const recipe = CronExpressionParser.parse(cron, { tz, currentDate: atMs + 1 });
      expect(ticks).to.deep.equal([recipe.prev(), ...recipe.take(ticks.length - 1)].map((at) => at.getTime()));
    });
    await fc.assert(equal, { numRuns: 50 });
  });

  it("of a rare date are found without cron-parser's slow walk through the years", () => {
    const { applyDateOperation } = CronDate.prototype;
    let steps = 0;
    CronDate.prototype.applyDateOperation = function (...args) {
      steps += 1;
      applyDateOperation.apply(this, args);
    };
    try {
      const ticks = ticksAround('0 0 * 2 1#5', 'UTC', Date.parse('2080-01-01T00:00Z'));
      expect(ticks).to.deep.equal([2072, 2112, 2140].map((year) => Date.UTC(year, 1, 29)));
    } finally {
      CronDate.prototype.applyDateOperation = applyDateOperation;
    }
    expect(steps).to.be.below(200);
  });

  it('begin with a tick at the very time, and cover a day with 2 to 100 more', () => {
    const atMs = Date.parse('2027-01-01T00:00Z');
    const counts = { '0 0 1 1 *': 3, '0 * * * *': 25, '* * * * * *': 101 };
    for (const [cron, count] of Object.entries(counts)) {
      expect(ticksAround(cron, 'UTC', atMs))
        .to.have.length(count)
        .and.to.have.property('0', atMs);
      expect(ticksAround(cron, 'UTC', atMs - 1)[1]).to.equal(atMs);
    }
  });

  const NOW_MS = Date.parse('2027-01-01T12:00Z');
  function warningOf(cron: string, timeZone = 'UTC'): string | undefined {
    const answer = listTicks({ cron, timeZone, atMs: 0n }, NOW_MS);
    return 'failure' in answer ? expect.fail(answer.failure.message) : answer.response.warning;
  }
  function expectEqualTicks(one: string, other: string): void {
    for (let ms = NOW_MS; ms < NOW_MS + 14 * DAY_MS; ms += 2 * DAY_MS)
      expect(ticksAround(one, 'UTC', ms), one).to.deep.equal(ticksAround(other, 'UTC', ms));
  }

  it("are listed for a crontab's names, tabs and two spellings of Sunday", () => {
    for (const name of ['@yearly', '@annually', '@monthly', '@weekly', '@daily', '@hourly'])
      expectEqualTicks(name, CronExpressionParser.parse(name).stringify());
    expectEqualTicks('@MIDNIGHT', '0 0 * * *');
    expectEqualTicks('0\t3\t* * 0,7', '0 3 * * SUN');
    expectEqualTicks('0 3 13 * SUN,5-7', '0 3 13 * 0,5,6');
  });

  it('are listed for a list whose parts share a value, in every field', () => {
    expectEqualTicks('0 0-6,6-9 * * *', '0 0-9 * * *');
    expectEqualTicks('*/10,*/15 3 * * *', '0,10,15,20,30,40,45,50 3 * * *');
    expectEqualTicks('5,0-10/5 0 3 1-3,2,L,L JAN,1-2 *', '0,5,10 0 3 1,2,3,L 1,2 *');
    expectEqualTicks('0 3 * * MON-WED,2,5L,FRIL', '0 3 * * 1-3,5L');
  });

  it('come with a warning and a plain spelling of each meaning where schedulers disagree', () => {
    const spellings = {
      '0 3 * * ? *': ['0 3 * * * *', '0 3 * * *'],
      '0 3 ? * 2-6 *': ['0 3 * * 2-6 *', '0 3 * * MON-FRI'],
      '? 3 * * *': ['* 3 * * *'],
      '0 0 3 ? * 2': ['0 0 3 * * TUE', '0 0 3 * * MON'],
      '0 0 3 ? * 6-7': ['0 0 3 * * SUN,SAT', '0 0 3 * * FRI-SAT'],
      '0 0 3 ? * 6#3': ['0 0 3 * * SAT#3', '0 0 3 * * FRI#3'],
      '0 0 3 ? * 6L': ['0 0 3 * * SATL', '0 0 3 * * FRIL'],
      '0 0 3 ? * 0': ['0 0 3 * * SUN'],
      '0 0 * * 1/2': ['0 0 * * 1-7/2', '0 0 * * 1-6/2'],
      '0 0 * * 2,mon/3': ['0 0 * * 2,mon-7/3', '0 0 * * 2,mon-6/3'],
      '0 0 * * 6/1': ['0 0 * * 6-7/1', '0 0 * * 6-6/1'],
      '0 0 */2 * 1/2': ['0 0 1-31/2 * 1-7/2'],
      '0 3 */1 * 1': ['0 3 1-31/1 * 1', '0 3 * * 1'],
      '0 3 */2 * MON': ['0 3 1-31/2 * MON'],
      '0 3 1-7 * */7': ['0 3 1-7 * 0-7/7'],
    };
    for (const [cron, plain] of Object.entries(spellings)) {
      expect(warningOf(cron)?.match(/"[^"]+"/g)).to.deep.equal([cron, ...plain].map((each) => `"${each}"`));
      expectEqualTicks(cron, plain[0] as string);
      for (const each of plain) expect(warningOf(each), each).to.equal(undefined);
    }
    for (const cron of [...EXPRESSIONS, '0 0 3 * * ?', '0 0 3 ? * MON#2', '0 3 */2 * *', '0 0 * * 2/2'])
      expect(warningOf(cron, 'Europe/London'), cron).to.equal(undefined);
  });

  it('come with a warning and the next three for the abbreviation of a zone', () => {
    expect(warningOf('0 9 * * *', 'BST'))
      .to.include('means Asia/Dhaka')
      .and.to.include('2027-01-02T03:00:00Z, 2027-01-03T03:00:00Z, 2027-01-04T03:00:00Z.');
  });

  const refusals: readonly (readonly [request: object, field: string, message: RegExp])[] = [
    [{ cron: '' }, 'cron', /is empty/],
    [{ cron: `${'1,'.repeat(200)}1 * * * *` }, 'cron', /bytes long/],
    [{ cron: '3 * * *' }, 'cron', /five or six fields/],
    [{ cron: '0 0 3 * * * 2027' }, 'cron', /five or six fields/],
    [{ cron: '@reboot' }, 'cron', /five or six fields/],
    [{ cron: '0 3 * * 7,' }, 'cron', /list/],
    [{ cron: '0 3 * * 7,8' }, 'cron', /expected range/],
    [{ cron: '0 3,3,24 * * *' }, 'cron', /expected range 0-23/],
    [{ cron: '0 3 * * MON#1,FRI#3' }, 'cron', /incompatible/],
    [{ cron: '0 3 * * 7-3' }, 'cron', /Invalid range/],
    [{ cron: 'H 3 * * *' }, 'cron', /random/],
    [{ cron: '0 3 * * THU,H' }, 'cron', /random/],
    [{ cron: '0 24 * * *' }, 'cron', /expected range 0-23/],
    [{ cron: '0 3 30 2 *' }, 'cron', /fires on some date/],
    [{ cron: '0 3 31 4,6 *' }, 'cron', /fires on some date/],
    [{ timeZone: '' }, 'time_zone', /is empty/],
    [{ timeZone: 'Europe/Bonn' }, 'time_zone', /IANA name/],
    [{ timeZone: 'local' }, 'time_zone', /IANA name/],
    [{ timeZone: '+02:00' }, 'time_zone', /IANA name/],
    [{ atMs: -1n }, 'at_ms', /from 0 to/],
    [{ atMs: 10n ** 13n }, 'at_ms', /from 0 to/],
  ];
  it('are refused for a bad request, with the field at fault', () => {
    for (const [request, field, message] of refusals) {
      const answer = listTicks({ cron: '0 3 * * *', timeZone: 'UTC', atMs: 0n, ...request }, 1_800_000_000_000);
      const failure = 'failure' in answer ? answer.failure : undefined;
      expect(failure, String(Object.values(request))).to.include({ reason: 'FIELD_INVALID', field });
      expect(failure?.message).to.match(message);
    }
  });
});
