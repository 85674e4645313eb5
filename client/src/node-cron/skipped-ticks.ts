import type { Client } from '../client.js';
import type { TickOutcome } from '../jobs/schedule-options.js';

/**
 * Warns of scheduled times (ticks) of a node-cron task that perhaps no replica ran: the call came too late, or an
 * earlier run still holds the job's lock. node-cron cannot tell these from ticks that another replica runs.
 *
 * @internal
 */
export class SkippedTicks {
  /** For each job, the run that last caused an overlap, and how many ticks this replica has skipped for it. */
  readonly #overlaps = new Map<string, { readonly token: bigint | undefined; readonly count: number }>();

  constructor(private readonly client: Client) {}

  async record(name: string, outcome: TickOutcome<unknown>): Promise<void> {
    if (outcome.ran) this.#overlaps.delete(name);
    else if (outcome.reason === 'late') warn(`${name} was called too late for ${outcome.at.toISOString()}`);
    else if (outcome.reason === 'overlap') await this.#recordOverlap(name);
  }

  async #recordOverlap(name: string): Promise<void> {
    // The holder's token identifies the blocking run. If it cannot be read, all overlaps count as the same run's.
    const [holder] = await this.client.holders(name).catch(() => []);
    const last = this.#overlaps.get(name);
    const count = last !== undefined && last.token === holder?.token ? last.count + 1 : 1;
    this.#overlaps.set(name, { token: holder?.token, count });
    // Warn at 2, 4, 8 and so on, so that a frequent job cannot flood the log.
    if (count === 1 || !Number.isInteger(Math.log2(count))) return;
    const where = holder?.clientName === undefined ? '' : ` at ${JSON.stringify(holder.clientName)}`;
    warn(`${name} has missed ${count} ticks, because one run${where} still holds its lock; limit runs with maxHoldMs`);
  }
}

function warn(why: string): void {
  process.emitWarning(`tick skipped: ${why}`, { code: 'HOLDFAST_TICK_SKIPPED' });
}
