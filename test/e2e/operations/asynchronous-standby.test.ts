import { expect } from 'chai';
import pg from 'pg';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { PostgresServer } from '#support/postgres/postgres-server.js';

describe('holdfast doctor beside an asynchronous standby', () => {
  let deployment: Deployment;
  afterEach(() => deployment.stop());

  for (const [store, warning] of [
    ['postgres', /^warning +postgres: has only asynchronous .* repeat payments, .* two holders unless the old/m],
    ['redis', /^warning +--intents-url: has only asynchronous .* repeat payments$/m],
  ] as const) {
    it(`warns until the standby is synchronous, and exits with 0, with locks on ${store}`, async () => {
      deployment = await new Deployment({ store, nodes: 1 }).start();
      const primary = deployment.own(await PostgresServer.start({ durable: true }));
      const admin = await primary.client();
      deployment.own({ stop: () => admin.end() });
      // An ordinary role sees few columns of the monitoring views.
      await admin.query('create role app login; grant create on database postgres to app');
      // Neither is a standby: a backup tool, and a logical subscriber that has no slot yet.
      for (const sender of ['true&application_name=pg_receivewal', 'database']) {
        const client = new pg.Client(`postgres://postgres@127.0.0.1:${primary.port}/postgres?replication=${sender}`);
        await client.connect();
        deployment.own({ stop: () => client.end() });
      }
      expect((await admin.query('select from pg_stat_replication')).rowCount).to.equal(2);
      const flag = store === 'postgres' ? '--postgres-url' : '--intents-url';
      const server = await deployment.addServer({ args: [flag, `postgres://app@127.0.0.1:${primary.port}/postgres`] });
      const doctor = async (): Promise<string> => {
        const { code, stdout } = await runHoldfast(['doctor'], { server: server.address });
        expect(code, stdout).to.equal(0);
        return stdout;
      };
      const standbyIs = (state: string): Promise<unknown> =>
        eventually(PATIENCE_MS, `a standby that is ${state}`, async () => {
          const text = `select from pg_stat_replication where state = 'streaming' and sync_state = $1`;
          return (await admin.query(text, [state])).rows[0];
        });

      expect(await doctor()).not.to.include('asynchronous');
      deployment.own(await primary.startStandby());
      await standbyIs('async');
      await eventually(PATIENCE_MS, 'the warning', async () => warning.test(await doctor()) || undefined);
      await admin.query(`alter system set synchronous_standby_names = '*'`);
      await admin.query('select pg_reload_conf()');
      await standbyIs('sync');
      await eventually(PATIENCE_MS, 'no warning', async () => !(await doctor()).includes('asynchronous') || undefined);
    });
  }
});
