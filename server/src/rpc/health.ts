import type { handleServerStreamingCall, Server } from '@grpc/grpc-js';
import { HealthImplementation } from 'grpc-health-check';

/** The service names that health checks accept; '' is the whole server. */
const SERVICES: readonly string[] = ['', 'holdfast.v1.LeaseService'];

type Watch = handleServerStreamingCall<{ readonly service: string }, { readonly status: string }>;

/** Serves `grpc.health.v1.Health`: SERVING while the server can extend leases and is not draining. */
export class Health {
  readonly #implementation = new HealthImplementation();
  #storeAvailable = true;
  #draining = false;

  addToServer(server: Pick<Server, 'addService'>): void {
    this.#publish();
    this.#implementation.addToServer({
      addService: (definition, implementation) => {
        const watch = implementation['watch'] as Watch;
        server.addService(definition, { ...implementation, watch: onlyKnownServices(watch) });
      },
    });
  }

  /** Why the server is not serving; `undefined` if it is. */
  get problem(): string | undefined {
    if (this.#draining) return 'the server is shutting down';
    return this.#storeAvailable ? undefined : 'the store is unavailable';
  }

  setStoreAvailable(available: boolean): void {
    this.#storeAvailable = available;
    this.#publish();
  }

  setDraining(): void {
    this.#draining = true;
    this.#publish();
  }

  #publish(): void {
    const status = this.problem === undefined ? 'SERVING' : 'NOT_SERVING';
    for (const service of SERVICES) this.#implementation.setStatus(service, status);
  }
}

/** Answers for unknown services directly, because the library retains every watched name forever. */
function onlyKnownServices(watch: Watch): Watch {
  return (call) => {
    if (SERVICES.includes(call.request.service)) watch(call);
    else call.write({ status: 'SERVICE_UNKNOWN' });
  };
}
