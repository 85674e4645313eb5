/** Formats the API's values as text for the web console. */
import { serverNowMs } from './api.js';
import type { Lease } from './wire.js';

const SESSION_STATES: Readonly<Partial<Record<NonNullable<Lease['sessionState']>, string>>> = {
  SESSION_STATE_DETACHED: 'disconnected',
  SESSION_STATE_UNCLAIMED: 'not yet resumed',
  SESSION_STATE_KEPT: 'minimum hold',
  SESSION_STATE_UNKNOWN: 'server unknown',
};

/** Formats milliseconds, which the API sends as a number or a string. */
export function duration(milliseconds: number | string = 0): string {
  const ms = Math.max(0, Number(milliseconds));
  const seconds = Math.floor(ms / 1_000);
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

/** Formats the time since a server's timestamp, as it was at the local time `asOfMs`. */
export function age(timestamp: string | undefined, asOfMs: number): string {
  return timestamp === undefined ? 'unknown' : duration(serverNowMs() - Date.now() + asOfMs - Date.parse(timestamp));
}

/** Formats a time with the name of its zone, which is the browser's unless it knows `timeZone`. */
export function time(at: number | string, timeZone?: string): string {
  try {
    return new Date(at).toLocaleString(undefined, { timeZoneName: 'short', ...(timeZone && { timeZone }) });
  } catch {
    return time(at);
  }
}

/** Makes invisible and direction-changing characters visible, so that one name cannot pose as another. */
export function visible(text = ''): string {
  return text.replace(
    /[\p{Cc}\p{Bidi_Control}\u200b\ufeff]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/**
 * Shortens names in the middle, because pods and ids differ at the end. Names that would then look alike stay whole.
 */
export function shortenAll(names: readonly string[], length: number): readonly string[] {
  const head = Math.floor(length / 3);
  const shorten = (name: string): string => {
    const characters = [...name];
    if (characters.length <= length) return name;
    return [...characters.slice(0, head), '…', ...characters.slice(head + 1 - length)].join('');
  };
  const distinct = [...new Set(names)].map(shorten);
  return names.map((name) => {
    const short = shorten(name);
    return distinct.indexOf(short) === distinct.lastIndexOf(short) ? short : name;
  });
}

export function kindOf({ mode, permit }: Lease): string {
  if (permit !== undefined) return `permit (slot ${permit.slot ?? 0}${permit.of ? `, limit ${permit.of}` : ''})`;
  return mode === 'LOCK_MODE_SHARED' ? 'read lock' : 'exclusive';
}

/** Describes a holder that is not simply connected. */
export function sessionNote({ sessionState }: Lease): string | undefined {
  return sessionState && SESSION_STATES[sessionState];
}

export function count(amount: number, noun: string): string {
  return `${amount.toLocaleString('en')} ${noun}${amount === 1 ? '' : 's'}`;
}
