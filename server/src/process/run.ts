import { readCommandLine } from '../config/command-line.js';
import { effectiveSettings, problemReport } from '../config/report.js';
import { resolveSettings, unknownVariables } from '../config/resolve.js';
import { serverConfig } from '../config/server-config.js';
import { tokenCommand } from './commands/token.js';
import { EXIT } from './exit-codes.js';
import { VERSION } from './version.js';

/** Parses the command line, runs the command and sets the exit code. */
export async function run(args: readonly string[], environment: NodeJS.ProcessEnv): Promise<void> {
  const line = readCommandLine(args, VERSION);
  if (line.kind === 'help') {
    process.stdout.write(line.text);
    return;
  }
  if (line.kind === 'token') {
    process.exitCode = tokenCommand(line.args, process.stdout, process.stderr);
    return;
  }
  if (line.kind === 'misused') {
    process.stderr.write(line.text);
    process.exitCode = EXIT.configuration;
    return;
  }
  if (line.file !== undefined) {
    const { loadSettings } = await import('./settings-file.js');
    const problem = loadSettings(line.file, environment);
    if (problem !== undefined) {
      process.stderr.write(`holdfast-server: ${problem}\n`);
      process.exitCode = EXIT.configuration;
      return;
    }
  }
  if (line.kind === 'migrate') {
    const { migrateCommand } = await import('./commands/migrate.js');
    process.exitCode = await migrateCommand(line, environment, process.stdout, process.stderr);
    return;
  }
  const resolved = resolveSettings(line.flags, environment);
  if (!resolved.ok) {
    process.stderr.write(problemReport(resolved.problems));
    process.exitCode = EXIT.configuration;
    return;
  }
  const config = serverConfig(resolved.values, resolved.settings);
  if (line.kind === 'serve') {
    // Imported lazily so that the other commands start quickly.
    const { serve } = await import('./commands/serve.js');
    return serve(config, environment);
  }
  process.stdout.write(effectiveSettings(resolved.settings));
  for (const variable of unknownVariables(environment)) {
    process.stderr.write(`holdfast-server: ${variable} is not a known environment variable; see --help\n`);
  }
  const { preflight } = await import('./commands/check.js');
  const refusal = await preflight(config, (text) => process.stdout.write(`${text}\n`));
  if (refusal === undefined) return;
  process.stderr.write(`holdfast-server: ${refusal.message}\n`);
  process.exitCode = refusal.exitCode;
}
