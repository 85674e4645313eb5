import { hash } from 'node:crypto';
import { MAX_LABEL_BYTES } from '../core/acquire/request-check.js';

/**
 * An intent is the record of an operation that must happen once, stored under an idempotency key. Each attempt to run
 * the operation holds a lease on `intent:KEY`. Permission rules refer to the key by that name too.
 */
const PREFIX = 'intent:';

/** The name that permission rules match for an idempotency key. */
export function intentName(key: string): string {
  return PREFIX + key;
}

/** The resource that an attempt locks. The protocol replaces a key that is too long for a name with its hash. */
export function intentLeaseName(key: string): string {
  const name = intentName(key);
  return Buffer.byteLength(name) <= MAX_LABEL_BYTES ? name : intentName(hash('sha256', key, 'hex'));
}
