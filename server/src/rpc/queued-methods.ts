// Assigns the unary methods to the admission queues, which pace new work so that it cannot overload the server. Methods
// not named here, such as extensions and releases, start at once. The core queues `Acquire` itself, because only the
// core knows whether a call repeats a request that already holds or awaits the lock. An intent is the record of an
// idempotency key.
import type {
  AdminServiceService,
  BatchRequest,
  IdempotencyServiceService,
  ScheduleServiceService,
} from '@holdfast/protocol';
import type { Clock } from '../core/ports/index.js';
import type { ServerCoreApi } from '../core/session-api.js';
import type { Handlers } from '../handlers/handler.js';
import type { LockHandlers } from '../handlers/locks/lock-handlers.js';
import { queued } from '../handlers/queued-handler.js';

type AdminHandlers = Handlers<typeof AdminServiceService>;
type IntentHandlers = Handlers<typeof IdempotencyServiceService>;
type ScheduleHandlers = Handlers<typeof ScheduleServiceService>;

interface Parts {
  readonly core: Pick<ServerCoreApi, 'admission'>;
  readonly clock: Pick<Clock, 'nowMs'>;
}

export function queueLockCalls({ clock, core }: Parts, handlers: LockHandlers): LockHandlers {
  return { ...handlers, getHolders: queued({ clock, queue: core.admission.queues.read }, handlers.getHolders) };
}

/** Declarations have a queue of their own in `JobCatalog`, so that slow ones take no place that a tick needs. */
export function queueScheduleCalls({ clock, core }: Parts, handlers: ScheduleHandlers): ScheduleHandlers {
  return {
    ...handlers,
    getTicks: queued({ clock, queue: core.admission.queues.ticks }, handlers.getTicks),
    listJobs: queued({ clock, queue: core.admission.queues.listing }, handlers.listJobs),
    beginRerun: queued({ clock, queue: core.admission.queues.begin }, handlers.beginRerun),
  };
}

export function queueAdminCalls({ clock, core }: Parts, handlers: AdminHandlers): AdminHandlers {
  const listing = { clock, queue: core.admission.queues.listing };
  // `holdfast doctor` must be able to name the clients that flood the server with listings.
  const urgent = { ...listing, isUrgent: true };
  return {
    ...handlers,
    listLeases: queued(listing, handlers.listLeases),
    listSessions: queued(listing, handlers.listSessions),
    listWaits: queued(listing, handlers.listWaits),
    getOverview: queued(listing, handlers.getOverview),
    explainResource: queued(listing, handlers.explainResource),
    diagnose: queued(urgent, handlers.diagnose),
    listServers: queued(urgent, handlers.listServers),
    listNodes: queued(urgent, handlers.listNodes),
  };
}

export function queueIntentCalls({ clock, core }: Parts, handlers: IntentHandlers): IntentHandlers {
  const { begin, listing, read } = core.admission.queues;
  const sizeOf = ({ calls }: BatchRequest): number => calls.length;
  const nameOf = ({ calls }: BatchRequest): string | undefined =>
    calls.flatMap(({ call }) => (call?.$case === 'begin' ? call.value.clientName : []))[0];
  const beginBatch = queued({ clock, queue: begin, sizeOf, nameOf }, handlers.batch);
  const readBatch = queued({ clock, queue: read, sizeOf }, handlers.batch);
  return {
    ...handlers,
    begin: queued({ clock, queue: begin, nameOf: ({ clientName }) => clientName }, handlers.begin),
    get: queued({ clock, queue: read }, handlers.get),
    list: queued({ clock, queue: listing }, handlers.list),
    export: queued({ clock, queue: listing }, handlers.export),
    import: queued({ clock, queue: listing }, handlers.import),
    // A batch has one response, so it is queued like its most urgent call. Recording an outcome is never queued.
    batch: (request, context) => {
      const has = (kind: string): boolean => request.calls.some(({ call }) => call?.$case === kind);
      if (has('complete') || has('fail')) return handlers.batch(request, context);
      return has('begin') ? beginBatch(request, context) : readBatch(request, context);
    },
  };
}
