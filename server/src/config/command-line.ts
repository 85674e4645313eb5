import { Command, CommanderError, InvalidArgumentError, Option } from 'commander';
import { environmentNameOf, flagOf, groupOf, OPTION_NAMES, OPTIONS, type OptionName } from './options.js';

interface GivenSettings {
  readonly flags: Readonly<Partial<Record<OptionName, string>>>;
  /** The path of `--settings`. */
  readonly file?: string;
}

/** A parsed command line. */
export type CommandLine =
  | ({ readonly kind: 'serve' | 'check' } & GivenSettings)
  /** `migrate …` */
  | ({ readonly kind: 'migrate'; readonly print: boolean } & GivenSettings)
  /** `token …`, with its arguments. */
  | { readonly kind: 'token'; readonly args: readonly string[] }
  /** Help or version: to be printed on stdout. */
  | { readonly kind: 'help'; readonly text: string }
  /** An unknown flag or a missing value: to be printed on stderr. */
  | { readonly kind: 'misused'; readonly text: string };

/** The settings that most deployments need. The help and the manual show them first. */
export const COMMON_OPTIONS: readonly OptionName[] = [
  'listen',
  'httpListen',
  'metricsListen',
  'store',
  'dataDir',
  'postgresUrl',
  'redisNodes',
  'tlsCert',
  'tlsKey',
  'tokens',
  'permissions',
  'maxTtl',
];

const INTRODUCTION =
  'The Holdfast lease server: distributed locks that are fenced, fair and kept alive.\n\n' +
  'Every option can be given as an environment variable instead: --min-ttl is HOLDFAST_MIN_TTL. A flag wins over the ' +
  'environment. Durations carry their unit: 500ms, 30s, 1m, 1h.';

const EPILOGUE = `
Exit codes: 0 clean shutdown, 1 failure, 2 invalid configuration, 3 store unusable (in use, not writable, damaged).`;

/** Reads the arguments after the program's name. Prints nothing and never exits. */
export function readCommandLine(args: readonly string[], version: string): CommandLine {
  const [first, ...others] = args;
  // With a flag such as `--help`, the `token` command is left to the parser below.
  if (first === 'token' && !others.some((each) => each.startsWith('-'))) return { kind: 'token', args: others };
  if (first === 'migrate') return migrateLine(others, version);
  // Commander's help and errors are collected here instead of being printed.
  let text = '';
  const append = (chunk: string): void => {
    text += chunk;
  };
  const command = new Command('holdfast-server')
    .usage(
      '[options]\n       holdfast-server token <name>   generate an access token for the --tokens file\n' +
        '       holdfast-server migrate [--print]   migrate the PostgreSQL schema, or print the migration SQL',
    )
    .description(INTRODUCTION)
    .version(version, '--version', 'Print the version and exit.')
    .helpOption('--help', 'Print this text and exit.')
    .allowExcessArguments(false)
    .addHelpText('after', EPILOGUE)
    .configureOutput({ writeOut: append, writeErr: append })
    .exitOverride();
  command.option(
    '--check',
    'Check the configuration, store and listen addresses, print the effective settings, and exit.',
  );
  command.option(
    '--settings <path>',
    'Read variables from a file of NAME=value lines. The environment wins over it.',
    (path, earlier) => {
      if (earlier === undefined) return path;
      throw new InvalidArgumentError('Only one file is read: join the files.');
    },
  );
  for (const name of COMMON_OPTIONS) command.addOption(commandOption(name, 'Common settings'));
  for (const name of OPTION_NAMES) {
    if (!COMMON_OPTIONS.includes(name)) command.addOption(commandOption(name, groupOf(name)));
  }
  try {
    command.parse([...args], { from: 'user' });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    if (error.exitCode === 0) return { kind: 'help', text };
    return reparseUnknownFlag(text, version) ?? { kind: 'misused', text: formatUsageError(text) };
  }
  const given = command.opts<Record<string, string | boolean>>();
  const flags: Partial<Record<OptionName, string>> = {};
  for (const name of OPTION_NAMES) {
    if (given[name] !== undefined) flags[name] = String(given[name]);
  }
  const file = given['settings'];
  return { kind: given['check'] === true ? 'check' : 'serve', flags, ...(typeof file === 'string' && { file }) };
}

function migrateLine(args: readonly string[], version: string): CommandLine {
  const flags = args.filter((arg) => arg !== '--print');
  const line = readCommandLine(flags, version);
  return line.kind === 'serve' ? { ...line, kind: 'migrate', print: flags.length < args.length } : line;
}

/**
 * Parses an unknown `--flag=value` again without its value. Commander treats the whole argument as the flag, so it
 * would suggest the wrong flag and could print a password.
 */
function reparseUnknownFlag(parserError: string, version: string): CommandLine | undefined {
  const [, flag] = /unknown option '(--?[^'=]+)=/.exec(parserError) ?? [];
  const line = flag === undefined ? undefined : readCommandLine([flag], version);
  return line?.kind === 'misused' ? line : undefined;
}

function commandOption(name: OptionName, heading: string): Option {
  // `fallback` is the default as text, and `kind.bound` describes the allowed values.
  const { kind, fallback, summary } = OPTIONS[name];
  const flags = `${flagOf(name)} ${kind.placeholder}`;
  return new Option(flags, `${summary} (${kind.bound}) [${environmentNameOf(name)}, default ${fallback}]`).helpGroup(
    `${heading}:`,
  );
}

/** Formats a Commander error as one line, with a suggested flag if there is one and a pointer to `--help`. */
function formatUsageError(parserError: string): string {
  // A stray argument may be a URL with a password.
  const withoutArguments = parserError.replace(/( but got \d+): .*/s, '$1');
  // Commander puts its spelling suggestion, if it has one, on the second line.
  const [problem = '', guess = ''] = withoutArguments.trim().split('\n');
  const what = problem.replace(/^error: /, '').replace(/\.$/, '');
  const hint = guess.replace(/^\(Did you mean (.*)\?\)$/, '; did you mean $1?');
  const see = hint === '' ? '; see' : ' See';
  return `holdfast-server: ${what}${hint}${see} holdfast-server --help\n`;
}
