import { Command, CommanderError, Option } from 'commander';
import { MAX_VALUE_BYTES } from '../../arguments/validation.js';
import { MAX_PERMITS, MAX_WEIGHT } from '../../arguments/wanted.js';
import { DEFAULT_SERVER, readNamespace, readServers, readTls, readToken } from '../../settings/environment.js';
import { addAdminCommands, addWait } from '../admin/admin-flags.js';
import { durationText, readDuration } from '../duration.js';
import { EXIT, SIGNAL_BASE } from '../exit-codes.js';
import { addAcquire, addHandleCommands } from '../handle/handle-flags.js';
import { addJobs } from '../jobs/jobs-flags.js';
import { addIntents, addOnce, onceOptions } from '../once/once-flags.js';
import { DEFAULT_WAIT, lockFlags, runFlags } from '../run/run-flags.js';
import { addTick, tickOptions } from '../tick/tick-flags.js';
import { addAccessFlags } from './access-flags.js';
import type { CommandLine, Flags, RunOptions, ServerOptions } from './command-options.js';
import { completionScript } from './completion.js';
import { readName } from './names.js';
import { splitArguments } from './split-arguments.js';
import { asUsage, UsageError } from './usage-error.js';
import { addViews } from './view-flags.js';

const SECOND = 1_000;
const HOUR = 3_600 * SECOND;
const DAY = 24 * HOUR;

const MAX_EXIT_CODE = 255;
const DEFAULT_CONNECT_TIMEOUT = '3s';
const LEASE_ID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;
const FORMS = {
  run: 'holdfast run NAME -- COMMAND',
  once: 'holdfast once KEY -- COMMAND',
  tick: 'holdfast tick NAME --cron EXPRESSION --time-zone ZONE --within DURATION --since DATE -- COMMAND',
} as const;

type Environment = Readonly<Record<string, string | undefined>>;

const EPILOGUE = `
Durations carry their unit: 500ms, 30s, 1m. With --json, messages on stderr are JSON lines.

Exit codes: that of the command run, ${SIGNAL_BASE} + n when signal n ended it, and
${Object.values(EXIT)
  .map(({ code, meaning }) => `  ${String(code).padEnd(5)}${meaning.replaceAll('`', '')}`)
  .join('\n')}`;

/** Reads the lease ids that enclosing `holdfast run` commands exported, ignoring malformed values. */
function enclosingLeaseIds(environment: Environment): readonly string[] {
  const ids = [environment['HOLDFAST_LEASE_ID'], ...(environment['HOLDFAST_OUTER_LEASE_IDS'] ?? '').split(',')];
  return ids.filter((id) => id !== undefined && LEASE_ID.test(id)) as readonly string[];
}

/** Parses the arguments without printing or exiting. Throws `UsageError` if they are invalid. */
export function readCommandLine(args: readonly string[], environment: Environment, version: string): CommandLine {
  const parsed: { line?: CommandLine; text: string } = { text: '' };
  const program = emptyProgram(version, (chunk) => {
    parsed.text += chunk;
  });
  // The command that `run`, `once` or `tick` is to start. It is set below, before `program.parse` calls any callback.
  let command: readonly string[] | undefined;
  const under = enclosingLeaseIds(environment);
  addRun(program, (name, flags) => {
    const lock = { ...lockOptions(name, flags), ...(flags.signalCommandOnly && { signalCommandOnly: true as const }) };
    const run = { under, command: checkedCommand(command, 'run'), ...serverOptions(flags, environment) };
    const options = { ...lock, ...run, ...runOptions(flags), ...readConflictCode(flags) };
    const json = flags.json === true;
    parsed.line = flags.useHandle
      ? { kind: 'runWithHandle', json, options: { ...options, name, handle: readHandle(undefined, environment) } }
      : { kind: 'run', json, options };
  });
  addOnce(program, (text, flags) => {
    const key = readName('the key', text);
    const run = { key, under, command: checkedCommand(command, 'once'), ...serverOptions(flags, environment) };
    const options = { ...run, ...runOptions(flags), ...onceOptions(flags) };
    parsed.line = { kind: 'once', json: flags.json === true, options };
  });
  addTick(program, (text, flags) => {
    const name = readName('the job', text);
    const run = { name, under, command: checkedCommand(command, 'tick'), ...serverOptions(flags, environment) };
    const options = { ...run, ...runOptions(flags), ...tickOptions(name, flags) };
    parsed.line = { kind: 'tick', json: flags.json === true, options };
  });
  addIntents(
    program,
    (flags) => serverOptions(flags, environment),
    (line) => {
      if (command !== undefined) throw new UsageError('intents takes no command after --; that is for run and once');
      parsed.line = line;
    },
  );
  addList(program, (prefix, flags) => {
    if (command !== undefined) throw new UsageError('ls takes no command after --; that is for run');
    parsed.line = listLine(prefix, flags, serverOptions(flags, environment));
  });
  const onlyRun = (): void => {
    if (command !== undefined) throw new UsageError('only run takes a command after --');
  };
  const withoutCommand = (line: CommandLine): void => {
    onlyRun();
    parsed.line = line;
  };
  addLockCommands(program, environment, withoutCommand);
  addLookups(program, environment, withoutCommand);
  addViews(program, (view, flags) => {
    onlyRun();
    const { json = false } = flags;
    const options = serverOptions(flags, environment);
    if ('options' in view) parsed.line = { kind: view.kind, json, options: { ...view.options, ...options } };
    else parsed.line = { kind: view.kind, json, options };
  });
  program
    .command('completion')
    .description('Print a script that makes a shell complete commands and options.')
    .argument('<shell>', 'bash, zsh or fish.')
    .action((shell: string) => {
      parsed.line = { kind: 'print', text: completionScript(program, shell) };
    });
  const admin = addAdminCommands(program, (order, flags) => {
    onlyRun();
    const { json = false } = flags;
    parsed.line = { kind: 'order', json, options: { order, ...serverOptions(flags, environment) } };
  });
  addWait(admin, (times, flags) => {
    onlyRun();
    const options = { ...times, ...serverOptions(flags, environment) };
    parsed.line = { kind: 'wait', json: flags.json === true, options };
  });
  const split = splitArguments(program, args);
  command = split.command;
  try {
    program.parse([...split.own], { from: 'user' });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    // Commander also throws after it has written the help or the version.
    if (error.exitCode === 0) return { kind: 'print', text: parsed.text };
    // `commander.help` means that no subcommand was given. The help text then becomes the usage message.
    if (error.code !== 'commander.help') throw toUsageError(error, args, command);
  }
  return parsed.line ?? { kind: 'usage', text: parsed.text };
}

/** Detects `--json`, even in an invalid command line. */
export function wantsJson(args: readonly string[]): boolean {
  const program = emptyProgram('', () => undefined);
  addRun(program, () => undefined);
  addOnce(program, () => undefined);
  addTick(program, () => undefined);
  return splitArguments(program, args).own.includes('--json');
}

function emptyProgram(version: string, write: (chunk: string) => void): Command {
  return addAccessFlags(commonFlags(version, write));
}

function commonFlags(version: string, write: (chunk: string) => void): Command {
  return new Command('holdfast')
    .description('Distributed locks from the command line, over a Holdfast lease server.')
    .version(version, '--version', 'Print the version and exit.')
    .helpOption('-h, --help', 'Print help and exit.')
    .configureOutput({ writeOut: write, writeErr: write })
    .exitOverride()
    .allowExcessArguments(false)
    .option(
      '--server <host:port>',
      `Server address. Repeat it or use commas for replicas of one store. [HOLDFAST_SERVER, default ${DEFAULT_SERVER}]`,
      (text: string, before: readonly string[] = []) => [...before, text],
    )
    .option('--namespace <name>', 'Namespace of all resource names. [HOLDFAST_NAMESPACE, default default]')
    .option('--connect-timeout <duration>', 'Connection timeout.', DEFAULT_CONNECT_TIMEOUT)
    .option('--json', 'Write JSON.')
    .addHelpText('after', EPILOGUE);
}

function addRun(program: Command, onParsed: (name: string, flags: Flags) => void): void {
  const run = program
    .command('run')
    .usage('[options] <name> -- <command> [arguments...]')
    .description(
      'Run a command while holding a resource, and stop it in time if the resource cannot be held. ' +
        'The command finds the fencing token in HOLDFAST_TOKEN.',
    )
    .argument('<name>', 'The resource to hold.');
  lockFlags(runFlags(run)).option(
    '--conflict-exit-code <code>',
    `Exit code if another client holds the lock, in place of ${EXIT.notAcquired.code}. An outage never gets it.`,
  );
  // A handle stands for a lock that is already held, so the flags that describe a request make no sense with it.
  const acquireFlags = run.options.map((option) => option.attributeName()).filter((name) => name !== 'killAfter');
  const useHandle = new Option(
    '--use-handle',
    'Run under the lock in HOLDFAST_HANDLE, from holdfast acquire: extend it, and leave it held.',
  ).conflicts(acquireFlags);
  run
    .addOption(useHandle)
    .option(
      '--signal-command-only',
      'Forward signals to the command, but not to its descendants. A lost lease still stops them all.',
    )
    .addHelpText('after', '\nExample: holdfast run orders/42 --wait 30s -- ./migrate.sh --all')
    .action((name: string, _own: unknown, command: Command) => onParsed(name, command.optsWithGlobals<Flags>()));
}

/** Adds `acquire`, `extend` and `release`. */
function addLockCommands(program: Command, environment: Environment, onParsed: (line: CommandLine) => void): void {
  addAcquire(program, (name, flags) => {
    const options = { ...lockOptions(name, flags), ...runOptions(flags), ...serverOptions(flags, environment) };
    onParsed({ kind: 'acquire', json: flags.json === true, options });
  });
  addHandleCommands(program, (kind, argument, flags) => {
    const handle = readHandle(argument, environment);
    onParsed({ kind, json: flags.json === true, options: { handle, ...serverOptions(flags, environment) } });
  });
}

/** Adds `explain`, `leader` and `jobs`. */
function addLookups(program: Command, environment: Environment, onParsed: (line: CommandLine) => void): void {
  addExplain(program, (name, flags) => {
    const options = { name: readName('the resource', name), ...serverOptions(flags, environment) };
    onParsed({ kind: 'explain', json: flags.json === true, options });
  });
  addLeader(program, (name, flags) => {
    const waitMs = readDuration('--wait', flags.wait ?? DEFAULT_WAIT, 0, DAY);
    const options = { name: readName('the resource', name), waitMs, ...serverOptions(flags, environment) };
    onParsed({ kind: 'leader', json: flags.json === true, options });
  });
  addJobs(program, (options, flags) => {
    onParsed({
      kind: 'jobs',
      json: flags.json === true,
      options: { ...options, ...serverOptions(flags, environment) },
    });
  });
}

function readHandle(argument: string | undefined, environment: Environment): string {
  const handle = argument ?? environment['HOLDFAST_HANDLE'];
  if (!handle) throw new UsageError('missing lock handle: set HOLDFAST_HANDLE to the output of holdfast acquire');
  return handle;
}

function addList(program: Command, onParsed: (prefix: string, flags: Flags) => void): void {
  program
    .command('ls')
    .description('List the leases in the store, or the nodes of the store.')
    .argument('[prefix]', 'Only resources whose names begin with this.', '')
    .option('--all-namespaces', 'Leases of every namespace.')
    .option('--older <duration>', 'Only leases held for longer than this.')
    .option('--nodes', 'The nodes of the store instead of leases.')
    .action((prefix: string, _own: unknown, command: Command) => onParsed(prefix, command.optsWithGlobals<Flags>()));
}

function listLine(prefix: string, flags: Flags, options: ServerOptions): CommandLine {
  const { json = false, allNamespaces = false, nodes = false, older } = flags;
  if (!nodes) {
    const olderMs = older === undefined ? 0 : readDuration('--older', older, 0, 1_000 * HOUR);
    return { kind: 'ls', json, options: { prefix, allNamespaces, olderMs, ...options } };
  }
  if (prefix !== '' || allNamespaces || older !== undefined) {
    throw new UsageError('ls --nodes lists nodes, not leases; it takes no prefix, no --older and no --all-namespaces');
  }
  return { kind: 'nodes', json, options };
}

function serverOptions(flags: Flags, environment: Environment): ServerOptions {
  return asUsage(() => ({
    servers: readServers(flags.server, environment),
    namespace: readNamespace(flags.namespace, environment),
    connectTimeoutMs: readDuration('--connect-timeout', flags.connectTimeout, 1, HOUR),
    access: { tls: readTls(flags, environment), token: readToken(flags, environment) },
  }));
}

function runOptions(
  flags: Flags,
): Pick<RunOptions, 'ttlMs' | 'waitMs' | 'killAfterMs' | 'holdLeastMs' | 'maxHoldMs' | 'clientName'> {
  const { ttl, wait = DEFAULT_WAIT, killAfter, holdAtLeast, maxHold, name } = flags;
  const ttlMs = ttl === undefined ? undefined : readDuration('--ttl', ttl, 1, DAY);
  const killAfterMs = killAfter === undefined ? undefined : readDuration('--kill-after', killAfter, 0, DAY);
  if (ttlMs !== undefined && killAfterMs !== undefined) checkKillAfter(killAfterMs, ttlMs);
  const maxHoldMs = maxHold === undefined ? undefined : readDuration('--max-hold', maxHold, 1, 366 * DAY);
  if (maxHoldMs !== undefined && killAfterMs !== undefined) checkKillAfter(killAfterMs, maxHoldMs, '--max-hold');
  const holdLeastMs = holdAtLeast === undefined ? undefined : readDuration('--hold-at-least', holdAtLeast, 0, DAY);
  const waitMs = readDuration('--wait', wait, 0, DAY);
  const clientName = readName('--name', name);
  return { ttlMs, waitMs, killAfterMs, holdLeastMs, ...(maxHoldMs !== undefined && { maxHoldMs }), clientName };
}

function readConflictCode({ conflictExitCode: text }: Flags): Pick<RunOptions, 'conflictExitCode'> {
  if (text === undefined) return {};
  if (/^\d{1,3}$/.test(text) && Number(text) <= MAX_EXIT_CODE) return { conflictExitCode: Number(text) };
  throw new UsageError(`--conflict-exit-code is ${text}; it must be 0 to ${MAX_EXIT_CODE}`);
}

function lockOptions(name: string, flags: Flags): Pick<RunOptions, 'names' | 'value'> & ReturnType<typeof readSharing> {
  return {
    names: [name, ...(flags.and ?? [])].map((each) => readName('the resource', each)),
    value: readName('--value', flags.value, MAX_VALUE_BYTES),
    ...readSharing(flags),
  };
}

/** Parses the read lock and semaphore flags. A permit has one name and cannot be shared. */
function readSharing(flags: Flags): Pick<RunOptions, 'isShared' | 'permitsOf' | 'permits' | 'isResizable'> {
  const { and = [], holdAtLeast, permits, permitsOf, resizable = false, shared = false } = flags;
  if (resizable && permitsOf === undefined) throw new UsageError('--resizable needs --permits-of');
  if (permits !== undefined && permitsOf === undefined) throw new UsageError('--permits needs --permits-of');
  if (shared && holdAtLeast !== undefined) throw new UsageError('--shared cannot be combined with --hold-at-least');
  if (permitsOf === undefined) return shared ? { isShared: true } : {};
  const of = readCount('--permits-of', permitsOf, MAX_PERMITS);
  const weight = permits !== undefined && { permits: readCount('--permits', permits, Math.min(of, MAX_WEIGHT)) };
  if (and.length > 0 || shared) throw new UsageError('--permits-of cannot be combined with --and or --shared');
  return { permitsOf: of, ...weight, ...(resizable && { isResizable: true }) };
}

function readCount(flag: string, text: string, most: number): number {
  if (/^[1-9]\d{0,3}$/.test(text) && Number(text) <= most) return Number(text);
  throw new UsageError(`${flag} is ${text}; it must be 1 to ${most}`);
}

/**
 * Limits `--kill-after` to a third of the TTL. A healthy lease has at least half of its TTL left, so a longer period
 * could stop a healthy command.
 */
export function checkKillAfter(killAfterMs: number, ttlMs: number, what = 'the TTL'): void {
  if (killAfterMs * 3 <= ttlMs) return;
  const most = `at most ${durationText(Math.floor(ttlMs / 3))}, a third of ${what}`;
  throw new UsageError(`--kill-after is ${durationText(killAfterMs)}; it must be ${most}`);
}

function checkedCommand(command: readonly string[] | undefined, kind: keyof typeof FORMS): RunOptions['command'] {
  const [program, ...args] = command ?? [];
  if (program === undefined || program === '') throw new UsageError(`missing command; usage: ${FORMS[kind]}`);
  return [program, ...args];
}

function toUsageError(
  error: CommanderError,
  args: readonly string[],
  command: readonly string[] | undefined,
): UsageError {
  const line = error.message
    .replace(/^error: /, '')
    .trim()
    .replaceAll(/\s*\n\s*/g, ' ')
    .replace(/\.$/, '');
  const unclear = command === undefined || error.code === 'commander.excessArguments';
  const kind = args.find((arg): arg is keyof typeof FORMS => Object.hasOwn(FORMS, arg));
  if (kind !== undefined && unclear) return new UsageError(`${line}; usage: ${FORMS[kind]}`);
  // A message that ends with Commander's "(Did you mean ...?)" needs no further hint.
  return new UsageError(line.endsWith('?)') ? line : `${line}; see holdfast --help`);
}

/** Adds `explain`. */
function addExplain(program: Command, onParsed: (name: string, flags: Flags) => void): void {
  program
    .command('explain')
    .description('Show the holders, expiry and waiters of a resource, and how to free it.')
    .argument('<name>', 'The resource.')
    .action((name: string, _own: unknown, command: Command) => onParsed(name, command.optsWithGlobals<Flags>()));
}

/** Adds `leader`. */
function addLeader(program: Command, onParsed: (name: string, flags: Flags) => void): void {
  program
    .command('leader')
    .description('Print the current leader of an election: its published value, or else its client name.')
    .argument('<name>', 'The resource.')
    .option('--wait <duration>', 'How long to wait for a leader.', DEFAULT_WAIT)
    .addHelpText('after', '\nExample: curl "http://$(holdfast leader scheduler)/jobs"')
    .action((name: string, _own: unknown, command: Command) => onParsed(name, command.optsWithGlobals<Flags>()));
}
