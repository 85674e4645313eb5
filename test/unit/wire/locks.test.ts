import { randomUUID } from 'node:crypto';
import { Metadata } from '@grpc/grpc-js';
import { expect } from 'chai';
import { LockCaller } from '#support/wire/lock-caller.js';
import { RealCore } from '#support/wire/real-core.js';
import { type Served, serve } from '#support/wire/served.js';
import { until } from '#support/wire/until.js';
import { Quotas } from '../../../server/src/core/model/quotas.js';
import { resourceKey } from '../../../server/src/core/names.js';

/** The server answers before the deadline, unless the machine is overloaded. */
const NOT_YET = ['UNAVAILABLE', 'DEADLINE_EXCEEDED'];

describe('Unary locks', () => {
  let core: RealCore;
  let served: Served;
  let caller: LockCaller;

  beforeEach(async () => {
    core = new RealCore();
    served = await serve(core);
    caller = new LockCaller(served.target);
  });

  afterEach(async () => {
    caller.close();
    await served.stop();
    core.abandon();
    expect(served.defects).to.eql([]);
  });

  it('are acquired, extended and released idempotently', async () => {
    const lock = { names: ['orders/42'], key: randomUUID() };
    const taken = await caller.call('Acquire', { ...lock, ttl_ms: 20_000, client_name: 'nightly' });
    expect(Number(taken['valid_ms'])).to.be.within(15_000, 20_000);
    expect(Number(taken['token'])).to.be.greaterThan(0);
    expect(core.sizes().leases).to.equal(1);

    const again = await caller.call('Acquire', { ...lock, ttl_ms: 20_000, client_name: 'nightly' });
    expect(again['token']).to.equal(taken['token']);
    const other = await caller.call('Acquire', { names: lock.names, key: randomUUID() });
    expect(other).to.include({ code: 'ABORTED', reason: 'HELD' });
    expect(other.message).to.contain('"orders/42" is held by "nightly"');

    const extended = await caller.call('Extend', lock);
    expect(Number(extended['valid_ms'])).to.be.within(15_000, 20_000);
    const listed = core.leaseOn(resourceKey('default', 'orders/42'));
    expect(listed).to.include({ clientName: 'nightly', sessionState: 'attached', ttlMs: 20_000 });

    for (let time = 0; time < 2; time += 1) {
      expect(await caller.call('Release', lock)).to.eql({ outcome: 'OUTCOME_RELEASED' });
    }
    expect(await caller.call('Extend', lock)).to.include({ code: 'FAILED_PRECONDITION', reason: 'LEASE_LOST' });
    expect(await caller.call('Acquire', lock)).to.include({ code: 'FAILED_PRECONDITION', reason: 'LEASE_LOST' });
    const next = await caller.call('Acquire', { names: lock.names, key: randomUUID() });
    expect(BigInt(next['token'] ?? 0) > BigInt(taken['token'] ?? 0)).to.equal(true);
  });

  it('cannot be extended after a revocation', async () => {
    const lock = { names: ['orders/43'], key: randomUUID() };
    await caller.call('Acquire', { ...lock, ttl_ms: 20_000, client_name: 'nightly' });
    const key = resourceKey('default', 'orders/43');
    const { freeWithinMs = 0 } = core.revocations.revoke(key, false) ?? {};
    // Only the remaining validity is returned.
    expect(Number((await caller.call('Extend', lock))['valid_ms'])).to.be.within(1, freeWithinMs);
    expect(core.explain(key)).to.include({ revoked: true, detachedMs: undefined });
    expect(core.explain(key).freeWithinMs).to.be.at.most(freeWithinMs);
    core.revocations.revoke(key, true);
    const next = await caller.call('Acquire', { names: lock.names, key: randomUUID(), wait_ms: 5_000 });
    expect(Number(next['token'])).to.be.greaterThan(0);
    expect(await caller.call('Extend', lock)).to.include({ code: 'FAILED_PRECONDITION', reason: 'LEASE_LOST' });
  });

  it('keep FIFO order across repeated Acquire calls', async () => {
    const names = ['queue'];
    const [holder, first, second] = [randomUUID(), randomUUID(), randomUUID()];
    await caller.call('Acquire', { names, key: holder });
    const waiting = { names, wait_ms: 60_000 };
    const asked = await caller.call('Acquire', { ...waiting, key: first }, 300);
    expect(asked.code).to.be.oneOf(NOT_YET);

    const later = caller.call('Acquire', { ...waiting, key: second });
    await until('both wait', () => core.sizes().waiters === 2);
    const sooner = caller.call('Acquire', { ...waiting, key: first });
    const queue = () => core.explain(resourceKey('default', 'queue')).waiters;
    await until('both listen', () => queue().every(({ passedOver }) => !passedOver));
    await caller.call('Release', { names, key: holder });
    expect(Number((await sooner)['token'])).to.be.greaterThan(0);

    await caller.call('Release', { names, key: second });
    expect(await later).to.include({ code: 'FAILED_PRECONDITION', reason: 'LEASE_LOST' });
  });

  it('accept a deadline of 30 days, without changing grpc-js for the rest of the process', async () => {
    const names = ['patient'];
    await caller.call('Acquire', { names, key: randomUUID() });
    const waited = await caller.call('Acquire', { names, key: randomUUID(), wait_ms: 50 }, 30 * 86_400_000);
    expect(waited).to.include({ reason: 'HELD' });
    expect(Metadata.fromHttp2Headers({ 'grpc-timeout': '720H' }).get('grpc-timeout')).to.deep.equal(['720H']);
  });

  it('are extended and released although waiters fill the connection and exhaust the rate limit', async () => {
    const waiterCount = 12;
    const quotas = new Quotas({
      clock: { nowMs: () => 0 },
      limitsOf: () => ({ requests: waiterCount + 1 }),
      refused: () => undefined,
    });
    const authenticate = () => ({ identity: { name: 'app' }, isStillValid: () => true });
    const limited = await serve(core, { maxStreamsPerConnection: 8 }, undefined, { authenticate, quotas });
    const channel = new LockCaller(limited.target);
    const newLock = () => ({ names: ['crowded'], key: randomUUID() });
    try {
      const lock = newLock();
      await channel.call('Acquire', lock);
      const waiters = Array.from({ length: waiterCount }, newLock).map(async (waiter) => {
        let answer: Awaited<ReturnType<LockCaller['call']>>;
        do answer = await channel.call('Acquire', { ...waiter, wait_ms: 60_000 });
        while (answer.reason === 'ASK_AGAIN');
        await channel.call('Release', waiter);
        return answer;
      });
      await until('all wait', () => core.sizes().waiters === waiterCount);
      expect(await channel.call('Acquire', newLock())).to.include({ code: 'RESOURCE_EXHAUSTED' });
      expect(await channel.call('Extend', lock)).to.have.property('valid_ms');
      expect(await channel.call('Release', lock)).to.eql({ outcome: 'OUTCOME_RELEASED' });
      for (const answer of await Promise.all(waiters)) expect(answer).to.have.property('token');
    } finally {
      channel.close();
      await limited.stop();
    }
  });

  it('are not granted on the terms of another client that waited with the same key', async () => {
    const blocker = { names: ['reused'], key: randomUUID() };
    const lock = { ...blocker, key: randomUUID(), wait_ms: 60_000 };
    await caller.call('Acquire', blocker);
    const first = { ...lock, client_name: 'host-1', ttl_ms: 1_000 };
    expect((await caller.call('Acquire', first, 300)).code).to.be.oneOf(NOT_YET);
    await caller.call('Release', blocker);
    expect(await caller.call('Acquire', { ...lock, client_name: '10.0.0.2:80' })).to.have.property('token');
    expect(await caller.call('Acquire', first)).to.include({ code: 'INVALID_ARGUMENT' });
  });

  it('are not granted after the caller’s deadline', async () => {
    const names = ['late'];
    const holder = randomUUID();
    await caller.call('Acquire', { names, key: holder });
    const late = await caller.call('Acquire', { names, key: randomUUID(), wait_ms: 60_000 }, 100);
    expect(late.code).to.be.oneOf(NOT_YET);
    await caller.call('Release', { names, key: holder });
    expect(core.sizes().leases).to.equal(0);
    const next = await caller.call('Acquire', { names, key: randomUUID(), wait_ms: 5_000 });
    expect(Number(next['token'])).to.be.greaterThan(0);
  });

  it('report a wait that continues as a success, only to callers that ask for it', async () => {
    const names = ['busy'];
    await caller.call('Acquire', { names, key: randomUUID() });
    const wait = (more: object) => caller.call('Acquire', { names, key: randomUUID(), wait_ms: 60_000, ...more });
    const plain = wait({});
    await until('one waits', () => core.sizes().waiters === 1);
    const opted = wait({ report_waiting: true });
    await until('both wait', () => core.sizes().waiters === 2);
    core.drain(30_000);
    expect(await plain).to.include({ code: 'UNAVAILABLE', reason: 'ASK_AGAIN' });
    expect(await opted).to.eql({ waiting: { position: 2 } });
  });

  it('are extended and released in batches, with an answer for each', async () => {
    const [kept, revoked, freed, unknown] = ['a', 'b', 'c', 'd'].map((name) => ({ names: [name], key: randomUUID() }));
    for (const lock of [kept, revoked, freed]) await caller.call('Acquire', { ...lock });
    core.revocations.revoke(resourceKey('default', 'b'), false);
    const answer = await caller.call('BatchLocks', {
      extensions: [kept, revoked, unknown],
      releases: [freed, { key: 'x' }],
    });
    expect(answer).to.have.nested.property('extensions[0].response').that.has.all.keys('token', 'valid_ms');
    expect(answer).to.nested.include({
      'extensions[1].response.revoke_requested': true,
      'extensions[2].error.reason': 'LEASE_LOST',
      'releases[0].response.outcome': 'OUTCOME_RELEASED',
      'releases[1].error.reason': 'FIELD_INVALID',
    });
    expect(core.sizes().leases).to.equal(2);
    const tooMany = await caller.call('BatchLocks', { extensions: Array.from({ length: 501 }, () => kept) });
    expect(tooMany.message).to.match(/^batch too large/);
  });

  it('support semaphores and shared locks, and return the slot', async () => {
    const [key, other] = [randomUUID(), randomUUID()];
    const permit = { permit: { name: 'db', of: 2 } };
    expect(await caller.call('Acquire', { ...permit, key })).to.not.have.any.keys('code', 'slot');
    expect(await caller.call('Acquire', { ...permit, key: other })).to.include({ slot: 1 });
    const third = await caller.call('Acquire', { ...permit, key: randomUUID() });
    expect(third).to.include({ code: 'ABORTED', message: 'all 2 permits for "db" are taken' });
    expect(await caller.call('Release', { ...permit, key: other })).to.eql({ outcome: 'OUTCOME_RELEASED' });
    const more = await caller.call('Acquire', { permit: { name: 'db', of: 3 }, key: randomUUID() });
    expect(more.message).to.match(/^semaphore limit mismatch: "db" has 2 permits .* this request says 3/);
    const resized = await caller.call('Extend', { permit: { name: 'db', of: 3 }, key });
    expect(resized).to.include({ code: 'INVALID_ARGUMENT', reason: 'FIELD_INVALID' });
    expect(resized.message).to.contain('this key stands for one of 2 permits on "db", and this call is about one of 3');

    const shared = { shared_names: ['report'] };
    expect(await caller.call('Acquire', { ...shared, key })).to.not.have.property('code');
    expect(await caller.call('Acquire', { ...shared, key: randomUUID() })).to.not.have.property('code');
    expect(await caller.call('Acquire', { names: ['report'], key: randomUUID() })).to.include({ code: 'ABORTED' });
    const alone = await caller.call('Acquire', { names: ['report'], key });
    expect(alone.message).to.contain(
      'this key stands for a shared lock on "report", and this call is about an exclusive',
    );
  });

  it('enforce the session limits, and reject guessable keys', async () => {
    const key = randomUUID();
    const refused = async (request: object): Promise<string | undefined> => {
      const { code, message } = await caller.call('Acquire', { names: ['a'], key, ...request });
      expect(code).to.equal('INVALID_ARGUMENT');
      return message;
    };
    expect(await refused({ names: [''] })).to.equal('names[0] is empty; allowed: 1 to 256 bytes');
    expect(await refused({ names: [] })).to.equal('names has 0 entries; allowed: 1 to 16');
    expect(await refused({ shared_names: ['b'] })).to.match(
      /^conflicting fields: set only one of names, shared_names and/,
    );
    expect(await refused({ names: [], shared_names: ['b', 'b'] })).to.match(/^shared_names\[1\] repeats "b"/);
    expect(await refused({ names: [], permit: { name: '', of: 1 } })).to.match(/^permit\.name is empty/);
    expect(await refused({ names: [], permit: { name: 'a' } })).to.equal('permit.of is 0; allowed: 1 to 1000');
    expect(await refused({ ttl_ms: 5 })).to.equal(
      "ttl_ms is 5; allowed: 1000 to 60000, set by the server's --min-ttl and --max-ttl",
    );
    expect(await refused({ ttl_ms: 600_000 })).to.include('the SDKs extend a lease automatically');
    expect(await refused({ names: ['a'.repeat(257)] })).to.match(/257 bytes long.*--max-name-bytes$/);
    expect(await refused({ max_hold_ms: 5 })).to.match(/^max_hold_ms is 5; allowed: 1000 to/);
    expect(await refused({ hold_least_ms: 60_001 })).to.equal(
      "hold_least_ms is 60001; allowed: 0 to 60000, set by the server's --max-ttl",
    );
    expect(await refused({ names: [], shared_names: ['b'], hold_least_ms: 1 })).to.match(/^hold_least_ms /);
    expect(await refused({ namespace: '\n' })).to.match(/^namespace contains a control character/);
    for (const weak of ['', 'job', '1'.repeat(64), 'nightly-backup', '2026-12-21T08:00:00Z']) {
      expect(await refused({ key: weak })).to.match(/^key .*allowed: text as random as a UUID/);
    }
  });
});
