import { type Client, connect, type Lease, type Wanted } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { describeWith, RELEASES, V0_2, V0_3 } from '#support/releases.js';
import type { ServerProcess } from '#support/server-process.js';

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

const UPGRADES = RELEASES.flatMap((release) => Object.entries(STORES).map((store) => [release, ...store] as const));

for (const [release, storeName, store] of UPGRADES) {
  describe(`an upgrade from ${release.version} on ${storeName}`, () => {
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
      const args = [...(release === V0_2 ? [] : ['--http-listen', '127.0.0.1:0']), '--listen', address];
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

    // Such a server must not run alongside, but one that does must not break a lease.
    if (release === V0_2 || release === V0_3) {
      it('never lets the old version grant, extend, release or resume any part of a weighted lease (S1)', async () => {
        const old = await start('released');
        const upgraded = await deployment.addServer({ args: ['--http-listen', '127.0.0.1:0'] });
        const wanted = { name: 'weighted', permits: 4, of: 9 };
        const flags = ['--permits', '4', '--permits-of', '9', '--ttl', '1m'];
        for (const args of [
          ['run', 'weighted', ...flags, '--', 'echo'],
          ['acquire', 'weighted', ...flags],
        ]) {
          const { stderr, stdout } = await runHoldfast(args, { server: old.address });
          expect([stdout, /too old for weighted| is 0;/.test(stderr)], stderr).to.deep.equal(['', true]);
        }

        const locks = new LockClient(upgraded.httpUrl);
        const handle = (await locks.acquire(wanted, HOLD)).handOff();
        await using client = await connect([upgraded.address, old.address]);
        const lease = await client.acquire(wanted, HOLD);
        const before = await locks.holders(wanted.name);
        expect(before).to.have.length(8);
        for (const command of ['extend', 'release']) {
          expect(await runHoldfast([command, handle], { server: old.address }), command).to.include({ code: 64 });
        }

        await upgraded.kill('SIGKILL');
        await eventually(30_000, 'the refused resume', () => lease.state === 'lost' || undefined);
        await client.close();
        // All eight slots are still taken under their tokens, so the old version grants only the ninth.
        await using oldClient = await release.client().connect(old.address);
        await oldClient.acquire({ name: wanted.name, of: 9 }, HOLD);
        expect(await oldClient.tryAcquire({ name: wanted.name, of: 9 })).to.equal(undefined);
        const next = await deployment.addServer({ args: ['--http-listen', '127.0.0.1:0'] });
        const later = new LockClient(next.httpUrl);
        const slotsOf = (holders: typeof before): string[] => holders.map(({ slot, token }) => `${slot} ${token}`);
        expect(slotsOf(await later.holders(wanted.name))).to.include.members(slotsOf(before));
        expect(await later.restore(handle).using(({ slots }) => slots.length)).to.equal(4);
      });
    }

    if (!release.runsAlongside) {
      it('keeps every lease and lock handle if the old server stops first, and serves its clients (S1, S2)', async () => {
        const old = await start('released');
        await using oldClient = await release.client().connect(old.address);
        const leases = await takeLeases(oldClient, 'old');
        const OldClient = release === V0_2 ? undefined : release.fetchClient().LockClient;
        const handle = OldClient && (await new OldClient(old.httpUrl).acquire('handle', HOLD)).handOff();
        const tokens = leases.map(({ token }) => token);
        await old.kill('SIGKILL');

        const upgraded = await start('current', old.address);
        leases.push(...(await takeLeases(oldClient, 'new')));
        await expectHeld(leases);
        await contend([oldClient]);
        if (OldClient !== undefined && handle !== undefined) {
          expect(await oldClient.tryAcquire('handle')).to.equal(undefined);
          await new OldClient(upgraded.httpUrl).restore(handle).extend();
          await new LockClient(upgraded.httpUrl).restore(handle).release();
          await new OldClient(upgraded.httpUrl).acquire('handle', { waitMs: 5_000 });
        }
        expect(leases.map(({ token }) => token)).to.include.members(tokens);
        const outcomes = await Promise.all(leases.map(async (lease) => (await lease.release()).outcome));
        expect([...new Set(outcomes)]).to.deep.equal(['released']);
      });
      return;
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
            const handle = client.restore(text);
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

    it('does not take an old server for dead because it ignores a new query', async () => {
      await start('released');
      const { address: server } = await start('current');
      expect((await runHoldfast(['doctor'], { server })).stdout).not.to.match(/no reply|too old/);
      expect((await runHoldfast(['servers'], { server })).stdout).not.to.include('no-reply');
    });
  });
}

describeWith(V0_2, 'the current client at a 0.2.0 server', () => {
  it('passes lock handles, and refuses what that server would ignore or cannot answer', async () => {
    const old = await V0_2.startServer();
    try {
      const cli = (...args: string[]) => runHoldfast(args, { server: old.address });
      const refused = await cli('acquire', 'job', '--ttl', '50s', '--hold-at-least', '50s');
      expect(refused.stderr).to.include('server too old');
      expect(refused.stdout).to.equal('');
      const acquired = await cli('acquire', 'job', '--ttl', '50s');
      expect(await cli('release', acquired.stdout)).to.include({ code: 0, stderr: '' });
      await using client = await connect(old.address);
      expect(await client.holders('job').catch(String)).to.include('server too old');
    } finally {
      await old.stop();
    }
  });
});
