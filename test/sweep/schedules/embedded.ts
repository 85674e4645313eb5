import { SETTINGS } from '#support/core-rig.js';
import { MemoryDisk, MemoryLog } from '#support/memory-log.js';
import { sharedKey } from '../../../server/src/core/names.js';
import { EmbeddedStore } from '../../../server/src/store/embedded/embedded-store.js';
import type { CommitLog } from '../../../server/src/store/embedded/log/commit-log.js';
import type { Run } from './run.js';
import { type Backend, isAlive } from './servers.js';

/** The real embedded store on a disk in memory. Each write and each acknowledgement is a point. */
export function embedded(run: Run, defersFlush: boolean): Backend {
  const disk = new MemoryDisk();
  let store: EmbeddedStore;
  let pausedUntilMs = 0;
  return {
    open(host) {
      const pass = (label: string) =>
        new Promise<void>((next) =>
          run.newPipe({ to: host.clock })(() => isAlive(host) && next(), run.choose(label, ['delay', 'hold'])),
        );
      const log: CommitLog = {
        contents: () => new MemoryLog(disk).contents(),
        close: async () => undefined,
        async append(batch) {
          await pass(`S1 > disk token ${batch.lastToken}`);
          disk.apply(batch);
          await pass(`disk > S1 token ${batch.lastToken}`);
        },
      };
      if (defersFlush) host.onExit.add(() => run.losses.allow(run.ttlMs));
      const onFailure = (error: Error): void => run.fail(error.message);
      store = new EmbeddedStore({ ...SETTINGS, clock: host.clock, log, defersFlush, onFailure });
      pausedUntilMs = run.world.nowMs + (store.pause?.durationMs ?? 0);
      return store;
    },
    keptMs(resource, { isShared, token }) {
      const key = isShared ? sharedKey(resource, token) : resource;
      // After a restart, a record that nobody has claimed stands for all its possible holders.
      const records = [...store.storedLeases()].filter((lease) => lease.token === token);
      const record = [...records, ...store.sessions.unclaimed(key)].find((lease) => lease.resource === key);
      return Math.max(record?.remainingMs ?? 0, pausedUntilMs - run.world.nowMs);
    },
  };
}
