// The idempotency keys under which jobs with `catchUp` record their ticks. docs/internals/jobs.md has the format.

export const TICK_KEY_PREFIX = 'holdfast-job/';
/** Keys count down from this time, so that a listing begins with a job's newest tick. */
export const LAST_TICK_MS = 9_999_999_999_999;
/** The fingerprint in the record of an extra run, which is no tick of a schedule. Other runs have none. */
export const EXTRA_RUN = 'extra run';
const DIGITS = String(LAST_TICK_MS).length;
const TICK_KEY = /^holdfast-job\/([^@]+)@(\d{13})$/;

/** Returns what all keys of a job begin with, and those of no other job. */
export function jobPrefix(name: string): string {
  return `${TICK_KEY_PREFIX}${name.replace(/[%@]/g, encodeURIComponent)}@`;
}

export function tickKey(name: string, atMs: number): string {
  return jobPrefix(name) + String(LAST_TICK_MS - atMs).padStart(DIGITS, '0');
}

/** Returns `undefined` for a key that no job has written. */
export function parseTickKey(key: string): { readonly name: string; readonly at: Date } | undefined {
  const [, name, inverted] = TICK_KEY.exec(key) ?? [];
  if (name === undefined) return undefined;
  return { name: name.replace(/%25|%40/g, decodeURIComponent), at: new Date(LAST_TICK_MS - Number(inverted)) };
}
