import type { Command } from 'commander';
import { checkCatchUp, DEFAULT_TOLERANCE_MS, MAX_PERIOD_MS } from '../../jobs/schedule-options.js';
import { LAST_TICK_MS } from '../../jobs/tick-key.js';
import { SystemClock } from '../../runtime/system-clock.js';
import type { Flags, TickCommandOptions, TickTimes } from '../args/command-options.js';
import { asUsage, UsageError } from '../args/usage-error.js';
import { durationText, readDuration } from '../duration.js';
import { IF_UNKNOWN, readIfUnknown } from '../once/once-flags.js';
import { leaseFlags, MAX_HOLD } from '../run/run-flags.js';

const MIN_TOLERANCE_MS = 500;
const MAX_TOLERANCE_MS = 8 * 3_600_000;
const EXAMPLE = "holdfast tick billing --cron '0 3 * * *' --time-zone UTC --within 6h --since 2026-01-01 -- ./bill.sh";
/** A date, or a time with its offset. A time without one would differ between machines. */
const TIME = /^\d{4}-\d\d-\d\d(T\d\d:\d\d(:\d\d(\.\d{1,3})?)?(Z|[+-]\d\d:\d\d))?$/;

export function addTick(program: Command, onParsed: (name: string, flags: Flags) => void): void {
  const tick = program
    .command('tick')
    .usage('[options] <name> -- <command> [arguments...]')
    .description(
      "Run a command for a scheduled job's latest tick, once across all machines. For crontabs, timers and " +
        'CronJobs. The command finds the time of the tick in HOLDFAST_TICK.',
    )
    .argument('<name>', 'The job.')
    .option('--cron <expression>', 'The schedule, in five fields, or six with the seconds first.')
    .option('--time-zone <zone>', 'The zone of --cron, such as Europe/Berlin or UTC.')
    .option('--every <duration>', 'In place of --cron: the ticks are the multiples of this interval since 1970.')
    .option('--at <time>', 'In place of --cron: the time of one tick, or now for a rerun by hand.')
    .requiredOption('--within <duration>', 'How long after its time a tick may still start.')
    .requiredOption('--since <time>', 'A fixed date, such as 2026-01-01. Only later ticks are recorded and caught up.')
    .option('--tolerance <duration>', "How far the machines' clocks may differ.", durationText(DEFAULT_TOLERANCE_MS))
    .option(...IF_UNKNOWN);
  leaseFlags(tick)
    .option(...MAX_HOLD)
    .addHelpText('after', `\nExample: ${EXAMPLE}`)
    .action((name: string, _own: unknown, command: Command) => onParsed(name, command.optsWithGlobals<Flags>()));
}

/** Parses the flags specific to `tick`. */
export function tickOptions(name: string, flags: Flags): Pick<TickCommandOptions, 'times' | 'toleranceMs' | 'catchUp'> {
  const { since = '', tolerance = '', within = '' } = flags;
  const toleranceMs = readDuration('--tolerance', tolerance, MIN_TOLERANCE_MS, MAX_TOLERANCE_MS);
  const catchUp = {
    withinMs: readDuration('--within', within, toleranceMs, MAX_PERIOD_MS),
    since: new Date(readTime('--since', since)),
    ifUnknown: readIfUnknown(flags),
  };
  asUsage(() => checkCatchUp(name, { catchUp, toleranceMs }));
  return { times: readTimes(flags), toleranceMs, catchUp };
}

function readTimes({ at, cron, every, timeZone }: Flags): TickTimes {
  const count = [at, cron, every, timeZone].filter((flag) => flag !== undefined).length;
  if (count === 2 && cron && timeZone) return { cron, timeZone };
  if (count === 1 && every !== undefined) return { everyMs: readDuration('--every', every, 100, MAX_PERIOD_MS) };
  if (count === 1 && at !== undefined)
    return { atMs: at === 'now' ? new SystemClock().wallMs() : readTime('--at', at) };
  throw new UsageError('schedule required: pass either --cron with --time-zone, or --every, or --at');
}

function readTime(flag: string, text: string): number {
  const [ms, date] = [Date.parse(text), text.slice(0, 10)];
  // `Date.parse` takes February 30 for a day in March.
  if (TIME.test(text) && ms >= 0 && ms <= LAST_TICK_MS && new Date(date).toISOString().startsWith(date)) return ms;
  const allowed = 'a date in UTC, or a time with its offset: 2026-01-01, 2026-01-01T03:00Z or 2026-01-01T03:00+01:00';
  throw new UsageError(`${flag} is ${JSON.stringify(text)}; it must be ${allowed}`);
}
