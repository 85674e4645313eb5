import { Command, CommanderError } from 'commander';
import { acquire } from '../commands/acquire.js';
import { admin } from '../commands/admin.js';
import { completion } from '../commands/completion.js';
import { doctor } from '../commands/doctor.js';
import { explain } from '../commands/explain.js';
import { extend } from '../commands/extend.js';
import { forget } from '../commands/forget.js';
import { intents } from '../commands/intents.js';
import { jobs } from '../commands/jobs.js';
import { leader } from '../commands/leader.js';
import { ls } from '../commands/ls.js';
import { once } from '../commands/once.js';
import { release } from '../commands/release.js';
import { revoke } from '../commands/revoke.js';
import { run } from '../commands/run.js';
import { servers } from '../commands/servers.js';
import { sessions } from '../commands/sessions.js';
import { tick } from '../commands/tick.js';
import { top } from '../commands/top.js';
import { watch } from '../commands/watch.js';
import { EXIT, SIGNAL_BASE } from '../exit-codes.js';
import type { CommandLine, Definition } from './definition.js';
import { addFlags, missingFlags } from './flags.js';
import { GLOBAL_FLAGS } from './global-flags.js';
import { splitArguments } from './split-arguments.js';
import { UsageError } from './usage-error.js';

/** The commands in the order of the help. */
const COMMANDS: readonly Definition[] = [
  ...[run, once, tick, intents, ls, acquire, extend, release, explain, leader, jobs],
  ...[sessions, servers, doctor, watch, top, completion, admin, forget, revoke],
];
/** The commands that start a child process. */
const RUNNERS: readonly Definition[] = COMMANDS.filter(({ childUsage }) => childUsage !== undefined);

const EPILOGUE = `
Durations carry their unit: 500ms, 30s, 1m. With --json, messages on stderr are JSON lines.

Exit codes: that of the command run, ${SIGNAL_BASE} + n when signal n ended it, and
${Object.values(EXIT)
  .map(({ code, meaning }) => `  ${String(code).padEnd(5)}${meaning.replaceAll('`', '')}`)
  .join('\n')}`;

/** Parses the arguments without printing or exiting. Throws `UsageError` if they are invalid. */
export function readCommandLine(args: readonly string[], environment: NodeJS.ProcessEnv, version: string): CommandLine {
  const { own, command: child } = splitArguments(RUNNERS, args);
  let line: CommandLine | undefined;
  let text = '';
  /** The command whose help explains an error. */
  let path = 'holdfast';
  const write = (chunk: string): void => {
    text += chunk;
  };
  const program = new Command('holdfast')
    .description('Distributed locks from the command line, over a Holdfast lease server.')
    .version(version, '--version', 'Print the version and exit.')
    .helpOption('-h, --help', 'Print help and exit.')
    .configureOutput({ writeOut: write, writeErr: write })
    .exitOverride()
    .allowExcessArguments(false)
    .addHelpText('after', EPILOGUE);
  addFlags(program, GLOBAL_FLAGS);
  const add = (parent: Command, definition: Definition): void => {
    const { name, description, childUsage, argument, flags = {}, epilogue, subcommands = [], parse } = definition;
    const command = parent.command(name).description(description);
    parent.hook('preSubcommand', (_, chosen) => {
      if (chosen === command) path += ` ${name}`;
    });
    if (argument) command.argument(...argument);
    if (childUsage) command.usage(`[options] ${argument?.[0]} -- <command> [arguments...]`);
    if (epilogue) command.addHelpText('after', `\n${epilogue}`);
    addFlags(command, flags);
    for (const subcommand of subcommands) add(command, subcommand);
    if (parse === undefined) return;
    command.action(() => {
      const missing = missingFlags(command, flags).map((flag) => `'${flag}'`);
      if (missing.length > 0)
        command.error(`required option${missing.length > 1 ? 's' : ''} ${missing.join(' and ')} not specified`);
      line = parse(command, child, environment);
    });
  };
  for (const definition of COMMANDS) add(program, definition);
  try {
    program.parse(own, { from: 'user' });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    // Commander also throws after it has written the help or the version.
    if (error.exitCode === 0) return { kind: 'print', text };
    // `commander.help` means that no subcommand was given. The help text then becomes the usage message.
    if (error.code !== 'commander.help') throw toUsageError(error, args, child !== undefined, path);
  }
  return line ?? { kind: 'usage', text };
}

/** Detects `--json`, even in an invalid command line. */
export function wantsJson(args: readonly string[]): boolean {
  return splitArguments(RUNNERS, args).own.includes('--json');
}

function toUsageError(error: CommanderError, args: readonly string[], hasChild: boolean, path: string): UsageError {
  const line = error.message
    .replace(/^error: /, '')
    // A stray argument may be a secret.
    .replace(/( but got \d+): .*/s, '$1')
    .trim()
    .replaceAll(/\s*\n\s*/g, ' ')
    .replace(/\.$/, '');
  const unclear = !hasChild || error.code === 'commander.excessArguments';
  const [runner] = args.flatMap((arg) => RUNNERS.filter(({ name }) => name === arg));
  if (runner !== undefined && unclear) return new UsageError(`${line}; usage: ${runner.childUsage}`);
  // A message that ends with Commander's "(Did you mean ...?)" needs no further hint.
  return new UsageError(line.endsWith('?)') ? line : `${line}; see ${path} --help`);
}
