import type { Command } from 'commander';
import type { Flags, JobsOptions, ServerOptions } from '../args/command-options.js';
import { readName } from '../args/names.js';
import { UsageError } from '../args/usage-error.js';
import { readDuration } from '../duration.js';

const MAX_PERIOD_MS = 10_000 * 3_600_000;

/** Adds `jobs`. */
export function addJobs(
  program: Command,
  onParsed: (options: Omit<JobsOptions, keyof ServerOptions>, flags: Flags) => void,
): void {
  program
    .command('jobs')
    .description('Show the latest tick of each scheduled job that catches up, or the recent ticks of one.')
    .argument('[name]', 'The job.')
    .option('--expect-within <duration>', 'Fail unless a run of the job has succeeded in this time.')
    .addHelpText('after', '\nExample: holdfast jobs billing --expect-within 25h')
    .action((name: string | undefined, _own: unknown, command: Command) => {
      const flags = command.optsWithGlobals<Flags>();
      const { expectWithin: period } = flags;
      if (period !== undefined && name === undefined) throw new UsageError('--expect-within needs the name of a job');
      const expectWithinMs =
        period === undefined ? undefined : readDuration('--expect-within', period, 1, MAX_PERIOD_MS);
      onParsed({ name: readName('the job', name), expectWithinMs }, flags);
    });
}
