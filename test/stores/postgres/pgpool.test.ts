import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from '@holdfast/client';
import { installRecords, postgresRecords } from '@holdfast/client/postgres';
import { expect } from 'chai';
import pg from 'pg';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { freePort } from '#support/free-port.js';
import { endPool, ownerOfClusters } from '#support/postgres/postgres-server.js';
import { useReplicatedPair } from '#support/postgres/replicated-pair.js';
import { startServer } from '#support/server-process.js';
import { requireTools } from '#support/tools.js';

describe('behind Pgpool-II, which sends every read to a standby,', () => {
  before(() => requireTools('pgpool'));
  const { cleanups, pair, sql } = useReplicatedPair();

  async function startPgpool(): Promise<pg.Pool> {
    const { directory } = pair.old;
    const [port, config, users] = [await freePort(), join(directory, 'pgpool.conf'), join(directory, 'pcp.conf')];
    const lines = [
      "backend_clustering_mode = 'streaming_replication'",
      'load_balance_mode = on',
      'num_init_children = 3',
      "sr_check_user = 'postgres'",
      "pool_passwd = ''",
      `port = ${port}`,
      `pcp_port = ${await freePort()}`,
      `pid_file_name = '${directory}/pgpool.pid'`,
      ...['listen_addresses', 'pcp_listen_addresses'].map((name) => `${name} = '127.0.0.1'`),
      // Version 4.4 renamed the first setting to the second.
      ...['socket_dir', 'unix_socket_directories', 'pcp_socket_dir', 'logdir'].map(
        (name) => `${name} = '${directory}'`,
      ),
      ...[pair.old, pair.standby].flatMap((backend, index) => [
        `backend_hostname${index} = '127.0.0.1'`,
        `backend_port${index} = ${backend.port}`,
        `backend_weight${index} = ${index}`,
      ]),
    ];
    writeFileSync(config, `${lines.join('\n')}\n`);
    writeFileSync(users, '');
    const child = spawn('pgpool', ['-n', '-f', config, '-F', users], { ...ownerOfClusters(), stdio: 'ignore' });
    const exited = once(child, 'exit');
    cleanups.push(() => child.kill('SIGINT') && exited);
    const pool = new pg.Pool({ host: '127.0.0.1', port, user: 'postgres', database: pair.database.name, max: 1 });
    cleanups.push(() => endPool(pool));
    await eventually(PATIENCE_MS, 'Pgpool-II', () => pool.query('select 1').catch(() => undefined));
    return pool;
  }

  it('once works with a query adapter, outside and inside an open transaction', async () => {
    await installRecords((text) => sql(pair.old, text));
    const pool = await startPgpool();
    expect((await pool.query('select inet_server_port() as port')).rows).to.deep.equal([{ port: pair.standby.port }]);
    const server = await startServer();
    cleanups.push(() => server.stop());
    const client = await connect(server.address);
    cleanups.push(() => client.close());
    const adapter = (text: string): Promise<unknown> => pool.query(text);
    const options = { records: postgresRecords(adapter), requireCompletion: true, waitMs: 0 };

    await client.once('outside', { ...options, requireCompletion: false, ifUnknown: 'fail' }, () => 1);
    // The pool has one connection, so the adapter joins this transaction.
    await pool.query('begin');
    await client.once('inside', options, async (attempt) => {
      await attempt.complete(adapter, 1);
      return 1;
    });
    await pool.query('commit');
    for (const key of ['outside', 'inside']) {
      expect(await client.once(key, options, () => 2)).to.include({ result: 1, replayed: true });
    }
  });
});
