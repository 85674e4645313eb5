import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, ClientClosedError, InvalidArgumentError, type Lease, LeaseLostError } from '@holdfast/client';
import { startTestServer, type TestServer } from '@holdfast/testing';
import { expect } from 'chai';
import { CaughtWarnings } from '#support/client/caught-warnings.js';
import { rejectionOf } from '#support/client/harness.js';

describe('campaign', () => {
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
    using warnings = new CaughtWarnings();
    let terms = 0;
    const call = client.campaign('leader', (term) => {
      terms += 1;
      if (terms < 4) throw new LeaseLostError('stale token', term.name, term.id, 'revoked');
    });
    await holdfast.advance(2_500);
    expect(terms).to.equal(3);
    await Promise.all([call, holdfast.advance(1_000)]);
    expect(terms).to.equal(4);
    expect(warnings.messages).to.have.length(3);
    expect(warnings.messages[0]).to.match(/term lost: .* stale token/);
  });

  it('reports errors to onError, resigns, and rejoins after a delay that grows until a term lasts', async () => {
    const failure = new Error('the database is away');
    const errors: unknown[] = [];
    let fail: (error: Error) => void = () => expect.fail('no term has begun');
    const lead = (): Promise<void> =>
      new Promise((_, reject) => {
        fail = reject;
      });
    const call = client.campaign('leader', { onError: (error) => errors.push(error) }, lead);
    const failsAndRejoinsAfter = async (delayMs: number): Promise<void> => {
      fail(failure);
      await holdfast.advance(delayMs - 1);
      expect([errors.splice(0), await client.holders('leader')]).to.deep.equal([[failure], []]);
      await holdfast.advance(2);
      expect(await client.holders('leader')).to.have.length(1);
    };
    await holdfast.advance(1);
    for (const seconds of [1, 2, 4, 8, 16, 30, 30]) await failsAndRejoinsAfter(seconds * 1_000);
    await holdfast.advance(30_000);
    await failsAndRejoinsAfter(1_000);
    fail(failure);
    await holdfast.advance(1);
    // The clock stands still, so only the close can end the delay.
    await Promise.all([call, client.close({ finishWithinMs: 10_000 })]);
  });

  it('ends with an error of onError, which gets neither a lost term nor a stop', async () => {
    const failure = new Error('fatal');
    const options = { onError: () => Promise.reject(failure) };
    expect(await rejectionOf(client.campaign('leader', options, () => expect.fail('no database')))).to.equal(failure);
    const call = client.campaign('leader', options, waitForAbort);
    await holdfast.advance(100);
    await holdfast.lose('leader');
    await holdfast.advance(100);
    await Promise.all([call, client.close({ finishWithinMs: 10_000 })]);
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
    for (const rest of [[], [{}]])
      expect(() => campaign('leader', ...rest)).to.throw('a function to run as the leader');
    for (const rest of [
      [{}, undefined],
      [{ ttl: 1 }, String],
      [{ onError: 'log' }, String],
      [String, {}],
    ]) {
      expect(await rejectionOf(campaign('leader', ...rest))).to.be.instanceOf(InvalidArgumentError);
    }
  });
});
