import { ApiError, call } from './api.js';
import type { Intent, RequestOf } from './wire.js';

const CLIENT_NAME = 'console';
const MAX_NAME_BYTES = 256;

export type Verdict = Pick<RequestOf<'IdempotencyService/Settle'>, 'done' | 'notDone'>;

/**
 * Records an operator's verdict (done or not done) on an intent, the record of an idempotency key, whose outcome is
 * unknown. Holds the key's lease, so that no client attempts the work meanwhile. Fails if the record's fencing token
 * has changed, because the operator then judged an older attempt.
 */
export async function settle({ key = '', namespace = '', token: judged }: Intent, verdict: Verdict): Promise<void> {
  const name = await leaseName(key);
  const lock = { namespace, names: [name], key: crypto.getRandomValues(new Uint8Array(24)).toHex() };
  // The server checks permissions against the key, so send the key as the value if the lease name is a hash.
  const value = name.endsWith(key) ? '' : key;
  try {
    const { leaseId = '', token = '' } = await call('LockService/Acquire', { ...lock, value, clientName: CLIENT_NAME });
    const { intent } = await call('IdempotencyService/Get', { namespace, key });
    // The judged attempt can still record its result, which "not done" would delete if it is a command's.
    if (intent?.token !== judged || intent?.finishedAt !== undefined) throw changed();
    const attempt = { namespace, key, leaseId, token };
    const { settled } = await call('IdempotencyService/Settle', { attempt, clientName: CLIENT_NAME, ...verdict });
    if (!settled) throw changed();
  } finally {
    // An unconfirmed release only delays the next attempt until the lease expires.
    await call('LockService/Release', lock).catch(() => undefined);
  }
}

function changed(): ApiError {
  return new ApiError(
    'aborted',
    'Not settled: the record has changed, for example by another attempt. Check it again.',
  );
}

async function leaseName(key: string): Promise<string> {
  const encoder = new TextEncoder();
  if (encoder.encode(`intent:${key}`).length <= MAX_NAME_BYTES) return `intent:${key}`;
  if (!isSecureContext) {
    throw new ApiError('unimplemented', 'A key this long needs HTTPS or localhost. Use holdfast intents settle.');
  }
  return `intent:${new Uint8Array(await crypto.subtle.digest('SHA-256', encoder.encode(key))).toHex()}`;
}
