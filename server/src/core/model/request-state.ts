import type { Failure } from '../failure.js';

/**
 * The life cycle of a request. Only `LeaseRequest.transitionTo` changes the state.
 * - waiting: queued at each of its resources.
 * - acquiring: still queued, with a store call in flight that may grant it.
 * - held: granted; the request is now a lease.
 * - lapsed: lost to its client, but the store's record may last a little longer. It can only be released.
 * - adopting: its client has reconnected with a new secret for it, and the store is being asked to accept that secret.
 * - unadopted: the store could not confirm the adoption, which is retried at every heartbeat.
 * - releasing: the store is being asked to free it.
 * - ended: removed from every table.
 */
export type RequestState =
  'waiting' | 'acquiring' | 'held' | 'lapsed' | 'adopting' | 'unadopted' | 'releasing' | 'ended';

/**
 * The states that may follow each state. A lost or released lease never returns to `held` (S4, no resurrection). A
 * lease on several resources lapses when it loses one of them, even during an adoption or a release.
 */
export const TRANSITIONS: Readonly<Record<RequestState, readonly RequestState[]>> = {
  waiting: ['acquiring', 'adopting', 'ended'],
  acquiring: ['waiting', 'held', 'ended'],
  held: ['adopting', 'lapsed', 'releasing', 'ended'],
  lapsed: ['releasing', 'ended'],
  adopting: ['held', 'unadopted', 'lapsed', 'ended'],
  unadopted: ['adopting', 'releasing', 'ended'],
  releasing: ['lapsed', 'ended'],
  ended: [],
};

/** What happened to a request in the state `acquiring` or `adopting`. It takes effect when the store has answered. */
export interface Deferred {
  /** The client cancelled or released the request, so a resulting lease is released instead of delivered. */
  readonly isCancelled: boolean;
  /** The call in flight uses an outdated secret, so its result counts only after another adoption. */
  readonly isOutdated: boolean;
  /** The request is no longer allowed, so it fails instead of returning to its queue. */
  readonly refusal: Failure | undefined;
}

export const NOTHING_DEFERRED: Deferred = { isCancelled: false, isOutdated: false, refusal: undefined };

/** Whether the request has no answer yet. */
export function isPending({ state }: { readonly state: RequestState }): boolean {
  return state === 'waiting' || state === 'acquiring';
}
