import { inspect } from 'node:util';
import { expect } from 'chai';
import { CaughtWarnings } from '#support/client/caught-warnings.js';
import { ClientHarness, outcomeOf, rejectionOf } from '#support/client/harness.js';
import { readFailure } from '../../../../client/src/transport/failure-details.js';
import { wireStatus } from '../../../../server/src/rpc/failure-status.js';

describe('client: close', () => {
  it('sends Close, waits for the answer and ends the stream', async () => {
    const harness = await ClientHarness.connected();
    const { lease } = await harness.hold('r');
    const { signal } = lease;
    const waiting = rejectionOf(harness.client.acquire('s'));
    const closing = harness.client.close();
    expect(await waiting).to.include({ code: 'CLIENT_CLOSED' });
    expect(lease.state).to.equal('released');
    expect(signal.reason).to.include({ how: 'closed' });
    expect(() => lease.token).to.throw('closed');
    expect(await outcomeOf(closing)).to.equal('pending');
    await harness.clock.settle();
    const { id } = harness.stream.last('close');
    harness.stream.say(id, { $case: 'closed', value: {} });
    await closing;
    expect(harness.stream.ended).to.equal(true);
    expect(harness.client.state).to.equal('closed');
    expect(await lease.release()).to.deep.equal({ outcome: 'released' });
    expect(await rejectionOf(harness.client.acquire('s'))).to.include({ code: 'CLIENT_CLOSED' });
    expect(await rejectionOf(harness.client.tryAcquire('s'))).to.include({ code: 'CLIENT_CLOSED' });
    expect(harness.engaged).to.equal(false);
    expect(harness.clock.pending).to.equal(0);
  });

  it('ignores frames after Closed in the same message', async () => {
    const harness = await ClientHarness.connected();
    const closing = harness.client.close();
    await harness.clock.settle();
    const { id } = harness.stream.last('close');
    harness.stream.sayAll([
      { id: BigInt(id), kind: { $case: 'closed', value: {} } },
      { id: 1n, kind: { $case: 'heldListRequested', value: {} } },
    ]);
    await closing;
    expect(harness.stream.sent('heldList')).to.have.length(0);
  });

  it('times out without a reply', async () => {
    const harness = await ClientHarness.connected();
    const { lease } = await harness.hold('r');
    const closing = harness.client.close();
    await harness.clock.advance(2_000);
    await closing;
    expect(await lease.release()).to.deep.equal({ outcome: 'unknown' });
    expect(harness.clock.pending).to.equal(0);
  });

  it('releases its leases on the next connection, if one comes in time', async () => {
    const harness = await ClientHarness.connected();
    const { lease, id } = await harness.hold('r');
    harness.stream.close();
    const closing = harness.client.close();
    expect(lease.state).to.equal('released');
    const stream = await harness.reconnect();
    expect(stream.last('resume').value.entries[0]).to.deep.include({ claim: 3, requestId: BigInt(id) });
    harness.stream.say(harness.stream.last('close').id, { $case: 'closed', value: {} });
    await closing;
    expect(await lease.release()).to.deep.equal({ outcome: 'released' });
    expect(harness.states.at(-1)).to.equal('closed');
    expect(harness.clock.pending).to.equal(0);
  });

  it('applies the same timeout to waiting for a connection', async () => {
    const harness = await ClientHarness.connected();
    const { lease } = await harness.hold('r');
    harness.stream.close();
    const closing = harness.client.close();
    await harness.clock.advance(2_000);
    await closing;
    expect(await lease.release()).to.deep.equal({ outcome: 'unknown' });
    expect(harness.clock.pending).to.equal(0);
  });

  const failed = readFailure(wireStatus({ reason: 'SESSION_SECRET_MISMATCH', message: 'no' }));
  for (const [when, holds, end] of [
    ['while reconnecting with nothing to give back', false, {}],
    ['after it failed', true, { statusCode: 7, failure: failed }],
  ] as const) {
    it(`ends at once ${when}`, async () => {
      const harness = await ClientHarness.connected();
      if (holds) await harness.hold('r');
      harness.stream.close(end);
      await harness.client.close();
      expect(harness.client.state).to.equal('closed');
      expect(harness.engaged).to.equal(false);
      expect(harness.clock.pending).to.equal(0);
    });
  }

  it('extends held leases during the grace period and rejects new calls', async () => {
    const harness = await ClientHarness.connected();
    const { lease, id } = await harness.hold('r');
    const waiting = rejectionOf(harness.client.acquire('s'));
    const closing = harness.client.close({ finishWithinMs: 60_000 });
    expect(await waiting).to.include({ code: 'CLIENT_CLOSED' });
    expect(await rejectionOf(harness.client.tryAcquire('t'))).to.include({ code: 'CLIENT_CLOSED' });
    await harness.heartbeat(40_000, 30_000, id);
    expect(lease.state).to.equal('held');
    await harness.breakAndReconnect();
    expect(harness.stream.sent('close')).to.have.length(0);
    void lease.release();
    await harness.clock.settle();
    harness.stream.released();
    await harness.clock.settle();
    harness.stream.say(harness.stream.last('close').id, { $case: 'closed', value: {} });
    await closing;
    expect(harness.clock.pending).to.equal(0);
    expect(harness.engaged).to.equal(false);
  });

  it('lets work that holds a lease take further locks, until the grace period ends', async () => {
    const harness = await ClientHarness.connected();
    const { client, clock } = harness;
    const { lease } = await harness.hold('r');
    const work = client.using('s', async () => {
      const waiting = client.acquire('t');
      void client.close({ finishWithinMs: 500 });
      return [
        (await waiting).name,
        await rejectionOf(client.campaign('u', String)),
        await rejectionOf(client.acquire('v')),
      ];
    });
    for (let grants = 0; grants < 2; grants += 1) {
      await clock.settle();
      harness.stream.grantLast();
    }
    await clock.settle();
    expect((await harness.hold('w', { under: lease })).lease.state).to.equal('held');
    expect(await rejectionOf(client.acquire('x'))).to.include({ code: 'CLIENT_CLOSED' });
    const names = harness.stream.sent('acquire').map(({ value }) => value.resources[0]?.name);
    expect(names).to.have.members(['r', 's', 't', 'v', 'w']);
    const failure = rejectionOf(work);
    await clock.advance(3_000);
    expect(await failure).to.include({ how: 'closed' });
  });

  for (const [when, closeAgain] of [
    ['when its time is over', (): void => undefined],
    ['when asked to close at once', (client: ClientHarness['client']): void => void client.close()],
  ] as const) {
    it(`releases remaining leases ${when}`, async () => {
      const harness = await ClientHarness.connected();
      const { lease, id } = await harness.hold('r');
      const { signal } = lease;
      void harness.client.close({ finishWithinMs: 10_000 });
      await harness.heartbeat(5_000, 30_000, id);
      expect(signal.aborted).to.equal(false);
      closeAgain(harness.client);
      if (!signal.aborted) await harness.heartbeat(5_000, 30_000, id);
      await harness.clock.settle();
      expect(signal.reason).to.include({ how: 'closed' });
      expect(harness.stream.sent('close')).to.have.length(1);
    });
  }

  it('skips the grace period if nothing is held', async () => {
    const harness = await ClientHarness.connected();
    const closing = harness.client.close({ finishWithinMs: 60_000 });
    await harness.clock.settle();
    harness.stream.say(harness.stream.last('close').id, { $case: 'closed', value: {} });
    await closing;
  });

  for (const [what, handed] of [
    ['the name of a signal', 'SIGTERM'],
    ['the instance of a framework', { server: {}, log: {}, version: '5' }],
  ] as const) {
    it(`ignores ${what} when used as a callback`, async () => {
      const harness = await ClientHarness.connected();
      harness.stream.close();
      await Reflect.apply(harness.client.close, harness.client, [handed]);
      expect(harness.client.state).to.equal('closed');
    });
  }

  for (const options of [
    { finishWithinMs: 10_000, closeTimeoutMs: 2_000 },
    { finishWithinMs: 9_999.5, reason: 'deploy', signal: 'SIGTERM' },
    { finishWithinMs: Infinity, reason: 'deploy' },
  ]) {
    it(`keeps the grace period of ${inspect(options)}`, async () => {
      using warnings = new CaughtWarnings();
      const harness = await ClientHarness.connected();
      const { lease, id } = await harness.hold('r');
      void harness.client.close(options);
      await harness.heartbeat(5_000, 30_000, id);
      expect(lease.state).to.equal('held');
      expect(warnings.codes).to.deep.equal('closeTimeoutMs' in options ? ['HOLDFAST_ARGUMENT_IGNORED'] : []);
    });
  }

  it('rejects an unknown option', async () => {
    const harness = await ClientHarness.connected();
    const closing = Reflect.apply(harness.client.close, harness.client, [{ finishWithin: 20_000 }]);
    expect((await rejectionOf(closing)).message).to.contain('did you mean finishWithinMs?');
    expect(harness.client.state).to.equal('connected');
  });

  it('can be called twice, and from a loss listener', async () => {
    const harness = await ClientHarness.connected();
    const { lease, id } = await harness.hold('r');
    const { lease: other } = await harness.hold('s');
    lease.on('state', () => void harness.client.close());
    harness.stream.lose(id);
    expect(other.state).to.equal('released');
    await harness.clock.settle();
    harness.stream.say(harness.stream.last('close').id, { $case: 'closed', value: {} });
    await harness.client.close();
    await harness.client[Symbol.asyncDispose]();
    expect(harness.clock.pending).to.equal(0);
  });
});
