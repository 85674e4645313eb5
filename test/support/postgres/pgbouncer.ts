import { once } from 'node:events';
import { chown, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { Child } from '../child.js';
import { eventually, PATIENCE_MS } from '../deadline.js';
import { freePort } from '../free-port.js';
import { requireTools } from '../tools.js';
import { ownerOfClusters, type PostgresServer } from './postgres-server.js';

/** A PgBouncer in front of a test database, in transaction mode by default. */
export interface PgBouncer {
  readonly port: number;
  stop(): Promise<void>;
}

/** Starts PgBouncer, installing it if needed and possible. `backends` is the pool size per database and user. */
export async function startPgBouncer(
  server: PostgresServer,
  backends: number,
  mode = 'transaction',
): Promise<PgBouncer> {
  requireTools('pgbouncer');
  const port = await freePort();
  const path = (name: string): string => join(server.directory, name);
  const settings = {
    listen_addr: '127.0.0.1',
    listen_port: port,
    unix_socket_dir: '',
    auth_type: 'trust',
    auth_file: path('users'),
    pool_mode: mode,
    default_pool_size: backends,
    logfile: path('pgbouncer.log'),
  };
  const lines = Object.entries(settings).map(([name, value]) => `${name} = ${value}`);
  const databases = `* = host=127.0.0.1 port=${server.port}`;
  await writeFile(path('users'), ['postgres', 'holdfast'].map((user) => `"${user}" ""`).join('\n'));
  await writeFile(path('pgbouncer.ini'), ['[databases]', databases, '[pgbouncer]', ...lines, ''].join('\n'));
  const owner = ownerOfClusters();
  if (owner.uid !== undefined) await chown(path('pgbouncer.ini'), owner.uid, owner.gid ?? 0);
  const child = new Child(['pgbouncer', path('pgbouncer.ini')], owner);
  await eventually(PATIENCE_MS, 'PgBouncer', () => accepts(port));
  return { port, stop: () => child.kill() };
}

async function accepts(port: number): Promise<true | undefined> {
  const socket = connect(port, '127.0.0.1');
  try {
    await once(socket, 'connect');
    return true;
  } catch {
    return undefined;
  } finally {
    socket.destroy();
  }
}
