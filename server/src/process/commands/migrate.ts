import { problemReport } from '../../config/report.js';
import { resolveSettings } from '../../config/resolve.js';
import { serverConfig } from '../../config/server-config.js';
import { EXIT, type ExitCode, StartRefused } from '../exit-codes.js';
import { unverifiedDatabases } from '../health/unverified-databases.js';
import { postgresOptions } from '../stores/postgres-options.js';

export interface MigrateCommand {
  readonly flags: Parameters<typeof resolveSettings>[0];
  /** Print the SQL instead of running it: the pending migrations, or all of them if no database is configured. */
  readonly print: boolean;
}

interface Output {
  write(text: string): unknown;
}

/** Runs `holdfast-server migrate`, which applies or prints the PostgreSQL schema migrations. */
export async function migrateCommand(
  { flags, print }: MigrateCommand,
  environment: NodeJS.ProcessEnv,
  stdout: Output,
  stderr: Output,
): Promise<ExitCode> {
  const { applyMigrations, missingMigrations, migrationText } = await import(
    '../../store/postgres/schema/manual-migration.js'
  );
  // Without a database, `--print` prints all migrations. `EXIT.stopped` is the exit code for success.
  const namesDatabase =
    flags.postgresUrl !== undefined ||
    Boolean(environment['HOLDFAST_POSTGRES_URL'] || environment['HOLDFAST_POSTGRES_URL_FILE']);
  if (print && !namesDatabase) {
    stdout.write(migrationText());
    return EXIT.stopped;
  }
  const resolved = resolveSettings({ ...flags, store: 'postgres' }, environment);
  if (!resolved.ok) {
    stderr.write(problemReport(resolved.problems));
    return EXIT.configuration;
  }
  const config = serverConfig(resolved.values);
  if (config.store.kind !== 'postgres') throw new Error('internal error: migrate requires the postgres store');
  for (const { finding, remedy, subject } of unverifiedDatabases(config)) {
    stderr.write(`holdfast-server: warning: ${subject}: ${finding}; ${remedy}\n`);
  }
  try {
    const options = await postgresOptions(config.store, config, 'migrate');
    if (print) {
      stdout.write(migrationText(await missingMigrations(options)));
      return EXIT.stopped;
    }
    const applied = await applyMigrations(options, (text) => stderr.write(`holdfast-server: warning: ${text}\n`));
    const steps = applied.length === 0 ? 'was up to date' : `is at version ${applied.at(-1)} now`;
    stdout.write(`the schema holdfast of ${options.shown} ${steps}\n`);
    return EXIT.stopped;
  } catch (error) {
    stderr.write(`holdfast-server: ${error instanceof Error ? error.message : String(error)}\n`);
    return error instanceof StartRefused ? error.exitCode : EXIT.storeRefused;
  }
}
