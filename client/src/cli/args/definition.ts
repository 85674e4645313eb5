import type { Command } from 'commander';
import type { Logger } from '../output/logger.js';
import type { Output } from '../output/stdout.js';
import type { Flags, FlagTable } from './flags.js';
import { readServerOptions, type ServerOptions } from './global-flags.js';
import { UsageError } from './usage-error.js';

const LEASE_ID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

/** What an action gets beside its options. */
export interface Io {
  readonly json: boolean;
  readonly output: Output;
  readonly logger: Logger;
  readonly environment: NodeJS.ProcessEnv;
}

/** A parsed command line. `print` is text for stdout. `usage` is help for stderr, because no command was given. */
export type CommandLine =
  | { readonly kind: 'print' | 'usage'; readonly text: string }
  | {
      readonly kind: 'action';
      readonly json: boolean;
      readonly options: ServerOptions & Partial<ChildOptions>;
      run(io: Io): Promise<unknown>;
    };

/** The child process that a command starts. */
export interface ChildOptions {
  readonly command: readonly [program: string, ...args: string[]];
  /** The lease ids of enclosing `holdfast run` commands, innermost first. */
  readonly under: readonly string[];
}

type Argument = readonly [syntax: string, help: string, fallback?: string];

/** A command of `holdfast`, or without `parse` a group of commands. */
export interface Definition<Table = FlagTable, Arg = Argument> {
  readonly name: string;
  readonly description: string;
  /** Marks a command that starts a child process. Its usage errors end with this text. */
  readonly childUsage?: string;
  readonly argument?: Arg;
  readonly flags?: Table;
  /** The last paragraph of the help. */
  readonly epilogue?: string;
  readonly subcommands?: readonly Definition[];
  parse?(parsed: Command, child: readonly string[] | undefined, environment: NodeJS.ProcessEnv): CommandLine;
}

/** The parts of a command line. `server` and `child` validate theirs when they are called. */
export interface Input<Table, Arg = Argument> {
  readonly argument: Arg extends readonly [`[${string}]`, string] ? string | undefined : string;
  readonly flags: Flags<Table>;
  readonly environment: NodeJS.ProcessEnv;
  /** Whether the user typed a flag of this command or of a parent. */
  isGiven(flag: string): boolean;
  server(): ServerOptions;
  child(): ChildOptions;
}

/** Defines a command that calls a server. */
export function defineCommand<const Table extends FlagTable, const Arg extends Argument, Options extends ServerOptions>(
  definition: Definition<Table, Arg> & {
    /** Validates the command line, or throws `UsageError`. */
    read(input: Input<Table, Arg>): Options;
    /** Imports the action and calls it. If the result is a number, the process exits with that code at once. */
    run(options: Options, io: Io): Promise<unknown>;
  },
): Definition {
  const { childUsage, read, run } = definition;
  const parse: Definition['parse'] = (parsed, child, environment) => {
    const options = read({
      argument: parsed.processedArgs[0],
      flags: parsed.opts(),
      environment,
      isGiven: (flag) => parsed.getOptionValueSourceWithGlobals(flag) === 'cli',
      server: () => readServerOptions(parsed.optsWithGlobals(), environment),
      child: () => {
        const [program, ...args] = child ?? [];
        if (!program) throw new UsageError(`missing command; usage: ${childUsage}`);
        return { command: [program, ...args], under: enclosingLeaseIds(environment) };
      },
    });
    if (child && !childUsage) throw new UsageError('unexpected command after --: only run, once and tick take one');
    return { kind: 'action', json: parsed.optsWithGlobals()['json'] === true, options, run: (io) => run(options, io) };
  };
  return { ...definition, parse };
}

/** Reads the lease ids that enclosing `holdfast run` commands exported, ignoring malformed values. */
function enclosingLeaseIds(environment: NodeJS.ProcessEnv): readonly string[] {
  const ids = [environment['HOLDFAST_LEASE_ID'], ...(environment['HOLDFAST_OUTER_LEASE_IDS'] ?? '').split(',')];
  return ids.filter((id) => id !== undefined && LEASE_ID.test(id)) as readonly string[];
}
