import { Client, connect, Lease } from '@holdfast/client';
import { expect } from 'chai';
import { ClientHarness, rejectionOf } from '#support/client/harness.js';
import { holder } from '#support/client/scripted-stream.js';
import * as errors from '../../../client/src/errors.js';
import { HoldfastError, InvalidArgumentError, LeaseLostError, WaitTimeoutError } from '../../../client/src/errors.js';

describe('client: errors', () => {
  it('keep their names under minification', () => {
    const { name } = WaitTimeoutError;
    Object.defineProperty(WaitTimeoutError, 'name', { value: 'a' });
    try {
      const error = new WaitTimeoutError('taken', undefined, undefined);
      expect(error.name).to.equal('WaitTimeoutError');
      expect(error.stack).to.match(/^WaitTimeoutError: taken\n/);
    } finally {
      Object.defineProperty(WaitTimeoutError, 'name', { value: name });
    }
  });

  it('register every class name', () => {
    const classes = Object.entries(errors).filter(([name]) => name.endsWith('Error'));
    expect(classes).to.have.length.greaterThan(9);
    for (const [name, { prototype }] of classes) {
      expect(Object.hasOwn(prototype, 'name') && prototype.name, name).to.equal(name);
    }
  });

  it('match instanceof across copies of the library', async () => {
    const copy: typeof import('../../../client/src/errors.js') = await import(
      `../../../client/src/errors.js?${'another'}`
    );
    expect(copy.WaitTimeoutError).not.to.equal(WaitTimeoutError);
    const error: unknown = new copy.WaitTimeoutError('taken', undefined, undefined);
    expect(error instanceof WaitTimeoutError).to.equal(true);
    expect(error instanceof HoldfastError).to.equal(true);
    expect(error instanceof Error).to.equal(true);
    expect(error instanceof LeaseLostError).to.equal(false);
    for (const other of [new Error('x'), undefined, null, 'x', {}])
      expect(other instanceof HoldfastError).to.equal(false);
  });

  it('use ordinary instanceof for application subclasses', () => {
    class OwnError extends WaitTimeoutError {}
    expect(new OwnError('x', undefined, undefined))
      .to.be.instanceOf(WaitTimeoutError)
      .and.include({ name: 'OwnError' });
    expect(new WaitTimeoutError('x', undefined, undefined)).not.to.be.instanceOf(OwnError);
  });

  it('omit unknown fields', () => {
    const error = new HoldfastError('REFUSED', 'no', false, { reason: 'INTENTS_NOT_KEPT', limit: undefined });
    expect(error).to.have.all.keys('name', 'code', 'retryable', 'reason');
    expect(error.limit).to.equal(undefined);
  });

  it('include the resource and the stack of the caller', async () => {
    const harness = await ClientHarness.connected();
    const { lease } = await harness.hold('held', { autoExtend: false });
    async function askInVain(): Promise<unknown> {
      return await harness.client.acquire('orders/42', { waitMs: 1_000 });
    }
    async function extendInVain(): Promise<unknown> {
      return await lease.extend();
    }
    const [asking, extending] = [rejectionOf(askInVain()), rejectionOf(extendInVain())];
    await harness.clock.settle();
    harness.stream.fail(harness.stream.last('extend').id, { reason: 'STORE_UNAVAILABLE', message: 'no disk' });
    await harness.clock.advance(2_000);
    expect(await asking).to.include({ resource: 'orders/42' });
    expect((await asking).stack).to.contain('askInVain');
    expect(await extending).to.include({ resource: 'held' });
    expect((await extending).stack).to.contain('extendInVain');
  });

  it('include the stack of the caller of connect', async () => {
    async function start(): Promise<unknown> {
      return await connect('127.0.0.1:1', { connectTimeoutMs: 50 });
    }
    expect((await rejectionOf(start())).stack).to.contain('start');
  });

  it('explain that Client and Lease cannot be constructed directly', () => {
    for (const [what, make, source] of [
      ['Client', () => Reflect.construct(Client, []), 'connect('],
      ['Client', () => Reflect.construct(Client, ['localhost:7420']), 'connect('],
      ['Lease', () => Reflect.construct(Lease, ['orders/42']), 'client.acquire('],
    ] as const) {
      expect(make).to.throw(InvalidArgumentError, `a ${what} cannot be made with new: it comes from ${source}`);
    }
  });

  it('attribute TTL bounds to the server, and advise renewal instead of a long TTL', async () => {
    const harness = await ClientHarness.connected();
    expect((await rejectionOf(harness.client.acquire('r', { ttlMs: 300_000 }))).message).to.equal(
      'ttlMs is 300000; it must be an integer from 100 to 60000, the bounds that --min-ttl and --max-ttl set at the server. ' +
        'Leases are extended automatically, so long work needs no long TTL: omit ttlMs',
    );
    expect((await rejectionOf(harness.client.acquire('r', { ttlMs: 1 }))).message).to.match(/set at the server$/);
  });

  it('do not claim a holder that no server reported', async () => {
    const harness = await ClientHarness.connected();
    const waiting = rejectionOf(harness.client.acquire('r', { waitMs: 1_000 }));
    await harness.clock.settle();
    harness.stream.deny(harness.stream.last('acquire').id, 2, undefined, 1);
    expect((await waiting).message).to.equal(
      'r was not granted within 1000 ms: the server named no holder; another program may have the lock; you were 1st in line',
    );
  });

  it('tell a wait that ended in an outage from a busy lock', async () => {
    const harness = await ClientHarness.connected();
    const names = ['failed', 'hanging', 'busy', 'busy and late', 'readers'];
    const waits = names.map((name) => rejectionOf(harness.client.acquire(name, { waitMs: 500 })));
    await harness.clock.settle();
    const [failed = 0, , busy = 0, late = 0, readers = 0] = harness.stream.sent('acquire').map(({ id }) => id);
    const value = { reason: 2, holder: holder('earlier', 5), position: 1, storeProblem: 'no disk' };
    harness.stream.say(failed, { $case: 'denied', value });
    harness.stream.deny(busy, 2, holder('other', 5));
    harness.stream.queue(late, 1, holder('other', 5));
    harness.stream.deny(readers, 2);
    await harness.clock.advance(700);
    const outcomes = (await Promise.all(waits)).map((error) => [error.name, Reflect.get(error, 'reason')]);
    const [outage, held] = [
      ['UnavailableError', 'STORE_UNAVAILABLE'],
      ['WaitTimeoutError', undefined],
    ];
    expect(outcomes).to.deep.equal([outage, outage, held, held, held]);
  });
});
