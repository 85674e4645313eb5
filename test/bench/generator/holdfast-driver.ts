import { type Client, connect } from '@holdfast/client';
import { type Driver, type LockClient, times } from './driver.js';

const WAIT_MS = 60_000;
const HOLDER_TTL_MS = 2_000;

/** Drives Holdfast through its client. The target lists the replicas. With `preferFirst`, each client gets them all. */
export function holdfastDriver(target: string, preferFirst = false): Driver {
  const replicas = target.split(',');
  const connectTo = (index: number): Promise<Client> =>
    connect(preferFirst ? replicas : (replicas[index % replicas.length] ?? ''), { preferFirst });
  return {
    locks: (load) => times(load.clients, async (index) => lockClient(await connectTo(index))),
    holders: async (count) => {
      const clients = await times(count, connectTo);
      const leases = await Promise.all(
        clients.map((client) => client.acquire(`bench/holder/${client.sessionId}`, { ttlMs: HOLDER_TTL_MS })),
      );
      return async () => {
        const lost = leases.filter(({ signal }) => signal.aborted).length;
        await Promise.all(clients.map((client) => client.close()));
        return lost;
      };
    },
  };
}

function lockClient(client: Client): LockClient {
  return {
    acquire: async (...names) => {
      const lease = await client.acquire(names.length === 1 ? names[0] : names, { waitMs: WAIT_MS });
      return {
        release: async () => {
          const { outcome } = await lease.release();
          if (outcome !== 'released') throw new Error(`the release of ${lease.name} ended as ${outcome}`);
        },
      };
    },
    close: () => client.close(),
  };
}
