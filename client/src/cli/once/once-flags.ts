import type { Command } from 'commander';
import { compactJson } from '../../once/exact-json.js';
import type {
  CommandLine,
  Flags,
  OnceCommandOptions,
  ServerOptions,
  TransferOptions,
} from '../args/command-options.js';
import { readName } from '../args/names.js';
import { UsageError } from '../args/usage-error.js';
import { MAX_HOLD, runFlags } from '../run/run-flags.js';

const MAX_EXIT_CODE = 255;
export const IF_UNKNOWN = [
  '--if-unknown <what>',
  'If an earlier run recorded no outcome: fail, or retry if the command is safe to repeat.',
  'fail',
] as const;

export function addOnce(program: Command, onParsed: (key: string, flags: Flags) => void): void {
  const once = program
    .command('once')
    .usage('[options] <key> -- <command> [arguments...]')
    .description(
      'Run a command once per idempotency key, across all machines. Later calls replay ' + 'its output and exit code.',
    )
    .argument('<key>', 'The idempotency key, such as report-2026-12-21.');
  runFlags(once)
    .option(...MAX_HOLD)
    .option('--fingerprint <text>', 'Identifies the request. Reusing the key with another fingerprint fails.')
    .option(...IF_UNKNOWN)
    .option(
      '--again-on <codes>',
      'Exit codes or ranges, such as 3,75 or 1-255, after which the next call runs the command again.',
    )
    .option('--unknown-if-stopped', 'After SIGINT, SIGQUIT or SIGTERM, treat even exit code 0 as an unknown outcome.')
    .addHelpText('after', '\nExample: holdfast once import-2026-12 --wait 10m -- ./import.sh')
    .action((key: string, _own: unknown, command: Command) => onParsed(key, command.optsWithGlobals<Flags>()));
}

/** Parses the flags specific to `once`. */
export function onceOptions(
  flags: Flags,
): Pick<OnceCommandOptions, 'fingerprint' | 'ifUnknown' | 'againOn' | 'againOnRanges' | 'unknownIfStopped'> {
  const { fingerprint, againOn, unknownIfStopped = false } = flags;
  const codes: number[] = [];
  const againOnRanges: [from: number, to: number][] = [];
  for (const item of againOn?.split(',') ?? []) {
    const [from = Number.NaN, to, ...rest] = item.split('-').map((text) => Number(text.trim() || Number.NaN));
    if (to === undefined && isExitCode(from, 0)) codes.push(from);
    else if (to !== undefined && rest.length === 0 && isExitCode(from, 1) && isExitCode(to, from)) {
      againOnRanges.push([from, to]);
    } else {
      const allowed = 'exit codes such as 75, or 3,75, or ranges within 1-255';
      throw new UsageError(`--again-on is ${JSON.stringify(againOn)}; it must be ${allowed}`);
    }
  }
  return { fingerprint, ifUnknown: readIfUnknown(flags), againOn: codes, againOnRanges, unknownIfStopped };
}

export function readIfUnknown({ ifUnknown = 'fail' }: Flags): 'fail' | 'retry' {
  if (ifUnknown === 'fail' || ifUnknown === 'retry') return ifUnknown;
  throw new UsageError(`--if-unknown is ${JSON.stringify(ifUnknown)}; it must be fail or retry`);
}

function isExitCode(code: number, least: number): boolean {
  return Number.isInteger(code) && code >= least && code <= MAX_EXIT_CODE;
}

/** Adds `intents` and its subcommands. */
export function addIntents(
  program: Command,
  serverOptions: (flags: Flags) => ServerOptions,
  parsed: (line: CommandLine) => void,
): void {
  const intents = program
    .command('intents')
    .description('List the idempotency records on the server.')
    .argument('[prefix]', 'Only keys that begin with this.', '')
    .option('--all-namespaces', 'Records of every namespace.')
    .option('--unfinished', 'Only records that are in progress or have an unknown outcome.')
    .action((prefix: string, _own: unknown, command: Command) => {
      const flags = command.optsWithGlobals<Flags>();
      const { allNamespaces = false, unfinished = false } = flags;
      const options = { prefix, allNamespaces, unfinished, ...serverOptions(flags) };
      parsed({ kind: 'intents', json: flags.json === true, options });
    });
  intents
    .command('settle')
    .description('Resolve an unknown outcome. Fails while an attempt is running.')
    .argument('<key>', 'The idempotency key.')
    .option('--done <result>', 'Mark the work as done. Retries get this result (JSON or text).')
    .option('--not-done', 'Mark the work as not done, so the next call runs it.')
    .addHelpText('after', '\nExample: holdfast intents settle report-2026-12-21 --done \'{"exitCode":0}\'')
    .action((key: string, _own: unknown, command: Command) => {
      const flags = command.optsWithGlobals<Flags>();
      const { done, notDone = false } = flags;
      if ((done === undefined) !== notDone) {
        throw new UsageError('outcome required: pass either --done RESULT or --not-done');
      }
      const result = done === undefined ? undefined : jsonText(done);
      const options = { key: readName('the key', key), result, ...serverOptions(flags) };
      parsed({ kind: 'settle', json: flags.json === true, options });
    });
  const transfer = (operation: TransferOptions['operation'], file: string, command: Command): void => {
    const flags = command.optsWithGlobals<Flags>();
    if (flags.unfinished || command.getOptionValueSourceWithGlobals('namespace') === 'cli') {
      throw new UsageError(`intents ${operation} covers every record: remove --namespace and --unfinished`);
    }
    parsed({ kind: 'transfer', json: flags.json === true, options: { operation, file, ...serverOptions(flags) } });
  };
  intents
    .command('export')
    .description('Print every record of every namespace as JSON Lines, to move to another store. Stop writers first.')
    .action((_own: unknown, command: Command) => transfer('export', '-', command));
  intents
    .command('import')
    .description('Add exported records. Never overwrites a record; unfinished ones become unknown.')
    .argument('[file]', 'The output of intents export, or - for stdin.', '-')
    .action((file: string, _own: unknown, command: Command) => transfer('import', file, command));
}

/** Normalises JSON text, or encodes any other text as a JSON string. */
function jsonText(text: string): string {
  try {
    return compactJson(text);
  } catch {
    return JSON.stringify(text);
  }
}
