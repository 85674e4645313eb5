import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import { Deployment, postgresFlags } from '#support/deployment.js';
import type { TestDatabase } from '#support/postgres/postgres-server.js';
import { ANY_PORTS, runServer } from '#support/server-process.js';
import { resolveSettings } from '../../../server/src/config/resolve.js';
import { serverConfig } from '../../../server/src/config/server-config.js';
import { diagnose } from '../../../server/src/process/health/diagnosis.js';

const BEFORE_EXPIRY_MS = 10_000;

const runCheck = (url: string) => runServer({ args: [...postgresFlags(url), '--check', ...ANY_PORTS] });

describe('holdfast-server on PostgreSQL', () => {
  let deployment: Deployment;
  let database: TestDatabase;

  beforeEach(async () => {
    deployment = await new Deployment({ store: 'postgres' }).start();
    ({ database } = deployment);
  });

  afterEach(() => deployment.stop());

  it('checks the database without leaving anything behind', async () => {
    const check = await runCheck(database.url);
    expect(check.code, check.stderr).to.equal(0);
    expect(check.stdout).to.match(/^the database at postgres:\/\/127\.0\.0\.1:\d+\/test_\d+ answers: postgres \d+/m);
    const { rows } = await database.client.query(`select to_regnamespace('holdfast') as found`);
    expect(rows).to.deep.equal([{ found: null }]);
  });

  it('diagnoses database problems', async () => {
    const resolved = resolveSettings(
      { store: 'postgres', postgresUrl: database.url, postgresWithoutFsync: 'true' },
      {},
    );
    if (!resolved.ok) throw new Error(JSON.stringify(resolved.problems));
    await database.client.query('alter role postgres set statement_timeout = 4000');
    const symptoms = await diagnose(
      serverConfig(resolved.values),
      { certificates: undefined, unknownNames: [], reloads: [] },
      undefined,
    );
    await database.client.query('alter role postgres reset statement_timeout');
    const findings = symptoms.map(({ finding }) => finding);
    expect(findings).to.include('is used as a superuser');
    expect(findings).to.include('has a statement_timeout of 4000 ms: calls can fail before --postgres-deadline');
  });

  it('says why a database cannot be used, without the password', async () => {
    const url = database.url.replace('postgres@', 'nobody:hidden@');
    const check = await runCheck(url);
    expect(check.code).to.equal(3);
    expect(check.stderr).to.match(
      /^holdfast-server: the database at .* cannot be used: .*role "nobody" does not exist/,
    );
    expect(check.stdout + check.stderr).to.not.include('hidden');
  });

  describe('two servers started together', () => {
    beforeEach(() => deployment.addServers([{}, {}]));

    it('exclude each other, report the holder and pass a resource on with a greater token (S1, S2, L1)', async () => {
      const [here = '', there = ''] = deployment.addresses;
      await using holder = await connect(here, { name: 'holder' });
      await using waiter = await connect(there, { name: 'waiter' });
      const lease = await holder.acquire('orders/42', { ttlMs: 10_000 });
      expect(await waiter.tryAcquire('orders/42')).to.equal(undefined);
      const { rows } = await database.client.query('select name, client_name, token from holdfast.leases');
      const { token } = lease;
      expect(rows).to.deep.equal([{ name: 'orders/42', client_name: 'holder', token: String(token) }]);
      const waiting = waiter.acquire('orders/42', { waitMs: BEFORE_EXPIRY_MS });
      await eventually(BEFORE_EXPIRY_MS, 'word of who waits', async () => {
        const wants = await database.client.query('select from holdfast.wants');
        return wants.rowCount === 1 ? true : undefined;
      });
      await lease.release();
      expect((await waiting).token > token).to.equal(true);
    });

    it('adopt the leases of a killed server with their tokens (S2, S4)', async () => {
      await using client = await connect(deployment.addresses, { name: 'mover', maxBackoffMs: 100 });
      const lease = await client.acquire('orders/42', { ttlMs: 10_000 });
      const { token } = lease;
      const stored = async () => (await database.client.query('select hash, token from holdfast.leases')).rows[0];
      const { hash } = await stored();
      await deployment.server(1).kill();
      const adopted = await eventually(BEFORE_EXPIRY_MS, 'the adoption', async () => {
        const row = await stored();
        return row.hash === hash ? undefined : row;
      });
      expect(adopted.token).to.equal(String(token));
      lease.assertHeld();
      expect(await lease.release()).to.deep.equal({ outcome: 'released' });
    });
  });
});
