import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { Client, Lease } from '@holdfast/client';
import pg from 'pg';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { postgresFlags } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { ROOT } from '#support/project-root.js';
import { preventCopies } from '#support/redlock/prevent-copies.js';
import { runServer } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { WallClock } from '#support/wall-clock.js';
import type { Incident } from './incident.js';
import type { Scene } from './scene.js';
import { TIMEOUT_INCIDENTS } from './timeouts.js';

const NAME = 'orders/42';
const FLOOD = 200;

const NODES = ['ls', '--nodes'] as const;
const EXPLAIN = ['explain', NAME] as const;

/** A client that computes for longer than its TTL, again and again. */
const BUSY_WORKER = `
  const { connect } = require('@holdfast/client');
  connect(process.argv[1], { name: 'renderer' }).then(async (client) => {
    for (;;) {
      const lease = await client.acquire('${NAME}', { ttlMs: 1000 }).catch(() => undefined);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1500);
      await lease?.release();
    }
  });`;

/** Repeatedly requests the resource and times out. */
function requestUntilTimeout(scene: Scene, client: Client, waitMs = 300): void {
  let goesOn = true;
  scene.finally(() => {
    goesOn = false;
  });
  const ask = async (): Promise<void> => {
    while (goesOn)
      await client.acquire(NAME, { waitMs }).then(
        (lease) => lease.release(),
        () => undefined,
      );
  };
  void ask();
}

async function until(what: string, scene: Scene, metric: RegExp): Promise<void> {
  await eventually(PATIENCE_MS, what, async () => metric.test(await scene.metrics()) || undefined);
}

async function untilVoting(scene: Scene, node: string): Promise<void> {
  await until(`the vote of ${node}`, scene, new RegExp(`node="${node}",state="admitted"\\} 1`));
}

export const INCIDENTS: readonly Incident[] = [
  {
    name: 'node-down',
    report: 'Nobody has noticed anything yet.',
    alert: 'HoldfastQuorumAtRisk',
    command: NODES,
    cause: /redis-3 .*unavailable/,
    remedy: 'Start the node.',
    async stage(scene) {
      const deployment = await scene.beginWithNodes();
      await deployment.redis(3).kill();
      deployment.nodeProxy(1, 3).cut(true);
      await until('word of the node', scene, /node="redis-3",state="unavailable"\} 1/);
      return async () => {
        await deployment.redis(3).restart();
        deployment.nodeProxy(1, 3).heal();
        await untilVoting(scene, 'redis-3');
      };
    },
  },
  {
    name: 'node-flushed',
    report: 'Somebody has “cleaned up” a Redis that two clusters share.',
    alert: 'HoldfastNodeQuarantined',
    command: NODES,
    cause: /redis-2 .*quarantined/,
    remedy: 'Wait: it votes again after the time under VOTES IN. Ask whoever did it to do it to one node at a time.',
    async stage(scene) {
      const deployment = await scene.beginWithNodes();
      await preventCopies(deployment.redises);
      await deployment.redis(2).client.flushall();
      await until('word of the node', scene, /node="redis-2",state="quarantined"\} 1/);
      return () => untilVoting(scene, 'redis-2');
    },
  },
  {
    name: 'stuck-holder',
    report: `Jobs for ${NAME} do not get done.`,
    alert: 'HoldfastLongHeld',
    command: EXPLAIN,
    cause: /held by "invoicer"[\s\S]*its client is active/,
    remedy: 'Run the revoke command that explain prints, and look at what the invoicer is doing.',
    async stage(scene) {
      await scene.begin(['--long-held', '1s']);
      const lease = await (await scene.client('invoicer')).acquire(NAME, { ttlMs: 20_000 });
      scene.finally(() => lease.release());
      requestUntilTimeout(scene, await scene.client('web-1'));
      await until('a lease held for too long', scene, /^holdfast_leases_long_held 1$/m);
      return async (output) => {
        await scene.revokeAsShown(output);
        await scene.untilGranted(NAME);
      };
    },
  },
  {
    name: 'clock-jump',
    report: 'The machine of one Redis was moved to another host.',
    alert: 'HoldfastClockOffset',
    command: NODES,
    cause: /redis-1 .*[+-]\d{4,}\.\dms/,
    remedy: 'Synchronise its clock: chronyc makestep.',
    async stage(scene) {
      const clock = new WallClock(scene.folder, 'redis-1');
      scene.finally(() => clock.close());
      await scene.beginWithNodes({ redisEnv: (number) => (number === 1 ? clock.env : {}) });
      clock.shiftBy(5_000);
      await until('word of the clock', scene, /clock_offset_seconds\{node="redis-1"\} [4-9]/);
      return async () => {
        clock.shiftBy(0);
        await until('the right time', scene, /clock_offset_seconds\{node="redis-1"\} -?0/);
        await untilVoting(scene, 'redis-1');
      };
    },
  },
  {
    name: 'slow-database',
    report: 'Everything that takes a lock is slow.',
    alert: 'HoldfastStoreSlow',
    command: ['doctor'],
    cause: /postgres: takes \d+ ms to answer/,
    remedy: 'Look at the database: load, disk, locks, and the network on the way.',
    async stage(scene) {
      const deployment = await scene.startPostgres();
      const url = new URL(deployment.postgres.url());
      const proxy = deployment.own(await TcpProxy.start(url.host));
      url.host = proxy.address;
      await scene.begin(deployment.flags([url.href]));
      const client = await scene.client('web-1');
      await (await client.acquire(NAME)).release();
      proxy.treat('down', { kind: 'delay', ms: 700 });
      requestUntilTimeout(scene, client);
      const before = Number(/store_call_seconds_count\{verb="acquire"\} (\d+)/.exec(await scene.metrics())?.[1]);
      await eventually(PATIENCE_MS, 'slow calls', async () => {
        const now = Number(/store_call_seconds_count\{verb="acquire"\} (\d+)/.exec(await scene.metrics())?.[1]);
        return now > before + 1 || undefined;
      });
      return async () => {
        proxy.heal();
        await scene.untilNotReported(/ms to answer/);
      };
    },
  },
  {
    name: 'flood',
    report: 'The site is slow.',
    alert: 'HoldfastWaitsTooLong',
    command: ['top'],
    cause: new RegExp(`${NAME} .* (?:[5-9]\\d|\\d{3,})$`, 'm'),
    remedy: 'Split the name, so that not everybody needs the same lock, or hold it for less time.',
    async stage(scene) {
      await scene.begin();
      const lease = await (await scene.client('web-0')).acquire(NAME);
      scene.finally(() => lease.release());
      const client = await scene.client('web-1');
      for (let number = 0; number < FLOOD; number += 1) requestUntilTimeout(scene, client, 1_000);
      await until('waits in vain', scene, /outcome="wait_expired"\} [1-9]\d\d/);
    },
  },
  {
    name: 'certificate',
    report: 'It is Friday.',
    alert: 'HoldfastCertificateExpires',
    command: ['doctor'],
    cause: /--tls-cert: the certificate expires in [\d.]+ hours/,
    remedy: 'Renew the files. The server takes them up by itself.',
    async stage(scene) {
      const authority = new CertificateAuthority();
      scene.finally(() => authority.remove());
      const { cert, key } = authority.issue('server', { validFrom: '20200101000000Z' });
      await scene.begin(['--tls-cert', cert, '--tls-key', key], authority.file);
      return async () => {
        const renewed = authority.issue('server', { days: 90 });
        copyFileSync(renewed.cert, cert);
        copyFileSync(renewed.key, key);
        await scene.untilNotReported(/--tls-cert/);
      };
    },
  },
  {
    name: 'full-disk',
    report: 'Nobody gets a lock any more.',
    alert: 'HoldfastDown',
    command: undefined,
    cause: /store_failed/,
    remedy: 'Make room, and start the server: it reads what it had.',
    async stage(scene) {
      await scene.begin();
      const client = await scene.client('web-1');
      await client.acquire(NAME);
      // On a full disk a file cannot grow, but its existing blocks stay writable.
      const { size } = statSync(join(scene.server.dataDir, 'leases.mdb'));
      execFileSync('prlimit', ['--pid', String(scene.server.pid), `--fsize=${size}`]);
      requestUntilTimeout(scene, client);
      // Each lease needs more than 100 bytes.
      for (let number = 0; number < size / 100; number += 1)
        void client.acquire(`orders/${number}`).catch(() => undefined);
      await scene.server.ended;
      return async () => {
        await scene.begin(['--data-dir', scene.server.dataDir]);
        await scene.untilGranted('stock/7');
      };
    },
  },
  {
    name: 'deadlock',
    report: 'Two jobs have been running since midnight.',
    alert: 'HoldfastDeadlocks',
    command: ['ls'],
    cause: /looks like a deadlock: .*waits for/,
    remedy: 'holdfast revoke one of the names, and have the jobs ask for both at once.',
    async stage(scene) {
      await scene.begin();
      const wants = [
        [NAME, 'stock/7'],
        ['stock/7', NAME],
      ] as const;
      const clients = [await scene.client('invoicer'), await scene.client('packer')] as const;
      let [holding, finished] = [0, 0];
      for (const [index, [first, second]] of wants.entries()) {
        const client = clients[index] ?? clients[0];
        const both = client.using(first, { ttlMs: 20_000 }, async () => {
          holding += 1;
          await eventually(PATIENCE_MS, 'both jobs', () => holding === 2 || undefined);
          await client.acquire(second, { waitMs: 3_600_000 });
          finished += 1;
        });
        both.catch(() => undefined);
      }
      await until('a suspected deadlock', scene, /^holdfast_deadlocks_suspected_total [1-9]/m);
      return async () => {
        await scene.holdfast('revoke', NAME);
        await eventually(PATIENCE_MS, 'the other job', () => finished > 0 || undefined);
      };
    },
  },
  {
    name: 'dead-holder',
    report: `A job for ${NAME} was killed, and the next one does not begin.`,
    alert: 'HoldfastWaitsTooLong',
    command: EXPLAIN,
    cause: /held by "invoicer"[\s\S]*its connection ended .* ago: free in \d+s at the latest/,
    remedy: 'Wait for that time. With a shorter TTL it would be shorter.',
    async stage(scene) {
      await scene.begin();
      const proxy = await TcpProxy.start(scene.server.address);
      scene.finally(() => proxy.stop());
      await (await scene.client('invoicer', proxy.address)).acquire(NAME, { ttlMs: 30_000 });
      // To the server, a permanently disconnected client is dead.
      proxy.cut(true);
      requestUntilTimeout(scene, await scene.client('web-1'));
      await until('waits in vain', scene, /outcome="wait_expired"\} [1-9]/);
    },
  },
  {
    name: 'forgotten-transaction',
    report: `Nobody holds ${NAME}, and yet nobody gets it.`,
    alert: 'HoldfastWaitsTooLong',
    command: EXPLAIN,
    cause: /not granted: PostgreSQL session \d+ \(.*"psql", idle in transaction.*\) has locked its row/,
    remedy: 'Have its owner commit or roll back, or terminate the session as explain shows.',
    async stage(scene) {
      const deployment = await scene.startPostgres();
      await scene.begin(deployment.flags());
      const client = await scene.client('web-1');
      await (await client.acquire(NAME)).release();
      const psql = new pg.Client({ connectionString: deployment.postgres.url(), application_name: 'psql' });
      await psql.on('error', () => undefined).connect();
      scene.finally(() => psql.end());
      await psql.query('begin');
      await psql.query('select from holdfast.leases where name = $1 for update', [NAME]);
      requestUntilTimeout(scene, client);
      await until('waits in vain', scene, /outcome="wait_expired"\} ([4-9]|\d\d)/);
      return async (output) => {
        const admin = await deployment.postgres.client();
        await admin.query(/select pg_terminate_backend\(\d+\)/.exec(output)?.[0] ?? '').finally(() => admin.end());
        await scene.untilGranted(NAME);
      };
    },
  },
  {
    name: 'blocked-event-loop',
    report: 'Some documents are rendered twice.',
    alert: 'HoldfastLeasesLost',
    command: ['doctor'],
    cause: /client "renderer": lost leases \d+ times.*TTL of 1000 ms, after \d{3,} ms of silence/,
    remedy: 'Move the computation to a worker thread, or give the lease a TTL well above its duration.',
    async stage(scene) {
      await scene.begin();
      const worker = spawn(process.execPath, ['-e', BUSY_WORKER, scene.server.address], { cwd: ROOT, stdio: 'ignore' });
      scene.finally(() => worker.kill('SIGKILL'));
      await until('repeated losses', scene, /leases_ended_total\{end="expired"\} ([3-9]|\d\d)/);
    },
  },
  {
    name: 'limit-full',
    report: 'The new pods cannot connect, but the old ones work.',
    alert: 'HoldfastLimitNear',
    command: ['doctor'],
    cause: /--max-sessions: all 3 sessions are in use(?![\s\S]*too many sessions)/,
    remedy: 'holdfast sessions shows who opens them. Share one client per process, or raise --max-sessions.',
    async stage(scene) {
      await scene.begin(['--max-sessions', '3']);
      const clients = await Promise.all([1, 2, 3].map(() => scene.client('leaky')));
      const { stderr } = await runHoldfast(['run', NAME, '--', 'true'], { env: scene.environment });
      if (!/too many sessions.*holdfast doctor/.test(stderr) || stderr.includes('no server')) throw new Error(stderr);
      return async () => {
        await Promise.all(clients.map((client) => client.close()));
        await scene.untilGranted(NAME);
      };
    },
  },
  {
    name: 'two-namespaces',
    report: `The job for ${NAME} runs on two hosts at once.`,
    alert: undefined,
    command: EXPLAIN,
    cause: /held by "host-a"[\s\S]*the same name is in use in namespace "Default"/,
    remedy: 'Give both hosts the same namespace. Namespaces are case-sensitive.',
    async stage(scene) {
      await scene.begin();
      await (await scene.client('host-a')).acquire(NAME);
      await (await scene.client('host-b', scene.server.address, 'Default')).acquire(NAME);
    },
  },
  {
    name: 'node-full',
    report: 'One Redis is down, which should do no harm, but nobody gets a lock.',
    alert: 'HoldfastStoreAway',
    command: NODES,
    cause: /redis-2 .* full [\s\S]*1 of 3 nodes vote.*\nnothing is granted: redis-2 is full, redis-3/,
    remedy: 'Raise maxmemory at redis-2 or remove the data that is not ours, and start redis-3.',
    async stage(scene) {
      const deployment = await scene.beginWithNodes();
      await deployment.redis(3).kill();
      deployment.nodeProxy(1, 3).cut(true);
      await deployment.redis(2).client.config('SET', 'maxmemory', '1');
      requestUntilTimeout(scene, await scene.client('web-1'), 5_000);
      await eventually(
        PATIENCE_MS,
        'word of the outage',
        async () => /^holdfast_store_available 0$/m.test(await scene.metrics()) || undefined,
      );
      return async () => {
        await deployment.redis(2).client.config('SET', 'maxmemory', '100mb');
        await untilVoting(scene, 'redis-2');
        await scene.untilGranted(NAME);
      };
    },
  },
  {
    name: 'changed-password',
    report: 'Somebody has “secured” the Redis nodes. Locks still work.',
    alert: undefined,
    command: ['doctor'],
    cause:
      /^error +redis-1, redis-2, redis-3: .*password.*until the server has to reconnect\n.*the same user name and password\n(?!error)/,
    remedy: 'Give the servers the password, or take it back, before any server reconnects.',
    async stage(scene) {
      const { redises } = await scene.beginWithNodes();
      for (const { client } of redises) await client.config('SET', 'requirepass', 'secret');
      await scene.untilGranted(NAME);
      return async () => {
        for (const { client } of redises) await client.config('SET', 'requirepass', '');
        await scene.untilNotReported(/password/);
      };
    },
  },
  {
    name: 'two-services',
    report: 'Since the deployment was scaled up, some jobs run twice.',
    alert: 'HoldfastSeparateServices',
    command: ['doctor'],
    cause: /service: the servers that answer do not list each other.*they use different stores/,
    remedy: 'Stop one server: each has an embedded store of its own. Replicas need PostgreSQL or Redis.',
    async stage(scene) {
      await scene.begin();
      const other = await scene.addServer();
      for (const address of scene.addresses) await (await scene.client('invoicer', address)).acquire(NAME);
      return async () => {
        await other.kill();
        await scene.untilNotReported(/do not list each other/);
      };
    },
  },
  {
    name: 'different-settings',
    report: 'The nightly export fails on some nights, with no change to its code.',
    alert: undefined,
    command: ['doctor'],
    cause: /--max-ttl: differs between servers.*: 10m on \S+; 1m on /,
    remedy: 'Give all replicas the same --max-ttl. The export asks for a TTL that only one of them allows.',
    async stage(scene) {
      const deployment = await scene.startPostgres();
      await scene.begin(deployment.flags());
      const other = await scene.addServer([...deployment.flags(), '--max-ttl', '10m']);
      await until('word of the other server', scene, /^holdfast_servers_known 2$/m);
      return async () => {
        await other.stop();
        await scene.addServer(deployment.flags());
        await scene.untilNotReported(/differs between servers/);
      };
    },
  },
  {
    name: 'invalid-requests',
    report: 'Since its last release, one service renders nothing.',
    alert: undefined,
    command: ['doctor'],
    cause: /client "renderer": sent \d+ invalid requests.*gpus/,
    remedy: 'Give all clients of the semaphore the same limit.',
    async stage(scene) {
      await scene.begin();
      await (await scene.client('trainer')).acquire({ name: 'gpus', of: 8 });
      const client = await scene.client('renderer');
      for (let count = 0; count < 5; count += 1) await client.acquire({ name: 'gpus', of: 4 }).catch(() => undefined);
      return () => client.acquire({ name: 'gpus', of: 8 });
    },
  },
  {
    name: 'heavy-request',
    report: 'Seven of eight GPUs are idle, and yet the jobs for "gpus" wait.',
    alert: undefined,
    command: ['explain', 'gpus'],
    cause: /7 free permits stay idle, because "trainer" is first in the queue and wants 8[\s\S]*wants 1 of 8 permits/,
    remedy: 'End the notebook’s lease, or let the trainer ask for fewer permits or wait for less time.',
    async stage(scene) {
      await scene.begin();
      const lease = await (await scene.client('notebook')).acquire({ name: 'gpus', of: 8 });
      for (const [index, permits] of [8, 1].entries()) {
        const client = await scene.client(index === 0 ? 'trainer' : 'renderer');
        client.acquire({ name: 'gpus', permits, of: 8 }, { waitMs: 3_600_000 }).catch(() => undefined);
        await until('a waiter', scene, new RegExp(`^holdfast_waiters ${index + 1}$`, 'm'));
      }
      return async () => {
        await lease.release();
        await until('the grant to the trainer', scene, /^holdfast_waiters 1$/m);
      };
    },
  },
  {
    name: 'unknown-outcome',
    report: 'One customer cannot pay, however often they try.',
    alert: 'HoldfastOutcomeUnknown',
    command: ['intents', '--unfinished'],
    cause: /payments\/7f3a.*unknown/,
    remedy: 'Ask the payment provider what happened, and record that with holdfast intents settle.',
    async stage(scene) {
      await scene.begin();
      const client = await scene.client('checkout');
      const timeOut = (): Promise<never> => Promise.reject(new Error('the provider did not answer'));
      for (let count = 0; count < 2; count += 1) await client.once('payments/7f3a', {}, timeOut).catch(() => undefined);
      await until('the refused key', scene, /^holdfast_intents_blocked 1$/m);
      return async () => {
        await scene.holdfast('intents', 'settle', 'payments/7f3a', '--not-done');
        await client.once('payments/7f3a', {}, async () => 'paid');
      };
    },
  },
  {
    name: 'hung-job',
    report: 'The scheduled job "report" has not run since yesterday.',
    alert: 'HoldfastLongHeld',
    command: ['explain', 'report'],
    cause: /report is held by "scheduler-1"[\s\S]*its client is active/,
    remedy: 'Run the revoke command that explain prints, and give the job a maxHoldMs. The alert needs --long-held.',
    async stage(scene) {
      await scene.begin(['--long-held', '1s', '--long-held-except', 'report/tick/']);
      const client = await scene.client('scheduler-1');
      let runs = 0;
      const hang = (lease: Lease): Promise<unknown> => {
        runs += 1;
        return once(lease.signal, 'abort');
      };
      client.schedule('report', { everyMs: 1_000, ttlMs: 20_000 }, hang).catch(() => undefined);
      await until('a lease held for too long', scene, /^holdfast_leases_long_held 1$/m);
      return async (output) => {
        await scene.revokeAsShown(output);
        await eventually(PATIENCE_MS, 'the next run', () => runs > 1 || undefined);
      };
    },
  },
  {
    name: 'lossy-failover',
    report: 'The database failed over, and the pause is far longer than in the rehearsal.',
    alert: 'HoldfastPostgresCommitsLost',
    command: ['doctor'],
    cause: /--postgres-lossless-failover: the declaration is false[\s\S]*has no synchronous standby/,
    remedy: 'Wait for the pause to end. Then make the replication synchronous, or remove the option.',
    async stage(scene) {
      const deployment = await scene.startPostgres();
      const { postgres: primary } = deployment;
      await runServer({ args: ['migrate', '--postgres-url', primary.url()] });
      const standby = deployment.own(await primary.startStandby());
      const url = `postgres://postgres@127.0.0.1:${primary.port},127.0.0.1:${standby.port}/postgres`;
      await scene.begin([...postgresFlags(url), '--postgres-lossless-failover', '--max-ttl', '30s']);
      await standby.halt();
      await (await scene.client('web-1')).acquire(NAME);
      await primary.halt();
      await standby.start();
      await standby.promote();
      await until('word of the loss', scene, /^holdfast_postgres_commit_losses_total 1$/m);
      return () => scene.untilGranted('stock/7');
    },
  },
  ...TIMEOUT_INCIDENTS,
];
