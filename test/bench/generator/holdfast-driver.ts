import { readFileSync } from 'node:fs';
import { type Client, connect, type Lease } from '@holdfast/client';
import { type Driver, type LockClient, times } from './driver.js';
import type { LockLoad } from './job.js';

const WAIT_MS = 60_000;
const HOLDER_TTL_MS = 2_000;
const EXTENDED_TTL_MS = 60_000;

/**
 * Drives Holdfast through its client. The target is `ADDRESS[,ADDRESS…][#CA_FILE[#TOKEN]]`. With `preferFirst`, every
 * client gets all addresses.
 */
export function holdfastDriver(target: string, preferFirst = false): Driver {
  const [addresses = '', authority = '', token] = target.split('#');
  const replicas = addresses.split(',');
  const tls = authority !== '' && { ca: readFileSync(authority) };
  const connectTo = (index: number): Promise<Client> =>
    connect(preferFirst ? replicas : (replicas[index % replicas.length] ?? ''), { tls, token, preferFirst });
  return {
    locks: (load) => times(load.clients, async (index) => lockClient(await connectTo(index), load)),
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
    extender: async (count) => {
      const client = await connectTo(0);
      const options = { waitMs: WAIT_MS, ttlMs: EXTENDED_TTL_MS, autoExtend: false };
      const leases = await times(count, (index) => client.acquire(`bench/extended/${index}`, options));
      return { extend: (index) => (leases[index] as Lease).extend(), close: () => client.close() };
    },
  };
}

function lockClient(client: Client, { use }: LockLoad): LockClient {
  const take = (names: readonly string[]): Promise<Lease> => {
    if (use === 'permits') return client.acquire({ name: 'bench/crowd', of: 1_000 }, { waitMs: WAIT_MS });
    if (use === 'readers') return client.acquire('bench/crowd', { waitMs: WAIT_MS, mode: 'shared' });
    return client.acquire(names.length === 1 ? (names[0] as string) : names, { waitMs: WAIT_MS });
  };
  return {
    acquire: async (...names) => {
      const lease = await take(names);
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
