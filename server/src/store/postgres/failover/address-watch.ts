import type { Clock, Timer } from '../../../core/ports/index.js';
import type { PostgresAddress, PostgresHost } from '../connection/address.js';
import { Connection } from '../connection/connection.js';
import { connectionError } from '../connection/connection-error.js';
import type { CallShape } from '../sql-call.js';
import { IDENTIFY_PRIMARY, type Primary, primaryOf } from './lineage.js';

const INTERVAL_MS = 2_000;
/** The SQLSTATE of a login at a database that is shutting down or has not started yet. */
const CANNOT_CONNECT_NOW = '57P03';

/** Adds a last column to a regular call: whether the database has standbys, and its commits wait for none. */
export const WITH_STANDBY_CHECK: CallShape = { beside: 'has_asynchronous_standby' };

export interface AddressWatchOptions {
  readonly address: PostgresAddress;
  readonly host: PostgresHost;
  readonly deadlineMs: number;
  readonly clock: Pick<Clock, 'after' | 'nowMs'>;
  /** Receives the primary to which the address leads now. */
  readonly onPrimary: (primary: Primary) => void;
  readonly onShutdown: (reason: string) => void;
}

/**
 * Logs in at the database's only address again and again, to find what a new server would find there. Open connections
 * outlast a change of DNS and a smart shutdown, and without a synchronous standby the old primary commits on them.
 */
export class AddressWatch {
  #timer: Timer | undefined;

  constructor(private readonly options: AddressWatchOptions) {
    this.#timer = options.clock.after(INTERVAL_MS, () => void this.#repeat());
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  async #repeat(): Promise<void> {
    const { clock, onShutdown } = this.options;
    const nextMs = clock.nowMs() + INTERVAL_MS;
    await this.#identify().catch((error: unknown) => {
      // Any other failure, such as a changed password or a connection limit, says nothing about the primary.
      const { code, message } = connectionError(error);
      if (code === CANNOT_CONNECT_NOW) onShutdown(message);
    });
    if (this.#timer === undefined) return;
    this.#timer = clock.after(Math.max(0, nextMs - clock.nowMs()), () => void this.#repeat());
  }

  async #identify(): Promise<void> {
    const connection = await Connection.open(this.options, () => undefined);
    try {
      const [row] = await connection.ask(IDENTIFY_PRIMARY);
      if (row !== undefined) this.options.onPrimary(primaryOf(row));
    } finally {
      await connection.close();
    }
  }
}
