import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { inspect } from 'node:util';
import { LeaseLostError, LockClient, WaitTimeoutError } from '@holdfast/client/fetch';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { feature } from '#support/features/feature.js';
import { LockCaller } from '#support/wire/lock-caller.js';

const failureOf = (call: Promise<unknown>): Promise<unknown> => call.catch((error: unknown) => error);

feature('lock handles', (deployment) => {
  let locks: LockClient;
  let name: string;
  beforeEach(() => {
    locks = new LockClient(deployment.httpUrl, { name: 'handler', timeoutMs: 20_000 });
    name = `handles/${randomUUID()}/größe`;
  });

  it('pass a lock to another client, where it is valid only after an extension', async () => {
    const client = await deployment.connect();
    let text: string;
    let token: bigint;
    {
      await using lock = await locks.acquire(name, { value: 'export' });
      token = lock.token;
      text = lock.handOff();
      expect(() => lock.token).to.throw(LeaseLostError, 'handed off');
    }
    const holder = { clientName: 'handler', value: 'export', token, mode: 'exclusive', slot: undefined };
    for (const holders of [await locks.holders(name), await client.holders(name)]) {
      const { remainingMs } = holders[0] ?? {};
      expect(holders).to.deep.equal([{ ...holder, leaseId: locks.restore(text).id, remainingMs }]);
      expect(remainingMs).to.be.within(1, 31_000);
    }

    const restored = new LockClient(deployment.replica(1).httpUrl, { namespace: 'other' }).restore(` ${text}\r\n`);
    expect(restored.remainingMs()).to.equal(0);
    expect(() => restored.token).to.throw(LeaseLostError, 'until extend() succeeds');
    expect(() => restored.signal).to.throw(LeaseLostError);
    expect(await restored.using((lock) => lock.token)).to.equal(token);
    expect(await client.holders(name)).to.deep.equal([]);
    expect(await failureOf(locks.restore(text).using(() => 'ran'))).to.be.instanceOf(LeaseLostError);
  });

  it('go to one of two workers that restore the same text, whose release frees nothing (S1)', async () => {
    const workers = [0, 1].map((index) => new LockClient(deployment.replica(index).httpUrl, { timeoutMs: 20_000 }));
    for (const [wanted, mode] of [
      [name, 'exclusive'],
      [name, 'shared'],
      [[name, `${name}/b`], 'exclusive'],
      [{ name, of: 3, permits: 2 }, 'exclusive'],
    ] as const) {
      const lock = await locks.acquire(wanted, { mode });
      const { id, slots, token } = lock;
      let text = lock.handOff();
      for (const _ of ['from the producer', 'from a worker']) {
        const handles = workers.map((worker) => worker.restore(text));
        const failures = await Promise.all(handles.map((handle) => failureOf(handle.extend())));
        const [winner, loser] = failures[0] === undefined ? handles : handles.toReversed();
        expect(failures.find(Boolean)).to.be.instanceOf(LeaseLostError);
        expect(String(failures.find(Boolean))).to.match(/new text from handOff.*reacquire/);
        await Promise.all([loser.release(), locks.restore(text).release()]);
        expect(await locks.tryAcquire(wanted)).to.equal(undefined);
        await winner.extend();
        expect([winner.id, winner.slots, winner.token]).to.deep.equal([id, slots, token]);
        text = winner.handOff();
      }
      await locks.restore(text).release();
      await (await locks.acquire(wanted, { waitMs: 10_000 })).release();
    }
  });

  it('move to one of two new keys over gRPC, and refuse a move without its fields', async () => {
    const caller = new LockCaller(deployment.address);
    const lock = { names: [name], key: randomUUID() };
    const { token } = await caller.call('Acquire', lock);
    const move = (fields: object) => caller.call('Move', { ...lock, token, new_key: randomUUID(), ...fields });
    const refusals = await Promise.all([{ new_key: 'short' }, { new_key: lock.key }, { token: 0 }].map(move));
    const answers = await Promise.all([{}, {}].map(move));
    caller.close();
    expect(refusals.map(({ reason }) => reason)).to.deep.equal(['FIELD_INVALID', 'FIELD_INVALID', 'FIELD_INVALID']);
    expect(answers.map(({ reason }) => reason)).to.have.members([undefined, 'LEASE_LOST']);
  });

  it('hold read locks, permits and several names, and list their holders', async () => {
    const client = await deployment.connect();
    const held = [
      await locks.acquire(name, { mode: 'shared' }),
      await locks.acquire(name, { mode: 'shared' }),
      await locks.acquire({ name, of: 1 }),
      await locks.acquire([`${name}/a`, `${name}/b`]),
    ];
    for (const asker of [locks, client]) {
      const kinds = (await asker.holders(name)).map(({ mode, slot }) => `${mode} ${slot}`);
      expect(kinds).to.deep.equal(['shared undefined', 'shared undefined', 'exclusive 0']);
    }
    for (const wanted of [name, { name, of: 1 }, `${name}/b`])
      expect(await locks.tryAcquire(wanted)).to.equal(undefined);
    for (const lock of held) {
      const secret = JSON.parse(Buffer.from(lock.handOff().slice(5), 'base64url').toString()).lock.key;
      expect(JSON.stringify(lock) + inspect(lock, { showHidden: true })).not.to.include(secret);
    }
  });

  it('stay held for longer than their TTL inside using, and abort when revoked', async () => {
    const client = await deployment.connect();
    const lock = await locks.acquire(name, { ttlMs: 3_000 });
    const failure = await failureOf(
      lock.using(async ({ signal }) => {
        expect(await failureOf(client.acquire(name, { waitMs: 3_500 }))).to.be.instanceOf(WaitTimeoutError);
        lock.assertHeld();
        const aborted = once(signal, 'abort');
        await deployment.cli('revoke', name, '--yes');
        await aborted;
        throw new Error('interrupted');
      }),
    );
    expect(failure).to.be.instanceOf(LeaseLostError).and.have.nested.property('cause.message', 'interrupted');
  });

  it('end before the next holder starts if nothing extends them', async () => {
    const client = await deployment.connect();
    const lock = await locks.acquire(name, { ttlMs: 2_000 });
    const { signal } = lock;
    await client.acquire(name);
    expect(signal.aborted).to.equal(true);
    expect(await failureOf(lock.extend())).to.be.instanceOf(LeaseLostError);
  });

  it('wait across several requests, time out, and leave nothing behind when cancelled', async () => {
    const client = await deployment.connect({ name: 'owner' });
    const lease = await client.acquire(name);
    const brief = new LockClient(deployment.httpUrl, { timeoutMs: 1_000 });
    expect(await failureOf(brief.acquire(name, { waitMs: 1_500 }))).to.be.instanceOf(WaitTimeoutError);
    const abort = new AbortController();
    const cancelled = failureOf(locks.acquire(name, { signal: abort.signal }));
    const waiting = locks.acquire(name);
    await eventually(PATIENCE_MS, 'two waiters', async () => {
      const [listed] = JSON.parse((await deployment.cli('ls', name, '--json')).stdout);
      return listed.waiters >= 2 || undefined;
    });
    abort.abort('no longer needed');
    expect(await cancelled).to.equal('no longer needed');
    await lease.release();
    expect(await (await waiting).release()).to.equal('released');
    await client.acquire(name, { waitMs: 5_000 });
  });

  it('survive a lost answer, a dead server and a proxy error', async () => {
    let calls = 0;
    const unreliable = new LockClient([deployment.replica(0).httpUrl, `${deployment.replica(1).httpUrl}/`], {
      fetch: async (url, init) => {
        calls += 1;
        if (calls % 3 === 0) return fetch(url, init);
        if (calls % 3 === 2) return new Response('<h1>Conflict</h1>', { status: 409 });
        await fetch(url, init);
        throw new TypeError('fetch failed');
      },
    });
    const lock = unreliable.restore((await unreliable.acquire(name)).handOff());
    await lock.extend();
    await lock.extend();
    expect((await locks.holders(name))[0]?.token).to.equal(lock.token);
    expect(await lock.release()).to.equal('released');
  });

  it('work between holdfast acquire, extend and release and the library', async () => {
    const acquired = await deployment.cli('acquire', name, '--ttl', '50s', '--json');
    const { handle, token } = JSON.parse(acquired.stdout);
    expect(acquired.stderr).not.to.include(handle);
    expect(await deployment.cli('acquire', name, '--ttl', '50s')).to.include({ code: 75, stdout: '' });
    expect(await deployment.cli('extend', handle)).to.include({ code: 0, stdout: `${token}\n` });
    await locks.restore(handle, { takeOver: false }).extend();
    expect(await deployment.cli('release', handle)).to.include({ code: 0, stderr: '' });
    expect(await deployment.cli('extend', handle)).to.include({ code: 76, stdout: '' });
    const again = await deployment.cli('release', handle);
    expect([again.code, again.stderr]).to.satisfy(
      ([code, stderr]: [number, string]) => !code && /not held/.test(stderr),
    );
  });
});
