import type { CurrentHolder, GetHoldersRequest, GetHoldersResponse } from '@holdfast/protocol';
import { checkName, MAX_LABEL_BYTES } from '../../core/acquire/request-check.js';
import { storeUnavailable } from '../../core/core-context.js';
import { permitsKey, resourceKey } from '../../core/names.js';
import type { HolderRecord } from '../../core/ports/inspection.js';
import type { ServerCoreApi } from '../../core/session-api.js';
import { DEFAULT_NAMESPACE } from '../../core/sessions/sessions.js';
import type { Authorizer } from '../authorizer.js';
import type { Answer, CallContext } from '../handler.js';
import { uint32 } from '../wire-integers.js';

/** Further holders are counted but not listed, so that the response fits in a message. */
const MAX_HOLDERS = 1_000;

/** Answers `GetHolders`: who holds the lock or the semaphore with a name. Reads the store and asks no other server. */
export function getHolders(
  core: Pick<ServerCoreApi, 'inspection' | 'settings'>,
  authorizer: Authorizer,
): (request: GetHoldersRequest, context: Pick<CallContext, 'identity'>) => Promise<Answer<GetHoldersResponse>> {
  return async ({ name, ...request }, { identity }) => {
    const namespace = request.namespace || DEFAULT_NAMESPACE;
    const failure =
      authorizer.checkRateLimit(identity) ??
      checkName('namespace', namespace, MAX_LABEL_BYTES) ??
      checkName('name', name, core.settings.limits.maxNameBytes) ??
      authorizer.checkPermission(identity, ['inspect'], { namespace, name });
    if (failure !== undefined) return { failure };
    const key = resourceKey(namespace, name);
    let records: HolderRecord[] = [];
    // The lock and the semaphore with one name are independent, and have separate keys.
    for (const answer of await core.inspection.holders([key, permitsKey(key)])) {
      if (answer.kind === 'unknown') return { failure: storeUnavailable(answer.message) };
      records = records.concat(
        answer.holders.toSorted((one, other) => Number((one.token ?? 0n) - (other.token ?? 0n))),
      );
    }
    return { response: { holders: records.slice(0, MAX_HOLDERS).map(currentHolder), holderCount: records.length } };
  };
}

function currentHolder({ details, mode, remainingMs = 0, slot, token = 0n }: HolderRecord): CurrentHolder {
  return {
    clientName: details?.clientName ?? '',
    value: details?.value ?? '',
    leaseId: details?.leaseId ?? '',
    token,
    shared: mode === 'shared',
    permit: slot === undefined ? undefined : { $case: 'slot', value: slot },
    remainingMs: uint32(remainingMs),
  };
}
