import { setTimeout as elapsed } from 'node:timers/promises';
import { within } from '../../support/deadline.js';

const PROBE_EVERY_MS = 100;
const KEEP_EVERY_MS = 1_000;
const RIVAL_WAITS_MS = 1_000;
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

export const LEASE_KINDS = ['uncontended', 'contended', 'readers'] as const;
type LeaseKind = (typeof LEASE_KINDS)[number];

export interface Outage {
  /** The longest time in which the first client was granted no free lock. */
  readonly gapMs: number;
  readonly leases: Partial<Record<LeaseKind, { kept: number; all: number }>>;
}

/** Runs `event` while two clients take locks. They keep those that they get before it ends. */
export async function measureOutage(first: Locker, second: Locker, event: () => Promise<unknown>): Promise<Outage> {
  const held: (readonly [LeaseKind, Release])[] = [];
  const stopKeeping = repeat(KEEP_EVERY_MS, 3, (turn) => {
    const keep = async (kind: LeaseKind, taking: Promise<Release> | undefined): Promise<unknown> =>
      taking && held.push([kind, await taking]);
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
  try {
    await event().finally(stopKeeping);
    const [counted, expiry] = [[...held], elapsed(AFTER_MS)];
    await elapsed(WATCH_MS);
    await within(RECOVERY_LIMIT_MS, 'a grant after the event', new Promise<void>((resolve) => (onGrant = resolve)));
    stopProbing();
    const outage: Outage = { gapMs: Math.round(gapMs), leases: {} };
    await expiry;
    for (const [kind, release] of counted) {
      const { kept = 0, all = 0 } = outage.leases[kind] ?? {};
      outage.leases[kind] = { kept: kept + Number(await release()), all: all + 1 };
    }
    return outage;
  } finally {
    stopProbing();
  }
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
