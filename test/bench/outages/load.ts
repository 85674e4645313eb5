import { setTimeout as elapsed } from 'node:timers/promises';
import { within } from '../../support/deadline.js';

const PROBE_EVERY_MS = 100;
const KEEP_EVERY_MS = 1_000;
/** Shorter than a copy to a restarted Redis node, so that each copy meets some grants. */
const CONTEND_EVERY_MS = 100;
const RIVAL_WAITS_MS = 1_000;
const QUEUED_MS = 200;
const BUSY_NAMES = ['busy-1', 'busy-2'];
const BUSY_READERS = 40;
const LEAVE_EVERY_MS = 25;
/** An outage may begin this long after its event. */
const WATCH_MS = 10_000;
/** Half the default TTL, so that the event meets leases at every point between two extensions. */
const BEFORE_MS = 15_000;
/** More than the default TTL, so that a lease that can no longer be extended has ended. */
const AFTER_MS = 32_000;
const RECOVERY_LIMIT_MS = 180_000;

/** Releases a lock, and says whether it was still held. */
type Release = () => Promise<boolean>;
export type Acquire = (name: string, signal?: AbortSignal) => Promise<Release>;

export interface Locker {
  readonly exclusive: Acquire;
  readonly shared?: Acquire;
}

export type LeaseKind = 'uncontended' | 'contended' | 'readers';

export interface Outage {
  /** The longest time in which the first client was granted no free lock. */
  readonly gapMs: number;
  /** The longest wait for a used lock that had no holder. */
  readonly blockedMs?: number;
  readonly leases: Partial<Record<LeaseKind, { kept: number; all: number }>>;
}

/** Runs `event` while two clients take locks. They keep those that they get before it ends. */
export async function measureOutage(first: Locker, second: Locker, event: () => Promise<unknown>): Promise<Outage> {
  const held: (readonly [LeaseKind, Release])[] = [];
  const keep = async (kind: LeaseKind, taking: Promise<Release> | undefined): Promise<unknown> =>
    taking && held.push([kind, await taking]);
  const stopContending = repeat(CONTEND_EVERY_MS, 6, (turn) => {
    const [one, other] = turn % 2 === 0 ? [first, second] : [second, first];
    return Promise.allSettled([
      keep('contended', takeBeforeRival(one, other, `tried-${turn}`)),
      keep('contended', takeFromQueue(one, other, `queued-${turn}`)),
    ]);
  });
  const stopKeeping = repeat(KEEP_EVERY_MS, 3, (turn) => {
    const rivals = turn % 2 === 0 ? [first, second] : [second, first];
    return Promise.allSettled([
      keep('uncontended', first.exclusive(`own-${turn}`)),
      keep('contended', winRace(rivals, `raced-${turn}`)),
      keep('contended', takeOver(rivals, `handed-${turn}`)),
      keep('readers', first.shared?.('read')),
      second.shared?.('read').then((release) => release()),
    ]);
  });
  await elapsed(BEFORE_MS);

  let [grantedMs, gapMs] = [performance.now(), 0];
  let onGrant = (): void => undefined;
  const stopProbing = repeat(PROBE_EVERY_MS, 10, async (turn) => {
    const release = await first.exclusive(`probe-${turn}`);
    [grantedMs, gapMs] = [performance.now(), Math.max(gapMs, performance.now() - grantedMs)];
    onGrant();
    await release();
  });
  const busyLocks = BUSY_NAMES.map((name) => keepBusy(first, second, name));
  const stopBusyLocks = (): number => Math.max(...busyLocks.map((stop) => stop()));
  try {
    await event().finally(stopKeeping).finally(stopContending);
    const [counted, expiry] = [[...held], elapsed(AFTER_MS)];
    await elapsed(WATCH_MS);
    await within(RECOVERY_LIMIT_MS, 'a grant after the event', new Promise<void>((resolve) => (onGrant = resolve)));
    stopProbing();
    await expiry;
    const outage: Outage = { gapMs: Math.round(gapMs), blockedMs: Math.round(stopBusyLocks()), leases: {} };
    for (const [kind, release] of counted) {
      const { kept = 0, all = 0 } = outage.leases[kind] ?? {};
      outage.leases[kind] = { kept: kept + Number(await release()), all: all + 1 };
    }
    return outage;
  } finally {
    stopProbing();
    stopBusyLocks();
  }
}

/**
 * Gives a lock in turn to readers, who leave one by one, and to a writer. The returned function stops that, and returns
 * the longest time in which the lock had no holder.
 */
function keepBusy({ shared }: Locker, { exclusive }: Locker, name: string): () => number {
  let [freeSinceMs, longestMs] = [performance.now(), 0];
  const measure = (): number => Math.max(longestMs, performance.now() - freeSinceMs);
  const take = async (acquire: Acquire): Promise<Release> => {
    const release = await acquire(name);
    [longestMs, freeSinceMs] = [measure(), Number.POSITIVE_INFINITY];
    return release;
  };
  const stop = repeat(LEAVE_EVERY_MS, 1, async (turn) => {
    const takers = shared && turn % 2 === 0 ? Array.from({ length: BUSY_READERS }, () => shared) : [exclusive];
    for (const result of await Promise.allSettled(takers.map(take)))
      if (result.status === 'fulfilled') await elapsed(LEAVE_EVERY_MS).then(result.value);
    freeSinceMs = Math.min(freeSinceMs, performance.now());
  });
  return () => {
    stop();
    return measure();
  };
}

/** The rival asks a second after the grant, and soon gives up. A Redis node that lacks the lease accepts its token. */
async function takeBeforeRival(holder: Locker, rival: Locker, name: string): Promise<Release> {
  const release = await holder.exclusive(name);
  setTimeout(() => rival.exclusive(name, AbortSignal.timeout(QUEUED_MS)).catch(() => undefined), RIVAL_WAITS_MS);
  return release;
}

/** Both clients wait behind a holder, and one of them gets the lock when that holder releases it. */
async function takeFromQueue(holder: Locker, rival: Locker, name: string): Promise<Release> {
  const release = await holder.exclusive(name);
  const [next] = await Promise.all([winRace([rival, holder], name), elapsed(QUEUED_MS).then(release)]);
  return next;
}

/** The rivals ask at once, so Redis nodes may disagree. The loser waits for a while, and gives up. */
async function winRace(rivals: readonly Locker[], name: string): Promise<Release> {
  const waiting = new AbortController();
  const release = await Promise.any(rivals.map(({ exclusive }) => exclusive(name, waiting.signal)));
  setTimeout(() => waiting.abort(), RIVAL_WAITS_MS);
  return release;
}

/** The rivals ask at once, and the winner hands the lock to the loser. */
async function takeOver(rivals: readonly Locker[], name: string): Promise<Release> {
  const requests = rivals.map(({ exclusive }) => exclusive(name));
  const winner = await Promise.any(requests);
  await winner();
  return (await Promise.all(requests)).find((release) => release !== winner) as Release;
}

/** Starts `step` at a fixed pace until the returned function is called. Steps may fail in an outage. */
function repeat(everyMs: number, maxPending: number, step: (turn: number) => Promise<unknown>): () => void {
  let [turn, pending] = [0, 0];
  const timer = setInterval(async () => {
    if (pending === maxPending) return;
    [turn, pending] = [turn + 1, pending + 1];
    await step(turn).catch(() => undefined);
    pending -= 1;
  }, everyMs);
  return () => clearInterval(timer);
}
