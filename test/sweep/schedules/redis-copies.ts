import type { RedlockStore } from '../../../server/src/store/redlock/coordinator/redlock-store.js';
import { Keys, type LuaEngine, stampOf } from './lua-engine.js';
import { playOut } from './play.js';
import { addressesOf, RedisBackend, restart, WINDOW_MS } from './redis.js';
import { Holder, writeHistories } from './redis-histories.js';
import type { Node } from './redis-link.js';
import { COPY_MS, REPAIR_MS } from './redis-operator.js';
import { Run, type Schedule } from './run.js';

const TTL_MS = 5_000;
const STEP_MS = 50;
/** One is granted in each step after the restart, so that some miss the copy. */
const LATE_LEASES = 8;

interface Setting {
  readonly size: number;
  /** The target loads an old backup instead of starting empty. */
  readonly isRestored?: boolean;
  /** How far the target's clock is behind, and one source's is ahead. */
  readonly skewMs?: number;
  /** The lifetime of ballots, if they are to expire before the restart. */
  readonly ballotMs?: number;
}

export const SETTINGS: Readonly<Record<string, Setting>> = {
  three: { size: 3 },
  five: { size: 5, isRestored: true },
  behind: { size: 3, isRestored: true, skewMs: 250 },
  ahead: { size: 3, skewMs: -250 },
  forgetful: { size: 3, isRestored: true, ballotMs: 1_300 },
};

/** Restarts one node under leases of every history. Both servers try to copy, and the second has the holders. */
export function playCopy(engine: LuaEngine, name: string, schedule: Schedule): Promise<Run> {
  const { size, isRestored, skewMs = 0, ballotMs } = SETTINGS[name];
  const run = new Run(schedule, TTL_MS);
  const redis = new RedisBackend(run, engine, { failsOnlyCopies: true });
  redis.options = { ...redis.options, addresses: addressesOf(size), ...(ballotMs && { ballotMs }) };
  const [target, ...others] = redis.nodes;
  for (const [index, node] of [target, others[0]].entries()) {
    node.clock = run.newProcess(node.id);
    node.clock.stepWall(index === 0 ? -skewMs : skewMs);
  }
  return playOut(run, redis, async (servers, oracle) => {
    await redis.found(servers, redis.options.addresses);
    const [first, store] = [servers.at(1).clock, servers.at(2).store as RedlockStore];
    await servers.ready();
    const holders: Holder[] = [];
    const holder = (lock: string): Holder => {
      holders.push(new Holder(run, oracle, store, lock, `${lock} #${holders.length}`));
      return holders[holders.length - 1];
    };
    const backup = await writeHistories(run, holder, target, [others.slice(0, size >> 1), others.slice(size >> 1)]);
    const earlier = [...holders];
    const passOn = async (lease: Holder): Promise<void> => {
      await lease.release();
      const { token } = await holder(lease.name).acquire();
      lease.hasEnded ||= token > 0n && !lease.isShared;
    };
    const passAllOn = (): Promise<unknown> => Promise.all(earlier.filter((lease) => !lease.hasEnded).map(passOn));
    const events = {
      // The delay lets a copy end first.
      'wipe-target': () => run.world.after(1, () => restart(target, new Keys())),
      'flush-target': () => Object.assign(target, { keys: new Keys() }),
      'flush-source': () => Object.assign(others[1], { keys: new Keys() }),
      turnover: passAllOn,
      resume: () => earlier[0].adopt('resumed during the copy'),
      crash: () => servers.start(1, TTL_MS),
      // The second server takes the copy over, or else the timer ends it.
      stall: () => first.pause(),
      'stall-for-timer': () => [first.pause(), redis.addNeighbour()],
    };
    for (const [event, act] of Object.entries(events)) run.events.set(event, act);

    await run.sleep(ballotMs ?? 0);
    // A server without leases would notice the restart later.
    await new Holder(run, oracle, servers.at(1).store, 'other', 'other').acquire();
    run.isArmed = true;
    const restartedMs = run.world.nowMs;
    restart(target, isRestored ? backup : new Keys());
    const allowedMs = schedule.size === 0 ? COPY_MS : (1 + schedule.size) * (redis.quarantineMs + TTL_MS);
    const late: Holder[] = [];
    while (!/^\S/.test(stampOf(target))) {
      if (run.world.nowMs > restartedMs + allowedMs) run.fail('the restarted node does not vote again');
      const lock = `late ${late.length}`;
      if (late.length < LATE_LEASES) late.push(await new Holder(run, oracle, store, lock, lock).acquire());
      await run.sleep(STEP_MS);
    }
    run.events.clear();
    if (run.world.nowMs < restartedMs + TTL_MS / 2) for (const lease of earlier) checkCopy(run, store, target, lease);
    await run.sleep(STEP_MS);
    const report = (): Promise<unknown> => Promise.all(holders.map((lease) => checkReports(run, store, lease)));
    await report();
    if (schedule.size === 0 && ballotMs === undefined) {
      for (const lease of earlier.filter((each) => /^(bare|extended)/.test(each.name)))
        if ((await lease.extend()) !== 'renewed') run.fail(`undisputed lease cannot be extended: ${lease.who}`);
    }
    // What is left of a copy must not harm the leases for which the target has voted since.
    await passAllOn();
    const voted = holders.slice(earlier.length).filter((lease) => isOn(target, store, lease));
    first.resume();
    run.flush();
    await run.sleep(3 * STEP_MS);
    for (const lease of voted)
      if (lease.remainingMs() > 0 && !isOn(target, store, lease)) run.fail(`a late copy has removed ${lease.who}`);
    if ([...schedule.values()].some((deviation) => /^(wipe|flush)/.test(deviation))) return;
    await run.sleep(REPAIR_MS);
    for (const lease of late)
      if (lease.remainingMs() > 0 && !isOn(target, store, lease)) run.fail(`lease not repaired: ${lease.who}`);
  });
}

function isOn({ clock, keys }: Node, store: RedlockStore, lease: Holder): boolean {
  return keys.endMsOf(store.keys.keyOf(lease.resources[0]), lease) > clock.wallMs();
}

/** Checks what a node must know, apart from the leases, if it votes before its timer has ended. */
function checkCopy(run: Run, store: RedlockStore, { clock, keys }: Node, lease: Holder): void {
  const key = store.keys.keyOf(lease.resources[0]);
  const refusedUpTo = Math.max(Number(keys.get(`${key}\0b`).value), (clock.wallMs() - WINDOW_MS) * 1_000);
  if (refusedUpTo < lease.token) run.fail(`ballot not copied: ${lease.who}`);
  if (keys.latestExpiryMs < clock.wallMs() + lease.remainingMs()) run.fail(`expiry bound not raised: ${lease.who}`);
  if (lease.isRetired && !keys.text.includes(`session-of-${lease.who}`)) run.fail('retired key not copied');
  if (lease.name === 'freed' && keys.get(key).value !== '') run.fail('a lock from the backup remains');
}

/** After one restart, no lease is reported lost or free before its deadline. No ended lease ever returns. */
async function checkReports(run: Run, store: RedlockStore, lease: Holder): Promise<void> {
  const { hasEnded } = lease;
  if (!hasEnded && lease.remainingMs() <= 0) return;
  const reads = (await store.inspection.holders(lease.resources)).map((read) => {
    if (read.kind === 'unknown') return read.kind;
    return read.holders.some(({ token }) => token === lease.token) ? 'held' : 'free';
  });
  const reports = [...reads, await lease.extend(), (await lease.adopt()).kind].join();
  const isOneRestart = ![...run.schedule.values()].includes('flush-source');
  if (hasEnded && /held|renewed|adopted/.test(reports)) run.fail(`ended lease returned: ${lease.who} is ${reports}`);
  if (lease.remainingMs() > 0 && /free|lost/.test(reports) && isOneRestart)
    run.fail(`lease reported lost or free before its deadline: ${lease.who} is ${reports}`);
}
