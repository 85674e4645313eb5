import type { Command } from 'commander';
import type { Flags } from '../args/command-options.js';
import { DEFAULT_WAIT, lockFlags } from '../run/run-flags.js';

const EXAMPLE = `
Example:
  HOLDFAST_HANDLE=$(holdfast acquire deploy --ttl 1m --wait 10m) || exit
  export HOLDFAST_HANDLE
  holdfast run deploy --use-handle -- ./build.sh
  holdfast run deploy --use-handle -- ./deploy.sh
  holdfast release`;

/** Adds `acquire`. */
export function addAcquire(program: Command, onParsed: (name: string, flags: Flags) => void): void {
  const acquire = program
    .command('acquire')
    .description(
      'Take a lock, print its secret handle and exit. Nothing extends the lock: it ends after --ttl unless ' +
        'holdfast extend or holdfast run --use-handle starts in time. Prefer holdfast run for a single command.',
    )
    .argument('<name>', 'The resource to hold.')
    .requiredOption('--ttl <duration>', "How long the lock lasts without an extension, up to the server's --max-ttl.")
    .option('--wait <duration>', 'How long to wait for the lock.', DEFAULT_WAIT)
    .option('--name <client>', 'Client name shown in listings. Default: host name.');
  lockFlags(acquire)
    .addHelpText('after', EXAMPLE)
    .action((name: string, _own: unknown, command: Command) => onParsed(name, command.optsWithGlobals<Flags>()));
}

/** Adds `extend` and `release`. */
export function addHandleCommands(
  program: Command,
  onParsed: (kind: 'extend' | 'release', handle: string | undefined, flags: Flags) => void,
): void {
  const descriptions = {
    extend: 'Restart the TTL of a lock from holdfast acquire, and print its fencing token. Fails if the lock is lost.',
    release: 'Release a lock from holdfast acquire.',
  } as const;
  for (const kind of ['extend', 'release'] as const) {
    program
      .command(kind)
      .description(descriptions[kind])
      .argument('[handle]', 'Default: HOLDFAST_HANDLE, which other local users cannot read.')
      .action((handle: string | undefined, _own: unknown, command: Command) =>
        onParsed(kind, handle, command.optsWithGlobals<Flags>()),
      );
  }
}
