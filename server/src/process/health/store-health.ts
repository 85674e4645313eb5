/** What a server can do with its store. */
export interface StoreAbilities {
  /** New leases can be granted. Metrics and alerts follow this. */
  readonly canGrant: boolean;
  /** Held leases can be extended. Readiness follows this, so that holders can reach a server while granting pauses. */
  readonly canExtend: boolean;
}

/** Tracks what the store can do: by node status if it has nodes, otherwise by the result of the last call. */
export class StoreHealth {
  #ofNodes: StoreAbilities | undefined;

  constructor(private readonly onChange: (abilities: StoreAbilities) => void) {}

  /** Records whether the last store call succeeded. */
  recordCall(succeeded: boolean): void {
    this.onChange(this.#ofNodes ?? { canGrant: succeeded, canExtend: succeeded });
  }

  /** Records the status of the nodes. */
  recordNodes(abilities: StoreAbilities): void {
    this.#ofNodes = abilities;
    this.onChange(abilities);
  }
}
