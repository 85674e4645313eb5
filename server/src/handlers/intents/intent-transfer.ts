import { isDeepStrictEqual } from 'node:util';
import {
  type ExportRequest,
  type ExportResponse,
  type ImportRequest,
  type ImportResponse,
  ImportResponse_Outcome as Outcome,
} from '@holdfast/protocol';
import { printable } from '../../core/failure.js';
import type { Intent } from '../../idempotency/intent.js';
import type { Inserted } from '../../idempotency/intent-store.js';
import type { Answer } from '../handler.js';
import { audited, type IntentContext } from './intent-context.js';
import { readPage } from './intent-listing.js';
import { importedIntent, MAX_RECORDS, stateOf, wireIntent } from './wire-intent.js';

/**
 * Answers `Export`, which together with `Import` moves idempotency records (intents) to another store. Returns a page
 * of whole records. Refuses a caller who may see only some, because the operation of an omitted record could run again.
 */
export async function exportIntents(
  { pageToken }: ExportRequest,
  context: IntentContext,
): Promise<Answer<ExportResponse>> {
  const { authorizer, identity, leases, store } = context;
  const failure = authorizer.checkGlobalPermission(identity, 'inspect');
  if (failure !== undefined) return { failure };
  const page = await readPage(
    { namespace: '', keyPrefix: '', unfinished: false, pageSize: MAX_RECORDS, pageToken },
    context,
  );
  if ('failure' in page) return page;
  // A listing may omit the results, so each record is read again in full.
  const records = await Promise.all(page.response.intents.map((id) => store.find(id)));
  const intents = await Promise.all(
    records
      .filter((intent) => intent !== undefined)
      // The export has to work when the lease store is lost for good.
      .map(async (intent) => wireIntent(intent, stateOf(intent, await leases.isRunning(intent).catch(() => false)))),
  );
  return { response: { ...page.response, intents } };
}

/** Answers `Import`: validates all records of the request, then adds those whose keys have no record yet. */
export async function importIntents(request: ImportRequest, context: IntentContext): Promise<Answer<ImportResponse>> {
  const failure = context.authorizer.checkRateLimit(context.identity);
  if (failure !== undefined) return { failure };
  const command = { order: 'Import', request: { records: request.intents.length }, success: 'done' };
  return await audited(context, command, () => insertAll(request, context));
}

async function insertAll(
  request: ImportRequest,
  { authorizer, identity, store }: IntentContext,
): Promise<Answer<ImportResponse>> {
  const failure = authorizer.checkGlobalPermission(identity, 'admin');
  if (failure !== undefined) return { failure };
  const intents: Intent[] = [];
  for (const wire of request.intents) {
    const read = importedIntent(wire);
    if ('reason' in read)
      return { failure: { ...read, message: `invalid record ${printable(wire.key)}: ${read.message}` } };
    intents.push(read);
  }
  const outcomes = await Promise.all(intents.map(async (intent) => outcomeOf(intent, await store.insert(intent))));
  return { response: { outcomes, knowsKeepMs: true } };
}

/** A key that already has a record counts as present if both records agree, and as a conflict otherwise. */
function outcomeOf(intent: Intent, inserted: Inserted): Outcome {
  if (inserted === 'imported') return Outcome.OUTCOME_IMPORTED;
  if (inserted === 'expired') return Outcome.OUTCOME_EXPIRED;
  const content = ({ leaseId, fingerprint, end }: Intent): unknown => [leaseId, fingerprint, end?.outcome];
  return isDeepStrictEqual(content(intent), content(inserted.existing))
    ? Outcome.OUTCOME_PRESENT
    : Outcome.OUTCOME_CONFLICT;
}
