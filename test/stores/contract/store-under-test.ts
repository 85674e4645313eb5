import { TTL_MS } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import type { LeaseStore, StoreCapabilities } from '../../../server/src/core/ports/index.js';

/** A store opened for one test. */
export interface StoreUnderTest {
  /** The current instance, which `restart` replaces. */
  readonly store: LeaseStore;
  /** Advances the store's clock. */
  passTime(ms: number): Promise<void>;
  /** Closes the store cleanly and reopens it. */
  restart(): Promise<void>;
  cleanUp(): Promise<void>;
}

/** A store's declared guarantees, and how to open it. */
export interface StoreFactory {
  readonly capabilities: StoreCapabilities;
  /** Tokens increase with every grant, across all resources. */
  readonly tokensRiseStoreWide: boolean;
  /** How long after `ttlMs` a lease may still block its resource. */
  readonly expirySlackMs: number;
  open(): Promise<StoreUnderTest>;
}

/** Gives contract tests access to the store of the current test. */
export class Subject {
  readonly on: StoreOperations;
  #opened: StoreUnderTest | undefined;

  /** @param names Number of resources in each lease. */
  constructor(
    readonly factory: StoreFactory,
    readonly names = 1,
  ) {
    this.on = new StoreOperations(() => this.store, names);
  }

  get store(): LeaseStore {
    return this.#current.store;
  }

  async open(): Promise<void> {
    this.#opened = await this.factory.open();
  }

  cleanUp(): Promise<void> {
    return this.#current.cleanUp();
  }

  passTime(ms: number): Promise<void> {
    return this.#current.passTime(ms);
  }

  pastExpiry(): Promise<void> {
    return this.passTime(TTL_MS + this.factory.expirySlackMs);
  }

  restart(): Promise<void> {
    return this.#current.restart();
  }

  get #current(): StoreUnderTest {
    if (this.#opened === undefined) throw new Error('no store is open');
    return this.#opened;
  }
}
