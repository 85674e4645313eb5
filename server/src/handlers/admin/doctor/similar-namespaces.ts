import type { Symptom } from '../../../core/diagnostics/symptom.js';
import type { ServerCoreApi } from '../../../core/session-api.js';
import { DEFAULT_NAMESPACE } from '../../../core/sessions/sessions.js';
import { MAX_PAGE_SIZE } from '../../page-token.js';
import type { SessionListings } from '../listings/session-listing.js';

/** The blanks and quotes that environment files leave around a value. */
const STRAY = /^[\s"']+|[\s"']+$/g;

/**
 * Finds namespaces in use that differ only by surrounding blanks or quotes. Their clients probably mean the same
 * namespace, but share no locks. Only a server that has such a client asks the others for their sessions.
 */
export async function similarNamespaces(
  core: Pick<ServerCoreApi, 'listSessions'>,
  listings: SessionListings,
): Promise<readonly Symptom[]> {
  const meant = (namespace: string): string => namespace.replace(STRAY, '') || DEFAULT_NAMESPACE;
  const stray = core.listSessions('', Infinity).sessions.filter(({ namespace }) => meant(namespace) !== namespace);
  const spellings = new Map(stray.map(({ namespace }) => [meant(namespace), new Set<string>()]));
  for (let pageToken = ''; spellings.size > 0;) {
    const page = await listings.list({ pageSize: MAX_PAGE_SIZE, pageToken });
    if ('failure' in page) break;
    for (const { namespace } of page.response.sessions) spellings.get(meant(namespace))?.add(JSON.stringify(namespace));
    pageToken = page.response.nextPageToken;
    if (pageToken === '') break;
  }
  return [...spellings.values()]
    .filter((names) => names.size > 1)
    .map((names) => ({
      severity: 'warning',
      subject: 'namespaces',
      finding: `${[...names].sort().join(' and ')} differ only by blanks or quotes, and their clients share no locks`,
      remedy: 'stop the clients with the wrong HOLDFAST_NAMESPACE, then correct it; holdfast sessions lists them',
    }));
}
