import { base64url } from '../arguments/sequencer.js';
import { InvalidArgumentError } from '../errors.js';
import type { LockFields } from './ports.js';

/**
 * The content of a lock handle: everything that another process needs to extend or release the lock, including its
 * secret key. It has no deadline, so the receiver must extend the lock before relying on it.
 */
export interface HandleState {
  readonly lock: LockFields;
  readonly leaseId: string;
  /** Decimal, because JSON parsers round large numbers. */
  readonly token: string;
  readonly slot?: number;
  /** All semaphore slots, if the lock took more than one permit. */
  readonly slots?: readonly number[];
  /** 0 for the server's default. */
  readonly ttlMs: number;
  /** With the server's default TTL: the longest validity so far, which stands in for it. Absent before 0.18.0. */
  readonly validMs?: number;
  /** The options with which the lock is acquired again. Handles made before 0.4.0 have none. */
  readonly terms?: {
    readonly holdLeastMs?: number | undefined;
    readonly maxHoldMs?: number | undefined;
    readonly value?: string | undefined;
  };
}

/** @internal */
export const HANDLE_PREFIX = 'hfl1_';

/** Encodes a handle as one word that is safe in shells, URLs and JSON. */
export function formatHandle(state: HandleState): string {
  return HANDLE_PREFIX + base64url(JSON.stringify(state));
}

/** Decodes a handle. The error never quotes the text, which is a secret. */
export function parseHandle(text: unknown): HandleState {
  const state = typeof text === 'string' && text.trim().startsWith(HANDLE_PREFIX) ? decode(text.trim()) : undefined;
  const { lock, leaseId, token, ttlMs } = state ?? {};
  const isComplete =
    typeof lock?.key === 'string' &&
    namesOf(lock).length > 0 &&
    typeof leaseId === 'string' &&
    /^\d+$/.test(token ?? '') &&
    Number.isInteger(ttlMs);
  if (isComplete) return state as HandleState;
  const limit = `the whole text from handOff() or holdfast acquire, which begins with ${HANDLE_PREFIX}`;
  throw new InvalidArgumentError(`invalid lock handle: it must be ${limit}`, {
    reason: 'FIELD_INVALID',
    field: 'handle',
    limit,
  });
}

export function namesOf({ names, permit, sharedNames }: LockFields): readonly string[] {
  return permit ? [permit.name] : (names ?? sharedNames ?? []);
}

function decode(text: string): Partial<HandleState> | undefined {
  try {
    const binary = atob(text.slice(HANDLE_PREFIX.length).replaceAll('-', '+').replaceAll('_', '/'));
    const bytes = Uint8Array.from(binary, (character) => character.charCodeAt(0));
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes));
  } catch {
    return undefined;
  }
}
