import { InvalidArgumentError } from '../errors.js';

const WEEKDAYS = ['SUN', 'MON', 'TUE', 'WED', 'THU', 'FRI', 'SAT'];

/**
 * Refuses a cron expression whose `?` shows that it was written for AWS or Quartz, where it has other ticks. The server
 * judges everything else.
 *
 * @internal
 */
export function checkCron(cron: string): void {
  const fields = cron.trim().split(/\s+/);
  if (fields.length !== 5 && fields.length !== 6) return;
  const plain = fields.map((field) => field.replaceAll('?', '*'));
  const refuse = (reason: string, other?: string): never => {
    const remedy = `Write "${plain.join(' ')}" to keep these ticks${other ? `, or "${other}" for the other meaning` : ''}`;
    const message = `ambiguous cron expression: in "${fields.join(' ')}", ${reason}. ${remedy}`;
    throw new InvalidArgumentError(message, { reason: 'FIELD_INVALID', field: 'cron' });
  };
  const [day, month, weekday = ''] = fields.slice(-3);
  if ([...fields.slice(0, -3), month].join().includes('?')) {
    // AWS has the minute, hour, day, month, weekday and year, with a `?` for either the day or the weekday.
    const isAws = fields[5] === '*' && (fields[2] === '?') !== (fields[4] === '?');
    if (isAws) refuse('the first field is the second here, but the minute in AWS', withNames(plain.slice(0, 5)));
    refuse('a ? means every value here');
  }
  if (day === '?' && /\d/.test(weekday.replace(/[/#]\d+/g, '')))
    refuse('the weekday 1 is Monday here, but Sunday in Quartz and AWS', withNames(plain));
}

/** Spells out the weekdays of the last field, which count from Sunday as 1. Returns `undefined` if that is impossible. */
function withNames(fields: readonly string[]): string | undefined {
  const weekdays = fields.at(-1) ?? '';
  if (/[089/]|\d\d/.test(weekdays)) return undefined;
  const names = weekdays.replace(/(?<!#)\d/g, (digit) => WEEKDAYS[Number(digit) - 1] ?? digit);
  return [...fields.slice(0, -1), names].join(' ');
}
