import type { Command } from 'commander';
import type { AdminCommand, NamedLease } from '../../transport/admin-calls.js';
import type { Flags, WaitTimes } from '../args/command-options.js';
import { readName } from '../args/names.js';
import { UsageError } from '../args/usage-error.js';
import { readDuration } from '../duration.js';

const MAX_WAIT_MS = 48 * 3_600_000;

/**
 * Adds `admin`, `forget` and `revoke`, and returns the `admin` command. In the help texts, a node is one Redis instance
 * of the store. A node that may have lost data is quarantined: it does not vote on grants for a while.
 */
export function addAdminCommands(program: Command, onParsed: (order: AdminCommand, flags: Flags) => void): Command {
  const admin = program.command('admin').description('Manage the nodes of the store.');
  admin
    .command('init')
    .description(
      'Initialise a new Redis quorum, skipping the initial quarantine. ' +
        'Refused unless all nodes answer and all are empty.',
    )
    .action((_own: unknown, command: Command) => onParsed({ kind: 'init' }, command.optsWithGlobals<Flags>()));
  admin
    .command('replace')
    .description(
      'Replace a node with the Redis instance now at its configured address. ' +
        'The new node votes once all current leases could have expired.',
    )
    .argument('<id>', 'The logical name of the node, as in ls --nodes.')
    .action((nodeId: string, _own: unknown, command: Command) =>
      onParsed({ kind: 'replace', nodeId }, command.optsWithGlobals<Flags>()),
    );
  admin
    .command('reconfigure')
    .description(
      'Apply the configuration of this server to the cluster: nodes, window, clock drift and key template. ' +
        'Servers with a different configuration stop granting leases.',
    )
    .option('--without <ids>', 'Comma-separated nodes to remove. Drop them from --redis-nodes afterwards.')
    .action((_own: unknown, command: Command) => {
      const flags = command.optsWithGlobals<Flags>();
      const without = (flags.without ?? '').split(',').flatMap((id) => id.trim() || []);
      onParsed({ kind: 'reconfigure', without }, flags);
    });
  admin
    .command('node')
    .description('Manage one node.')
    .command('reset')
    .description('Reset the metadata of a node and quarantine it, as after data loss. Its locks are kept.')
    .argument('<id>', 'The logical name of the node, as in ls --nodes.')
    .option('--yes', 'Confirm that the node cannot vote during its quarantine.')
    .action((nodeId: string, _own: unknown, command: Command) => {
      const flags = command.optsWithGlobals<Flags>();
      requireYes(flags, `admin node reset takes the vote of ${nodeId} away until its quarantine is over`);
      onParsed({ kind: 'reset', nodeId }, flags);
    });
  addForget(program, onParsed);
  addForget(admin, onParsed).description('Deprecated: use holdfast forget.');
  addRevoke(program, onParsed);
  return admin;
}

/** Adds `admin wait`. */
export function addWait(admin: Command, onWait: (times: WaitTimes, flags: Flags) => void): void {
  admin
    .command('wait')
    .description('Wait until one Redis node can restart without losing a lease.')
    .option('--settle <duration>', 'How long all nodes must have voted: at least the longest TTL in use.', '1m')
    .option('--timeout <duration>', 'How long to wait before exiting with 69.', '10m')
    .action((own: { readonly settle: string; readonly timeout: string }, command: Command) => {
      const settleMs = readDuration('--settle', own.settle, 0, MAX_WAIT_MS);
      const timeoutMs = readDuration('--timeout', own.timeout, settleMs, MAX_WAIT_MS);
      onWait({ settleMs, timeoutMs }, command.optsWithGlobals<Flags>());
    });
}

function addRevoke(program: Command, onParsed: (order: AdminCommand, flags: Flags) => void): void {
  program
    .command('revoke')
    .description('Revoke the leases on a resource. Holders are notified, and their leases are no longer extended.')
    .argument('<name>', 'The resource.')
    .option('--lease <id>', 'Revoke only the lease with this id or fencing token, and nothing if it has ended.')
    .option('--now', 'End the leases immediately. Unsafe: the old and the new holder may overlap.')
    .option('--yes', 'Confirm. Required with --now.')
    .action((text: string, _own: unknown, command: Command) => {
      const flags = command.optsWithGlobals<Flags>();
      const { now = false } = flags;
      const name = readName('the resource', text);
      if (now) requireYes(flags, `revoke --now takes ${name} from a holder who may still rely on it`);
      onParsed(
        { kind: 'revoke', name, now, ...(flags.lease !== undefined && { lease: readLease(flags.lease) }) },
        flags,
      );
    });
}

/** Parses a fencing token or a lease id. The field that was not given is empty or 0. */
function readLease(text: string): NamedLease {
  if (/^[1-9]\d{0,18}$/.test(text)) return { leaseId: '', token: BigInt(text) };
  if (/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i.test(text)) return { leaseId: text.toLowerCase(), token: 0n };
  throw new UsageError(
    `--lease is ${JSON.stringify(text)}; give a lease id or a fencing token, as in holdfast explain`,
  );
}

function addForget(group: Command, onParsed: (order: AdminCommand, flags: Flags) => void): Command {
  return group
    .command('forget')
    .description('Delete a stale lock that would outlast any lease, such as one left by another program.')
    .argument('<name>', 'The resource.')
    .option(
      '--always',
      'Delete the key regardless of its expiry or type. Unsafe: the old and the new holder may overlap.',
    )
    .option('--yes', 'Confirm. Required with --always.')
    .action((text: string, _own: unknown, command: Command) => {
      const flags = command.optsWithGlobals<Flags>();
      const { always = false } = flags;
      const name = readName('the resource', text);
      if (always) requireYes(flags, `forget --always takes ${name} from a holder who may still rely on it`);
      onParsed({ kind: 'forget', name, always }, flags);
    });
}

function requireYes({ yes = false }: Flags, danger: string): void {
  if (!yes) throw new UsageError(`${danger}; add --yes to confirm`);
}
