import { setTimeout as sleep } from 'node:timers/promises';
import type { Client, Lease } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { startPgBouncer } from '#support/postgres/pgbouncer.js';
import { addressOn, defaults, openIntentsOn } from '#support/postgres/postgres-stores.js';
import { LOSSLESS, useReplicatedPair } from '#support/postgres/replicated-pair.js';
import { ANY_PORTS, runServer } from '#support/server-process.js';
import { grantee } from '#support/stores/store-entries.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import { CommitCounter } from '../../../server/src/store/postgres/failover/commit-counter.js';

describe(`a PostgreSQL failover with ${LOSSLESS}`, () => {
  const { pair, cleanups, sql, configure, cutReplication, flags, serve, openStore, expectWholePause } =
    useReplicatedPair();

  /** Contends for three names until stopped, and checks each grant against the holder before it. */
  function startLoad(clients: readonly Client[]) {
    const last = new Map<string, { readonly lease: Lease; readonly token: bigint; isDone: boolean }>();
    const load = { grants: 0, isRunning: true, violations: [] as string[] };
    const work = async (client: Client, name: string): Promise<void> => {
      while (load.isRunning) {
        const lease = await client.acquire(name, { ttlMs: 3_000, waitMs: PATIENCE_MS });
        const before = last.get(name);
        const turn = { lease, token: lease.token, isDone: false };
        if (before?.isDone === false && before.lease.state === 'held') load.violations.push(`${name}: two holders`);
        if (before !== undefined && before.token >= turn.token) load.violations.push(`${name}: token fell`);
        last.set(name, turn);
        load.grants += 1;
        await sleep(5);
        turn.isDone = true;
        await lease.release();
      }
    };
    const done = Promise.all(clients.flatMap((client) => ['x', 'x', 'y', 'z'].map((name) => work(client, name))));
    const progress = (): Promise<unknown> => {
      const goal = load.grants + 100;
      return Promise.race([done, eventually(PATIENCE_MS, '100 grants', () => load.grants >= goal || undefined)]);
    };
    const stop = (): Promise<readonly string[]> => {
      load.isRunning = false;
      return done.then(() => load.violations);
    };
    return { progress, stop };
  }

  for (const [event, mode] of [
    ['switchover', 'fast'],
    ['crash', 'immediate'],
  ] as const) {
    it(`ends the pause early after a ${event} under load, with every lease and intent (S1, S2, S7)`, async () => {
      const [a, b, c] = await Promise.all([serve(), serve(), serve()]);
      const leader = await a.client.acquire('leader');
      const reader = await b.client.acquire('report', { mode: 'shared' });
      await a.client.once('invoice', {}, () => 'sent');
      const load = startLoad([a.client, b.client, c.client]);
      await load.progress();
      await pair.old.halt(mode);
      await pair.standby.promote();
      await c.client.acquire('free', { waitMs: PATIENCE_MS });
      await load.progress();

      expect(await load.stop()).to.deep.equal([]);
      for (const name of ['leader', 'report']) expect(await c.client.tryAcquire(name)).to.equal(undefined);
      await Promise.all([leader.extend(), reader.extend()]);
      expect(await c.client.once('invoice', {}, () => 'sent again')).to.include({ result: 'sent' });
      const events = [a, b, c].flatMap(({ server }) => server.logs.map((line) => line.event));
      expect(events).to.include('node_quarantined').and.not.include('postgres_commits_lost');
    });
  }

  it('keeps the whole pause and reports a false declaration if a grant is missing (S1)', async () => {
    const [a, b] = await Promise.all([serve(), serve()]);
    const first = await a.client.acquire('replicated');
    await configure(pair.old, 'synchronous_standby_names', '');
    await cutReplication();
    const check = await runServer({ args: [...flags(), LOSSLESS, '--check', ...ANY_PORTS] });
    expect(check.stdout).to.include('warning: postgres: has no synchronous standby');
    const lost = await a.client.acquire('job');
    await pair.old.halt();
    await pair.standby.promote();

    await a.server.logged(({ event }) => event === 'postgres_commits_lost');
    await expectWholePause();
    // Each server reconnects after its own backoff, and so does each connection for messages between servers.
    await b.server.logged(({ event }) => event === 'node_quarantined');
    expect(await b.client.tryAcquire('job').catch(String)).to.include(
      'database failover: nothing is granted for another',
    );
    for (const lease of [first, lost]) lease.assertHeld();
    expect(await (await fetch(a.server.metricsUrl ?? '')).text()).to.include('commit_losses_total 1\n');
    const diagnosis = await eventually(PATIENCE_MS, 'a diagnosis of both servers', async () => {
      const { stdout } = await runHoldfast(['doctor'], { server: b.server.address });
      return stdout.includes('not checked') ? undefined : stdout;
    });
    expect(diagnosis).to.include(`${LOSSLESS}: the declaration is false`);
  });

  it('lets a server that stops during the pause confirm the promotion first', async () => {
    const [a, b] = await Promise.all([serve(), serve()]);
    await pair.old.halt('fast');
    await pair.standby.promote();
    await b.server.logged(({ event }) => event === 'node_quarantined');
    await b.server.stop();
    await a.client.acquire('free', { waitMs: PATIENCE_MS });
    expect(await sql(pair.standby, 'select from holdfast.servers')).to.have.length(1);
  });

  it('keeps the whole pause if only an intent is missing (S7)', async () => {
    const commits = new CommitCounter('a');
    const counted: string[] = [];
    const count = commits.count.bind(commits);
    commits.count = (call, ...rest) => {
      counted.push(call.text);
      return count(call, ...rest);
    };
    let isReported = false;
    const commitsLost = (): void => {
      isReported = true;
    };
    await openStore({ commits, events: { ...defaults('').events, commitsLost } });
    const intents = openIntentsOn(pair.database, { commits });
    cleanups.push(() => intents.close());
    await configure(pair.old, 'synchronous_standby_names', '');
    await cutReplication();
    const attempt = { namespace: 'default', key: 'invoice', leaseId: 'lease', token: 1n, identity: '' };
    await intents.begin(attempt, { fingerprint: '', clientName: '', takeOver: false });
    // On a slow machine, the commit that the store makes every second is lost too, and would hide an uncounted intent.
    expect(counted.join()).to.match(/begin_intents?\(/);
    await pair.old.halt();
    await pair.standby.promote();
    await expectWholePause();
    await eventually(PATIENCE_MS, 'a report of the lost commit', () => isReported || undefined);
  });

  it('keeps the whole pause while the old primary is writable (S1)', async () => {
    await openStore();
    await pair.standby.promote();
    await expectWholePause();
  });

  it('keeps the whole pause if the new clock is noticeably ahead (S3)', async () => {
    let behindMs = 0;
    const nowMs = (): number => systemClock.nowMs() - behindMs;
    await openStore({ clock: { ...systemClock, nowMs }, sinceBootMs: nowMs });
    await pair.old.halt('fast');
    behindMs = 2_000;
    await pair.standby.promote();
    await expectWholePause();
  });

  it('keeps the whole pause if the old clock was set back just before a grant (S1)', async () => {
    // To the store, its own clock running ahead looks like the database's clock going back.
    let setBackMs = 0;
    const nowMs = (): number => systemClock.nowMs() + setBackMs;
    const store = await openStore({ clock: { ...systemClock, nowMs } });
    setBackMs = 30_000;
    await store.granted('job', grantee('h'));
    expect(await sql(pair.old, 'select from holdfast.commits where set_back_at is not null')).to.not.deep.equal([]);
    await pair.old.halt();
    await pair.standby.promote();
    await expectWholePause();
  });

  it('is suggested by doctor, with its conditions, to a server that has a synchronous standby', async () => {
    const doctor = async (args: string[]): Promise<string> => {
      const { server } = await serve(undefined, args);
      return (await runHoldfast(['doctor'], { server: server.address })).stdout;
    };
    expect(await doctor([LOSSLESS])).to.not.include('has a synchronous standby');
    expect(await doctor([]))
      .to.match(/note.*has a synchronous standby/)
      .and.match(/--postgres-lossless-failover if .*every confirmed commit.*old primary commits nothing/);
  });

  it('lengthens a lease by an offset too small to be noticed, and keeps a name whose release is lost (S3, S4)', async () => {
    const OFFSET_MS = 90;
    let behindMs = 0;
    const nowMs = (): number => systemClock.nowMs() - behindMs;
    const store = await openStore({ clock: { ...systemClock, nowMs }, sinceBootMs: nowMs, clockRateDrift: 0.001 });
    await store.granted('job', grantee('h', { ttlMs: 120_000 }));
    const expiry = `select expires_at from holdfast.leases where name = 'job'`;
    const [before] = await sql(pair.old, expiry);
    await cutReplication();
    expect(await store.release('job', 'h')).to.equal('released');
    await pair.old.halt();
    behindMs = OFFSET_MS;
    await pair.standby.promote();
    await eventually(PATIENCE_MS, 'a grant', async () => {
      return (await store.acquire('free', grantee('x'))).kind === 'granted' || undefined;
    });
    const [after] = await sql(pair.standby, expiry);
    expect(after.expires_at - before.expires_at).to.be.at.least(OFFSET_MS - 1);
    expect(await store.acquire('job', grantee('x'))).to.include({ kind: 'held' });
  });

  it('counts commits behind a transaction pooler, whatever the defaults of the database', async () => {
    await sql(pair.old, `alter role holdfast set default_transaction_isolation = serializable`);
    await sql(pair.old, `alter role holdfast set synchronous_commit = off`);
    const pooler = await startPgBouncer(pair.old, 2);
    cleanups.push(() => pooler.stop());
    const store = await openStore({ address: addressOn(pair.database, pooler.port) });
    for (const name of ['a', 'b', 'c']) await store.granted(name, grantee(name));
    const [{ total }] = await sql(pair.old, 'select sum(count)::integer as total from holdfast.commits where lane > 0');
    expect(total).to.be.at.least(3);
  });

  it('does not acknowledge a hand-off that is visible but not on the standby (S1, S6)', async () => {
    const store = await openStore({ callDeadlineMs: 30_000 });
    const from = { secret: 'h', token: await store.granted('job', grantee('h', { ttlMs: 120_000 })) };
    await cutReplication();
    const waiting = `from pg_stat_activity where wait_event = 'SyncRep' and query like '%hand_off%'`;
    for (const attempt of ['first', 'repeated']) {
      let answer: { readonly kind: string } | undefined;
      void store.handOff('job', from, grantee('next')).then((result) => {
        answer = result;
      });
      await eventually(PATIENCE_MS, 'an answer', async () => {
        await sql(pair.old, `select pg_cancel_backend(pid) ${waiting}`);
        return answer;
      });
      expect(answer, attempt).to.include({ kind: 'unavailable' });
    }
    expect(await sql(pair.old, `select from holdfast.leases where token > ${from.token}`)).to.have.length(1);
    await pair.old.halt();
  });
});
