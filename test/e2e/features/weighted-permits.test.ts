import { randomUUID } from 'node:crypto';
import { type Client, InvalidArgumentError, type Lease } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { feature } from '#support/features/feature.js';

feature('weighted permits', (deployment) => {
  let clients: readonly [Client, Client, Client];
  let name: string;
  beforeEach(async () => {
    const connect = (index: number): Promise<Client> => deployment.connect({}, deployment.replica(index).address);
    clients = [await connect(0), await connect(1), await connect(2)];
    name = `weights/${randomUUID()}`;
  });

  it('are taken together or not at all, and released together (S1, S2)', async () => {
    const [ada, ben, cleo] = clients;
    const first = await ada.acquire({ name, permits: 4, of: 9 });
    const second = await ben.acquire({ name, permits: 4, of: 9 });
    expect(await cleo.tryAcquire({ name, permits: 2, of: 9 })).to.equal(undefined);
    const last = await cleo.acquire({ name, of: 9 });
    expect([first, second, last].flatMap(({ slots }) => slots)).to.have.members([0, 1, 2, 3, 4, 5, 6, 7, 8]);
    const { slots, token } = second;
    const waiting = cleo.acquire({ name, permits: 4, of: 9 });
    await second.extend();
    await second.release();
    const next = await waiting;
    expect([next.slots, next.slot, next.token > token]).to.deep.equal([slots, slots[0], true]);
  });

  it('serve a heavy request while light ones at every replica keep the semaphore busy (L2)', async () => {
    const held = new Set<Lease>();
    let [isDone, lightGrants] = [false, 0];
    const work = async (client: Client): Promise<void> => {
      while (!isDone) {
        await client.using({ name, of: 4 }, async (lease) => {
          held.add(lease);
          lightGrants += 1;
          await lease.extend();
          held.delete(lease);
        });
      }
    };
    const workers = [...clients, ...clients, ...clients].map(work);
    try {
      await eventually(PATIENCE_MS, 'light grants', () => lightGrants > 20 || undefined);
      for (const client of clients)
        await client.using({ name, permits: 4, of: 4 }, () => expect(held.size).to.equal(0));
    } finally {
      isDone = true;
      await Promise.all(workers);
    }
  });

  it('travel in a lock handle to another replica, up to a weight of 15', async () => {
    const locks = (index: number): LockClient => new LockClient(deployment.replica(index).httpUrl);
    const lock = await locks(0).acquire({ name, permits: 15, of: 16 });
    const { slots, token } = lock;
    expect(slots).to.have.length(15);
    const text = lock.handOff();
    expect(await deployment.cli('extend', text)).to.include({ code: 0, stdout: `${token}\n` });
    await locks(1)
      .restore(text)
      .using(async () => {
        expect((await locks(2).holders(name)).map(({ slot }) => slot)).to.have.members([...slots]);
        expect(await locks(2).tryAcquire({ name, permits: 2, of: 16 })).to.equal(undefined);
      });
    const again = locks(2).restore(text, { reacquire: true, waitMs: 10_000 });
    expect(await again.using((held) => [held.reacquired, held.slots.length])).to.deep.equal([true, 15]);
  });

  it('work in holdfast run, and are listed and revoked as one lease', async () => {
    const flags = ['--permits', '3', '--permits-of', '3'];
    const run = await deployment.cli('run', name, ...flags, '--', 'printenv', 'HOLDFAST_SLOTS');
    expect(run).to.include({ code: 0, stdout: '0,1,2\n' });
    const lease = await clients[0].acquire({ name, permits: 3, of: 3 });
    const listed: readonly { leaseId: string; permit: object }[] = JSON.parse(
      (await deployment.cli('ls', name, '--json')).stdout,
    );
    expect(listed.map(({ leaseId, permit }) => [leaseId, permit])).to.deep.equal(
      [0, 1, 2].map((slot) => [lease.id, { of: 3, slot }]),
    );
    const revoked = await deployment.cli('revoke', name, '--lease', lease.id, '--now', '--yes');
    expect(revoked.code, revoked.stderr).to.equal(0);
    await clients[1].acquire({ name, permits: 3, of: 3 }, { waitMs: 10_000 });
  });

  it('refuse a weight that cannot be granted, or that comes with `of` in place of `capacity`', async () => {
    for (const [permits, of] of [
      [0, 9],
      [10, 9],
      [16, 100],
      [1.5, 9],
    ] as const) {
      expect(await clients[0].acquire({ name, permits, of }).catch((error: unknown) => error)).to.be.instanceOf(
        InvalidArgumentError,
      );
    }
    for (const size of [
      { weight: 2, of: 9 },
      { weight: 2 },
      { capacity: 9 },
      { weight: 16, capacity: 100 },
      { weight: 3, capacity: 2 },
    ]) {
      const response = await fetch(`${deployment.httpUrl}/holdfast.v1.LockService/Acquire`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ key: randomUUID(), permit: { name, ...size } }),
      });
      expect([response.status, await response.text()], JSON.stringify(size)).to.satisfy(
        ([status, text]: [number, string]) => status === 400 && text.includes('permit'),
      );
    }
  });
});
