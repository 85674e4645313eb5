// Reads the spellings of cron that cron-parser lacks, and finds those that other schedulers read differently.
import { type CronExpression, CronExpressionParser } from 'cron-parser';

const MACROS: ReadonlyMap<string, string> = new Map([
  ['@yearly', '0 0 1 1 *'],
  ['@annually', '0 0 1 1 *'],
  ['@monthly', '0 0 1 * *'],
  ['@weekly', '0 0 * * 0'],
  ['@daily', '0 0 * * *'],
  ['@midnight', '0 0 * * *'],
  ['@hourly', '0 * * * *'],
]);
const WEEKDAYS = ['SUN', 'MON', 'TUE', 'WED', 'THU', 'FRI', 'SAT'];
/** A digit that names a weekday, and is neither a step nor the number of a week. */
const WEEKDAY_DIGIT = /(?<![/#\d])0?\d/g;
/** A day from Monday to Saturday that starts a step without an end, as in `1/2`. */
const OPEN_STEP = /(?<=^|,)(0?[1-6]|MON|TUE|WED|THU|FRI|SAT)(?=\/)/gi;
/** A list without a `#`, such as `1-5,7`. */
const LIST = /^[^,#]+(,[^,#]+)+$/;
const UNITS = ['second', 'minute', 'hour', 'dayOfMonth', 'month', 'dayOfWeek'] as const;
/** The positions of the day fields, from the end. */
const [DAY, WEEKDAY] = [-3, -1];

/** Splits an expression into its fields, and expands a name such as `@daily`. */
export function splitFields(cron: string): readonly string[] {
  return (MACROS.get(cron.trim().toLowerCase()) ?? cron).trim().split(/\s+/);
}

/** Parses the fields. cron-parser refuses a list whose parts share a value, as in `0-6,6-9`, which is then spelled out. */
export function parseFields(fields: Fields): CronExpression {
  try {
    return parse(fields);
  } catch {
    return parse(fields.map((field, at) => (LIST.test(field) ? listValues(field, at - fields.length).join() : field)));
  }
}

function parse(fields: Fields): CronExpression {
  return CronExpressionParser.parse(fields.join(' '), { tz: 'UTC' });
}

type Fields = readonly string[];

/** A part of an expression that another scheduler reads differently. */
interface Ambiguity {
  readonly reason: string;
  /** Spells this server's meaning of that part. */
  readonly clarify: (fields: Fields) => Fields;
  /** Spells the other scheduler's meaning, if this server's syntax can. */
  readonly translate: (fields: Fields) => Fields | undefined;
}

/** Explains how other schedulers read a valid expression differently, and how to spell each meaning. */
export function explainExpression(fields: Fields): string | undefined {
  const found = [
    findQuartzWeekdays(fields) ?? findOpenStep(fields),
    findTwoDayFields(fields),
    findQuestionMark(fields),
  ].filter((each) => each !== undefined);
  const last = found.at(-1);
  if (last === undefined) return undefined;
  // Each ambiguity concerns another scheduler. So the two suggestions differ only in the last one.
  const plain: Fields = fields.map((field) => field.replaceAll('?', '*'));
  const common = found.slice(0, -1).reduce((result, { clarify }) => clarify(result), plain);
  const [ours, theirs] = [last.clarify(common), last.translate(common)];
  const reasons = found.map(({ reason }) => reason).join(', and ');
  const other = theirs === undefined ? '' : `, or "${theirs.join(' ')}" for the other meaning`;
  return `In "${fields.join(' ')}", ${reasons}. Write "${ours.join(' ')}" to keep these ticks${other}.`;
}

function findQuartzWeekdays(written: Fields): Ambiguity | undefined {
  const [day, , weekdays = ''] = written.slice(DAY);
  if (day !== '?' || !weekdays.match(WEEKDAY_DIGIT)) return undefined;
  const numbers = weekdays.includes('#') ? weekdays : listValues(weekdays, WEEKDAY).join();
  return {
    reason: 'the weekday 1 is Monday here, but Sunday in Quartz and AWS',
    clarify: (fields) => fields.with(WEEKDAY, nameWeekdays(numbers, 0)),
    translate: fromQuartz,
  };
}

function findOpenStep(written: Fields): Ambiguity | undefined {
  const weekdays = written.at(WEEKDAY) ?? '';
  if (!stepsOntoSunday(weekdays)) return undefined;
  return {
    reason: 'a step from a weekday goes on to Sunday here, but ends on Saturday in robfig/cron',
    clarify: (fields) => fields.with(WEEKDAY, weekdays.replace(OPEN_STEP, '$&-7')),
    translate: (fields) => fields.with(WEEKDAY, weekdays.replace(OPEN_STEP, '$&-6')),
  };
}

/** A crontab takes any day field that starts with a wildcard for unrestricted, even if a step follows. */
function findTwoDayFields(written: Fields): Ambiguity | undefined {
  const [day = '', , weekdays = ''] = written.slice(DAY);
  const both = [day, weekdays];
  if (both.some((field) => /^[*?]$/.test(field)) || !both.some((field) => /^[*?]/.test(field))) return undefined;
  return {
    reason: 'a day needs to match only one of the two day fields here, but both in a crontab',
    clarify: (fields) =>
      fields.with(DAY, day.replace(/[*?]/, '1-31')).with(WEEKDAY, (fields.at(WEEKDAY) ?? '').replace('*', '0-7')),
    translate: (fields) => (both.includes('*/1') ? fields.map((field) => (field === '*/1' ? '*' : field)) : undefined),
  };
}

/** Finds a `?` outside the day fields. The six fields of AWS start with the minute and end with the year. */
function findQuestionMark(written: Fields): Ambiguity | undefined {
  if (!written.with(DAY, '').with(WEEKDAY, '').join().includes('?')) return undefined;
  const [, , awsDay, , awsWeekdays, awsYear] = written;
  const isAws = awsYear === '*' && (awsDay === '?') !== (awsWeekdays === '?');
  return {
    reason: isAws ? 'the first field is the second here, but the minute in AWS' : 'a ? means every value here',
    clarify: (fields) => fields,
    translate: (fields) => (isAws ? fromQuartz(fields.slice(0, -1)) : undefined),
  };
}

/** Explains a zone that is given as an abbreviation, which can stand for several. */
export function explainZone(timeZone: string, zone: Intl.DateTimeFormat): string | undefined {
  if (!/^[a-z]{3}$/i.test(timeZone) || /UTC|UCT|GMT|PRC|ROC|ROK/i.test(timeZone)) return undefined;
  const resolved = zone.resolvedOptions().timeZone;
  const meaning = resolved.includes('/') ? `, and means ${resolved} here` : '';
  return `The zone ${timeZone} is an abbreviation${meaning}. Write the zone's full name, in the form Area/City.`;
}

/** Lists each value of a field once, with Sunday as 0. `position` counts from the end. */
function listValues(field: string, position: number): readonly (number | string)[] {
  const unit = UNITS.at(position) ?? 'second';
  const valuesOf = (item: string): readonly (number | string)[] =>
    parse(['0', '0', '0', '1', '1', '0'].with(position, item)).fields[unit].values;
  const values = [...new Set(field.split(','))].flatMap(valuesOf);
  return [...new Set(values.map((value) => (position === WEEKDAY && value === 7 ? 0 : value)))];
}

/** Whether the field includes Sunday only because a step without an end reaches 7. */
function stepsOntoSunday(field: string): boolean {
  const untilSaturday = field.replace(OPEN_STEP, '$&-6');
  return untilSaturday !== field && listValues(field, WEEKDAY).length > listValues(untilSaturday, WEEKDAY).length;
}

function nameWeekdays(field: string, sunday: 0 | 1): string {
  return field.replace(WEEKDAY_DIGIT, (digit) => WEEKDAYS[(Number(digit) - sunday) % 7] ?? digit);
}

/** Translates weekdays that count from Sunday as 1, unless they have a step or are not valid in that dialect. */
function fromQuartz(fields: readonly string[]): readonly string[] | undefined {
  const weekdays = fields.at(WEEKDAY) ?? '';
  return /[089/]|\d\d/.test(weekdays) ? undefined : fields.with(WEEKDAY, nameWeekdays(weekdays, 1));
}
