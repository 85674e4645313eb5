import type { Command } from 'commander';

export const DEFAULT_WAIT = '0s';
export const MAX_HOLD = [
  '--max-hold <duration>',
  'Maximum hold time. The lock ends then, and a command is stopped before that.',
] as const;

/** Adds the flags that `run` and `once` share. */
export function runFlags(command: Command): Command {
  return leaseFlags(command).option('--wait <duration>', 'How long to wait for the lease.', DEFAULT_WAIT);
}

/** Adds those of them that `tick` has too. */
export function leaseFlags(command: Command): Command {
  return command
    .option(
      '--ttl <duration>',
      "Time to live of the lease, which is extended as long as the command runs. Default: the server's.",
    )
    .option(
      '--kill-after <duration>',
      'When the lease cannot be kept: SIGTERM this long before SIGKILL, at most a third of the TTL. ' +
        'Default: a sixth of the TTL, at most 5s.',
    )
    .option('--name <client>', 'Client name shown in listings. Default: host name and process id.');
}

/** Adds the flags that choose the kind of lock, which `run` and `acquire` share. */
export function lockFlags(command: Command): Command {
  return command
    .option(
      '--and <name>',
      'Another resource to hold; all are taken at once, or none.',
      (text: string, before: readonly string[] = []) => [...before, text],
    )
    .option(
      '--hold-at-least <duration>',
      'Minimum hold time, even if the command exits sooner. For scheduled jobs, use holdfast tick.',
    )
    .option(...MAX_HOLD)
    .option('--shared', 'Take a read lock, which other --shared commands can hold too.')
    .option('--permits-of <count>', 'Take a permit of a semaphore with this limit.')
    .option('--permits <count>', 'With --permits-of: how many permits to take together, at most 15. Default: 1.')
    .option('--resizable', 'Let --permits-of differ from the limit that others use, as in a rolling deploy.')
    .option('--value <text>', 'Text to publish with the lease, such as an address. Shown by ls and watch.');
}
