import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { Lease } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { feature } from '#support/features/feature.js';
import { LockCaller } from '#support/wire/lock-caller.js';

const GROUPS = ['default/kinds/*', 'default/jobs/*', 'default/restart', 'default/"a\\b"}'];

feature(
  'metrics by family of locks',
  (deployment) => {
    /** Adds up the series of all replicas whose text begins like this. */
    async function total(series: string): Promise<number> {
      const pages = await Promise.all(
        deployment.running.map(async (each) => (await fetch(each.metricsUrl ?? '')).text()),
      );
      const lines = pages
        .flatMap((page) => page.split('\n'))
        .filter((line) => line.startsWith(`holdfast_group_${series}`));
      expect(lines, series).to.have.length.above(0);
      return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
    }

    async function reaches(metric: string, group: string, expected: number): Promise<void> {
      const series = `${metric}{group=${JSON.stringify(group)}`;
      await eventually(
        PATIENCE_MS,
        `${series}} ${expected}`,
        async () => (await total(series)) === expected || undefined,
      );
    }

    const post = (method: string, body: object): Promise<Response> =>
      eventually(PATIENCE_MS, method, async () => {
        const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) };
        const response = await fetch(`${deployment.httpUrl}/holdfast.v1.LockService/${method}`, init);
        return response.ok ? response : undefined;
      });

    it('count the holders and waiters of every client and kind of lock', async () => {
      const [client, caller] = [await deployment.connect(), new LockCaller(deployment.address)];
      const [overGrpc, overHttp] = ['grpc', 'http'].map((name) => ({ names: [`kinds/${name}`], key: randomUUID() }));
      try {
        await client.acquire(['kinds/a', 'kinds/b']);
        await client.acquire('kinds/read', { mode: 'shared' });
        await client.acquire({ name: 'kinds/pool', of: 3 });
        await client.acquire('"a\\b"}');
        await client.acquire('unlisted');
        await caller.call('Acquire', { ...overGrpc, ttl_ms: 60_000, wait_ms: PATIENCE_MS }, PATIENCE_MS);
        await post('Acquire', { ...overHttp, ttlMs: 60_000, waitMs: PATIENCE_MS });
        const waiting = (await deployment.connect()).acquire('kinds/http', { waitMs: PATIENCE_MS });
        await reaches('holders', 'default/kinds/*', 5);
        await reaches('waiters', 'default/kinds/*', 1);
        await reaches('holders', 'default/"a\\b"}', 1);
        await reaches('holders', 'other', 1);
        await caller.call('Release', { ...overGrpc });
        await post('Release', { ...overHttp });
        await waiting;
      } finally {
        caller.close();
      }
      await deployment.closeClients();
      await reaches('holders', 'default/kinds/*', 0);
      await reaches('waiters', 'default/kinds/*', 0);
      await reaches('hold_seconds_count', 'default/kinds/*', 6);
    });

    it('count partitions and ticks', async () => {
      const client = await deployment.connect();
      const stopping = new AbortController();
      const running = client.runPartitions('jobs/parts', 3, { signal: stopping.signal }, (_, { signal }) =>
        once(signal, 'abort'),
      );
      // The worker's membership is a lease too.
      await reaches('holders', 'default/jobs/*', 4);
      stopping.abort();
      await running;
      await reaches('holders', 'default/jobs/*', 0);
      const ended = await total('hold_seconds_count{group="default/jobs/*"');
      await client.runScheduled('jobs/report', { at: new Date() }, () => reaches('holders', 'default/jobs/*', 1));
      await reaches('hold_seconds_count', 'default/jobs/*', ended + 2);
    });

    describe('after a server has shut down and started again', () => {
      let lease: Lease;
      let waiting: Promise<Lease>;

      before(async () => {
        // On a shared store, the clients move to another replica.
        const options = { ttlMs: 60_000, waitMs: 120_000 };
        const connect = () => deployment.connect({}, `ipv4:${deployment.servers.map(({ address }) => address).join()}`);
        lease = await (await connect()).acquire('restart', options);
        waiting = (await connect()).acquire('restart', options);
        await reaches('waiters', 'default/restart', 1);
        await deployment.server(1).kill('SIGTERM');
        await deployment.restart(1);
      });

      it('count its holder and its waiter once', async () => {
        await reaches('holders', 'default/restart', 1);
        await reaches('waiters', 'default/restart', 1);
        await lease.release();
        await (await waiting).release();
        await reaches('holders', 'default/restart', 0);
        await reaches('waiters', 'default/restart', 0);
      });
    });

    // The warning lasts for ten minutes, so this test cannot use the deployment that the other features share.
    it('doctor names a client whose key is refused at each replica', async () => {
      await (await deployment.connect()).once('pay-1', { fingerprint: 0 }, () => 'paid');
      for (const fingerprint of [1, 2, 3]) {
        const client = await deployment.connect({ name: 'shop' }, deployment.replica(fingerprint).address);
        expect(await client.once('pay-1', { fingerprint }, () => 'again').catch(String)).to.include('key reused');
      }
      const { stdout } = await deployment.cli('doctor');
      expect(stdout.replace(/\s+/g, ' ')).to.match(
        /"shop".{1,60} changed fingerprint 3 times in 10 min, the last \d+ s ago: "pay-1"/,
      );
    });
  },
  { serverArgs: () => ['--metric-groups', GROUPS.join(), '--drain-timeout', '1s'] },
);
