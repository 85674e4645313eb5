import { CHECKS } from '../../config/checks.js';
import { flagOf } from '../../config/options.js';
import { problemReport } from '../../config/report.js';
import { resolveSettings } from '../../config/resolve.js';
import { EXIT, type ExitCode, StartRefused } from '../exit-codes.js';
import { addressOf } from '../stores/postgres-options.js';
import { systemClock } from '../system-clock.js';
import { systemRandom } from '../system-random.js';

/** Leaves out the rules that tie a database or Redis to one store, so that a Redis server's settings are accepted. */
const MIGRATE_CHECKS = CHECKS.filter(({ reportedFor }) => !/^(redis|intentsUrl|postgresUrl)/.test(reportedFor));

export interface MigrateCommand {
  readonly flags: Parameters<typeof resolveSettings>[0];
  /** Print the SQL instead of running it: the pending migrations, or all of them without `--postgres-url`. */
  readonly print: boolean;
}

interface Output {
  write(text: string): unknown;
}

/** Runs `holdfast-server migrate`, which migrates the database of `--postgres-url`, or else of `--intents-url`. */
export async function migrateCommand(
  { flags, print }: MigrateCommand,
  environment: NodeJS.ProcessEnv,
  stdout: Output,
  stderr: Output,
): Promise<ExitCode> {
  const { applyMigrations, missingMigrations, migrationText } = await import(
    '../../store/postgres/schema/manual-migration.js'
  );
  // Without `--postgres-url`, `--print` connects to nothing. `EXIT.stopped` is the exit code for success.
  const namesDatabase =
    flags.postgresUrl !== undefined ||
    Boolean(environment['HOLDFAST_POSTGRES_URL'] || environment['HOLDFAST_POSTGRES_URL_FILE']);
  if (print && !namesDatabase) {
    stdout.write(migrationText());
    return EXIT.stopped;
  }
  const resolved = resolveSettings({ ...flags, store: 'postgres' }, environment, MIGRATE_CHECKS);
  if (!resolved.ok) {
    stderr.write(problemReport(resolved.problems));
    return EXIT.configuration;
  }
  const { values } = resolved;
  const option = values.postgresUrl === undefined ? 'intentsUrl' : 'postgresUrl';
  const database = values[option];
  if (database === undefined) {
    stderr.write(`holdfast-server: no database to migrate: set ${flagOf('postgresUrl')} or ${flagOf('intentsUrl')}\n`);
    return EXIT.configuration;
  }
  try {
    const { postgresDeadline: callDeadlineMs, postgresWithoutFsync: withoutFsync } = values;
    const address = addressOf(database, option);
    const accepted = { withoutFsync, acceptsAsynchronous: values.postgresAsynchronousStandbys };
    const options = { address, callDeadlineMs, ...accepted, clock: systemClock, random: systemRandom() };
    if (print) {
      stdout.write(migrationText(await missingMigrations(options)));
      return EXIT.stopped;
    }
    const applied = await applyMigrations(options, (text) => stderr.write(`holdfast-server: warning: ${text}\n`));
    const steps = applied.length === 0 ? 'was up to date' : `is at version ${applied.at(-1)} now`;
    stdout.write(`the schema holdfast of ${database.shown} ${steps}\n`);
    return EXIT.stopped;
  } catch (error) {
    stderr.write(`holdfast-server: ${error instanceof Error ? error.message : String(error)}\n`);
    return error instanceof StartRefused ? error.exitCode : EXIT.storeRefused;
  }
}
