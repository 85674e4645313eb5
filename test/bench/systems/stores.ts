import { installGuard, installRecords } from '@holdfast/client/postgres';
import pg from 'pg';
import { PostgresServer } from '../../support/postgres/postgres-server.js';
import { startRedisServers } from '../../support/redis-server.js';
import type { System } from './deployment.js';

/** Apart from the connection limit, these restore defaults that the test helper overrides. */
const POSTGRES_SETTINGS = [
  'max_connections=400',
  'shared_buffers=128MB',
  'autovacuum_naptime=1min',
  'max_wal_size=1GB',
  'min_wal_size=80MB',
];

/** Five independent Redis nodes without persistence. The target lists their addresses. */
export const redisNodes: System = async (deployment) => {
  const nodes = await startRedisServers(5);
  deployment.stores = () => nodes.map(({ pid }) => pid);
  deployment.storeBytes = async () =>
    Number(/^used_memory:(\d+)/m.exec((await nodes[0]?.client.info('memory')) ?? '')?.[1]);
  deployment.onStop(() => Promise.all(nodes.map((node) => node.stop())));
  return (await Promise.all(nodes.map(({ port }) => deployment.link(`127.0.0.1:${port}`)))).join(',');
};

/** PostgreSQL with durable commits. The target is its URL. */
export const postgres: System = async (deployment) => {
  const server = await PostgresServer.start({ durable: true, settings: POSTGRES_SETTINGS });
  deployment.stores = () => server.pids;
  deployment.storeBytes = async () => {
    const client = await server.client();
    const { rows } = await client.query('select pg_database_size(current_database()) as bytes');
    await client.end();
    return Number(rows[0].bytes);
  };
  deployment.onStop(() => server.stop());
  return `postgres://postgres@${await deployment.link(`127.0.0.1:${server.port}`)}/postgres`;
};

/** PostgreSQL with an application's accounts, and both kinds of idempotency table. */
export const applicationDatabase: System = async (deployment) => {
  const url = await postgres(deployment);
  const client = new pg.Client(url);
  await client.connect();
  await installGuard(client);
  await installRecords(client);
  await client.query('create table bench_keys (key text primary key, result jsonb)');
  await client.query('create table bench_accounts (id int primary key, cents bigint not null)');
  await client.query('insert into bench_accounts select n, 0 from generate_series(0, 999) n');
  await client.end();
  return url;
};
