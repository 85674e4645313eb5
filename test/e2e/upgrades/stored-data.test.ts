import { connect, type Lease, type Wanted } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment, type DeploymentConfig } from '#support/deployment.js';
import { errorOf } from '#support/postgres/ledger.js';
import { RELEASES, type Release } from '#support/releases.js';

const HOLD = { ttlMs: 60_000, waitMs: PATIENCE_MS } as const;
const PERMIT = { name: 'pool', of: 2 } as const;
const LEASES: readonly (readonly [Wanted, 'shared'?])[] = [
  ['exclusive'],
  [['first of two', 'second of two']],
  ['read', 'shared'],
  ['read', 'shared'],
  [PERMIT],
  [PERMIT],
];
const STORES: Readonly<Record<string, DeploymentConfig>> = {
  'a data directory': { store: 'embedded' },
  PostgreSQL: { store: 'postgres' },
  Redis: { store: 'redis', cluster: 'default' },
};

const crash = (): Promise<never> => Promise.reject(new Error('crashed'));

/** A server asks for a retry while the store has yet to confirm a resumed lease. */
const extendWhenResumed = (lease: Lease): Promise<unknown> =>
  eventually(PATIENCE_MS, 'an extension', () =>
    lease.extend().then(
      () => true,
      (error: Error) => (error.message.includes('not confirmed yet') ? undefined : Promise.reject(error)),
    ),
  );

describe('stored data', () => {
  let deployment: Deployment;
  afterEach(() => deployment.stop());

  /** Starts the release's server. `upgrade` kills it, and starts the current server at its address with its data. */
  async function deploy(release: Release, config: DeploymentConfig) {
    deployment = await new Deployment(config).start();
    const args = release.isAtLeast('0.3.0') ? ['--http-listen', '127.0.0.1:0'] : [];
    const old = await deployment.addServer({ program: release.program, args });
    const upgrade = async () => {
      await old.kill();
      const listen = ['--listen', old.address, '--http-listen', '127.0.0.1:0'];
      return deployment.addServer({ args: listen, dataDir: old.dataDir });
    };
    return { old, upgrade };
  }

  for (const release of RELEASES) {
    for (const [storeName, config] of Object.entries(STORES)) {
      it(`of ${release.version} in ${storeName} keeps its leases, tokens and records (S1, S2, S7)`, async () => {
        const { old, upgrade } = await deploy(release, config);
        // Only the holder has a lease's secret, so the release's own client shows that a lease is still its holder's.
        await using holder = await release.client().connect(old.address);
        // Redis keeps its records in PostgreSQL.
        const hasRecords = config.store !== 'redis';
        if (hasRecords) {
          await holder.once('paid', { fingerprint: { cents: 5 } }, () => ({ receipt: 'ü' }));
          await errorOf(holder.once('unfinished', {}, crash));
        }
        const freed = await holder.using('freed', HOLD, ({ token }) => token);
        // In a data directory, these grants also commit the releases so far.
        const leases = await Promise.all(LEASES.map(([wanted, mode]) => holder.acquire(wanted, { ...HOLD, mode })));
        const tokens = leases.map(({ token }) => token);
        const locks = old.httpUrl === '' ? undefined : new (release.fetchClient().LockClient)(old.httpUrl);
        const handle = await locks?.acquire('handle', HOLD);
        const handleToken = handle?.token;
        const handleText = handle?.handOff();

        const server = await upgrade();
        await using rival = await connect(server.address);
        for (const wanted of ['exclusive', 'first of two', 'second of two', 'read', PERMIT]) {
          expect(await rival.tryAcquire(wanted), JSON.stringify(wanted)).to.equal(undefined);
        }
        await Promise.all(leases.map(extendWhenResumed));
        expect(leases.map(({ token }) => token)).to.deep.equal(tokens);
        for (const lease of leases) expect(await lease.release()).to.include({ outcome: 'released' });
        const latest = { freed, exclusive: tokens[0], 'second of two': tokens[1], read: tokens[3] };
        for (const [name, token] of Object.entries(latest)) {
          expect((await rival.acquire(name, HOLD)).token > token, name).to.equal(true);
        }

        if (handleText !== undefined) {
          expect(await rival.tryAcquire('handle')).to.equal(undefined);
          const restored = new LockClient(server.httpUrl).restore(handleText);
          await restored.extend();
          expect([restored.token, await restored.release()]).to.deep.equal([handleToken, 'released']);
        }
        if (hasRecords) {
          const replay = await rival.once('paid', { fingerprint: { cents: 5 } }, crash);
          expect(replay).to.deep.equal({ result: { receipt: 'ü' }, replayed: true });
          const reuse = await errorOf(rival.once('paid', { fingerprint: { cents: 6 } }, crash));
          expect(reuse).to.include({ code: 'KEY_REUSED' });
          expect(await errorOf(rival.once('unfinished', HOLD, crash))).to.include({ code: 'OUTCOME_UNKNOWN' });
        }
      });
    }

    // Both of these stores pause their grants for the maximum TTL, so it is short.
    const short = ['--max-ttl', '3s', '--default-ttl', '3s'];
    const pausing: readonly (readonly [string, since: string, DeploymentConfig])[] = [
      ['a data directory with --defer-flush', '0.4.0', { store: 'embedded', args: [...short, '--defer-flush'] }],
      [
        'Redis with Sentinel',
        '0.9.0',
        { store: 'redis', cluster: 'default', group: {}, args: [...short, '--redis-window', '1s'] },
      ],
    ];
    for (const [storeName, , config] of pausing.filter(([, since]) => release.isAtLeast(since))) {
      it(`of ${release.version} in ${storeName} keeps its tokens and records (S2, S7)`, async () => {
        const { old, upgrade } = await deploy(release, config);
        const hasRecords = config.store !== 'redis';
        await using holder = await release.client().connect(old.address);
        if (hasRecords) await holder.once('paid', {}, () => 'receipt');
        const { token } = await holder.acquire('job', { waitMs: PATIENCE_MS });
        await old.kill();
        await holder.close();
        const server = await upgrade();

        await using rival = await connect(server.address);
        const next = await eventually(PATIENCE_MS, 'a grant', () => rival.tryAcquire('job').catch(() => undefined));
        expect(next.token > token).to.equal(true);
        if (hasRecords) expect(await rival.once('paid', {}, crash)).to.include({ result: 'receipt' });
      });
    }
  }
});
