import { setImmediate } from 'node:timers/promises';
import type { Lease } from '@holdfast/client';
import { expect } from 'chai';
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
    'the block ends': () => lease[Symbol.asyncDispose](),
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
