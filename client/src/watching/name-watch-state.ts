import type { WatchResponse } from '@holdfast/protocol';
import { interruptible } from '../runtime/interruptible.js';
import type { WatchedChanges } from './watch-call.js';

/** The holder of a name. */
export interface NameHolder {
  /** The fencing token of the lease. A later holder has a greater token. */
  readonly token: bigint;
  /** The `value` that the holder published, such as its address. */
  readonly value: string | undefined;
  /** The name of the holder's client; `undefined` if it is unknown. */
  readonly clientName: string | undefined;
}

/** The holder of a semaphore permit. */
export interface PermitHolder extends NameHolder {
  readonly slot: number;
}

/** The current holders of a name. */
export interface NameState {
  readonly name: string;
  /** The exclusive holder or the oldest reader; `undefined` if the lock is free. */
  readonly holder: NameHolder | undefined;
  /** All readers; absent if there are none. */
  readonly holders?: readonly NameHolder[];
  /** All permit holders; absent if there are none. */
  readonly permits?: readonly PermitHolder[];
}

/** For how many free names, and how many free permits, the last token is remembered. */
const MAX_FREE_NAMES = 10_000;

/**
 * Turns the responses of Watch calls into the states that `client.watch` and `client.observe` yield. After each
 * reconnection `begin` is called and the server sends its whole state again; a name missing from that state is free.
 * Keeps only the latest change of each name, and compares fencing tokens so that an older holder never follows a newer
 * one: the next server can lag behind the previous server.
 *
 * @internal
 */
export class NameWatchState implements WatchedChanges<NameState> {
  readonly #changed = new Set<string>();
  /** The readers and semaphore permit holders, which a response reports as `parts`. */
  readonly #parts = new WatchedParts();
  readonly #held = new Map<string, NameHolder>();
  readonly #lastTokens = new Map<string, bigint>();
  /** The names received on this call, until its initial state is complete. */
  #received: Set<string> | undefined;
  /** A call has delivered the complete state, so unmentioned names are free. */
  #isComplete = false;

  begin(): void {
    this.#received = new Set();
    this.#parts.begin();
  }

  apply({ complete, names, parts, progressIntervalMs }: WatchResponse): void {
    for (const part of parts) if (this.#parts.apply(part)) this.#changed.add(part.name);
    for (const { holder, name, token } of names) {
      this.#received?.add(name);
      const lastToken = this.#lastTokens.get(name) ?? 0n;
      // Ignore an update with an older token, but accept "free" from a server that knows no token (0), or that sends
      // progress responses, because such a server has just read the store.
      const isNew = token >= lastToken || (holder === undefined && (token === 0n || progressIntervalMs > 0));
      if (!isNew) continue;
      const known = holder && {
        token,
        value: holder.value || undefined,
        clientName: holder.clientName || undefined,
      };
      this.#note(name, token > lastToken ? token : lastToken, known);
    }
    if (complete) this.#complete();
  }

  #complete(): void {
    this.#isComplete = true;
    if (this.#received === undefined) return;
    for (const name of this.#parts.complete()) this.#changed.add(name);
    for (const [name, { token }] of this.#held) if (!this.#received.has(name)) this.#note(name, token, undefined);
    this.#received = undefined;
  }

  next(): NameState | undefined {
    for (const name of this.#changed) {
      const [holders, permits] = [this.#parts.readersOf(name), this.#parts.permitsOf(name)];
      const holder = this.#held.get(name);
      // Permits and readers may arrive before the state of their name.
      if (holder === undefined && !this.#isComplete && !this.#lastTokens.has(name)) continue;
      this.#changed.delete(name);
      return { name, holder, ...(holders.length > 0 && { holders }), ...(permits.length > 0 && { permits }) };
    }
    return undefined;
  }

  #note(name: string, token: bigint, holder: NameHolder | undefined): void {
    const before = this.#held.get(name);
    const isFirst = !this.#lastTokens.has(name);
    // Deleting first moves the name to the end of the map, so that `#forgetOldest` finds the oldest name first.
    this.#lastTokens.delete(name);
    this.#lastTokens.set(name, token);
    const isSame = isSameHolder(before, holder);
    if (holder === undefined) this.#held.delete(name);
    else if (!isSame) this.#held.set(name, holder);
    if (this.#lastTokens.size > MAX_FREE_NAMES + this.#held.size) this.#forgetOldest();
    if (!isSame || isFirst) this.#changed.add(name);
  }

  #forgetOldest(): void {
    for (const name of this.#lastTokens.keys()) {
      if (this.#held.has(name)) continue;
      this.#lastTokens.delete(name);
      return;
    }
  }
}

/** Reduces the states of one name to the changes of its holder. @internal */
export function holdersIn(
  states: AsyncGenerator<NameState, void, void>,
): AsyncGenerator<NameHolder | undefined, void, void> {
  async function* holders(): AsyncGenerator<NameHolder | undefined, void, void> {
    let last: { readonly holder: NameHolder | undefined } | undefined;
    for await (const { holder } of states) {
      // The change may concern only other readers or permits.
      if (last !== undefined && isSameHolder(last.holder, holder)) continue;
      last = { holder };
      yield holder;
    }
  }
  return interruptible(holders(), () => void states.return());
}

type WatchedPart = WatchResponse['parts'][number];

/** The state of one semaphore permit or shared lease. */
interface Part {
  readonly slot: number | undefined;
  readonly token: bigint;
  readonly holder: NameHolder | undefined;
}

const NONE: ReadonlyMap<string, Part> = new Map();

/** Tracks the readers and permit holders of watched names across reconnections. @internal */
class WatchedParts {
  readonly #parts = new Map<string, Map<string, Part>>();
  /** The last tokens of free permits. A PostgreSQL failover that loses commits can bring an older holder back. */
  readonly #lastTokens = new Map<string, bigint>();
  /** The parts received on this call, until its initial state is complete. */
  #received: Set<string> | undefined;

  /** Starts a new call, which sends the whole state first. */
  begin(): void {
    this.#received = new Set();
  }

  /** Applies an update and returns whether anything changed. */
  apply({ holder, name, permit, token }: WatchedPart): boolean {
    const slot = permit?.value;
    const id = slot === undefined ? `token ${token}` : `slot ${slot}`;
    this.#received?.add(`${id} ${name}`);
    const parts = this.#parts.get(name) ?? new Map<string, Part>();
    const before = parts.get(id);
    // Ignore stale updates from a lagging server. Token 0 means that the server has never seen a holder.
    const lastToken = before?.token ?? this.#lastTokens.get(`${id} ${name}`) ?? 0n;
    if (token < lastToken && (holder !== undefined || token !== 0n)) return false;
    const known = holder && { token, value: holder.value || undefined, clientName: holder.clientName || undefined };
    if (isSameHolder(before?.holder, known)) return false;
    if (known !== undefined) this.#parts.set(name, parts.set(id, { slot, token, holder: known }));
    else this.#end(name, id);
    return true;
  }

  /** Removes parts that the initial state omitted, and returns the affected names. */
  complete(): readonly string[] {
    const received = this.#received;
    this.#received = undefined;
    if (received === undefined) return [];
    const gone = [...this.#parts].flatMap(([name, parts]) =>
      [...parts.keys()].flatMap((id) => (received.has(`${id} ${name}`) ? [] : [{ id, name }])),
    );
    for (const { id, name } of gone) this.#end(name, id);
    return gone.map(({ name }) => name);
  }

  readersOf(name: string): readonly NameHolder[] {
    const readers = this.#of(name).flatMap(({ holder, slot }) => (slot === undefined && holder ? [holder] : []));
    return readers.sort((one, other) => (one.token < other.token ? -1 : 1));
  }

  permitsOf(name: string): readonly PermitHolder[] {
    const permits = this.#of(name).flatMap(({ holder, slot }) =>
      slot !== undefined && holder ? [{ ...holder, slot }] : [],
    );
    return permits.sort((one, other) => one.slot - other.slot);
  }

  #of(name: string): readonly Part[] {
    return [...(this.#parts.get(name) ?? NONE).values()];
  }

  #end(name: string, id: string): void {
    const parts = this.#parts.get(name);
    const { slot, token = 0n } = parts?.get(id) ?? {};
    if (slot !== undefined) {
      this.#lastTokens.delete(`${id} ${name}`);
      this.#lastTokens.set(`${id} ${name}`, token);
      const [oldest = ''] = this.#lastTokens.keys();
      if (this.#lastTokens.size > MAX_FREE_NAMES) this.#lastTokens.delete(oldest);
    }
    parts?.delete(id);
    if (parts?.size === 0) this.#parts.delete(name);
  }
}

function isSameHolder(one: NameHolder | undefined, other: NameHolder | undefined): boolean {
  return one?.token === other?.token && one?.value === other?.value && one?.clientName === other?.clientName;
}
