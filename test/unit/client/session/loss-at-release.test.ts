import { Released_Outcome, ResumedLease_Outcome } from '@holdfast/protocol';
import { expect } from 'chai';
import { ClientHarness } from '#support/client/harness.js';

describe('client: a loss that only the answer to the release shows', () => {
  it('makes using reject', async () => {
    const failure = new Error('the work failed');
    for (const [work, cause] of [
      [() => 'done', undefined],
      [() => Promise.reject(failure), failure],
    ] as const) {
      const harness = await ClientHarness.connected();
      const ended = harness.client.using('r', () => work() as unknown).catch((error: unknown) => error);
      await harness.clock.settle();
      harness.stream.grantLast();
      await harness.clock.advance(1);
      harness.stream.released(Released_Outcome.OUTCOME_EXPIRED);
      expect(await ended).to.include({ code: 'LEASE_LOST', how: 'expired' });
      expect(((await ended) as Error).cause).to.equal(cause);
    }
  });

  it('is awaited through a brief outage and from a slow server', async () => {
    const harness = await ClientHarness.connected();
    const ended = harness.client.using('r', () => 'done').catch((error: unknown) => error);
    await harness.clock.settle();
    const request = harness.stream.grantLast();
    await harness.clock.advance(1);
    const stream = await harness.breakAndReconnect();
    await harness.clock.advance(3_000);
    stream.resumed({ request, outcome: ResumedLease_Outcome.OUTCOME_LOST });
    expect(await ended).to.include({ code: 'LEASE_LOST' });
  });

  it('is awaited for two seconds without a server, and then left to release() and a warning', async () => {
    const harness = await ClientHarness.connected();
    const ended: string[] = [];
    const call = harness.client.using('r', (lease) => {
      harness.stream.close();
      lease.signal.throwIfAborted();
      void lease.release().then(() => ended.push('release'));
      void lease[Symbol.asyncDispose]().then(() => ended.push('block'));
    });
    void call.then(() => ended.push('using'));
    await harness.clock.settle();
    const request = harness.stream.grantLast();
    await harness.clock.advance(1_900);
    expect(ended).to.deep.equal([]);
    await harness.clock.advance(200);
    expect(ended.splice(0)).to.have.members(['block', 'using']);
    harness.stream.ready();
    harness.stream.opened();
    await harness.clock.settle();
    harness.stream.resumed({ request, outcome: ResumedLease_Outcome.OUTCOME_LOST });
    await harness.clock.advance(1);
    expect([ended, harness.unobservedLosses]).to.deep.equal([['release'], ['r']]);
  });

  it('makes a leader rejoin', async () => {
    const harness = await ClientHarness.connected();
    const results = ['lost term', 'whole term'];
    const call = harness.client.campaign('r', () => results.shift());
    for (const outcome of [Released_Outcome.OUTCOME_EXPIRED, Released_Outcome.OUTCOME_RELEASED]) {
      await harness.clock.advance(1_100);
      harness.stream.grantLast();
      await harness.clock.advance(1);
      harness.stream.released(outcome);
    }
    expect(await call).to.equal('whole term');
  });
});
