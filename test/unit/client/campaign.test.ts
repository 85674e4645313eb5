import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, ClientClosedError, InvalidArgumentError, type Lease, LeaseLostError } from '@holdfast/client';
import { startTestServer, type TestServer } from '@holdfast/testing';
import { expect } from 'chai';
import { rejectionOf } from '#support/client/harness.js';

describe('campaign with a function', () => {
  let holdfast: TestServer;
  let client: Client;
  const waitForAbort = ({ signal }: Lease): Promise<void> => sleep(3_600_000, undefined, { signal });

  beforeEach(async () => {
    holdfast = await startTestServer();
    client = holdfast.client;
  });
  afterEach(() => holdfast.close());

  it("resigns with the function's result or error", async () => {
    expect(await client.campaign('leader', { value: 'a' }, () => 'done')).to.equal('done');
    const failure = new LeaseLostError('lease lost', 'another name', 'id', 'revoked');
    expect(await rejectionOf(client.campaign('leader', () => Promise.reject(failure)))).to.equal(failure);
    expect(await client.holders('leader')).to.deep.equal([]);
  });

  it('rejoins after a lost term, whether the function then returns or throws', async () => {
    const endings = [(term: Lease) => once(term.signal, 'abort'), waitForAbort];
    const call = client.campaign('leader', (term) => endings.shift()?.(term) ?? 'third term');
    for (const _ of [1, 2]) {
      await holdfast.advance(100);
      await holdfast.lose('leader');
    }
    await holdfast.advance(100);
    expect(await call).to.equal('third term');
  });

  it('rejoins once a second while the guard refuses its terms, and says so', async () => {
    const warned = once(process, 'warning');
    let terms = 0;
    const call = client.campaign('leader', (term) => {
      terms += 1;
      if (terms < 4) throw new LeaseLostError('stale token', term.name, term.id, 'revoked');
    });
    await holdfast.advance(2_500);
    expect(terms).to.equal(3);
    await Promise.all([call, holdfast.advance(1_000)]);
    expect(terms).to.equal(4);
    expect(String(await warned)).to.match(/term lost: .* stale token/);
  });

  it('asks the leader to stop at a close, keeps its lease meanwhile, and ends a candidate too', async () => {
    let stateAtEnd: string | undefined;
    const lead = (term: Lease): Promise<void> =>
      waitForAbort(term).finally(() => {
        stateAtEnd = term.state;
      });
    const calls = [client.campaign('leader', lead), client.campaign('leader', lead)];
    await holdfast.advance(100);
    await Promise.all([...calls, client.close({ finishWithinMs: 10_000 })]);
    expect(stateAtEnd).to.equal('held');
    expect(await rejectionOf(client.campaign('leader', lead))).to.be.instanceOf(ClientClosedError);
  });

  it('ends with its signal, and passes on an error that the stop does not explain', async () => {
    const stop = new AbortController();
    const failure = new Error('flush failed');
    const { signal } = stop;
    const quiet = client.campaign('one', { signal }, waitForAbort);
    const failing = client.campaign('two', { signal }, (term) =>
      waitForAbort(term).catch(() => Promise.reject(failure)),
    );
    await holdfast.advance(100);
    stop.abort();
    expect(await Promise.all([quiet, rejectionOf(failing)])).to.deep.equal([undefined, failure]);
  });

  it('refuses a missing function, an unknown option and options after the function', async () => {
    const campaign = client.campaign.bind(client) as (...all: unknown[]) => Promise<unknown>;
    for (const rest of [
      [{}, undefined],
      [{ ttl: 1 }, String],
      [String, {}],
    ]) {
      expect(await rejectionOf(campaign('leader', ...rest))).to.be.instanceOf(InvalidArgumentError);
    }
  });
});
