import { Released_Outcome } from '@holdfast/protocol';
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
