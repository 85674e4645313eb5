import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { NothingDoneError } from '@holdfast/client';
import { LeaseLostError, LockClient, WaitTimeoutError } from '@holdfast/client/fetch';
import { Queue, Worker } from 'bullmq';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { feature } from '#support/features/feature.js';
import { type RunningCommand, startHoldfast } from '#support/holdfast-command.js';
import { startRedis } from '#support/redis-server.js';
import { parseHandle } from '../../../client/src/unary/handle-text.js';

const REACQUIRE = { reacquire: true } as const;
const failureOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);

feature('locks that outlive a process', (deployment) => {
  let locks: LockClient;
  let name: string;
  beforeEach(() => {
    locks = new LockClient(deployment.httpUrl, { timeoutMs: 20_000 });
    name = `outliving/${randomUUID()}`;
  });

  const step = (handle: string, ...args: readonly string[]): RunningCommand =>
    startHoldfast(['run', '--use-handle', ...args], { server: deployment.address, env: { HOLDFAST_HANDLE: handle } });

  /** Returns the handle of a lock that has been released. */
  const ended = async (...request: Parameters<LockClient['acquire']>): Promise<string> => {
    const text = (await locks.acquire(...request)).handOff();
    await locks.restore(text).release();
    return text;
  };

  it('are extended by holdfast run --use-handle beyond their TTL, and stay held after a signal', async () => {
    const client = await deployment.connect();
    const lock = await locks.acquire([`${name}/other`, name], { ttlMs: 4_000 });
    const { token } = lock;
    const text = lock.handOff();
    // This keeps the lock while the command starts, however slowly.
    const running = await locks.restore(text, { takeOver: false }).using(async (kept) => {
      const started = step(text, name, '--', 'sh', '-c', 'echo "token $HOLDFAST_TOKEN"; exec sleep 600');
      await started.wrote(`token ${token}`);
      kept.handOff();
      return started;
    });
    expect(await failureOf(client.acquire(name, { waitMs: 5_000 }))).to.be.instanceOf(WaitTimeoutError);
    running.signal('SIGTERM');
    expect(await running.ended).to.include({ code: 143, stderr: '' });
    expect(await locks.restore(text).using((next) => next.token)).to.equal(token);
  });

  it('stop a step when revoked, and start none with an ended or wrong handle', async () => {
    const text = (await locks.acquire(name, { ttlMs: 12_000 })).handOff();
    const misused = await Promise.all([
      step(text, text.slice(0, 200), '--', 'echo', 'ran').ended,
      step(text, name, '--ttl', '5s', '--', 'echo', 'ran').ended,
      step(text, name, '--namespace', 'other', '--', 'echo', 'ran').ended,
      step('', name, '--', 'echo', 'ran').ended,
    ]);
    for (const run of misused) expect(run).to.include({ code: 64, stdout: '' }).and.not.satisfy(leaksHandle);
    const running = step(text, name, '--namespace', 'default', '--', 'sh', '-c', 'echo started; exec sleep 600');
    await running.wrote('started');
    await deployment.cli('revoke', name, '--yes');
    expect(await running.ended).to.include({ code: 76 });
    await locks.restore(text).release();
    expect(await step(text, name, '--', 'echo', 'ran').ended).to.include({ code: 76, stdout: '' });
  });

  it('stay lost when a late Acquire has got their key another lease, and do not release that one (S4)', async () => {
    const text = (await locks.acquire(name, { ttlMs: 2_000 })).handOff();
    await (await locks.acquire(name)).release();
    const late = await fetch(`${deployment.httpUrl}/holdfast.v1.LockService/Acquire`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ ...parseHandle(text).lock, waitMs: 5_000 }),
    });
    const { token } = (await late.json()) as { token: string };
    const restored = locks.restore(text);
    expect(await failureOf(restored.extend())).to.be.instanceOf(LeaseLostError);
    await restored.release();
    const commands = [
      step(text, name, '--', 'true').ended,
      deployment.cli('extend', text),
      deployment.cli('release', text),
    ];
    expect((await Promise.all(commands)).map(({ code }) => code)).to.deep.equal([76, 76, 0]);
    expect((await locks.holders(name)).map((holder) => String(holder.token))).to.deep.equal([token]);
  });

  it('start no step after a revocation', async () => {
    const text = (await locks.acquire(name, { ttlMs: 60_000 })).handOff();
    await deployment.cli('revoke', name, '--yes');
    const { code, stderr } = await step(text, name, '--', '/no/such/command').ended;
    expect([code, stderr.trim()]).to.deep.equal([76, `holdfast: lease revoked: an operator revoked ${name}`]);
    expect(await deployment.cli('extend', text)).to.include({ code: 76, stdout: '' });
  });

  it('are acquired again with their kind, namespace and value, once, and only if they have ended', async () => {
    const elsewhere = new LockClient(deployment.replica(1).httpUrl, { namespace: 'other' });
    for (const [wanted, mode, slot] of [
      [[name, `${name}/b`], 'exclusive', undefined],
      [name, 'shared', undefined],
      [{ name, of: 1 }, 'exclusive', 0],
    ] as const) {
      const text = await ended(wanted, { mode, value: 'export' });
      const lock = elsewhere.restore(text, { ...REACQUIRE, waitMs: 5_000 });
      await Promise.all([lock.extend(), lock.extend()]);
      const { reacquired, token } = lock;
      expect([reacquired, token > BigInt(locks.restore(text).toJSON().token)]).to.deep.equal([true, true]);
      const [holder, ...others] = await locks.holders(name);
      expect([holder?.token, holder?.mode, holder?.slot, holder?.value]).to.deep.equal([token, mode, slot, 'export']);
      expect(others).to.deep.equal([]);
      expect(await failureOf(locks.restore(text).extend())).to.be.instanceOf(LeaseLostError);
      const next = locks.restore(lock.handOff(), REACQUIRE);
      expect(await next.using((held) => [held.reacquired, held.token])).to.deep.equal([false, token]);
    }
  });

  it('are not acquired again while another holds them, after a loss in use, or after a release', async () => {
    const text = await ended(name);
    const rival = await locks.acquire(name);
    const impatient = locks.restore(text, { ...REACQUIRE, waitMs: 0 }).using(() => 'ran');
    expect(await failureOf(impatient)).to.be.instanceOf(WaitTimeoutError);

    const abandoned = locks.restore(text, REACQUIRE);
    const waiting = failureOf(abandoned.extend());
    await eventually(PATIENCE_MS, 'a waiter', async () => {
      const [listed] = JSON.parse((await deployment.cli('ls', name, '--json')).stdout);
      return listed.waiters > 0 || undefined;
    });
    await abandoned.release();
    const rivalText = rival.handOff();
    const inUse = locks.restore(rivalText, { ...REACQUIRE, takeOver: false });
    await inUse.extend();
    await locks.restore(rivalText).release();
    expect(await waiting).to.be.instanceOf(LeaseLostError);
    expect(await failureOf(inUse.extend())).to.be.instanceOf(LeaseLostError);
    await locks.acquire(name, { waitMs: 5_000 });
  });

  it('carry a BullMQ job through a backlog, a retry and a second delivery, and run it once', async () => {
    const [client, redis] = await Promise.all([deployment.connect(), startRedis()]);
    const connection = { url: redis.url };
    const queue = new Queue<string>('exports', { connection });
    const tokens: bigint[] = [];
    const worker = new Worker<string>(
      'exports',
      (job) =>
        locks.restore(job.data, REACQUIRE).using(async (lock) => {
          const { replayed } = await client.once(name, {}, () => {
            if (tokens.push(lock.token) === 2) throw new NothingDoneError('the mail server is busy');
          });
          return { reacquired: lock.reacquired, replayed };
        }),
      { connection, autorun: false },
    );
    try {
      const lock = await locks.acquire(name, { ttlMs: 3_000 });
      tokens.push(lock.token);
      const text = lock.handOff();
      await queue.add('export', text, { attempts: 2 });
      // The lock is free only after the handle has expired in the queue.
      await client.using(name, () => undefined);
      void worker.run();
      expect((await once(worker, 'completed'))[1]).to.deep.equal({ reacquired: true, replayed: false });
      const [[, second]] = await Promise.all([once(worker, 'completed'), queue.add('export', text)]);
      expect(second).to.deep.equal({ reacquired: true, replayed: true });
      const [first = 0n, failed = 0n, done = 0n] = tokens;
      expect([tokens.length, first < failed, failed < done]).to.deep.equal([3, true, true]);
    } finally {
      await Promise.all([worker.close(), queue.close()]);
      await redis.stop();
    }
  });

  it('name --max-ttl when their TTL is refused', async () => {
    const refused = await failureOf(locks.acquire(name, { ttlMs: 600_000 }));
    expect(refused).to.have.property('message').that.includes('--max-ttl');
    expect((await deployment.cli('acquire', name, '--ttl', '30m')).stderr).to.include('--max-ttl');
    expect((await deployment.cli('run', name, '--ttl', '30m', '--', 'true')).stderr).to.include('--max-ttl');
  });
});

function leaksHandle({ stderr }: { readonly stderr: string }): boolean {
  return stderr.includes('hfl1_');
}
