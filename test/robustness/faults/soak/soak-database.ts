import type { Lease } from '@holdfast/client';
import pg from 'pg';
import { nowUs } from '#support/history/events.js';
import type { Stage } from '../harness/stage.js';
import { sleepUntil } from '../scenarios/steps.js';

const PAUSE_US = 50_000;
/** A backend that ends frees its locks a moment before it leaves `pg_stat_activity`. */
const EXIT_US = 1_000_000;
/** The purge deletes only rows that were granted ten minutes ago, which no contended name would reach. */
const AGE_FREE_ROWS = `update holdfast.leases set granted_at = now() - interval '1 hour' where ctid = any (array(
  select ctid from holdfast.leases where expires_at <= now() for update skip locked))`;
/** The sleep keeps the deletion uncommitted for about as long as in a large table. */
const PURGE = `select purged::integer as value, pg_sleep(0.005) from holdfast.purge('', '', 2000)`;
const LOCK_HOLDER = `select coalesce(max(pid), 0) as value from pg_locks where locktype = 'advisory' and granted
  and objsubid = 1 and (classid::bigint << 32) | objid::bigint = (select holdfast.lock_key($1))`;
const IS_CONNECTED = 'select count(*)::integer as value from pg_stat_activity where pid = $1';

/** Purges the soak's PostgreSQL all the time, and checks its advisory locks. */
export class SoakDatabase {
  readonly #pool: pg.Pool;
  readonly #purging: Promise<void>;
  #purged = 0;
  #locksSeen = 0;
  #isStopped = false;

  constructor(
    private readonly stage: Stage,
    url: string,
    readonly isAdvisory: boolean,
  ) {
    this.#pool = new pg.Pool({ connectionString: url, max: 3 }).on('error', () => undefined);
    this.#purging = this.#purge();
  }

  get summary(): string {
    return `${this.#purged} rows purged${this.isAdvisory ? `, ${this.#locksSeen} advisory locks watched` : ''}`;
  }

  /** Requires that a lease keeps the advisory lock of its first name, unless the server's connection ends. */
  async watchAdvisoryLock(held: Pick<Lease, 'name' | 'remainingMs'>): Promise<void> {
    const [name = ''] = held.name.split(',');
    const holder = this.isAdvisory && (await this.#ask(LOCK_HOLDER, name));
    if (!holder) return;
    this.#locksSeen += 1;
    for (let now = holder; held.remainingMs() > 0; now = (await this.#ask(LOCK_HOLDER, name)) ?? holder) {
      await sleepUntil(nowUs() + (now === holder ? PAUSE_US : EXIT_US));
      if (now === holder) continue;
      const isConnected = (await this.#ask(IS_CONNECTED, holder)) === 1;
      this.stage.check('S1', `a connected server freed the advisory lock of ${name} under its holder`, !isConnected);
      return;
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#purging;
    await this.#pool.end();
    this.stage.check('too little work', this.summary, this.#purged > 0 && (this.#locksSeen > 0 || !this.isAdvisory));
  }

  async #purge(): Promise<void> {
    while (!this.#isStopped) {
      await this.#ask(AGE_FREE_ROWS);
      this.#purged += (await this.#ask(PURGE)) ?? 0;
      await sleepUntil(nowUs() + PAUSE_US);
    }
  }

  /** Returns the column `value`, or `undefined` if a fault interferes. `stop` notices if every statement fails. */
  async #ask(text: string, ...values: unknown[]): Promise<number | undefined> {
    const result = await this.#pool.query(text, values).catch(() => undefined);
    return result?.rows[0]?.value;
  }
}
