import type { GetTicksRequest, GetTicksResponse } from '@holdfast/protocol';
import type { CronExpression } from 'cron-parser';
import { checkName, MAX_LABEL_BYTES } from '../core/acquire/request-check.js';
import { type Failure, printable } from '../core/failure.js';
import type { Answer } from '../handlers/handler.js';
import { type JobSchedule, MAX_JOBS } from '../idempotency/job-entry.js';
import { explainExpression, explainZone, parseFields, splitFields } from './cron-dialects.js';
import type { Ticks } from './job-state.js';

const DAY_MS = 86_400_000;
const LAST_MS = 9_999_999_999_999n;
/** An expression that fires at all fires after any time. */
const ANY_TIME_MS = Date.UTC(2020, 0);
const MIN_TICKS = 3;
const MAX_TICKS = 101;
/** The rarest date that an expression can name, the fifth of a weekday in February, recurs within 40 years. */
const MAX_GAP_DAYS = 41 * 366;
/** The zones by their names in lower case, which bounds the map. Creating one costs more than listing its ticks. */
const ZONES = new Map<string, Intl.DateTimeFormat>();
/** Parsing would take most of a scan of the jobs. An expression needs about 3 KB. */
const EXPRESSIONS = new Map<string, CronExpression>();

/** A stretch of time, without its end, whose ticks are the expression's local times less one offset from UTC. */
interface Span {
  readonly fromMs: number;
  readonly toMs: number;
  readonly offsetMs: number;
}

/** Validates a request, and lists the latest tick up to its time and those of about the following day. */
export function listTicks(
  { atMs, cron, timeZone }: GetTicksRequest,
  nowMs: number,
  maxTicks = MAX_TICKS,
): Answer<GetTicksResponse> {
  const failure =
    checkName('cron', cron.replaceAll('\t', ' '), MAX_LABEL_BYTES) ?? checkName('time_zone', timeZone, MAX_LABEL_BYTES);
  if (failure !== undefined) return { failure };
  if (atMs < 0n || atMs > LAST_MS) return invalid('at_ms', String(atMs), `from 0 to ${LAST_MS}`);
  const zone = zoneNamed(timeZone);
  if (zone === undefined) return invalid('time_zone', timeZone, 'the IANA name of a zone, such as Europe/Berlin');
  const fields = splitFields(cron);
  if (![5, 6].includes(fields.length)) return invalid('cron', cron, 'five or six fields, or a name such as @daily');
  if (/H/.test(fields.join().replace(/thu/gi, '')))
    return invalid('cron', cron, 'without H, which picks a random time');
  const fromMs = Math.floor(Number(atMs) || nowMs);
  try {
    const schedule = new CronSchedule(cron, zone);
    let tickMs = schedule.findNearest(fromMs + 1, -1);
    const ticksMs = [BigInt(tickMs)];
    while (ticksMs.length < MIN_TICKS || (ticksMs.length < maxTicks && tickMs < fromMs + DAY_MS)) {
      tickMs = schedule.findNearest(tickMs, 1);
      ticksMs.push(BigInt(tickMs));
    }
    const doubts = [explainExpression(fields), explainZone(timeZone, zone)].filter((doubt) => doubt !== undefined);
    if (doubts.length === 0) return { response: { ticksMs } };
    const coming = [...ticksMs, schedule.findNearest(tickMs, 1)].slice(1, 4);
    const times = coming.map((ms) => new Date(Number(ms)).toISOString().replace('.000', ''));
    return { response: { ticksMs, warning: `${doubts.join(' ')} The next ticks are ${times.join(', ')}.` } };
  } catch (error) {
    // cron-parser throws plain errors, both for bad syntax and for a date that does not exist.
    const { message } = error as Error;
    const isNever = /no such date|explicit day of month/.test(message);
    return invalid('cron', cron, isNever ? 'an expression that fires on some date' : `a cron expression (${message})`);
  }
}

/** Returns the fault that `listTicks` would find in an expression or its zone. */
export function checkCron({ cron, timeZone }: JobSchedule): Failure | undefined {
  const answer = listTicks({ cron, timeZone, atMs: 0n }, ANY_TIME_MS, 0);
  return 'failure' in answer ? answer.failure : undefined;
}

/** Returns the ticks of a stored schedule, or `undefined` if it is invalid, as in a zone that is unknown here. */
export function ticksOf({ cron, everyMs, timeZone }: JobSchedule): Ticks | undefined {
  if (everyMs > 0) {
    const upTo = (ms: number): number => Math.floor(ms / everyMs) * everyMs;
    return { upTo, after: (ms) => upTo(ms) + everyMs };
  }
  const zone = zoneNamed(timeZone);
  try {
    const schedule = zone && new CronSchedule(cron, zone);
    return (
      schedule && {
        upTo: (ms) => schedule.findNearest(Math.floor(ms) + 1, -1),
        after: (ms) => schedule.findNearest(Math.floor(ms), 1),
      }
    );
  } catch {
    return undefined;
  }
}

function invalid(field: string, text: string, limit: string): { readonly failure: Failure } {
  const value = printable(text);
  const message = `invalid schedule: ${field} is ${value}; it must be ${limit}`;
  return { failure: { reason: 'FIELD_INVALID', message, field, value, limit } };
}

function zoneNamed(timeZone: string): Intl.DateTimeFormat | undefined {
  // Only some versions of Node.js take an offset such as +02:00 for a zone.
  if (!/^[a-z][ -~]*$/i.test(timeZone)) return undefined;
  try {
    const options = { timeZone, timeZoneName: 'longOffset' } as const;
    return ZONES.getOrInsertComputed(timeZone.toLowerCase(), () => new Intl.DateTimeFormat('en-US', options));
  } catch {
    return undefined;
  }
}

/**
 * The ticks of an expression in a zone. cron-parser finds the local times, on a calendar whose clocks never change:
 * given the zone itself, its results around a change can depend on where its search began.
 *
 * An expression that names every hour fires whenever the clocks show one of its times. Any other fires once for each
 * local time: at the first of a repeated time, and for a skipped time when it would have come without the change.
 */
class CronSchedule {
  readonly #spansByDay = new Map<number, readonly Span[]>();
  readonly #expression: CronExpression;
  /** Whether the expression fires on a kind of day; see `#firesOn`. */
  readonly #firesByKind = new Map<string, boolean>();

  constructor(
    cron: string,
    private readonly zone: Intl.DateTimeFormat,
  ) {
    this.#expression = EXPRESSIONS.get(cron) ?? parseFields(splitFields(cron));
    if (EXPRESSIONS.size > MAX_JOBS) EXPRESSIONS.clear();
    EXPRESSIONS.set(cron, this.#expression);
  }

  /** Returns the first tick after a time, or with the direction -1 the last one before it. */
  findNearest(startMs: number, direction: 1 | -1): number {
    for (let ms = startMs; ;) {
      const distances = this.#spansAround(ms).flatMap(({ fromMs, offsetMs, toMs }) => {
        const tickMs = this.#findLocal(Math.min(Math.max(ms, fromMs - 1), toMs) + offsetMs, direction) - offsetMs;
        return tickMs >= fromMs && tickMs < toMs ? [(tickMs - ms) * direction] : [];
      });
      const nearest = Math.min(...distances);
      // The spans hold only near `ms`. No offset reaches a day, so no tick is passed by going to a day before a match.
      if (nearest <= DAY_MS) return ms + nearest * direction;
      ms += Math.max(DAY_MS, Math.abs(this.#findLocal(ms, direction) - ms) - DAY_MS) * direction;
    }
  }

  /** Steps through the days itself, because cron-parser's search for a rare date would stall the server. */
  #findLocal(localMs: number, direction: 1 | -1): number {
    const nearestMs = this.#findDaily(localMs, direction);
    const months: readonly number[] = this.#expression.fields.month.values;
    for (let days = 0; days <= MAX_GAP_DAYS; days += 1) {
      const ms = nearestMs + days * DAY_MS * direction;
      const date = new Date(ms);
      if (!months.includes(date.getUTCMonth() + 1)) {
        // Skip most of the month.
        days += direction === 1 ? Math.max(0, 28 - date.getUTCDate()) : date.getUTCDate() - 1;
        continue;
      }
      if (!this.#firesOn(date)) continue;
      const midnightMs = Math.floor(ms / DAY_MS) * DAY_MS;
      return days === 0 ? ms : this.#findDaily(direction === 1 ? midnightMs - 1 : midnightMs + DAY_MS, direction);
    }
    throw new Error('no such date');
  }

  /** Returns the nearest of the expression's times on any day. cron-parser's own search is many times slower. */
  #findDaily(localMs: number, direction: 1 | -1): number {
    const { hour, minute, second } = this.#expression.fields;
    const find = direction === 1 ? 'find' : 'findLast';
    const [lastMinute = 0, lastSecond = 0] = [minute, second].map(({ values }) => values.at(direction === 1 ? -1 : 0));
    for (let midnightMs = Math.floor(localMs / DAY_MS) * DAY_MS; ; midnightMs += direction * DAY_MS) {
      const timeOf = (h: number, m: number, s: number): number => midnightMs + ((h * 60 + m) * 60 + s) * 1_000;
      const isBeyond = (ms: number): boolean => (ms - localMs) * direction > 0;
      const h = hour.values[find]((each) => isBeyond(timeOf(each, lastMinute, lastSecond)));
      if (h === undefined) continue;
      const m = minute.values[find]((each) => isBeyond(timeOf(h, each, lastSecond))) ?? lastMinute;
      return timeOf(h, m, second.values[find]((each) => isBeyond(timeOf(h, m, each))) ?? lastSecond);
    }
  }

  /** `date` has a month and time of the expression. Days with the same number, weekday and month length are alike. */
  #firesOn(date: Date): boolean {
    const { dayOfMonth, dayOfWeek } = this.#expression.fields;
    if (dayOfMonth.isWildcard && dayOfWeek.isWildcard) return true;
    const lastDay = new Date(Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 1, 0)).getUTCDate();
    const kind = `${lastDay} ${date.getUTCDate()} ${date.getUTCDay()}`;
    return this.#firesByKind.getOrInsertComputed(kind, () => this.#expression.includesDate(date));
  }

  /** Returns the spans that hold for two days on either side of a time, in which clocks change at most once. */
  #spansAround(ms: number): readonly Span[] {
    const day = Math.floor(ms / DAY_MS);
    return this.#spansByDay.getOrInsertComputed(day, () => this.#findSpans((day - 2) * DAY_MS, (day + 3) * DAY_MS));
  }

  #findSpans(fromMs: number, toMs: number): readonly Span[] {
    const [before, after] = [this.#offsetAt(fromMs), this.#offsetAt(toMs)];
    if (before === after) return [{ fromMs: -Infinity, toMs: Infinity, offsetMs: before }];
    let [earlierMs, changeMs] = [fromMs, toMs];
    while (changeMs - earlierMs > 1) {
      const middleMs = Math.floor((earlierMs + changeMs) / 2);
      if (this.#offsetAt(middleMs) === before) earlierMs = middleMs;
      else changeMs = middleMs;
    }
    const shiftMs = this.#expression.fields.hour.values.length === 24 ? 0 : after - before;
    return [
      { fromMs: -Infinity, toMs: changeMs + Math.max(0, shiftMs), offsetMs: before },
      { fromMs: changeMs + Math.max(0, -shiftMs), toMs: Infinity, offsetMs: after },
    ];
  }

  #offsetAt(ms: number): number {
    const [, sign, hours = 0, minutes = 0] = /GMT(\D)(\d\d):(\d\d)/.exec(this.zone.format(ms)) ?? [];
    return (Number(hours) * 60 + Number(minutes)) * (sign === '+' ? 60_000 : -60_000);
  }
}
