import type { Failure as ClientFailure } from '../../../client/src/session/ports.js';
import { readFailure } from '../../../client/src/transport/failure-details.js';
import type { Failure } from '../../../server/src/core/failure.js';
import { wireStatus } from '../../../server/src/rpc/failure-status.js';
import type { Run } from './run.js';
import type { Server } from './servers.js';

/** A kind of lock. */
export interface Kind {
  readonly names: readonly string[];
  readonly isShared?: boolean;
  readonly permitsOf?: number;
  readonly weight?: number;
  readonly ttlMs?: number;
  readonly holdLeastMs?: number;
  readonly manualExtension?: boolean;
}

export interface Lease {
  readonly token: bigint;
  readonly slots: readonly number[];
  remainingMs(): number;
  extend(): Promise<unknown>;
  /** Hands a lock handle off. The lease is then valid only once a worker has taken it over. */
  handOff?(): Delivery;
  release(): Promise<unknown>;
}

/** What workers can do with the text of a lock handle. Each worker prefers another server than the one before. */
export interface Delivery {
  /** Confirms a restored handle, and releases it if that fails. */
  takeOver(): Promise<unknown>;
  /** Releases a restored handle without confirming it. */
  cancel(): Promise<unknown>;
}

/** Acquires through a real client. Resolves with `undefined` after a refusal or a failure. */
export type Acquire = (kind: Kind, waitMs: number) => Promise<Lease | undefined>;

/** A client's way to its servers. The event `away-NAME` cuts it for as long as a message is held. */
export class Route {
  isCut = false;
  /** Breaks each open connection at both ends. */
  readonly onCut = new Set<() => void>();

  #hasSent = false;

  constructor(
    private readonly run: Run,
    readonly who: string,
    /** Each returns the server that one address leads to now. */
    readonly targets: readonly (() => Server)[],
  ) {
    run.events.set(`away-${who}`, () => {
      this.cut();
      run.hold(() => {
        this.isCut = false;
      });
    });
  }

  /**
   * Notes a request. The event `copy-NAME` delivers the client's first one again, to the server that runs by then, as a
   * proxy does with an attempt that the client has given up.
   */
  onRequest(deliver: (server: Server) => void): void {
    if (this.#hasSent) return;
    this.#hasSent = true;
    const { run, targets, who } = this;
    run.events.set(`copy-${who}`, () => {
      // The copy can take a free lock for a client that will never hear of it.
      run.pauses.allow(2 * run.ttlMs);
      const server = targets[0]?.() as Server;
      server.clock.take(undefined, () => deliver(server));
    });
  }

  cut(): void {
    this.isCut = true;
    for (const listener of this.onCut) listener();
  }
}

/** Returns a server's failure as a client reads it. */
export function received(failure: Failure): ClientFailure {
  return readFailure(wireStatus(failure));
}
