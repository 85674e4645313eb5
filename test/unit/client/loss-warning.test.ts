import { setImmediate } from 'node:timers/promises';
import { FinalError, type Lease, LeaseLostError } from '@holdfast/client';
import { grpcStatusOf } from '@holdfast/client/grpc';
import { expect } from 'chai';
import { rejectionOf } from '#support/client/harness.js';
import { openTestServer, type TestServer } from '../../../testing/src/test-server.js';
import { VirtualClock } from '../../../testing/src/virtual-clock.js';

describe('the warning of a lost lease', () => {
  let holdfast: TestServer;
  let lease: Lease;
  let warnings: string[];
  const { emitWarning } = process;

  beforeEach(async () => {
    warnings = [];
    process.emitWarning = (warning) => void warnings.push(String(warning));
    holdfast = await openTestServer(new VirtualClock(), {});
    lease = await holdfast.client.acquire('a');
  });
  afterEach(async () => {
    await holdfast.close();
    process.emitWarning = emitWarning;
  });

  it('stays away if a block ends without a server, which takes no time in the test kit', async () => {
    await holdfast.client.using('b', () => holdfast.cut());
    await lease[Symbol.asyncDispose]();
    await holdfast.restore();
    await holdfast.advance(100);
    expect([warnings, await holdfast.client.holders('a'), await holdfast.client.holders('b')].flat()).to.deep.equal([]);
  });

  const endings: Record<string, () => Promise<unknown>> = {
    'the lease is released without a look at the outcome': () => lease.release(),
    'the lease is never released': () => holdfast.advance(30_000),
    'the client is closed': () => holdfast.client.close(),
  };
  for (const [ending, end] of Object.entries(endings)) {
    it(`comes once if ${ending}`, async () => {
      await holdfast.lose('a');
      expect(warnings).to.deep.equal([]);
      await end();
      await holdfast.advance(0);
      expect(warnings).to.deep.equal(['lease lost unnoticed: the lease on "a" was revoked by an operator']);
      await holdfast.advance(60_000);
      expect(warnings).to.have.length(1);
    });
  }

  const observations: Record<string, () => unknown> = {
    signal: () => lease.signal,
    state: () => lease.state,
    remainingMs: () => lease.remainingMs(),
    token: () => expect(() => lease.token).to.throw(),
    extend: () => lease.extend().catch(String),
    outcome: async () => (await lease.release()).outcome,
  };
  for (const [member, observe] of Object.entries(observations)) {
    it(`does not come if the program learns of the loss from ${member}`, async () => {
      await holdfast.lose('a');
      await observe();
      await lease.release();
      await holdfast.advance(60_000);
      expect(warnings).to.deep.equal([]);
    });
  }

  /** Loses the lease in an `await using` block. */
  async function block(before: () => unknown, after: () => unknown = String): Promise<void> {
    await using _ = lease;
    before();
    await holdfast.lose('a');
    await after();
  }

  const notNoticing: Record<string, () => unknown> = {
    nothing: String,
    'a signal': () => lease.signal.aborted,
    'a listener': () => lease.on('state', String),
    'a log': () => JSON.stringify([lease, lease.state, lease.remainingMs()]),
  };
  for (const [name, use] of Object.entries(notNoticing)) {
    it(`is an error at the end of a block that has used ${name}`, async () => {
      expect(await rejectionOf(block(use, use))).to.include({ code: 'LEASE_LOST', how: 'revoked' });
      await holdfast.advance(60_000);
      expect(warnings).to.deep.equal([]);
    });
  }

  for (const [member, observe] of Object.entries(observations).slice(-3)) {
    it(`is no error in a block that has learnt of the loss from ${member}`, () => block(String, observe));
  }

  it('is unwrapped by once and gRPC handlers if the block throws too, unless that states the outcome', async () => {
    for (const thrown of [new Error('aborted'), new FinalError('declined')]) {
      let wrapped: unknown;
      const work = async (): Promise<never> => {
        wrapped = await rejectionOf(block(String, () => Promise.reject(thrown)));
        throw wrapped;
      };
      const error = await rejectionOf(holdfast.client.once(thrown.message, {}, work));
      expect(wrapped).to.include({ name: 'SuppressedError', suppressed: thrown });
      if (thrown instanceof FinalError) expect(error).to.equal(thrown);
      else expect(error).to.be.instanceOf(LeaseLostError).and.nested.include({ 'cause.cause': thrown });
      expect(grpcStatusOf(wrapped)?.details).to.equal(thrown instanceof FinalError ? 'declined' : 'call interrupted');
      lease = await holdfast.client.acquire('a');
    }
  });

  it('does not come from using, for a listener, or for a lease that was only left to close', async () => {
    lease.on('state', String);
    await holdfast.lose('a');
    await holdfast.client.using('b', () => holdfast.lose('b')).catch(String);
    await holdfast.client.acquire('c');
    await holdfast.client.close();
    await setImmediate();
    expect(warnings).to.deep.equal([]);
  });

  it('comes if the program checked the lease only before the loss', async () => {
    expect([lease.state, lease.token > 0n]).to.deep.equal(['held', true]);
    await holdfast.client.close();
    await lease.release();
    await holdfast.advance(0);
    expect(warnings).to.have.length(1);
  });
});
