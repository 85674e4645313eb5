import { once } from 'node:events';
import { setTimeout as passes } from 'node:timers/promises';
import type { Client } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { feature } from '#support/features/feature.js';

const WAIT = { waitMs: 60_000 } as const;
const WAITERS = 7;
/** More than the slack of L2. A slow machine only makes the gaps longer. */
const GAP_MS = 300;

type Take = (client: Client, name: string, index: number) => Promise<{ release(): Promise<unknown> }>;

feature('the order of waiters (L2)', (deployment) => {
  const KINDS: Readonly<Record<string, Take>> = {
    locks: (client, name) => client.acquire(name, WAIT),
    'readers and writers': (client, name, index) =>
      client.acquire(name, { ...WAIT, mode: index % 2 ? 'shared' : 'exclusive' }),
    permits: (client, name) => client.acquire({ name, of: 1 }, WAIT),
    candidates: (client, name) =>
      new Promise((elected, failed) => {
        client.campaign(name, (term) => Promise.all([once(term.signal, 'abort'), elected(term)])).catch(failed);
      }),
    'sessions and HTTP callers': (client, name, index) =>
      index % 3 === 0 ? client.acquire(name, WAIT) : new LockClient(deployment.httpUrl).acquire(name, WAIT),
  };

  for (const [kind, take] of Object.entries(KINDS)) {
    it(`is that of their arrival, for ${kind}`, async () => {
      const name = `order/${kind.replaceAll(' ', '-')}`;
      const holder = await take(await deployment.connect(), name, 0);
      const served: number[] = [];
      const jobs: Promise<unknown>[] = [];
      for (let index = 1; index <= WAITERS; index += 1) {
        const taken = take(await deployment.connect(), name, index);
        jobs.push(taken.then((lock) => served.push(index) && lock.release()));
        await eventually(PATIENCE_MS, 'a queued waiter', async () => (await waiterCount(name)) === index || undefined);
        await passes(GAP_MS);
      }
      await holder.release();
      await Promise.all(jobs);
      expect(served).to.deep.equal(Array.from({ length: WAITERS }, (_, index) => index + 1));
    });
  }

  /** Connects a client to each replica. */
  const clients = async () =>
    (await Promise.all([0, 1, 2].map((index) => deployment.connect({}, deployment.replica(index).address)))) as [
      Client,
      Client,
      Client,
    ];

  it('keeps no free lock or permit from a request that does not wait, once the waiters have left', async () => {
    const [holder, waiter, latecomer] = await clients();
    for (const wanted of ['order/left', { name: 'order/left-pool', of: 2 }]) {
      const other = typeof wanted === 'string' ? undefined : await holder.acquire(wanted);
      const lease = await holder.acquire(wanted);
      // If the client's timer beats the server's answer, the timeout is the cause of an `UnavailableError`.
      const error = await waiter.acquire(wanted, { waitMs: 30 }).catch((thrown) => thrown.cause ?? thrown);
      expect(error.name).to.equal('WaitTimeoutError');
      await lease.release();
      await (await latecomer.acquire(wanted, { waitMs: 0 })).release();
      await other?.release();
    }
  });

  it('keeps no free permit for a waiter that has taken another', async () => {
    const [holder, waiter, latecomer] = await clients();
    const wanted = { name: 'order/other-slot', of: 2 };
    const first = await holder.acquire(wanted);
    await using _second = await waiter.acquire(wanted);
    await first.release();
    await using third = await latecomer.acquire(wanted, { waitMs: 0 });
    expect(third.slot).to.equal(first.slot);
  });

  it('grants a free lock to one of several simultaneous requests that do not wait', async () => {
    const all = await clients();
    for (let round = 0; round < 200; round += 1) {
      const leases = await Promise.all(all.map((client) => client.tryAcquire(`order/simultaneous/${round}`)));
      expect(leases.filter(Boolean), `round ${round}`).to.have.length(1);
    }
  });

  async function waiterCount(name: string): Promise<number> {
    const response = await fetch(`${deployment.httpUrl}/holdfast.v1.AdminService/ListWaits`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: '{}',
    });
    const { resources = [] } = (await response.json()) as { resources?: { name: string; waiterCount: number }[] };
    return resources.find((each) => each.name === name)?.waiterCount ?? 0;
  }
});
