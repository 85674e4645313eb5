import type { Lease } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { addressOn, defaults } from '#support/postgres/postgres-stores.js';
import { LOSSLESS, useReplicatedPair } from '#support/postgres/replicated-pair.js';
import { startServer } from '#support/server-process.js';
import { grantee } from '#support/stores/store-entries.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import { CommitCounter } from '../../../server/src/store/postgres/failover/commit-counter.js';

const TRUSTED = [LOSSLESS, '--postgres-trusted-failover'];

describe('a PostgreSQL failover while a server is silent', () => {
  const { pair, cleanups, sql, until, configure, cutReplication, serve, openStore, expectWholePause } =
    useReplicatedPair();

  /** Retries, because the client of a server that was frozen must first resume its lease. */
  const extend = (lease: Lease): Promise<unknown> =>
    eventually(PATIENCE_MS, 'an extension', () =>
      lease.extend().then(
        () => true,
        () => undefined,
      ),
    );

  it('waits for a silent server that lacks the trusted option, even if another has it (S1)', async () => {
    const [a, cautious] = await Promise.all([serve(startServer, TRUSTED), serve(startServer)]);
    const lease = await cautious.client.acquire('job');
    const doctor = async (): Promise<string> =>
      (await runHoldfast(['doctor'], { server: a.server.address })).stdout.replace(/\s+/g, ' ');
    const [{ id }] = await sql(pair.old, 'select id from holdfast.servers where not trusts_failover');
    expect(await doctor()).to.include(`has no effect while these servers lack it: ${id}`);
    cautious.server.signal('SIGSTOP');
    await sql(pair.old, `update holdfast.servers set seen_at = now() - interval '1 min' where id = '${id}'`);
    expect(await doctor())
      .to.include(`silent servers are still registered: ${id}`)
      .and.include('lower_ceiling');

    await pair.old.halt('fast');
    await pair.standby.promote();
    await until(pair.standby, `select from holdfast.promotion where noticed_at < now() - interval '7 s' and not ended`);
    expect(await doctor())
      .to.include(`have not confirmed the promotion: ${id}`)
      .and.not.include('lower_ceiling');
    cautious.server.signal('SIGCONT');
    await a.client.acquire('free', { waitMs: PATIENCE_MS });
    await extend(lease);
  });

  it('with the trusted option, does not wait for a silent server, or pause again when it returns (S1)', async () => {
    const [a, b] = await Promise.all([serve(startServer, TRUSTED), serve(startServer, TRUSTED)]);
    const lease = await b.client.acquire('job');
    b.server.signal('SIGSTOP');
    await pair.old.halt();
    await pair.standby.promote();
    await a.client.acquire('free', { waitMs: PATIENCE_MS });
    expect(await a.client.tryAcquire('job')).to.equal(undefined);

    const [pause] = await sql(pair.standby, 'select resumes_at, now() from holdfast.state');
    b.server.signal('SIGCONT');
    const isBack = `count(*) = 2 and min(seen_at) > '${pause.now.toISOString()}'`;
    await until(pair.standby, `select from holdfast.servers having ${isBack}`);
    await b.client.acquire('later', { waitMs: PATIENCE_MS });
    await extend(lease);
    // A server that stops has compared its counters.
    await b.server.stop();
    expect(await sql(pair.standby, 'select resumes_at from holdfast.state')).to.deep.equal([
      { resumes_at: pause.resumes_at },
    ]);
  });

  for (const trustsFailover of [false, true]) {
    describe(`${trustsFailover ? 'with' : 'without'} the trusted option`, () => {
      it('keeps the whole pause if an idle survivor misses a test commit (S1)', async () => {
        await openStore({ trustsFailover });
        await configure(pair.old, 'synchronous_standby_names', '');
        await cutReplication();
        const unregistered = await serve(startServer, trustsFailover ? TRUSTED : [LOSSLESS]);
        await unregistered.client.acquire('job');
        // The second test commit proves that the first was acknowledged.
        for (let commits = 0; commits < 2; commits += 1) {
          const [{ now }] = await sql(pair.old, 'select now()::text');
          await until(pair.old, `select from holdfast.commits where server = 'a' and written_at > '${now}'`);
        }
        await unregistered.server.kill();
        await pair.old.halt();
        await pair.standby.promote();
        await expectWholePause();
      });
    });
  }

  it('with the trusted option, raises the token of a lost grant, and pauses when its server returns (S2)', async () => {
    const BEHIND_MS = 4_000;
    let behindMs = 0;
    const b = await serve(startServer, TRUSTED);
    await until(pair.standby, 'select from holdfast.servers');
    // The survivor counts no test commit, as if it were cut off together with the standby.
    const commits = Object.assign(new CommitCounter('a'), { parameters: () => ['{}', '{}'] });
    const sinceBootMs = (): number => systemClock.nowMs() + behindMs;
    const survivor = await openStore({ trustsFailover: true, commits, sinceBootMs });
    // A second silent server cannot reach the new primary.
    const proxy = await TcpProxy.start(`127.0.0.1:${pair.standby.port}`);
    cleanups.push(() => proxy.stop());
    proxy.cut(true);
    const losses: string[] = [];
    const hosts = [pair.old.port, Number(proxy.address.split(':')[1])].map((port) => ({ host: '127.0.0.1', port }));
    const cutOff = await openStore({
      ...{ serverId: 'c', commits: new CommitCounter('c'), trustsFailover: true },
      address: { ...addressOn(pair.database), hosts },
      events: { ...defaults('').events, commitsLost: () => void losses.push('c') },
    });
    await configure(pair.old, 'synchronous_standby_names', '');
    await cutReplication();
    await cutOff.granted('other job', grantee('h'));
    const lost = await b.client.acquire('job');
    const lostToken = lost.token;
    b.server.signal('SIGSTOP');
    await pair.old.halt();
    behindMs = BEHIND_MS;
    const oldClockMs = Date.now() + BEHIND_MS;
    await pair.standby.promote();
    const token = await eventually(PATIENCE_MS, 'a grant', async () => {
      const answer = await survivor.acquire('job', grantee('x'));
      return answer.kind === 'granted' ? answer.token : undefined;
    });
    expect(token > lostToken).to.equal(true);
    expect(Number(token / 1_000n), 'the clock in the token').to.be.above(oldClockMs + 3_000);

    proxy.heal();
    await eventually(PATIENCE_MS, 'a report of the loss', () => losses[0]);
    await until(pair.standby, `select from holdfast.state where resumes_at > now() + interval '5 min'`);
    b.server.signal('SIGCONT');
    await b.server.logged(({ event }) => event === 'postgres_commits_lost');
    await eventually(PATIENCE_MS, 'the loss of the lease', async () => {
      await lost.extend().catch(() => undefined);
      return lost.state === 'lost' || undefined;
    });
  });
});
