import type { Symptom } from '../../core/diagnostics/symptom.js';
import type { StartupPause } from '../stores/store-descriptor.js';

/** What a server can do with its store. */
export interface StoreAbilities {
  /** New leases can be granted. Metrics and alerts follow this. */
  readonly canGrant: boolean;
  /** Held leases can be extended. Readiness follows this, so that holders can reach a server while granting pauses. */
  readonly canExtend: boolean;
}

/**
 * Decides whether this server counts as able to grant and to extend leases. A store with nodes (Redis or PostgreSQL) is
 * judged by their status, and the embedded store by the result of its last call.
 */
export class StoreHealth {
  /** The status of the nodes, or of a startup pause. While set, it overrides the results of store calls. */
  #ofNodes: StoreAbilities | undefined;

  constructor(private readonly onChange: (abilities: StoreAbilities) => void) {}

  /** Records whether the last store call succeeded. */
  recordCall(succeeded: boolean): void {
    this.onChange(this.#ofNodes ?? { canGrant: succeeded, canExtend: succeeded });
  }

  /**
   * Keeps the server ready while the store grants nothing after a crash (its startup pause). Otherwise a load balancer
   * would send no call, and only a successful call marks the store as available again.
   */
  follow(pause: StartupPause): void {
    if (pause.reason() === undefined) return;
    this.recordNodes({ canGrant: false, canExtend: true });
    pause.onEnd(() => {
      this.#ofNodes = undefined;
      this.recordCall(true);
    });
  }

  /** Records the status of the nodes. */
  recordNodes(abilities: StoreAbilities): void {
    this.#ofNodes = abilities;
    this.onChange(abilities);
  }
}

/** Reports a pause that has not ended yet. */
export function pauseSymptoms(pause: StartupPause | undefined): readonly Symptom[] {
  const finding = pause?.reason();
  if (finding === undefined) return [];
  const remedy = 'wait: a restart begins the pause again';
  return [{ severity: 'error', subject: 'store', finding, remedy, preventsGrants: true }];
}
