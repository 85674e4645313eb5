import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { request } from 'node:http';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { startHoldfast } from '#support/holdfast-command.js';
import { errorOf } from '#support/postgres/ledger.js';
import { ROOT } from '#support/project-root.js';
import { run } from '#support/snippets.js';

describe('three replicas of the payments example', () => {
  const deployment = new Deployment({ store: 'postgres', servers: 1, args: ['--default-ttl', '5s'] });
  const replicas: { child: ChildProcess; url: string }[] = [];
  const rows = async (query: string) => (await deployment.database.client.query(query)).rows;

  async function start(index: number): Promise<void> {
    const env = { DATABASE_URL: deployment.database.url, HOLDFAST_SERVER: deployment.server().address };
    const child = spawn(process.execPath, ['--import', 'tsx', 'examples/payments/service.ts'], {
      cwd: ROOT,
      env: { ...process.env, ...env, PGAPPNAME: String(index), PORT: '0', STATEMENT_EVERY_MS: '1000' },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    deployment.own({ stop: () => child.kill('SIGKILL') });
    const [line] = await Promise.race([once(createInterface(child.stdout), 'line'), once(child, 'exit')]);
    expect(line).to.include('listening');
    replicas[index] = { child, url: line.split(' ').at(-1) };
  }

  async function stop(index: number, signal: NodeJS.Signals): Promise<void> {
    const { child } = replicas[index] as (typeof replicas)[number];
    child.kill(signal);
    const ending = await once(child, 'exit');
    if (signal === 'SIGKILL') return;
    expect(ending).to.deep.equal([0, null]);
    const { stdout } = await startHoldfast(['ls'], { server: deployment.server().address }).ended;
    // The lock of a tick has a minimum hold.
    const left = stdout.split('\n').filter((line) => line.includes(`/${child.pid} `) && !line.includes('/tick/'));
    expect(left).to.deep.equal([]);
  }

  /** Repeats a payment at the replicas in turn, as a client behind a balancer would, and returns its id. */
  async function pay(number: number): Promise<number> {
    const [token, to] = number % 2 === 0 ? ['ann-1', 'bob'] : ['bob-1', 'ann'];
    const headers = {
      authorization: `Bearer ${token}`,
      'idempotency-key': `k${number}`,
      'content-type': 'application/json',
    };
    for (let turn = number; turn < number + 1_000; turn += 1) {
      const answer = await fetch(`${replicas[turn % 3]?.url}/payments`, {
        method: 'POST',
        headers,
        body: JSON.stringify({ to, cents: 3 }),
      })
        .then(async (response) => ({ status: response.status, text: await response.text() }))
        .catch(() => undefined);
      if (answer?.status === 201) return JSON.parse(answer.text).id;
      if (answer !== undefined) expect(answer.status, answer.text).to.be.oneOf([409, 503]);
      await sleep(50);
    }
    throw new Error(`payment ${number} got no answer`);
  }

  /** Stops a replica while the body of a payment is still on its way there, and returns the payment's id. */
  async function stopDuringPayment(index: number): Promise<number> {
    const { url } = replicas[index] as (typeof replicas)[number];
    const headers = {
      authorization: 'Bearer ann-1',
      'idempotency-key': 'late',
      'content-type': 'application/json',
      expect: '100-continue',
    };
    const payment = request(`${url}/payments`, { method: 'POST', headers });
    await once(payment, 'continue');
    const stopped = stop(index, 'SIGTERM');
    const isRefused = (): Promise<true | undefined> =>
      fetch(url).then(
        () => undefined,
        () => true,
      );
    await eventually(PATIENCE_MS, 'a closed port', isRefused);
    const [response] = await once(payment.end(JSON.stringify({ to: 'bob', cents: 3 })), 'response');
    const body = await text(response);
    expect(response.statusCode, body).to.equal(201);
    await stopped;
    return JSON.parse(body).id;
  }

  /** Freezes the leader after its guard has passed, and thaws it once its successor has notified a payee. */
  async function freezeLeader(): Promise<void> {
    // A table lock keeps the leader inside its transaction until it is frozen.
    await rows('begin; lock table payments');
    const { application_name: index } = await eventually(PATIENCE_MS, 'a waiting leader', async () => {
      await rows('select pg_stat_clear_snapshot()');
      const waiting = await rows(`select application_name from pg_stat_activity
        where pg_backend_pid() = any (pg_blocking_pids(pid)) and query like 'update "payments"%'`);
      return waiting[0];
    });
    const { child, url } = replicas[Number(index)] as (typeof replicas)[number];
    child.kill('SIGSTOP');
    await rows(`set local holdfast.guard = 'on'; select holdfast_guard.pass(array['test'], array[0]);
      update payments set notified = false; commit`);
    await allNotified();
    child.kill('SIGCONT');
    expect((await fetch(`${url}/balance`, { headers: { authorization: 'Bearer ann-1' } })).status).to.equal(200);
  }

  async function allNotified(): Promise<void> {
    const isDone = async () => (await rows('select from payments where not notified')).length === 0 || undefined;
    await eventually(PATIENCE_MS, 'all notices', isDone);
  }

  afterEach(() => deployment.stop());

  it('are strict TypeScript', () => run(join(ROOT, 'node_modules/.bin/tsc'), '-p', 'examples/payments'));

  it('conserve money and repeat nothing through a rolling deploy, a crash, a server restart and a frozen leader', async () => {
    await deployment.start();
    await Promise.all([0, 1, 2].map(start));
    const ids: number[] = [];
    let [next, isOver] = [0, false];
    const traffic = Promise.all(
      Array.from({ length: 4 }, async () => {
        while (!isOver) {
          const number = next++;
          const [id, again] = await Promise.all([pay(number), pay(number)]);
          expect(again).to.equal(id);
          ids.push(id);
        }
      }),
    );
    const progress = async (): Promise<unknown> => {
      const [paid, { length: ticks }] = [ids.length, await rows('select from statements')];
      const hasMore = async () =>
        (ids.length > paid + 8 && (await rows('select from statements')).length > ticks) || undefined;
      return await Promise.race([traffic, eventually(PATIENCE_MS, 'more payments and a tick', hasMore)]);
    };

    try {
      for (const [index, signal] of (['SIGTERM', 'SIGINT', 'SIGTERM'] as const).entries()) {
        await progress();
        await stop(index, signal);
        await start(index);
      }
      // The first replica has waited longest, so it is the leader.
      await stop(0, 'SIGKILL');
      await start(0);
      await progress();
      await deployment.server().kill('SIGKILL');
      await deployment.restart(1);
      await progress();
    } finally {
      isOver = true;
    }
    await traffic;
    await allNotified();
    await freezeLeader();
    for (const turn of [0, 1, 2]) ids.push(await pay(next + turn));
    ids.push(await stopDuringPayment(0));
    for (const index of [1, 2]) await stop(index, 'SIGTERM');
    for (const table of ['accounts', 'payments', 'statements']) {
      expect(await errorOf(rows(`delete from ${table}`)), table).to.include({ code: 'HF004' });
    }

    expect((await rows('select id from payments')).map(({ id }) => id)).to.have.members(ids);
    const net = await rows(`select sum(case payee when 'ann' then cents else -cents end)::int as cents from payments`);
    expect(await rows('select cents from accounts order by id')).to.deep.equal([
      { cents: 10_000 + net[0].cents },
      { cents: 10_000 - net[0].cents },
    ]);
    expect(
      await rows('select at from statements group by at having count(*) > 1 or min(cents) <> 20000'),
    ).to.deep.equal([]);
  });
});
