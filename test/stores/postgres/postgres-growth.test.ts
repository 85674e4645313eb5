import { expect } from 'chai';
import { sharedPostgres, type TestDatabase } from '#support/postgres/postgres-server.js';
import { addressOn, defaults, newLeaseDatabase } from '#support/postgres/postgres-stores.js';
import type { Timer } from '../../../server/src/core/ports/index.js';
import { diagnoseDatabase } from '../../../server/src/store/postgres/diagnosis.js';
import { Purger } from '../../../server/src/store/postgres/purger.js';
import type { SqlCall } from '../../../server/src/store/postgres/sql-call.js';

describe('the size of the PostgreSQL tables', () => {
  let database: TestDatabase;
  before(async () => {
    database = await newLeaseDatabase(await sharedPostgres());
  });
  after(() => database.stop());

  const addRows = (prefix: string, from: number, count: number, age: string) =>
    database.client.query(`insert into holdfast.leases (namespace, name, token, granted_at)
      select 'default', '${prefix}' || lpad(n::text, 9, '0'), 1, now() - interval '${age}'
      from generate_series(${from}, ${from + count - 1}) n`);

  it('is bounded, because the purge starts over even if rising names arrive faster than it reads', async () => {
    let next = 5_000;
    await addRows('orders/', 0, next, '0');
    let calls = 0;
    const ask = async ({ text, values }: SqlCall) => {
      const { rows } = await database.client.query({ text, values: [...values], rowMode: 'array' });
      await addRows('orders/', next, 2_500, '0');
      next += 2_500;
      calls += 1;
      // The first round has passed the place of these names.
      if (calls === 2) await addRows('invoices/', 0, 100, '1 h');
      return rows;
    };
    let onPause: (resume: () => void) => void = () => undefined;
    const nextPause = () =>
      new Promise<() => void>((resolve) => {
        onPause = resolve;
      });
    const after = (_ms: number, resume: () => void): Timer => {
      onPause(resume);
      return { cancel: () => undefined };
    };
    let pause = nextPause();
    const caller = { grantConditions: () => ({ latestMs: Infinity, longestMs: 0, seen: '0/0' }) };
    const purger = new Purger({ after, nowMs: () => 0 }, caller, ask, expect.fail);
    while (calls < 6) {
      const resume = await pause;
      pause = nextPause();
      resume();
      await pause;
    }
    purger.stop();
    const { rows } = await database.client.query('select count(*)::int from holdfast.leases');
    expect(rows).to.deep.equal([{ count: next }]);
  });

  for (const [kind, statement] of [
    ['snapshot', 'begin isolation level repeatable read; select 1'],
    ['writing transaction', 'begin; select pg_current_xact_id()'],
  ] as const) {
    it(`is at risk from another role's old ${kind}, which doctor names`, async () => {
      const findings = async (): Promise<string> => {
        const symptoms = await diagnoseDatabase({ ...defaults(database.url), address: addressOn(database) });
        return symptoms.map(({ finding }) => finding).join('\n');
      };
      const report = await database.server.client(database.name);
      const [{ pid }] = (await report.query('select pg_backend_pid() as pid')).rows;
      await report.query(statement);
      expect(await findings()).to.not.include('vacuum');
      await database.client.query(
        'do $$ begin for n in 1..10000 loop perform pg_current_xact_id(); commit; end loop; end $$',
      );
      expect(await findings()).to.include(`vacuum is held back by the transaction of process ${pid} (role postgres`);
      await report.query('rollback');
      await report.end();
      expect(await findings()).to.not.include('vacuum');
    });
  }
});
