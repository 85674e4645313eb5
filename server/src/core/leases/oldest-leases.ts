import type { CoreContext } from '../core-context.js';
import type { Resource } from '../model/lease-request.js';
import type { ResourceKey } from '../names.js';
import { firstLease, type ListedLease } from './listing.js';

/** How many resources one call visits, so that a server with many leases keeps serving them during a listing. */
const RESOURCES_PER_PAGE = 2_000;

export interface OldestLeases {
  readonly leases: readonly ListedLease[];
  /** Where the next page begins; `undefined` after the last. */
  readonly next: ResourceKey | undefined;
}

/** Returns the oldest leases, at most one per resource, among a page of this server's resources. */
export function oldestLeases(ctx: CoreContext, from: string, limit: number): OldestLeases {
  const held: Resource[] = [];
  let next: ResourceKey | undefined;
  let visited = 0;
  for (const resource of ctx.resources.from(from)) {
    visited += 1;
    if (visited > RESOURCES_PER_PAGE) {
      next = resource.key;
      break;
    }
    if (resource.holder?.state === 'held' && !resource.holder.hasMoved) held.push(resource);
  }
  const grantedAt = ({ holder }: Resource): number => holder?.lease?.grantedAtWallMs ?? 0;
  const oldest = held.sort((one, other) => grantedAt(one) - grantedAt(other)).slice(0, limit);
  return { leases: oldest.flatMap((resource) => firstLease(resource, ctx.nowMs()) ?? []), next };
}
