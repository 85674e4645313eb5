import type { Clock, Timer } from '../../core/ports/index.js';
import { connectionError } from './connection/connection-error.js';
import type { Caller } from './operations/operation.js';
import { callOf, type Row, type SqlCall } from './sql-call.js';

/** Rows read per call, which takes a few milliseconds. */
const ROWS = 2_000;
/** The pause between the calls of a round, unless most rows are being deleted. */
const STEP_MS = 100;
/** The pause between rounds is `perRoundMs` times the last round's duration, so that a large table costs little. */
const REST = { shortestMs: 10_000, longestMs: 300_000, perRoundMs: 5 };
/** A call is reported after this many failures in a row, about a minute, so that a restart of the database is not. */
const REPORT_AFTER_FAILURES = 6;
/** How late a call may start. A jump of the clock can hide in this time, so `holdfast.purge` spares leases for longer. */
const MAX_DELAY_MS = 30_000;
const LAST_KEY = {
  text: 'select namespace, name from holdfast.leases order by namespace desc, name desc limit 1',
  values: [],
};

/**
 * Keeps the lease table from growing without bound: a name's row outlives its lease, to keep the last fencing token.
 * Each round walks the table in key order. `holdfast.purge` deletes the free rows that were last granted over 10
 * minutes ago, and saves their greatest token per namespace, so that tokens still increase.
 */
export class Purger {
  #timer: Timer | undefined;
  #stopped = false;

  constructor(
    private readonly clock: Pick<Clock, 'after' | 'nowMs'>,
    private readonly caller: Pick<Caller, 'grantConditions'>,
    private readonly ask: (call: SqlCall) => Promise<readonly Row[]>,
    private readonly onFailing: (cause: string) => void,
  ) {
    void this.#run();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  async #run(): Promise<void> {
    for (let roundMs = 0; ;) {
      await this.#pause(Math.min(Math.max(REST.perRoundMs * roundMs, REST.shortestMs), REST.longestMs));
      const startMs = this.clock.nowMs();
      await this.#round();
      roundMs = this.clock.nowMs() - startMs;
    }
  }

  /** Ends at the key that is last now. A round that followed rising names, such as `orders/1234`, would never end. */
  async #round(): Promise<void> {
    const [last = []] = await this.#askUntilAnswered(() => LAST_KEY);
    for (let after = ['', '']; ;) {
      // The result is the last key that the call has read, and the number of rows that it has deleted.
      const [row] = await this.#askUntilAnswered(() => purgeCall(after, this.caller));
      if (row === undefined || Buffer.compare(keyOf(row), keyOf(last)) >= 0) return;
      const [namespace, name, purged] = row;
      after = [namespace ?? '', name ?? ''];
      await this.#pause(Number(purged) > ROWS / 2 ? 0 : STEP_MS);
    }
  }

  async #askUntilAnswered(newCall: () => SqlCall): Promise<readonly Row[]> {
    for (let failures = 1; ; failures += 1) {
      try {
        return await this.ask(newCall());
      } catch (error) {
        if (failures === REPORT_AFTER_FAILURES) this.onFailing(connectionError(error).message);
      }
      await this.#pause(REST.shortestMs);
    }
  }

  /** Never resolves after `stop`. */
  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      if (!this.#stopped) this.#timer = this.clock.after(ms, resolve);
    });
  }
}

/**
 * Builds a call that does nothing, and returns no row, unless the database could grant. After a jump of its clock, the
 * purge would otherwise delete leases that are still held.
 */
export function purgeCall(after: readonly string[], caller: Pick<Caller, 'grantConditions'>): SqlCall {
  const { latestMs, seen } = caller.grantConditions(MAX_DELAY_MS);
  // The subquery depends on no row, so PostgreSQL runs it before the function.
  const text = (latest: string, position: string): string =>
    `(select holdfast.hindrance(${latest}, 0, ${position}) = 0)`;
  return callOf('purge', [...after, String(ROWS)], {
    where: { name: 'checked', values: [String(latestMs), seen], text },
  });
}

/** Encodes a row's namespace and name so that they sort as in the table. */
function keyOf([namespace, name]: Row): Buffer {
  return Buffer.from(`${namespace ?? ''}\u0000${name ?? ''}`);
}
