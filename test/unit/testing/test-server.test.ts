import { once } from 'node:events';
import { mock } from 'node:test';
import {
  type Client,
  connect,
  InvalidArgumentError,
  LeaseLostError,
  UnavailableError,
  WaitTimeoutError,
} from '@holdfast/client';
import { startTestServer, type TestServer } from '@holdfast/testing';
import { expect } from 'chai';
import { CaughtWarnings } from '#support/client/caught-warnings.js';
import { rejectionOf } from '#support/client/harness.js';

const DAY_MS = 86_400_000;

describe('the test server', () => {
  let holdfast: TestServer;
  let client: Client;

  beforeEach(async () => {
    holdfast = await startTestServer();
    client = holdfast.client;
  });
  afterEach(() => holdfast.close());

  it('grants leases that live as long as they are held, however much time passes', async () => {
    const lease = await client.acquire('orders/42', { ttlMs: 5_000 });
    await holdfast.advance(60_000);
    expect(lease.state).to.equal('held');
    expect(await client.tryAcquire('orders/42')).to.equal(undefined);
    expect((await lease.release()).outcome).to.equal('released');
    expect(await client.using('orders/42', ({ token }) => token > 0n)).to.equal(true);
  });

  it('takes a lease away: the signal aborts, and using rejects', async () => {
    const other = await client.acquire('other');
    const work = client.using('orders/42', async (lease) => {
      await holdfast.lose('orders/42');
      expect(lease.signal.aborted).to.equal(true);
      expect(() => lease.token).to.throw(LeaseLostError);
    });
    expect(await rejectionOf(work)).to.be.instanceOf(LeaseLostError);
    expect(other.state).to.equal('held');
  });

  it('reports the holders of a name, and fails while the client is cut off', async () => {
    using warnings = new CaughtWarnings();
    const { id, token } = await holdfast.hold('orders/42', { by: 'worker', value: 'host-1' });
    const holder = { clientName: 'worker', value: 'host-1', token, mode: 'exclusive', slot: undefined };
    const holders = await client.holders('orders/42');
    expect(holders).to.deep.equal([{ ...holder, leaseId: id, remainingMs: holders[0]?.remainingMs }]);
    expect(holders[0]?.remainingMs).to.be.within(29_000, 31_000);
    await holdfast.free('orders/42');
    expect(await client.holders('orders/42')).to.deep.equal([]);
    await client.acquire({ name: 'pool', of: 1 });
    expect(await client.holders('pool')).to.have.nested.property('[0].slot', 0);
    await holdfast.cut();
    const failure = rejectionOf(client.holders('pool'));
    await holdfast.advance(60_000);
    expect(await failure).to.be.instanceOf(UnavailableError);
    expect(warnings.codes).to.deep.equal(['HOLDFAST_LEASE_LOST']);
  });

  it('expires a single lease', async () => {
    const [lost, kept] = await Promise.all([client.acquire('lost'), client.acquire('kept')]);
    const states: string[] = [];
    lost.on('state', (state) => states.push(state));
    await holdfast.expire('lost');
    expect(states).to.deep.equal(['atRisk', 'lost']);
    expect(lost.signal.reason).to.include({ how: 'deadline' });
    expect(kept.state).to.equal('held');
    expect(await client.tryAcquire('lost')).not.to.equal(undefined);
  });

  it('reports the leader, also after a disconnection', async () => {
    const leaders = client.observe('scheduler');
    const nextHolder = async (): Promise<string | undefined> => {
      const next = leaders.next();
      await holdfast.advance(5_000);
      return (await next).value?.value;
    };
    expect(await nextHolder()).to.equal(undefined);
    const lease = await client.acquire('scheduler', { value: 'here' });
    expect(await nextHolder()).to.equal('here');
    await holdfast.cut();
    await holdfast.restore();
    await holdfast.advance(5_000);
    await lease.release();
    expect(await nextHolder()).to.equal(undefined);
    await leaders.return();
  });

  it('delivers watch events while its clock stands still', async () => {
    using warnings = new CaughtWarnings();
    const leaders = client.observe('scheduler');
    const next = async (): Promise<string | undefined> => (await leaders.next()).value?.value;
    expect(await next()).to.equal(undefined);
    for (const ending of ['free', 'lose', 'expire'] as const) {
      await holdfast.hold('scheduler', { value: ending });
      expect(await next()).to.equal(ending);
      await holdfast[ending]('scheduler');
      expect(await next()).to.equal(undefined);
    }
    await leaders.return();
    await holdfast.close();
    expect(warnings.codes).to.deep.equal(['HOLDFAST_LEASE_LOST', 'HOLDFAST_LEASE_LOST']);
  });

  it('fails a watch that cannot resynchronise in time, on a broken or a silent connection', async () => {
    for (const interrupt of [() => holdfast.cut(), async () => holdfast.delay(DAY_MS)]) {
      const [strict, patient] = [
        client.observe('r', { resyncTimeoutMs: 2_000 }),
        client.observe('r', { resyncTimeoutMs: Infinity }),
      ];
      await Promise.all([strict.next(), patient.next()]);
      await holdfast.advance(10_000);
      await interrupt();
      await holdfast.hold('r', { value: 'new' });
      await holdfast.advance(7_100);
      expect(await rejectionOf(strict.next()))
        .to.be.instanceOf(UnavailableError)
        .with.property('message')
        .that.contains('watch out of date');
      await holdfast.restore();
      await holdfast.advance(10_000);
      expect((await patient.next()).value).to.include({ value: 'new' });
      await patient.return();
      await holdfast.free('r');
    }
    expect(() => client.observe('r', { resyncTimeoutMs: 0 })).to.throw(InvalidArgumentError);
  });

  it('revokes a lease, which is then no longer extended', async () => {
    const lease = await client.acquire('orders/42', { ttlMs: 5_000 });
    await holdfast.revoke('orders/42');
    expect([lease.revoked, lease.state, lease.signal.aborted]).to.deep.equal([true, 'atRisk', false]);
    await holdfast.advance(5_000);
    expect(lease.signal.aborted).to.equal(true);
  });

  it('limits a client to fifty watches, leaving capacity for other calls', async () => {
    const watches = Array.from({ length: 51 }, (_, index) => client.observe(`name ${index}`));
    const begun = Promise.allSettled(watches.map((watch) => watch.next()));
    await holdfast.advance(1_000);
    const refused = (await begun).filter(({ status }) => status === 'rejected');
    expect(refused).to.have.length(1);
    expect(refused[0]).to.have.nested.property('reason.code', 'LIMIT_REACHED');
    await Promise.all(watches.map((watch) => watch.return()));
    expect(await client.observe('name').return()).to.include({ done: true });
  });

  it('ends a watch whose consumer leaves during a pending next', async () => {
    for (const news of [client.observe('scheduler'), client.watch('scheduler')]) {
      const [first, waiting] = [news.next(), news.next()];
      await holdfast.advance(1_000);
      expect(await first).to.include({ done: false });
      expect(await news.return()).to.include({ done: true });
      expect(await waiting).to.include({ done: true });
    }
  });

  it('does not treat a missing name as a wildcard', () => {
    for (const nothing of [undefined, null, {}, ['a']]) {
      expect(() => client.watch(nothing as never), String(nothing)).to.throw(InvalidArgumentError, 'it must be a');
    }
  });

  it('holds and frees a name as another client', async () => {
    await holdfast.hold('orders/42', { by: 'night shift' });
    const refused = client.acquire('orders/42', { waitMs: 1_000 });
    await Promise.all([holdfast.advance(1_000), refused.catch(() => undefined)]);
    expect(await rejectionOf(refused))
      .to.be.instanceOf(WaitTimeoutError)
      .with.property('message')
      .that.contains('night shift');
    const waiting = client.acquire('orders/42', { waitMs: DAY_MS });
    await holdfast.advance(60_000);
    await holdfast.free('orders/42');
    expect((await waiting).state).to.equal('held');
  });

  it('supports read locks and semaphores', async () => {
    const readers = [await client.acquire('r', { mode: 'shared' }), await holdfast.hold('r', { mode: 'shared' })];
    await holdfast.expire('r');
    expect(readers.map(({ state }) => state)).to.deep.equal(['lost', 'lost']);
    await holdfast.hold({ name: 'p', of: 2 });
    const permit = await client.acquire({ name: 'p', of: 2 });
    expect(await client.tryAcquire({ name: 'p', of: 2 })).to.equal(undefined);
    await holdfast.free('p');
    expect(permit.state).to.equal('held');
    await holdfast.lose('p');
    expect(permit.state).to.equal('lost');
  });

  it('cuts the connection and keeps leases until their deadlines', async () => {
    const lease = await client.acquire('orders/42', { ttlMs: 10_000 });
    await holdfast.cut();
    expect([client.state, lease.state]).to.deep.equal(['reconnecting', 'held']);
    await holdfast.restore();
    expect([client.state, lease.state]).to.deep.equal(['connected', 'held']);
    await holdfast.cut();
    await holdfast.advance(10_000);
    expect(lease.signal.aborted).to.equal(true);
    expect(await rejectionOf(client.tryAcquire('orders/42'))).to.be.instanceOf(UnavailableError);
    await holdfast.restore();
    expect(await client.tryAcquire('orders/42')).not.to.equal(undefined);
  });

  it('delays messages', async () => {
    holdfast.delay(200);
    const acquiring = client.acquire('orders/42');
    const early = await Promise.race([acquiring, holdfast.advance(399)]);
    expect(early).to.equal(undefined);
    await holdfast.advance(1);
    expect((await acquiring).remainingMs()).to.be.below(29_700);
  });

  it('can be reached by code that connects by itself', async () => {
    const own = await connect(await holdfast.listen());
    const [lost, expired] = [await own.acquire('lost'), await own.acquire('expired')];
    expect(await client.tryAcquire('lost')).to.equal(undefined);
    const aborted = [lost, expired].map(({ signal }) => once(signal, 'abort'));
    await holdfast.lose('lost');
    await holdfast.expire('expired');
    await Promise.all(aborted);
    expect(lost.signal.reason).to.be.instanceOf(LeaseLostError);
    await own.close();
  });

  it('works under fake timers and clocks', async () => {
    const { queueMicrotask: awake } = globalThis;
    mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'setImmediate', 'Date'] });
    Object.assign(globalThis, { queueMicrotask: () => undefined });
    try {
      const lease = await client.acquire('orders/42', { ttlMs: 5_000 });
      await holdfast.advance(60_000);
      expect(lease.state).to.equal('held');
      await holdfast.lose('orders/42');
      expect(lease.signal.aborted).to.equal(true);
    } finally {
      mock.timers.reset();
      Object.assign(globalThis, { queueMicrotask: awake });
    }
  });

  it('keeps intents for once', async () => {
    const charge = (): Promise<string> =>
      client.once('payment/1', { fingerprint: 5 }, () => 'charged').then(({ result }) => result);
    expect([await charge(), await charge()]).to.deep.equal(['charged', 'charged']);
  });
});
