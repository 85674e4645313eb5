import { freePort } from '../../support/free-port.js';
import { times } from '../generator/driver.js';
import { DEBIAN_ETCD } from '../project-files.js';
import type { System } from './testbed.js';

export const ETCD = process.env['BENCH_ETCD'] ?? DEBIAN_ETCD;

/** A cluster with defaults, which flushes every write before it responds. The target lists the members' addresses. */
export function etcd(size: number, api: 'grpc' | 'http' = 'grpc'): System {
  const newAddress = async (): Promise<string> => `127.0.0.1:${await freePort()}`;
  return async (testbed) => {
    const members = await times(size, async (index) => ({
      name: `member-${index}`,
      address: await newAddress(),
      httpAddress: await newAddress(),
      peerUrl: `http://${await newAddress()}`,
    }));
    const cluster = members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(',');
    // No member is ready before a majority runs.
    await Promise.all(
      members.map(async ({ name, address, httpAddress, peerUrl }) => {
        const args = [
          ['--name', name],
          ['--data-dir', await testbed.newDirectory()],
          ['--listen-client-urls', `http://${address}`],
          ['--advertise-client-urls', `http://${address}`],
          // With a separate port for HTTP, etcd serves gRPC directly.
          ['--listen-client-http-urls', `http://${httpAddress}`],
          ['--listen-peer-urls', peerUrl],
          ['--initial-advertise-peer-urls', peerUrl],
          ['--initial-cluster', cluster],
        ].flat();
        await testbed.startServer(ETCD, args, /ready to serve client requests/);
      }),
    );
    return members.map(({ address, httpAddress }) => (api === 'http' ? httpAddress : address)).join(',');
  };
}
