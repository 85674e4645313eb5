import { ContendedResource, ListWaitsRequest, ListWaitsResponse, type WaiterInfo } from '@holdfast/protocol';
import { storeUnavailable } from '../../../core/core-context.js';
import { isPermit, permitsKey, type ResourceKey, resourceKey, resourceParts } from '../../../core/names.js';
import type { Clock, HolderRecord } from '../../../core/ports/index.js';
import { WAITERS_PER_QUEUE } from '../../../core/queues/queue-listing.js';
import type { ServerCoreApi } from '../../../core/session-api.js';
import type { Answer } from '../../handler.js';
import { waiterInfo } from '../explainer.js';
import type { Gather, Replicas } from '../replicas.js';
import type { LeaseListings } from './lease-listing.js';

const MAX_RESOURCES = 25;
const MAX_HOLDERS = 5;

/**
 * Answers `ListWaits`: the resources that requests are waiting for, with their waiters and holders. Each server
 * (replica) has its own wait queues, so the waiters come from all servers. The holders come from the store.
 */
export class WaitListings {
  readonly #gather: Gather<ListWaitsRequest, ListWaitsResponse>;

  constructor(
    private readonly core: Pick<ServerCoreApi, 'inspection' | 'listQueues'>,
    private readonly clock: Pick<Clock, 'after'>,
    private readonly listings: LeaseListings,
    replicas: Replicas,
  ) {
    this.#gather = replicas.query('waits', ListWaitsRequest, ListWaitsResponse, (request) =>
      this.#listLocally(request),
    );
  }

  async list(request: ListWaitsRequest): Promise<Answer<ListWaitsResponse>> {
    const { replies, unanswered } = await this.#gather(request);
    const { resources, truncated } = merge(replies, request);
    const holders: (readonly HolderRecord[])[] = [];
    for (const answer of await this.core.inspection.holders(resources.map(keyOf))) {
      if (answer.kind === 'unknown') return { failure: storeUnavailable(answer.message) };
      holders.push(answer.holders);
    }
    const { leases } = await this.listings.describe(holders.flatMap((records) => records.slice(0, MAX_HOLDERS)));
    // `leases` is one flat list in the order of the resources, so each resource takes its own from the front.
    const withHolders = resources.map((resource, index) => {
      const holderCount = holders[index]?.length ?? 0;
      return { ...resource, holderCount, holders: leases.splice(0, Math.min(holderCount, MAX_HOLDERS)) };
    });
    return { response: { resources: withHolders, truncated, unansweredServers: unanswered } };
  }

  /** Scans this server's wait queues page by page, and lets other work run between the pages. */
  async #listLocally(request: ListWaitsRequest): Promise<ListWaitsResponse> {
    let found = ListWaitsResponse.create();
    for (let from = ''; ;) {
      const { queues, next } = this.core.listQueues(from);
      const resources = queues.map(({ key, waiters, waiterCount }) =>
        ContendedResource.create({
          ...resourceParts(key),
          semaphore: isPermit(key),
          waiters: waiters.map(waiterInfo),
          waiterCount,
        }),
      );
      found = merge([found, { resources, truncated: false, unansweredServers: [] }], request);
      if (next === undefined) return found;
      from = next;
      await new Promise<void>((resolve) => this.clock.after(0, resolve));
    }
  }
}

/** Joins the queues of each resource, and keeps the most urgent resources. */
function merge(parts: readonly ListWaitsResponse[], { mostWaitersFirst }: ListWaitsRequest): ListWaitsResponse {
  const byKey = new Map<ResourceKey, ContendedResource>();
  for (const resource of parts.flatMap(({ resources }) => resources)) {
    const { waiters = [], waiterCount = 0 } = byKey.get(keyOf(resource)) ?? {};
    byKey.set(keyOf(resource), {
      ...resource,
      waiters: [...waiters, ...resource.waiters].sort(mostUrgentFirst).slice(0, WAITERS_PER_QUEUE),
      waiterCount: waiterCount + resource.waiterCount,
    });
  }
  const resources = [...byKey.values()].sort(
    (one, other) =>
      (mostWaitersFirst ? other.waiterCount - one.waiterCount : 0) || mostUrgentFirst(one.waiters[0], other.waiters[0]),
  );
  const truncated = resources.length > MAX_RESOURCES || parts.some((part) => part.truncated);
  return { resources: resources.slice(0, MAX_RESOURCES), truncated, unansweredServers: [] };
}

/** Orders waiters: those in a suspected deadlock first, then those that have waited longest. */
function mostUrgentFirst(one: WaiterInfo | undefined, other: WaiterInfo | undefined): number {
  const byDeadlock = Number(other?.suspectedDeadlock ?? false) - Number(one?.suspectedDeadlock ?? false);
  return byDeadlock || Number((other?.waitedMs ?? 0n) - (one?.waitedMs ?? 0n));
}

function keyOf({ name, namespace, semaphore }: ContendedResource): ResourceKey {
  return semaphore ? permitsKey(resourceKey(namespace, name)) : resourceKey(namespace, name);
}
