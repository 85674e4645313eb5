import { setTimeout as elapsed } from 'node:timers/promises';
import { type Driver, type LockClient, needed, times } from './driver.js';
import type { Job, Load, LockLoad, Measurement, Report } from './job.js';
import { measure, type Step } from './measure.js';
import { Occupancy } from './occupancy.js';

/** Connected clients, with one step per worker. */
interface Workers {
  readonly steps: readonly Step[];
  readonly occupancy?: Occupancy | undefined;
  close(): Promise<void>;
}

/** Returns a function that runs one job at a time. */
export function jobRunner(
  openDriver: (target: string) => Promise<Driver>,
  send: (report: Report) => void,
): (job: Job) => Promise<Measurement> {
  let kept: Workers | undefined;
  return async ({ target, load, window, keepsClients }) => {
    const workers = kept ?? (await connectWorkers(await openDriver(target), load));
    const { holders, perSecond }: Partial<LockLoad> = load.kind === 'locks' ? load : {};
    const stopHolders = holders ? await needed(await openDriver(target), 'holders')(holders) : undefined;
    const measurement = await measure(workers.steps, window, send, perSecond, workers.occupancy);
    const losses = stopHolders && { leasesLost: await stopHolders() };
    kept = keepsClients ? workers : undefined;
    if (!keepsClients) await workers.close();
    return { ...measurement, ...losses };
  };
}

function connectWorkers(driver: Driver, load: Load): Promise<Workers> {
  switch (load.kind) {
    case 'locks':
      return lockWorkers(driver, load);
    case 'extend':
      return extendWorkers(driver, load.inFlight);
    case 'once':
      return onceWorkers(driver, load.inFlight, load.isRepeated);
  }
}

async function lockWorkers(driver: Driver, load: LockLoad): Promise<Workers> {
  const clients = await needed(driver, 'locks')(load);
  const clientOf = (index: number): LockClient => clients[index % clients.length] as LockClient;
  const held = await times(load.held ?? 0, (index) => clientOf(index).acquire(`bench/held/${index}`));
  const { holdMs, sharedNames, namesPerLock = 1 } = load;
  const occupancy = holdMs === undefined ? undefined : new Occupancy();
  const steps = Array.from({ length: load.clients * load.inFlight }, (_, worker): Step => {
    const own = Array.from({ length: namesPerLock }, (_unused, index) => `bench/own/${worker}/${index}`);
    return async (skipsHold) => {
      const names = sharedNames === undefined ? own : randomNames(namesPerLock, sharedNames);
      occupancy?.wanted.add(names, 1);
      const lock = await clientOf(worker).acquire(...(names as [string, ...string[]]));
      if (occupancy !== undefined) {
        occupancy.held.add(names, 1);
        if (!skipsHold) await elapsed(holdMs);
        occupancy.held.add(names, -1);
        occupancy.wanted.add(names, -1);
      }
      await lock.release();
    };
  });
  const close = async (): Promise<void> => {
    // Fails the job if a lease was lost meanwhile.
    await Promise.all(held.map((lock) => lock.release()));
    await Promise.all(clients.map((client) => client.close()));
  };
  return { steps, occupancy, close };
}

function randomNames(count: number, among: number): readonly string[] {
  const names = new Set<string>();
  while (names.size < count) names.add(`bench/shared/${Math.floor(Math.random() * among)}`);
  return [...names];
}

async function extendWorkers(driver: Driver, leases: number): Promise<Workers> {
  const extender = await needed(driver, 'extender')(leases);
  const steps = Array.from({ length: leases }, (_, lease) => () => extender.extend(lease));
  return { steps, close: () => extender.close() };
}

async function onceWorkers(driver: Driver, inFlight: number, isRepeated: boolean): Promise<Workers> {
  const client = await needed(driver, 'once')();
  // A per-job prefix keeps new keys unique.
  const run = Date.now();
  const steps = await times(inFlight, async (worker): Promise<Step> => {
    let count = 0;
    const step = (): Promise<void> => {
      if (!isRepeated) count += 1;
      return client.once(`bench/${run}/${worker}/${count}`, worker);
    };
    await step();
    return step;
  });
  return { steps, close: () => client.close() };
}
