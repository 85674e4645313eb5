/** Finds the idempotency keys with an unknown outcome, within the limits of `holdfast doctor`. */
import { call, toApiError } from './api.js';
import { runOf } from './tick-records.js';
import type { Finding, Intent } from './wire.js';

const SEARCH_MS = 5_000;
const MAX_KEYS = 20;
const REMEDY = 'check the work, and settle the key on the page Idempotency';

/** The result of a refused listing, which stays until the page is reloaded. */
let refusal: readonly Finding[] | undefined;

export async function findUnknownOutcomes(signal: AbortSignal): Promise<readonly Finding[]> {
  if (refusal !== undefined) return refusal;
  const limit = AbortSignal.any([signal, AbortSignal.timeout(SEARCH_MS)]);
  const found: Finding[] = [];
  let pageToken = '';
  try {
    do {
      const page = await call('IdempotencyService/List', { unfinished: true, pageToken }, limit);
      for (const intent of page.intents?.filter(isUnknownKey) ?? []) {
        if (found.length === MAX_KEYS) return [...found, incomplete(`more than ${MAX_KEYS} need attention`)];
        const finding = `unknown outcome in namespace ${JSON.stringify(intent.namespace)}, so retries can be refused`;
        found.push({ severity: 'SEVERITY_WARNING', subject: `key ${intent.key}`, finding, remedy: REMEDY });
      }
      pageToken = page.nextPageToken ?? '';
    } while (pageToken !== '');
    return found;
  } catch (cause) {
    const { code, isDenied, message } = toApiError(cause);
    // The server keeps no records.
    if (code === 'unimplemented') refusal = [];
    if (isDenied) refusal = [incomplete(message)];
    return refusal ?? [...found, incomplete(limit.aborted ? `the search took over ${SEARCH_MS / 1_000} s` : message)];
  }
}

function isUnknownKey(intent: Intent): boolean {
  return intent.state === 'STATE_UNKNOWN' && runOf(intent) === undefined;
}

function incomplete(why: string): Finding {
  const [finding, remedy] = [`not all were checked: ${why}`, 'see the page Idempotency'];
  return { severity: 'SEVERITY_NOTE', subject: 'idempotency keys', finding, remedy };
}
