import { namespaceWarning } from '../arguments/stray-characters.js';
import { SystemClock } from '../runtime/system-clock.js';
import { VERSION } from '../version.js';
import { readCommandLine, wantsJson } from './args/command-line.js';
import type { CommandLine } from './args/command-options.js';
import { explain } from './errors.js';
import { EXIT } from './exit-codes.js';
import { createLogger, type Logger } from './output/logger.js';
import { Output } from './output/stdout.js';
import { warnUnanswered } from './output/unanswered.js';
import { checkBytes } from './run/inheritance.js';

const EXIT_CHECK_MS = 100;

/** Parses the command line, runs the subcommand and sets the exit code. Subcommands are loaded lazily. */
export async function runProgram(args: readonly string[], environment: NodeJS.ProcessEnv): Promise<void> {
  // A closed stderr must not crash the process and leave its command unsupervised.
  process.stderr.on('error', () => undefined);
  const write = (text: string): void => void process.stderr.write(text);
  const logger = createLogger(wantsJson(args), write);
  const fail = (error: unknown): never => {
    const { code, message, exitCode } = explain(error);
    logger.log('error', message, { code, exitCode });
    process.exit(exitCode);
  };
  process.on('uncaughtException', fail);
  try {
    const line = readCommandLine(args, environment, VERSION);
    if ('options' in line) {
      const { options } = line;
      // Warns of blanks or quotes around the namespace, which make it a different namespace.
      const warning = namespaceWarning(options.namespace);
      if (warning !== undefined) logger.log('stray_characters', warning, { namespace: options.namespace });
      // Refuses a command whose arguments are not UTF-8, because Node.js would change them.
      if ('command' in options) checkBytes(options.command, logger);
    }
    await dispatch(line, environment, logger);
    exitWhenWritten();
  } catch (error) {
    fail(error);
  }
}

/**
 * Ends a process that does not end by itself, once its output is written. grpc-js cannot cancel a TCP handshake, so a
 * dead machine in the list of servers would keep the process alive for minutes.
 */
function exitWhenWritten(): void {
  new SystemClock().after(EXIT_CHECK_MS, () => {
    if (process.stdout.writableLength + process.stderr.writableLength === 0) process.exit();
    exitWhenWritten();
  });
}

const stdout = (): Output => new Output(process.stdout);

async function dispatch(line: CommandLine, environment: NodeJS.ProcessEnv, logger: Logger): Promise<void> {
  switch (line.kind) {
    case 'print':
      stdout().write(line.text);
      return;
    case 'usage':
      process.stderr.write(line.text);
      process.exitCode = EXIT.usage.code;
      return;
    case 'run': {
      const { runCommand } = await import('./run/run-command.js');
      // Exit explicitly: an open connection or an expiring lease would keep the process alive.
      return process.exit(await runCommand(line.options, environment, logger));
    }
    case 'runWithHandle': {
      const { runWithHandle } = await import('./handle/run-with-handle.js');
      return process.exit(await runWithHandle(line.options, environment, logger));
    }
    case 'once': {
      const { onceCommand } = await import('./once/once-command.js');
      return process.exit(await onceCommand(line.options, environment, logger));
    }
    case 'tick': {
      const { tickCommand } = await import('./tick/tick-command.js');
      return process.exit(await tickCommand(line.options, environment, logger));
    }
    case 'acquire':
      return (await import('./handle/handle-commands.js')).acquireCommand(line.options, line.json, logger);
    case 'extend':
      return (await import('./handle/handle-commands.js')).extendCommand(line.options, line.json, stdout());
    case 'release':
      return (await import('./handle/handle-commands.js')).releaseCommand(line.options, logger);
    case 'intents':
      return (await import('./intents/intents-command.js')).intentsCommand(line.options, line.json, stdout());
    case 'settle':
      return (await import('./intents/intents-command.js')).settleCommand(line.options, line.json, stdout());
    case 'jobs':
      return (await import('./jobs/jobs-command.js')).jobsCommand(line.options, line.json, stdout(), logger);
    case 'transfer': {
      const { transferCommand } = await import('./intents/transfer-command.js');
      process.exitCode = await transferCommand(line.options, line.json, stdout(), logger);
      return;
    }
    case 'ls':
      return (await import('./ls/list-command.js')).listCommand(
        line.options,
        line.json,
        stdout(),
        warnUnanswered(logger),
      );
    case 'explain':
      return (await import('./explain/explain-command.js')).explainCommand(line.options, line.json, stdout());
    case 'leader': {
      const { leaderCommand } = await import('./status/leader-command.js');
      return process.exit(await leaderCommand(line.options, line.json, stdout(), logger));
    }
    case 'sessions': {
      const { sessionsCommand } = await import('./status/sessions-command.js');
      return sessionsCommand(line.options, line.json, stdout(), warnUnanswered(logger));
    }
    case 'servers': {
      const { serversCommand } = await import('./status/servers-command.js');
      return serversCommand(line.options, line.json, stdout(), warnUnanswered(logger));
    }
    case 'doctor':
      return (await import('./status/doctor-command.js')).doctorCommand(line.options, line.json, stdout());
    case 'watch':
      return (await import('./watch/watch-command.js')).watchCommand(line.options, line.json, stdout(), logger);
    case 'top':
      return (await import('./top/top-command.js')).topCommand(line.options, line.json, stdout());
    case 'nodes':
      return (await import('./admin/admin-command.js')).nodesCommand(line.options, line.json, stdout());
    case 'wait':
      return (await import('./admin/wait-command.js')).waitCommand(line.options, line.json, stdout());
    case 'order':
      return (await import('./admin/admin-command.js')).adminCommand(line.options, line.json, stdout());
  }
}
