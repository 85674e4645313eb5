import type { EntryFault, LockValue, NodeToken } from '../../coordinator/nodes/redis-node.js';
import { entryFault as faultOfEntry } from '../node-fault.js';

/**
 * A vote is a Redis node's answer to one batch entry: a letter, and sometimes further values (details). Most votes
 * decode to one of these shared objects, which avoids allocations.
 */
export const OK = Object.freeze({ kind: 'ok' } as const);
export const AHEAD = Object.freeze({ kind: 'ahead' } as const);
export const BEHIND = Object.freeze({ kind: 'behind' } as const);
export const LOST = Object.freeze({ kind: 'lost' } as const);
export const REFUSED = Object.freeze({ kind: 'refused' } as const);

/** The proposed token does not exceed the ballot: the highest token that the node has accepted for the lock. */
export interface Low {
  readonly kind: 'low';
  readonly ballot: NodeToken;
}

/** Decodes a `low` vote. A corrupt ballot counts as higher than any token, so that only its own entry fails. */
export function low(details: Details): Low {
  const ballot = Number(details.text());
  return { kind: 'low', ballot: Number.isSafeInteger(ballot) ? ballot : Number.MAX_SAFE_INTEGER };
}

/** Decodes the vote of a script that either succeeds or refuses. */
export function okOrRefused(letter: string, details: Details) {
  if (letter === 'o') return OK;
  return letter === 'n' ? REFUSED : entryFault(letter, details);
}

/**
 * Decodes the vote of the extend and adopt scripts. `missing`: the node lacks the lease, and can be given a copy.
 * `isRetired`: the lease is a sessionless lock that its owner has already released.
 */
export function extendVote(letter: string, details: Details) {
  switch (letter) {
    case 'o':
      return OK;
    case 'x':
      return { kind: 'missing', ballot: details.numberIfAny() } as const;
    case 'l':
      return LOST;
    case 'r':
      return { kind: 'lost', isRetired: true } as const;
    default:
      return entryFault(letter, details);
  }
}

/** Returns the token of a lock value, `hash:token`, as text. */
export function tokenDigits(value: LockValue): string {
  return value.slice(value.indexOf(':') + 1);
}

/** Rounds an expiry up to the whole milliseconds that Redis requires. */
export function wholeMs(expiryMs: number): string {
  return String(Math.ceil(expiryMs));
}

/**
 * A cursor over the details of a reply. Each call consumes the next value, and all votes of a batch share one cursor. A
 * decoder must therefore read exactly the values that the script wrote for its vote, in the same order.
 */
export class Details {
  #next: number;

  constructor(
    private readonly reply: readonly unknown[],
    from: number,
  ) {
    this.#next = from;
  }

  /** Returns the next detail. Throws if the reply is too short. */
  text(): string {
    const detail = this.reply[this.#next];
    this.#next += 1;
    if (typeof detail === 'string') return detail;
    if (typeof detail === 'number') return String(detail);
    throw new TypeError('a detail is missing in the reply');
  }

  number(): number {
    const text = this.text();
    const number = Number(text);
    if (text === '' || !Number.isSafeInteger(number)) throw new TypeError('a detail in the reply is not a number');
    return number;
  }

  /** Returns the next number, or `undefined` for an empty detail. */
  numberIfAny(): number | undefined {
    const text = this.text();
    return text === '' ? undefined : Number(text);
  }

  rest(): readonly string[] {
    const texts: string[] = [];
    while (this.#next < this.reply.length) texts.push(this.text());
    return texts;
  }
}

const FAULT_CODES: Readonly<Record<string, EntryFault['code']>> = { W: 'wrong_type', O: 'out_of_memory', E: 'error' };

/** Decodes the fault letters that all scripts share. */
export function entryFault(letter: string, details: Details): EntryFault {
  const code = FAULT_CODES[letter];
  if (code === undefined) throw new TypeError('unknown vote letter in the reply');
  return faultOfEntry(code, details.text());
}
