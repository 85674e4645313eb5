import { IdempotencyServiceService, type ListRequest, type ListResponse } from '@holdfast/protocol';
import type { AdminClient } from '../../transport/admin-client.js';
import { type ServerIntent, serverIntent } from '../../transport/intent-calls.js';

/** Lists the next records of all namespaces, without a session or retries. Returns none only at the end. */
export async function listIntentsAfter(
  admin: AdminClient,
  query: Pick<ListRequest, 'keyPrefix' | 'pageSize' | 'unfinished'>,
  after: Pick<ServerIntent, 'namespace' | 'key'> | undefined,
  deadline: number,
): Promise<readonly ServerIntent[]> {
  const { path, requestSerialize, responseDeserialize } = IdempotencyServiceService.list;
  for (let pageToken = after ? Buffer.from(`${after.namespace}\0${after.key}`).toString('base64url') : ''; ; ) {
    const request = { ...query, namespace: '', pageToken };
    const { intents, nextPageToken } = await admin.call<ListResponse>(deadline, (client, metadata, options, done) =>
      client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, metadata, options, (error, page) =>
        done(error, page as ListResponse),
      ),
    );
    if (intents.length > 0 || nextPageToken === '') return intents.flatMap((intent) => serverIntent(intent) ?? []);
    pageToken = nextPageToken;
  }
}
