import type { Scheduler } from '../acquire/scheduler.js';
import type { CoreContext } from '../core-context.js';
import type { KeyedLeases } from '../keyed/keyed-leases.js';
import type { LeaseEnds } from '../leases/lease-ends.js';
import type { Revocations } from '../leases/revocations.js';
import type { ResourceKey } from '../names.js';
import { unbundled } from '../server-messages.js';
import type { GivenUpPermits } from '../sessions/given-up-permits.js';
import type { StoreListener } from '../store-port.js';
import type { Watches } from '../watching/watches.js';

/**
 * What a store has to say unasked. What other servers let it know are hints: no promise needs them, only its pace does. A lost
 * lease would be noticed with its next extension; its client hears of it now.
 */
export class OtherServers implements StoreListener {
  constructor(
    private readonly ctx: CoreContext,
    private readonly scheduler: Scheduler,
    private readonly leaseEnds: Pick<LeaseEnds, 'displaced'>,
    private readonly revocations: Pick<Revocations, 'told'>,
    private readonly keyed: Pick<KeyedLeases, 'told'>,
    private readonly watches: Pick<Watches, 'told'>,
    private readonly givenUp: Pick<GivenUpPermits, 'told'>,
  ) {}

  released(key: ResourceKey): void {
    this.scheduler.freedAt(key);
  }

  wanted(key: ResourceKey): void {
    const holder = this.ctx.resources.at(key)?.holderAt(key);
    if (holder?.state !== 'held') return;
    const { hash, session, value } = holder;
    const { token } = holder.heldLease();
    this.ctx.store.introduce({ resource: key, hash, token, clientName: session.clientName, value });
  }

  told(text: string): void {
    for (const message of unbundled(text)) this.#route(message);
  }

  #route(message: string): void {
    this.ctx.ports.overhears?.(message);
    const { permitSizes, reserved, writers } = this.scheduler;
    const isTaken = [this.revocations, this.keyed, this.watches, this.givenUp, permitSizes, reserved, writers].some(
      (each) => each.told(message),
    );
    if (!isTaken) this.scheduler.deadlocks.told(message);
  }

  lost(key: ResourceKey, token: bigint): void {
    const resource = this.ctx.resources.at(key);
    const holder = resource?.holderAt(key, token);
    if (holder?.state === 'held') this.leaseEnds.displaced(holder, resource);
  }
}
