import { Released_Outcome, ResumedLease_Outcome, ResumeEntry_Claim } from '@holdfast/protocol';
import { expect } from 'chai';
import { ClientHarness, outcomeOf, rejectionOf } from '#support/client/harness.js';
import { LeaseLostError } from '../../../../client/src/errors.js';

describe('client: release', () => {
  for (const [wire, outcome] of [
    [Released_Outcome.OUTCOME_RELEASED, 'released'],
    [Released_Outcome.OUTCOME_EXPIRED, 'expired'],
    [Released_Outcome.OUTCOME_UNKNOWN, 'unknown'],
  ] as const) {
    it(`reports ${outcome} and sends one Release for repeated calls`, async () => {
      const harness = await ClientHarness.connected();
      const { lease, id } = await harness.hold('r');
      const first = lease.release();
      const second = lease.release();
      expect(lease.state).to.equal('released');
      await harness.clock.settle();
      expect(harness.stream.sent('release').map(({ value }) => value.requestId)).to.deep.equal([BigInt(id)]);
      harness.stream.released(wire);
      expect(await first).to.deep.equal({ outcome });
      expect(await second).to.deep.equal({ outcome });
      expect(await lease.release()).to.deep.equal({ outcome });
      expect(harness.engaged).to.equal(false);
    });
  }

  it('ends the lease for its holder at once, without aborting its signal', async () => {
    const harness = await ClientHarness.connected();
    const { lease } = await harness.hold('r');
    const { signal } = lease;
    const states: string[] = [];
    lease.on('state', (state) => states.push(state));
    void lease.release();
    expect(lease.remainingMs()).to.equal(0);
    expect(() => lease.assertHeld()).to.throw(LeaseLostError, 'has been released');
    expect(signal.aborted).to.equal(false);
    expect(lease.signal.aborted).to.equal(false);
    expect(states).to.deep.equal(['released']);
    await harness.clock.advance(3_000);
    expect(states).to.deep.equal(['released']);
  });

  it('reports expired if the server rejects it for a lost lease', async () => {
    const harness = await ClientHarness.connected();
    const { lease } = await harness.hold('r');
    const releasing = lease.release();
    await harness.clock.settle();
    harness.stream.fail(harness.stream.last('release').id, { reason: 'LEASE_LOST', message: 'gone' });
    expect(await releasing).to.deep.equal({ outcome: 'expired' });
  });

  it('does not wait past the validity', async () => {
    const harness = await ClientHarness.connected({ maxBackoffMs: 10 });
    const { lease } = await harness.hold('r', { ttlMs: 10_000 });
    harness.stream.close();
    await harness.clock.advance(1_000);
    const releasing = lease.release();
    await harness.clock.advance(8_999);
    expect(await outcomeOf(releasing)).to.equal('pending');
    await harness.clock.advance(1);
    expect(await releasing).to.deep.equal({ outcome: 'unknown' });
    expect(harness.engaged).to.equal(false);
  });

  it('frees a lost lease before its deadline', async () => {
    const harness = await ClientHarness.connected({ abortMarginMs: 5_000 });
    const { lease, id } = await harness.hold('r', { ttlMs: 10_000 });
    await harness.heartbeat(5_000);
    expect(lease.state).to.equal('lost');
    expect(harness.stream.sent('release')).to.have.length(0);
    expect(await lease.release()).to.deep.equal({ outcome: 'expired' });
    await harness.clock.settle();
    expect(harness.stream.sent('release').map(({ value }) => value.requestId)).to.deep.equal([BigInt(id)]);
    await harness.heartbeat(10_000);
    expect(harness.stream.sent('release')).to.have.length(1);
    expect(harness.engaged).to.equal(false);
  });

  it('handles a race with a Lost frame', async () => {
    const harness = await ClientHarness.connected();
    const { lease, id } = await harness.hold('r');
    const releasing = lease.release();
    await harness.clock.settle();
    harness.stream.lose(id);
    expect(lease.state).to.equal('released');
    harness.stream.released(Released_Outcome.OUTCOME_EXPIRED);
    expect(await releasing).to.deep.equal({ outcome: 'expired' });
  });

  it('runs on disposal, which throws a loss that only its answer shows', async () => {
    const harness = await ClientHarness.connected();
    const { lease } = await harness.hold('r');
    const disposed = lease[Symbol.asyncDispose]().catch((error: unknown) => error);
    await harness.clock.settle();
    harness.stream.released(Released_Outcome.OUTCOME_EXPIRED);
    expect(await disposed).to.include({ code: 'LEASE_LOST', how: 'expired' });
  });
});

describe('client: a release that the store did not confirm', () => {
  async function releaseInVain(harness: ClientHarness, stream = harness.stream): Promise<number> {
    const { lease, id } = await harness.hold('r', { holdLeastMs: 20_000 });
    await harness.clock.advance(500);
    const releasing = lease.release();
    await harness.clock.settle();
    stream.released(Released_Outcome.OUTCOME_UNKNOWN);
    expect([await releasing, harness.engaged]).to.deep.equal([{ outcome: 'unknown' }, false]);
    return id;
  }

  const listedAfterBreak = async (harness: ClientHarness): Promise<number[]> =>
    (await harness.breakAndReconnect())
      .sent('resume')
      .flatMap(({ value }) => value.entries.map(({ requestId }) => Number(requestId)));

  it('is taken to the next server with its hold time, until a server confirms it', async () => {
    const harness = await ClientHarness.connected({}, 2);
    const request = await releaseInVain(harness);
    expect(harness.stream.target).to.equal(1);
    harness.stream.ready();
    harness.stream.opened();
    await harness.clock.settle();
    const [entry] = harness.stream.last('resume').value.entries;
    expect(entry).to.include({ claim: ResumeEntry_Claim.CLAIM_GIVEN_UP, heldMs: 500n });
    harness.stream.resumed({ request, outcome: ResumedLease_Outcome.OUTCOME_UNKNOWN });
    expect(await listedAfterBreak(harness)).to.deep.equal([request]);
    harness.stream.resumed({ request, outcome: ResumedLease_Outcome.OUTCOME_RELEASED });
    expect(await listedAfterBreak(harness)).to.deep.equal([]);
    await harness.hold('next');
    expect(harness.engaged).to.equal(true);
  });

  it('causes no traffic at the only server, and is forgotten after a TTL', async () => {
    const harness = await ClientHarness.connected();
    await releaseInVain(harness);
    harness.stream.say(0, { $case: 'extended', value: { anchor: 0n, groups: [], heartbeatIntervalMs: 60_000 } });
    await harness.clock.advance(30_000);
    expect([harness.streams.length, harness.stream.sent('heartbeat').length]).to.deep.equal([1, 0]);
    expect(await listedAfterBreak(harness)).to.deep.equal([]);
  });

  it('does not prolong a close', async () => {
    const harness = await ClientHarness.connected();
    await releaseInVain(harness);
    harness.stream.close();
    expect(await outcomeOf(harness.client.close())).to.not.equal('pending');
  });

  it("is listed only within half of the server's limit on requests", async () => {
    const harness = await ClientHarness.connected({}, 1, { maxRequestsPerSession: 2 });
    const [first] = [await releaseInVain(harness), await releaseInVain(harness)];
    expect(await listedAfterBreak(harness)).to.deep.equal([first]);
  });
});

describe('client: extend', () => {
  it('resolves when the server has extended the lease', async () => {
    const harness = await ClientHarness.connected();
    const { lease, id } = await harness.hold('r', { autoExtend: false });
    await harness.clock.advance(2_000);
    const extending = [lease.extend(), lease.extend()];
    await harness.clock.settle();
    expect(harness.stream.sent('extend')).to.have.length(1);
    const extend = harness.stream.last('extend');
    harness.stream.extend(extend.id, extend.id, [{ durationMs: 30_000, requests: [id] }]);
    await Promise.all(extending);
    expect(lease.remainingMs()).to.be.closeTo(29_500, 0.01);
  });

  it('rejects on a store failure and keeps the lease', async () => {
    const harness = await ClientHarness.connected();
    const { lease } = await harness.hold('r', { autoExtend: false });
    const rejection = rejectionOf(lease.extend());
    await harness.clock.settle();
    const { id } = harness.stream.last('extend');
    harness.stream.fail(id, { reason: 'STORE_UNAVAILABLE', message: 'no disk' });
    expect(await rejection).to.include({ code: 'UNAVAILABLE' });
    expect(lease.state).to.equal('held');
    const again = rejectionOf(lease.extend());
    await harness.clock.settle();
    harness.stream.extend(harness.stream.last('extend').id, 0, []);
    expect(await again).to.include({ code: 'UNAVAILABLE' });
  });

  it('rejects when the lease is lost, before or meanwhile', async () => {
    const harness = await ClientHarness.connected();
    const { lease } = await harness.hold('r', { autoExtend: false });
    const rejection = rejectionOf(lease.extend());
    await harness.clock.settle();
    harness.stream.fail(harness.stream.last('extend').id, { reason: 'LEASE_LOST', message: 'gone' });
    expect(await rejection).to.be.instanceOf(LeaseLostError);
    expect(lease.state).to.equal('lost');
    expect(await rejectionOf(lease.extend())).to.be.instanceOf(LeaseLostError);
  });

  it('rejects when its lease is released or runs out while it waits', async () => {
    const harness = await ClientHarness.connected();
    const { lease } = await harness.hold('r', { autoExtend: false });
    const { lease: other } = await harness.hold('s', { autoExtend: false, ttlMs: 5_000 });
    harness.stream.close();
    const first = rejectionOf(lease.extend());
    const second = rejectionOf(other.extend());
    void lease.release();
    expect(await first).to.include({ code: 'LEASE_LOST', how: 'released' });
    await harness.clock.advance(5_000);
    expect(await second).to.include({ code: 'LEASE_LOST', how: 'deadline' });
  });
});

describe('client: using', () => {
  const start = async (harness: ClientHarness, running: Promise<unknown>): Promise<number> => {
    await harness.clock.settle();
    const id = harness.stream.grantLast({ ttlMs: 10_000, durationMs: 10_000 });
    await Promise.race([running, harness.clock.settle()]);
    return id;
  };
  const finish = async (harness: ClientHarness): Promise<void> => {
    await harness.clock.settle();
    harness.stream.released();
  };

  it('returns the result of the function after releasing the lease', async () => {
    const harness = await ClientHarness.connected();
    const running = harness.client.using('r', { ttlMs: 10_000 }, async (lease) => lease.token);
    const id = await start(harness, running);
    await finish(harness);
    expect(await running).to.equal(BigInt(id));
  });

  it('propagates synchronous and asynchronous errors', async () => {
    const harness = await ClientHarness.connected();
    const mine = new Error('mine');
    for (const fn of [
      () => {
        throw mine;
      },
      () => Promise.reject(mine),
    ]) {
      const rejection = rejectionOf(harness.client.using('r', fn));
      await start(harness, rejection);
      await finish(harness);
      expect(await rejection).to.equal(mine);
    }
  });

  it('does not treat a release by the function as a loss', async () => {
    const harness = await ClientHarness.connected();
    const running = harness.client.using('r', async (lease) => {
      void lease.release();
      return 1;
    });
    await start(harness, running);
    await finish(harness);
    expect(await running).to.equal(1);
  });

  it('aborts the signal when the lease is lost, and keeps what the function then throws as the cause', async () => {
    const harness = await ClientHarness.connected();
    const mine = new Error('mine');
    const rejection = rejectionOf(
      harness.client.using(
        'r',
        (lease) => new Promise((_, reject) => lease.signal.addEventListener('abort', () => reject(mine))),
      ),
    );
    const id = await start(harness, rejection);
    harness.stream.lose(id);
    const error = await rejection;
    expect(error).to.be.instanceOf(LeaseLostError);
    expect(error.cause).to.equal(mine);
  });

  it('rejects when the lease was lost under a function that did not notice', async () => {
    const harness = await ClientHarness.connected();
    let done = (): void => undefined;
    const work = new Promise<void>((resolve) => {
      done = resolve;
    });
    const rejection = rejectionOf(harness.client.using('r', () => work));
    await start(harness, rejection);
    harness.clock.stall(10_000);
    done();
    expect(await rejection).to.be.instanceOf(LeaseLostError);
  });

  it('does not wait for ever for a function that never ends', async () => {
    const harness = await ClientHarness.connected({ abortMarginMs: 1_000 });
    const rejection = rejectionOf(harness.client.using('r', () => new Promise<void>(() => undefined)));
    await start(harness, rejection);
    await harness.heartbeat(9_000);
    expect(await outcomeOf(rejection)).to.equal('pending');
    await harness.heartbeat(1_000);
    expect(await rejection).to.be.instanceOf(LeaseLostError);
  });
});
