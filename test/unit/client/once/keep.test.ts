import { expect } from 'chai';
import { rejectionOf } from '#support/client/harness.js';
import { openTestServer, type TestServer } from '../../../../testing/src/test-server.js';
import { VirtualClock } from '../../../../testing/src/virtual-clock.js';

describe('once with keepMs', () => {
  let holdfast: TestServer;

  beforeEach(async () => {
    holdfast = await openTestServer(new VirtualClock(), {});
  });
  afterEach(() => holdfast.close());

  const isReplayed = async (key: string, keepMs?: number): Promise<boolean> =>
    (await holdfast.client.once(key, { keepMs }, () => 'paid')).replayed;

  it("gives the record its own period, and leaves others to the server's", async () => {
    await Promise.all([isReplayed('brief', 2_000), isReplayed('lasting', Infinity), isReplayed('usual')]);
    const periods = ['brief', 'lasting', 'usual'].map(
      async (key) => (await holdfast.client.serverRecords?.read({ namespace: 'default', key }))?.intent?.keepMs,
    );
    expect(await Promise.all(periods)).to.deep.equal([2_000n, 365_000n * 86_400_000n, undefined]);
  });

  it('refuses a period that a server would not take, and one beside records', async () => {
    for (const keepMs of [0, 999, 1_000.5, Number.NaN, -Infinity, '7d' as never])
      expect(await rejectionOf(isReplayed('key', keepMs))).to.include({ field: 'keepMs' });
    const records = holdfast.client.serverRecords;
    const error = await rejectionOf(holdfast.client.once('key', { records, keepMs: Infinity }, String));
    expect(String(error)).to.include('postgresRecords(pool, { keepMs })');
  });

  it('fails before the work, and leaves the key free, at a server that ignores the period', async () => {
    const calls = Reflect.get(holdfast.client.serverRecords as object, 'calls');
    const begin = calls.begin.bind(calls);
    calls.begin = (attempt: unknown, options: object) => begin(attempt, { ...options, keepMs: undefined });
    const error = await rejectionOf(holdfast.client.once('key', { keepMs: Infinity }, () => expect.fail('it ran')));
    expect(String(error)).to.include('keep not supported');
    expect(await isReplayed('key')).to.equal(false);
  });
});
