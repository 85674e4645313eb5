import type { OnceCommandOptions } from '../actions/once-command.js';
import { type Definition, defineCommand } from '../args/definition.js';
import { LEASE_FLAGS, MAX_HOLD, readLease, WAIT } from '../args/lease-flags.js';
import { readName } from '../args/names.js';
import { UsageError } from '../args/usage-error.js';
import { DAY_MS, readDuration } from '../duration.js';
import { MAX_EXIT_CODE } from '../exit-codes.js';

/** A thousand years, the longest period that a server accepts. */
const FOREVER_MS = 365_000 * DAY_MS;

export const IF_UNKNOWN = {
  '--if-unknown <what>': {
    help: 'If an earlier run recorded no outcome: fail, or retry if the command is safe to repeat.',
    default: 'fail',
  },
} as const;

export const once: Definition = defineCommand({
  name: 'once',
  description:
    'Run a command once per idempotency key, across all machines. Later calls replay its output and exit code.',
  childUsage: 'holdfast once KEY -- COMMAND',
  argument: ['<key>', 'The idempotency key, such as report-2026-12-21.'],
  flags: {
    ...LEASE_FLAGS,
    ...WAIT,
    ...MAX_HOLD,
    '--fingerprint <text>': 'Identifies the request. Reusing the key with another fingerprint fails.',
    ...IF_UNKNOWN,
    '--again-on <codes>':
      'Exit codes or ranges, such as 3,75 or 1-255, after which the next call runs the command again.',
    '--keep <duration>': 'Let the key run again this long after its command has ended. Default: never.',
    '--unknown-if-stopped': 'After SIGINT, SIGQUIT or SIGTERM, treat even exit code 0 as an unknown outcome. Default.',
    '--no-unknown-if-stopped': 'For a command that exits with 0 after such a signal only if its work is finished.',
  },
  epilogue: 'Example: holdfast once import-2026-12 --wait 10m -- ./import.sh',
  read: ({ argument, flags, child, server }) => {
    const { againOn, fingerprint, ifUnknown, keep, unknownIfStopped = true } = flags;
    const keepMs = keep === undefined ? FOREVER_MS : readDuration('--keep', keep, 1_000, FOREVER_MS);
    const request = { key: readName('the key', argument), ...child(), ...server(), ...readLease(flags) };
    const record = { fingerprint, ifUnknown: readIfUnknown(ifUnknown), keepMs, unknownIfStopped };
    return { ...request, ...readAgainOn(againOn), ...record };
  },
  run: async (options, io) => (await import('../actions/once-command.js')).onceCommand(options, io),
});

function readAgainOn(againOn: string | undefined): Pick<OnceCommandOptions, 'againOn' | 'againOnRanges'> {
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
  return { againOn: codes, againOnRanges };
}

export function readIfUnknown(ifUnknown: string): 'fail' | 'retry' {
  if (ifUnknown === 'fail' || ifUnknown === 'retry') return ifUnknown;
  throw new UsageError(`--if-unknown is ${JSON.stringify(ifUnknown)}; it must be fail or retry`);
}

function isExitCode(code: number, least: number): boolean {
  return Number.isInteger(code) && code >= least && code <= MAX_EXIT_CODE;
}
