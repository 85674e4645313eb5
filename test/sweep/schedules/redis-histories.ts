import assert from 'node:assert/strict';
import { Batches } from '#support/stores/batches.js';
import { grantee, namesOf, resource } from '#support/stores/store-entries.js';
import type { AdoptAnswer, Claim, Grantee, LeaseStore } from '../../../server/src/core/ports/index.js';
import type { Oracle, Reliance } from './oracle.js';
import type { Node } from './redis-link.js';
import type { Run } from './run.js';

/** Long enough for a call to succeed, and too short to lengthen a lease that has the run's TTL. */
const SHORT_MS = 400;

/** A lease that is taken directly from the store, so that nothing extends or repairs it unasked. */
export class Holder implements Reliance {
  readonly isShared: boolean;
  readonly resources: Reliance['resources'];
  token = 0n;
  /** Whether the store must never confirm the lease again. */
  hasEnded = false;
  isRetired = false;
  #deadlineMs = 0;
  #grantee: Grantee;
  readonly #claims: readonly Claim[];
  readonly #calls: Batches;

  /** A name that ends in `reader` is read, and one that ends in `pair` stands for two names. */
  constructor(
    private readonly run: Run,
    private readonly oracle: Oracle,
    store: LeaseStore,
    readonly name: string,
    readonly who: string,
  ) {
    this.isShared = name.endsWith('reader');
    this.resources = namesOf(name, name.endsWith('pair') ? 2 : 1).map(resource);
    this.#claims = this.resources.map((each) => ({ resource: each, mode: this.isShared ? 'shared' : 'exclusive' }));
    this.#grantee = grantee(who, { ttlMs: SHORT_MS });
    this.#calls = new Batches(() => store);
  }

  remainingMs(): number {
    return this.#deadlineMs - this.run.world.nowMs;
  }

  async acquire(ttlMs = this.run.ttlMs): Promise<this> {
    const deadlineMs = this.run.world.nowMs + ttlMs;
    const entry = { claims: this.#claims, grantee: { ...this.#grantee, ttlMs }, earlierHashes: [], waits: false };
    const [answer] = await this.#calls.acquire([entry]);
    if (answer.kind === 'granted') [this.token, this.#deadlineMs] = [answer.token, deadlineMs];
    this.oracle.add(this);
    return this;
  }

  async extend(ttlMs = SHORT_MS): Promise<string> {
    const [{ token }, { hash }, deadlineMs] = [this, this.#grantee, this.run.world.nowMs + ttlMs];
    const answers = await this.#calls.extend(this.#each({ hash, token, ttlMs }));
    if (ttlMs > SHORT_MS && answers.every((answer) => answer === 'renewed')) this.#deadlineMs = deadlineMs;
    return answers.join();
  }

  /** Without a new secret, this is the extension of a unary lock. */
  async adopt(secret?: string): Promise<AdoptAnswer> {
    const entry = { claims: this.#claims, presented: [this.#grantee.hash], token: this.token, unlessRetired: true };
    if (secret !== undefined) this.#grantee = grantee(this.who, { secret, ttlMs: SHORT_MS });
    return (await this.#calls.adopt([{ ...entry, grantee: this.#grantee }]))[0];
  }

  async release(): Promise<void> {
    const { hash, sessionId } = this.#grantee;
    this.#deadlineMs = 0;
    const retires = this.isRetired ? sessionId : undefined;
    await this.#calls.release(this.#each({ hashes: [hash], token: this.token, retires }));
  }

  #each<T>(entry: T): (T & Pick<Claim, 'resource'>)[] {
    return this.resources.map((each) => ({ ...entry, resource: each, ...(this.isShared && { mode: 'shared' }) }));
  }
}

/**
 * Takes leases whose calls have missed some nodes. Each of the two `halves` is a bare quorum together with the target.
 * Returns an early backup of the target.
 */
export async function writeHistories(
  run: Run,
  holder: (name: string) => Holder,
  target: Node,
  halves: readonly (readonly Node[])[],
): Promise<Node['keys']> {
  const without = async <T>(nodes: readonly Node[], ...calls: (() => Promise<T>)[]): Promise<T[]> => {
    const before = nodes.map(({ keys }) => keys);
    const results = await Promise.all(calls.map((call) => call()));
    await run.sleep(1);
    for (const [index, node] of nodes.entries()) node.keys = before[index];
    return results;
  };
  const take = (name: string, ttlMs?: number) => () => holder(name).acquire(ttlMs);
  const names = ['everywhere', 'resumed', 'ended', 'conflict', 'retired', 'freed'];
  const [, resumed, ...released] = await without([], ...names.map((name) => take(name)));
  const [ended, conflict, retired, freed] = released;
  const backup = target.keys;
  for (const [index, half] of halves.entries()) {
    const [longer] = await without([], take(`extended ${index}`, run.ttlMs / 2));
    await without<unknown>(half, take(`bare ${index}`), () => longer.extend(run.ttlMs));
  }
  const [far] = halves;
  const disputed = ['disputed', 'disputed reader', 'disputed pair'].map((name) => take(name));
  retired.isRetired = true;
  const releases = [ended, conflict, retired].map((lease) => () => lease.release());
  await without<unknown>(far, ...disputed, ...releases, () => resumed.adopt('new secret'));
  // The rivals leave a higher ballot where the lease is missing. The successors are refused where a release was lost.
  const [successor] = await without([], take('ended'), take('conflict'), ...disputed);
  assert(successor.token > ended.token);
  await without([], ...[successor, freed].map((lease) => () => lease.release()));
  for (const lease of [...released, successor]) lease.hasEnded = true;
  return backup;
}
