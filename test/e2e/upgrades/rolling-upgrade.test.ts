import { type Client, connect, type Lease, type Wanted } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';
import { Deployment } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { describeWith, PREVIOUS_RELEASE, V0_15 } from '#support/releases.js';
import { ANY_PORTS, runServer, type ServerProcess } from '#support/server-process.js';

const STORES = { Redis: 'redis', PostgreSQL: 'postgres' } as const;

const HOLD = { ttlMs: 60_000, waitMs: 30_000 } as const;
const PERMIT = { name: 'permits', of: 12 } as const;

/** Takes an exclusive lock, half of the permits, and read locks on a common name and on a private one. */
function takeLeases(client: Client, owner: string): Promise<Lease[]> {
  return Promise.all([
    client.acquire(`exclusive/${owner}`, HOLD),
    client.acquire(`shared/${owner}`, { ...HOLD, mode: 'shared' }),
    ...Array.from({ length: 50 }, () => client.acquire('shared/common', { ...HOLD, mode: 'shared' })),
    ...Array.from({ length: PERMIT.of / 2 }, () => client.acquire(PERMIT, HOLD)),
  ]);
}

/** Lets writers and readers at all servers compete for one lock, and checks exclusion and token order. */
async function contend(clients: readonly Client[]): Promise<void> {
  const inside = new Set<Lease>();
  const highest = { any: 0n, exclusive: 0n };
  const work = async (client: Client, mode: Lease['mode']): Promise<void> => {
    for (let round = 0; round < 5; round += 1) {
      await using lease = await client.acquire('contended', { ...HOLD, mode });
      const conflicts = [...inside].filter((other) => mode === 'exclusive' || other.mode === 'exclusive');
      expect(conflicts.length, 'conflicting holders').to.equal(0);
      expect(lease.token > (mode === 'shared' ? highest.exclusive : highest.any), 'a rising token').to.equal(true);
      if (lease.token > highest.any) highest.any = lease.token;
      if (mode === 'exclusive') highest.exclusive = lease.token;
      inside.add(lease);
      await lease.extend();
      inside.delete(lease);
    }
  };
  await Promise.all(clients.flatMap((client) => [work(client, 'exclusive'), work(client, 'shared')]));
}

for (const [storeName, store] of Object.entries(STORES)) {
  describe(`an upgrade from the previous release on ${storeName}`, () => {
    const release = PREVIOUS_RELEASE;
    const taken: readonly Wanted[] = [
      'exclusive/old',
      'exclusive/new',
      'shared/old',
      'shared/new',
      'shared/common',
      PERMIT,
    ];
    let deployment: Deployment;

    beforeEach(async () => {
      deployment = await new Deployment({ store, cluster: 'default' }).start();
    });
    afterEach(() => deployment.stop());

    function start(version: 'released' | 'current', address = '127.0.0.1:0'): Promise<ServerProcess> {
      const args = ['--http-listen', '127.0.0.1:0', '--listen', address];
      return deployment.addServer({ args, ...(version === 'released' && { program: release.program }) });
    }

    async function expectHeld(leases: readonly Lease[]): Promise<void> {
      await Promise.all(leases.map((lease) => lease.extend()));
      const rivals = await Promise.all(deployment.running.map(({ address }) => connect(address)));
      try {
        for (const rival of rivals) {
          for (const wanted of taken)
            expect(await rival.tryAcquire(wanted), JSON.stringify(wanted)).to.equal(undefined);
          for (const name of ['exclusive/old', 'exclusive/new']) {
            expect(await rival.tryAcquire(name, { mode: 'shared' }), name).to.equal(undefined);
          }
        }
        await contend(rivals);
      } finally {
        await Promise.all(rivals.map((rival) => rival.close()));
      }
    }

    it('keeps every lease, and stays exclusive while both versions run (S1, S2)', async () => {
      const old = await start('released');
      await using oldClient = await release.client().connect(old.address);
      const leases = await takeLeases(oldClient, 'old');

      const upgraded = await start('current');
      await using newClient = await connect([upgraded.address, old.address]);
      leases.push(...(await takeLeases(newClient, 'new')));
      const tokens = leases.map(({ token }) => token);
      await expectHeld(leases);

      // With only the old server left, it has to adopt the leases that the new version granted.
      await upgraded.kill('SIGKILL');
      await expectHeld(leases);

      await start('current', upgraded.address);
      await old.kill('SIGTERM');
      await start('current', old.address);
      await expectHeld(leases);

      expect(leases.map(({ token }) => token)).to.deep.equal(tokens);
      const outcomes = await Promise.all(leases.map(async (lease) => (await lease.release()).outcome));
      expect([...new Set(outcomes)]).to.deep.equal(['released']);
      for (const wanted of taken) await newClient.acquire(wanted, { waitMs: 5_000 });
    });

    it('keeps the lock handles of both versions through an upgrade and a rollback (S1, S6)', async () => {
      const old = await start('released');
      const upgraded = await start('current');
      const OldClient = release.fetchClient().LockClient;
      const clientsAt = ({ httpUrl }: ServerProcess) => [new OldClient(httpUrl), new LockClient(httpUrl)] as const;
      const clients = [...clientsAt(old), ...clientsAt(upgraded)];
      const held: { readonly wanted: Wanted; readonly token: bigint; readonly text: string }[] = [];
      for (const [index, client] of clients.entries()) {
        const kinds = [
          [`one/${index}`],
          [[`a/${index}`, `b/${index}`]],
          ['read', 'shared'],
          [{ name: 'pool', of: 4 }],
        ] as const;
        for (const [wanted, mode] of kinds) {
          const handle = await client.acquire(wanted, { ...HOLD, mode });
          held.push({ wanted, token: handle.token, text: handle.handOff() });
        }
      }
      const expectHeldAt = async (server: ServerProcess): Promise<void> => {
        for (const client of clientsAt(server)) {
          for (const { text, token, wanted } of held) {
            const handle = client.restore(text, client instanceof LockClient ? { takeOver: false } : {});
            await handle.extend();
            expect(handle.token).to.equal(token);
            expect(await client.tryAcquire(wanted), JSON.stringify(wanted)).to.equal(undefined);
          }
        }
      };
      await expectHeldAt(upgraded);
      await expectHeldAt(old);
      await old.kill('SIGTERM');
      await expectHeldAt(upgraded);
      const rolledBack = await start('released');
      await expectHeldAt(rolledBack);

      // Each version releases locks that the other granted, and a waiter at the other gets them.
      for (const [index, { text, wanted }] of held.entries()) {
        const [here, there] = index % 8 < 4 ? [upgraded, rolledBack] : [rolledBack, upgraded];
        const next = wanted === 'read' ? undefined : new LockClient(there.httpUrl).acquire(wanted, HOLD);
        await new LockClient(here.httpUrl).restore(text).release();
        await next;
      }
      await upgraded.kill('SIGKILL');
      await new LockClient(rolledBack.httpUrl).acquire('read', HOLD);
    });

    it('takes over an old handle at a new server, and says that an old server cannot (S1)', async () => {
      const [old, upgraded] = [await start('released'), await start('current')];
      const oldClient = new (release.fetchClient().LockClient)(old.httpUrl);
      const [atOld, atNew] = [old, upgraded].map(({ httpUrl }) => new LockClient(httpUrl));
      for (const [wanted, mode] of [['one'], [['a', 'b']], ['read', 'shared'], [{ name: 'pool', of: 1 }]] as const) {
        const lock = await oldClient.acquire(wanted, { ...HOLD, mode });
        const { token } = lock;
        const text = lock.handOff();
        const refusal = await atOld.restore(text, { reacquire: true }).using(String).catch(String);
        expect(refusal).to.include('server too old');
        const taken = atNew.restore(text);
        await taken.extend();
        expect(taken.token).to.equal(token);
        const late = oldClient.restore(text);
        expect(await late.extend().catch((error: unknown) => error)).to.include({ code: 'LEASE_LOST' });
        await late.release();
        expect(await oldClient.tryAcquire(wanted)).to.equal(undefined);
        const next = taken.handOff();
        await new (release.fetchClient().LockClient)(upgraded.httpUrl).restore(next).extend();
        await oldClient.restore(next).release();
        await atNew.acquire(wanted, HOLD);
      }
    });

    it('revokes a named lease at an old server and no other', async () => {
      const old = await start('released');
      const upgraded = await start('current');
      await using client = await connect(old.address);
      const read = () => client.acquire('report', { ...HOLD, mode: 'shared' });
      const [older, target, newer] = [await read(), await read(), await read()];
      const revoke = (server: string) => runHoldfast(['revoke', 'report', '--lease', String(target.token)], { server });
      expect(await revoke(upgraded.address)).to.include({ code: 0 });
      expect(await target.extend().catch(String)).to.include('lease revoked');
      await Promise.all([older.extend(), newer.extend()]);
    });

    it('does not take an old server for dead or too old', async () => {
      await start('released');
      const { address: server } = await start('current');
      expect((await runHoldfast(['doctor'], { server })).stdout).not.to.match(/no reply|too old/);
      expect((await runHoldfast(['servers'], { server })).stdout).not.to.include('no-reply');
    });
  });
}

describeWith(V0_15, 'a server before the previous release', () => {
  let deployment: Deployment;
  afterEach(() => deployment.stop());

  it('does not start on a migrated database', async () => {
    deployment = await new Deployment({ store: 'postgres', servers: 1 }).start();
    const { code, stderr } = await runServer({ program: V0_15.program, args: [...deployment.flags(), ...ANY_PORTS] });
    expect([code, stderr.includes('upgrade this server')], stderr).to.deep.equal([3, true]);
  });

  it('is reported on Redis, and prevents changes of the members', async () => {
    deployment = await new Deployment({ store: 'redis', servers: 1 }).start();
    const current = deployment.server();
    await deployment.addServer({ program: V0_15.program });
    expect(await current.logged(({ event }) => event === 'server_too_old')).to.include({ version: '0.15.0' });
    const holdfast = (...args: readonly string[]) => runHoldfast(args, { server: current.address });
    expect((await holdfast('doctor')).stdout).to.include('server too old: it runs 0.15.0');
    const { code, stderr } = await holdfast('admin', 'reconfigure');
    expect([code, stderr.includes('server too old')], stderr).to.deep.equal([78, true]);
  });
});
