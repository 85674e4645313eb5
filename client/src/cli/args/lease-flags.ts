import { MAX_VALUE_BYTES } from '../../arguments/validation.js';
import { MAX_PERMITS, MAX_WEIGHT } from '../../arguments/wanted.js';
import { DAY_MS, durationText, readDuration } from '../duration.js';
import type { Flags } from './flags.js';
import { readName } from './names.js';
import { UsageError } from './usage-error.js';

/** The flags of a lease under which a child process runs. */
export const LEASE_FLAGS = {
  '--ttl <duration>':
    "Time to live of the lease, which is extended as long as the command runs. Default: the server's.",
  '--kill-after <duration>':
    'When the lease cannot be kept: SIGTERM this long before SIGKILL, at most a third of the TTL. ' +
    'Default: a sixth of the TTL, at most 5s.',
  '--name <client>': 'Client name shown in listings. Default: host name and process id.',
} as const;
export const WAIT = { '--wait <duration>': { help: 'How long to wait for the lease.', default: '0s' } } as const;
export const MAX_HOLD = {
  '--max-hold <duration>': 'Maximum hold time. The lock ends then, and a command is stopped before that.',
} as const;

/** The flags that choose the kind of lock. */
export const LOCK_FLAGS = {
  '--and <name>': { help: 'Another resource to hold; all are taken at once, or none.', repeatable: true },
  '--hold-at-least <duration>':
    'Minimum hold time, even if the command exits sooner. For scheduled jobs, use holdfast tick.',
  ...MAX_HOLD,
  '--shared': 'Take a read lock, which other --shared commands can hold too.',
  '--permits-of <count>': 'Take a permit of a semaphore with this limit.',
  '--permits <count>': 'With --permits-of: how many permits to take together, at most 15. Default: 1.',
  '--resizable': 'Let --permits-of differ from the limit that others use, as in a rolling deploy.',
  '--value <text>': 'Text to publish with the lease, such as an address. Shown by ls and watch.',
} as const;

/** The terms of a lease. `undefined` stands for the default that the flag's help names. */
export interface LeaseOptions {
  readonly ttlMs: number | undefined;
  readonly waitMs: number;
  readonly killAfterMs: number | undefined;
  readonly holdLeastMs: number | undefined;
  readonly maxHoldMs?: number;
  readonly clientName: string | undefined;
}

export interface LockOptions {
  readonly names: readonly string[];
  readonly value: string | undefined;
  readonly isShared?: true;
  /** The semaphore's limit. */
  readonly permitsOf?: number;
  readonly permits?: number;
  readonly isResizable?: true;
}

export function readLease(flags: Partial<Flags<typeof LEASE_FLAGS & typeof WAIT & typeof LOCK_FLAGS>>): LeaseOptions {
  const { ttl, wait = '0s', killAfter, holdAtLeast, maxHold, name } = flags;
  const ttlMs = ttl === undefined ? undefined : readDuration('--ttl', ttl, 1, DAY_MS);
  const killAfterMs = killAfter === undefined ? undefined : readDuration('--kill-after', killAfter, 0, DAY_MS);
  if (ttlMs !== undefined && killAfterMs !== undefined) checkKillAfter(killAfterMs, ttlMs);
  const maxHoldMs = maxHold === undefined ? undefined : readDuration('--max-hold', maxHold, 1, 366 * DAY_MS);
  if (maxHoldMs !== undefined && killAfterMs !== undefined) checkKillAfter(killAfterMs, maxHoldMs, '--max-hold');
  const holdLeastMs = holdAtLeast === undefined ? undefined : readDuration('--hold-at-least', holdAtLeast, 0, DAY_MS);
  const waitMs = readDuration('--wait', wait, 0, DAY_MS);
  const clientName = readName('--name', name);
  return { ttlMs, waitMs, killAfterMs, holdLeastMs, ...(maxHoldMs !== undefined && { maxHoldMs }), clientName };
}

export function readLock(name: string, flags: Flags<typeof LOCK_FLAGS>): LockOptions {
  return {
    names: [name, ...(flags.and ?? [])].map((each) => readName('the resource', each)),
    value: readName('--value', flags.value, MAX_VALUE_BYTES),
    ...readSharing(flags),
  };
}

/** Parses the read lock and semaphore flags. A permit has one name and cannot be shared. */
function readSharing(flags: Flags<typeof LOCK_FLAGS>): Partial<LockOptions> {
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
