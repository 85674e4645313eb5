import { hash } from 'node:crypto';

/** The hash in the lease row of a name that has readers. */
export const READERS = '00000000-0000-0000-0000-000000000000';

/** The rows of all tables, as one JSON text for each. */
export class Contents {
  #id: string | undefined;
  #state: Contents | undefined;
  readonly #parsed = new Map<string, readonly Record<string, string>[]>();

  constructor(readonly tables: Readonly<Record<string, string>>) {}

  get id(): string {
    this.#id ??= hash('sha1', Object.values(this.tables).join(), 'base64');
    return this.#id;
  }

  /** The same contents with only the table `state`. */
  get state(): Contents {
    const emptied = ([name, rows]: [string, string]) => [name, name === 'state' ? rows : '[]'];
    this.#state ??= new Contents(Object.fromEntries(Object.entries(this.tables).map(emptied)));
    return this.#state;
  }

  equals({ tables }: Contents): boolean {
    return Object.keys(this.tables).every((name) => tables[name] === this.tables[name]);
  }

  rows(table: string): readonly Record<string, string>[] {
    const rows = this.#parsed.get(table) ?? JSON.parse(this.tables[table] ?? '[]');
    this.#parsed.set(table, rows);
    return rows;
  }
}

/** One PostgreSQL host. A standby has timeline 0. */
export interface Database {
  contents: Contents;
  timeline: number;
}

/** Returns when a host grants again. A new primary's pause has no end until the first heartbeat sets one. */
export function pausedUntilMs({ contents, timeline }: Database): number {
  const [state] = contents.rows('state');
  return Number(state?.['identity']?.split('/')[1]) === timeline ? timeOf(state?.['resumes_at']) : Infinity;
}

/** Returns when a host could grant the name of a lease to a rival. A reader needs both of its rows. */
export function keptUntilMs(host: Database, name: string, token: bigint, isShared: boolean): number {
  const endOf = (table: string, column: string, value: unknown): number =>
    timeOf(host.contents.rows(table).find((row) => row['name'] === name && row[column] === value)?.['expires_at']);
  const endMs = isShared
    ? Math.min(endOf('leases', 'hash', READERS), endOf('shares', 'token', Number(token)))
    : endOf('leases', 'token', Number(token));
  return Math.max(endMs, pausedUntilMs(host));
}

export function timeOf(timestamp = ''): number {
  return Date.parse(timestamp) || 0;
}
