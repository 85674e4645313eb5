import { limitMismatch } from '../acquire/request-check.js';
import type { CoreContext } from '../core-context.js';
import type { Failure } from '../failure.js';
import type { LeaseRequest, Resource } from '../model/lease-request.js';
import { resourceParts } from '../names.js';
import { SEMAPHORE_LIMIT, type SemaphoreLimit } from '../peers/topics.js';

/**
 * Fails a semaphore request whose limit (number of permits) differs from that of the holders at another server, unless
 * either is resizable. A server sends `wanted` with its limit, and one whose holders disagree replies `held`. Messages
 * may be lost: even then there are never more holders than the largest limit in use.
 */
export class SemaphoreLimits {
  constructor(
    private readonly ctx: CoreContext,
    private readonly refuse: (request: LeaseRequest, failure: Failure) => void,
  ) {
    ctx.peers.on(SEMAPHORE_LIMIT, (limit) => this.#onLimit(limit));
  }

  /** Asks the other servers to object if their holders use a different limit. */
  ask({ key }: Resource, of: number): void {
    this.ctx.peers.send(SEMAPHORE_LIMIT, { how: 'wanted', key, of });
  }

  #onLimit({ how, key, of }: SemaphoreLimit): void {
    const resource = this.ctx.resources.get(key);
    if (resource === undefined) return;
    const own = resource.findHolder(({ use }) => !use.isResizable)?.use.of;
    if (how === 'wanted' && own !== undefined && own !== of) {
      this.ctx.peers.send(SEMAPHORE_LIMIT, { how: 'held', key, of: own });
    }
    if (how === 'wanted') return;
    const others: LeaseRequest[] = [];
    for (const { request } of resource.waiters.owners()) {
      if (request.state === 'waiting' && request.use.of !== of && !request.use.isResizable) others.push(request);
    }
    const { name } = resourceParts(resource.key);
    for (const request of others) this.refuse(request, limitMismatch(name, request.use.of, of));
  }
}
