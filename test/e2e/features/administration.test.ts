import { once } from 'node:events';
import type { Client, Lease } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { feature } from '#support/features/feature.js';
import { runHoldfast } from '#support/holdfast-command.js';

type Row = Readonly<Record<string, unknown>>;
const column = (rows: readonly Row[], name: string): unknown[] => rows.map((row) => row[name]);

feature('administration', (deployment) => {
  let clients: [Client, Client, Client];

  async function json(...args: readonly string[]) {
    const { code, stdout, stderr } = await deployment.cli(...args, '--json');
    expect([code, stderr]).to.deep.equal([0, '']);
    return JSON.parse(stdout);
  }

  /** Takes leases in turn at every replica. */
  function acquireMany(count: number, wanted: Parameters<Client['acquire']>[0], options: object): Promise<Lease[]> {
    const acquire = (index: number) => (clients[index % 3] as Client).acquire(wanted, { ...options, waitMs: 20_000 });
    return Promise.all(Array.from({ length: count }, (_, index) => acquire(index)));
  }

  beforeEach(async () => {
    const connect = (name: string, index: number) => deployment.connect({ name }, deployment.replica(index).address);
    clients = await Promise.all([connect('ada', 0), connect('ben', 1), connect('cy', 2)]);
  });

  it('shows the holder, the waiters, the sessions and the servers of the whole service', async () => {
    const [ada, ...others] = clients;
    const { token } = await ada.acquire('admin/held', { value: '10.0.0.7:80' });
    for (const client of others) client.acquire('admin/held', { waitMs: 50_000 }).catch(() => undefined);
    const explained = await eventually(PATIENCE_MS, 'both wait', async () => {
      const answer = await json('explain', 'admin/held');
      return answer.waiterCount === 2 ? answer : undefined;
    });
    const lease = {
      clientName: 'ada',
      token: String(token),
      value: '10.0.0.7:80',
      sessionState: 'attached',
      waiters: 2,
    };
    expect(explained.lease).to.include(lease);
    expect(column(explained.waiters, 'clientName')).to.have.members(['ben', 'cy']);
    const [leases, leader, sessions, servers] = await Promise.all([
      json('ls', 'admin/held'),
      json('leader', 'admin/held'),
      json('sessions'),
      json('servers'),
    ]);
    expect(leases[0]).to.include(lease);
    expect(leader).to.include({ clientName: 'ada', value: lease.value });
    expect(column(sessions, 'clientName')).to.include.members(['ada', 'ben', 'cy']);
    expect(column(servers, 'state'), column(servers, 'detail').join()).to.deep.equal(
      deployment.servers.map(() => 'serving'),
    );
  });

  it('shows the last holders of a free name, whichever replica they used', async () => {
    const tokens: string[] = [];
    for (const client of clients) {
      await client.using('admin/past', { waitMs: 20_000 }, ({ token }) => tokens.unshift(String(token)));
    }
    const { history } = await json('explain', 'admin/past');
    expect(column(history.leases, 'token')).to.deep.equal(tokens);
    expect(history.unansweredServers).to.deep.equal([]);
    expect((await deployment.cli('explain', 'admin/past')).stdout).to.match(
      new RegExp(`\\nLAST HOLDERS.*\\n"cy" .* ${tokens[0]} +released\\n"ben".*\\n"ada".*\\n.* reaches back to \\d{4}-`),
    );
  });

  for (const [kind, count, name, wanted, options] of [
    ['reader', 210, 'admin/readers', 'admin/readers', { mode: 'shared' }],
    ['permit', 24, 'admin/permits', { name: 'admin/permits', of: 24 }, {}],
  ] as const) {
    it(`lists and revokes every ${kind}, and names a guard token above all of them`, async () => {
      const leases = await acquireMany(count, wanted, options);
      const tokens = leases.map(({ token }) => token);
      const [listed, explained] = await Promise.all([json('ls', name), json('explain', name)]);
      expect(column(listed, 'token')).to.have.members(tokens.map(String));
      expect(explained.holderCount).to.equal(count);
      const lost = Promise.all(leases.map(({ signal }) => once(signal, 'abort')));
      const { nextToken } = await json('revoke', name, '--now', '--yes');
      expect(tokens.filter((token) => token >= BigInt(nextToken))).to.deep.equal([]);
      await lost;
    });
  }

  for (const [kind, name, wanted, options] of [
    ['reader', 'admin/reader', 'admin/reader', { mode: 'shared' }],
    ['permit', 'admin/permit', { name: 'admin/permit', of: 4 }, {}],
  ] as const) {
    it(`revokes one ${kind} and no other, also while its replica is frozen`, async () => {
      const [ada, , cy] = clients;
      const [older, asked] = [await cy.acquire(wanted, options), await cy.acquire(wanted, options)];
      const [ended, newer] = [await ada.acquire(wanted, options), await ada.acquire(wanted, options)];
      const frozen = deployment.servers.slice(2);
      const revoke = (...args: string[]) =>
        runHoldfast(['revoke', name, ...args], { server: deployment.replica(0).address });
      for (const replica of frozen) replica.signal('SIGSTOP');
      try {
        expect(await revoke('--lease', asked.id)).to.include({ code: 0 });
      } finally {
        for (const replica of frozen) replica.signal('SIGCONT');
      }
      const lost = once(ended.signal, 'abort');
      expect(await revoke('--lease', ended.id, '--now', '--yes')).to.include({ code: 0 });
      await lost;
      expect(await asked.extend().catch(String)).to.match(/revoked|LeaseLostError/);
      await Promise.all([older.extend(), newer.extend()]);
      expect([older.revoked, newer.revoked]).to.deep.equal([false, false]);
    });
  }

  it('spares the successor of the lease that a revocation names', async () => {
    const [ada, ben] = clients;
    const first = await ada.acquire('admin/passed');
    const stale = String(first.token);
    await first.release();
    const second = await ben.acquire('admin/passed', { waitMs: 10_000 });
    const late = await deployment.cli('revoke', 'admin/passed', '--lease', stale, '--now', '--yes');
    expect([late.code, late.stderr.includes('nothing was revoked')]).to.deep.equal([78, true]);
    expect(await deployment.cli('revoke', 'admin/passed', '--lease', '')).to.include({ code: 64 });
    await second.extend();
    expect((await json('revoke', 'admin/passed', '--lease', String(second.token))).message).to.include('asked "ben"');
  });

  it('asks a holder to release, and keeps others out until it has', async () => {
    const [ada, ben] = clients;
    const lease = await ada.acquire('admin/asked');
    expect((await json('revoke', 'admin/asked')).message).to.include('asked "ada"');
    await eventually(10_000, 'the holder is notified', () => lease.revoked || undefined);
    expect(await ben.tryAcquire('admin/asked')).to.equal(undefined);
    await lease.release();
    await ben.acquire('admin/asked', { waitMs: 10_000 });
  });

  it('shows and revokes leases whose replica is frozen, and names that replica', async () => {
    const [, , cy] = clients;
    for (let count = 0; count < 2; count += 1) {
      await cy.acquire('admin/frozen/a', { mode: 'shared' });
      await cy.acquire({ name: 'admin/frozen/b', of: 2 });
    }
    const frozen = deployment.servers.slice(2);
    const cli = async (...args: readonly string[]) => {
      const { code, stdout, stderr } = await runHoldfast([...args, '--json'], {
        server: deployment.replica(0).address,
      });
      expect(code, stderr).to.equal(0);
      return JSON.parse(stdout);
    };
    for (const replica of frozen) replica.signal('SIGSTOP');
    try {
      await Promise.all([cli('revoke', 'admin/frozen/a'), cli('revoke', 'admin/frozen/b', '--now', '--yes')]);
      const [leases, explained] = await Promise.all([cli('ls', 'admin/frozen/'), cli('explain', 'admin/frozen/a')]);
      expect(column(leases, 'name')).to.deep.equal(['admin/frozen/a', 'admin/frozen/a']);
      expect(column(leases, 'clientName')).to.deep.equal(['cy', 'cy']);
      expect(explained.revoked).to.equal(true);
      const port = (address: string) => address.split(':').at(-1);
      expect(explained.unansweredServers.map(port)).to.deep.equal(frozen.map(({ address }) => port(address)));
    } finally {
      for (const replica of frozen) replica.signal('SIGCONT');
    }
  });
});
