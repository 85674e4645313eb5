import { type ListRequest, type ListResponse, Intent_State as WireState } from '@holdfast/protocol';
import { intentName } from '../../access/intent-names.js';
import type { Intent } from '../../idempotency/intent.js';
import type { IntentStore } from '../../idempotency/intent-store.js';
import { checkQuery } from '../../idempotency/intent-validation.js';
import { type KeyRange, listWithin } from '../../idempotency/key-ranges.js';
import type { NameRange } from '../authorizer.js';
import type { Answer } from '../handler.js';
import { pageRequest, pageToken } from '../page-token.js';
import type { AttemptLeases } from './attempt-leases.js';
import type { IntentContext } from './intent-context.js';
import { stateOf, wireIntent } from './wire-intent.js';

/** Answers `IdempotencyService.List`: a page of idempotency records (intents) with their states, but no results. */
export async function list(request: ListRequest, context: IntentContext): Promise<Answer<ListResponse>> {
  const page = await readPage(request, context);
  if ('failure' in page) return page;
  const { authorizer, identity, leases, store } = context;
  const intents = await Promise.all(
    page.response.intents.map(async (intent) => {
      const listed = wireIntent(intent, stateOf(intent, await wasRunning(intent, leases, store)), false);
      if (listed.state !== WireState.STATE_UNKNOWN) return listed;
      const resource = { namespace: intent.namespace, name: intentName(intent.key) };
      return { ...listed, maySettle: authorizer.allows(identity, 'admin', resource) };
    }),
  );
  return { response: { ...page.response, intents } };
}

/** Work can end between the reads of its record and of its lease. Only a record that has stayed as it was is unknown. */
export async function wasRunning(intent: Intent, leases: AttemptLeases, store: IntentStore): Promise<boolean> {
  if (intent.end !== undefined) return false;
  if (await leases.isRunning(intent)) return true;
  const now = await store.find(intent);
  return now?.token !== intent.token || now.end !== undefined;
}

/** Reads one page of the records that the caller may inspect. */
export async function readPage(
  request: ListRequest,
  { authorizer, identity, store }: IntentContext,
): Promise<Answer<{ readonly intents: readonly Intent[]; readonly nextPageToken: string }>> {
  const page = pageRequest(request);
  if ('failure' in page) return page;
  const { namespace, keyPrefix, unfinished } = request;
  const after = page.after && { namespace: page.after.namespace, key: page.after.name };
  const query = { namespace, keyPrefix, unfinished, after, limit: page.limit };
  const failure = authorizer.checkRateLimit(identity) ?? checkQuery(query);
  if (failure !== undefined) return { failure };
  // `undefined` means that the caller may inspect every key.
  const ranges = authorizer.scope(identity, 'inspect')?.flatMap(keyRanges);
  const { intents, next } = await (ranges === undefined ? store.list(query) : listWithin(store, query, ranges));
  const nextPageToken = next === undefined ? '' : pageToken({ namespace: next.namespace, name: next.key });
  return { response: { intents, nextPageToken } };
}

/** Returns the idempotency keys that a permission's range of names covers. Rules refer to a key as `intent:KEY`. */
export function keyRanges({ namespace, name, isPrefix }: NameRange): readonly KeyRange[] {
  const prefix = intentName('');
  // A rule covers keys if it begins with `intent:`, or if it is a shorter prefix, such as `int*`, which covers all.
  const coversKeys = name.startsWith(prefix) || (isPrefix && prefix.startsWith(name));
  return coversKeys ? [{ namespace, key: name.slice(prefix.length), isPrefix }] : [];
}
