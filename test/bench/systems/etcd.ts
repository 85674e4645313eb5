import { execFileSync } from 'node:child_process';
import { freePort } from '../../support/free-port.js';
import { DEBIAN_ETCD } from '../project-files.js';
import type { System } from './testbed.js';

const ETCD = process.env['BENCH_ETCD'] ?? DEBIAN_ETCD;

export function etcdVersion(): string {
  return /etcd Version: (\S+)/.exec(execFileSync(ETCD, ['--version'], { encoding: 'utf8' }))?.[1] ?? 'unknown';
}

/** A single member with defaults, which flushes every write before it responds. */
export const etcd: System = async (testbed) => {
  const address = `127.0.0.1:${await freePort()}`;
  const peerUrl = `http://127.0.0.1:${await freePort()}`;
  const args = [
    ['--data-dir', await testbed.newDirectory()],
    ['--listen-client-urls', `http://${address}`],
    ['--advertise-client-urls', `http://${address}`],
    // With a separate port for HTTP, etcd serves gRPC directly.
    ['--listen-client-http-urls', `http://127.0.0.1:${await freePort()}`],
    ['--listen-peer-urls', peerUrl],
    ['--initial-advertise-peer-urls', peerUrl],
    ['--initial-cluster', `default=${peerUrl}`],
  ].flat();
  await testbed.startServer(ETCD, args, /ready to serve client requests/);
  return testbed.link(address);
};
