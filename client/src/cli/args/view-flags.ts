import type { Command } from 'commander';
import { readDuration } from '../duration.js';
import type { Flags, ServerOptions, ViewOptions } from './command-options.js';

const HOUR = 3_600_000;
const WATCH_EVERY = '1s';
const TOP_EVERY = '2s';

/** A parsed monitoring command. */
export type View =
  | { readonly kind: 'sessions' | 'servers' | 'doctor' }
  | { readonly kind: 'watch' | 'top'; readonly options: Omit<ViewOptions, keyof ServerOptions> };

/** Adds `doctor`, `sessions`, `servers`, `watch` and `top`. */
export function addViews(program: Command, onParsed: (view: View, flags: Flags) => void): void {
  program
    .command('sessions')
    .description('List the clients of all servers, with what each holds and waits for.')
    .action((_own: unknown, command: Command) => onParsed({ kind: 'sessions' }, command.optsWithGlobals<Flags>()));
  program
    .command('servers')
    .description('List the servers that share the store, with their health and load.')
    .action((_own: unknown, command: Command) => onParsed({ kind: 'servers' }, command.optsWithGlobals<Flags>()));
  program
    .command('doctor')
    .description('Check all servers, their store and their settings, and suggest fixes.')
    .action((_own: unknown, command: Command) => onParsed({ kind: 'doctor' }, command.optsWithGlobals<Flags>()));
  live(program, 'watch', WATCH_EVERY, onParsed).description('Print leases as they are acquired and released.');
  live(program, 'top', TOP_EVERY, onParsed).description(
    'Show the most contended leases. Refreshes in a terminal; press q to quit.',
  );
}

function live(
  program: Command,
  kind: 'watch' | 'top',
  every: string,
  onParsed: (view: View, flags: Flags) => void,
): Command {
  return program
    .command(kind)
    .argument('[prefix]', 'Only resources whose names begin with this.', '')
    .option('--all-namespaces', 'Leases of every namespace.')
    .option('--every <duration>', 'Refresh interval.', every)
    .action((prefix: string, _own: unknown, command: Command) => {
      const flags = command.optsWithGlobals<Flags>();
      const { allNamespaces = false } = flags;
      const everyMs = readDuration('--every', flags.every ?? every, 100, HOUR);
      const isImmediate = command.getOptionValueSource('every') === 'default';
      onParsed({ kind, options: { prefix, allNamespaces, everyMs, isImmediate } }, flags);
    });
}
