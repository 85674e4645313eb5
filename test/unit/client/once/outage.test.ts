import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { AccessDeniedError, LeaseLostError, UnavailableError } from '../../../../client/src/errors.js';
import { type OnceHost, once } from '../../../../client/src/once/once.js';
import { OutageWait } from '../../../../client/src/once/outage-wait.js';
import { ReleaseBatcher } from '../../../../client/src/once/release-batcher.js';
import { ServerRecords } from '../../../../client/src/once/server-records.js';
import { Withdrawals } from '../../../../client/src/once/withdrawals.js';
import type { IntentCalls } from '../../../../client/src/transport/intent-calls.js';

/** Calls `once` at the start of an outage. Returns when it ended, and the wait of each acquire, all of which fail. */
async function duringOutage(outageMs: number, waitMs: number | undefined, failures: Error[] = []) {
  const clock = new VirtualClock();
  const startMs = clock.nowMs();
  const waits: (number | undefined)[] = [];
  const get = async (): Promise<object> => {
    if (clock.nowMs() - startMs < outageMs) throw new UnavailableError('not connected');
    return {};
  };
  const host: OnceHost = {
    client: {
      name: 'payer',
      acquire: (_name, options) => {
        waits.push(options.waitMs);
        return Promise.reject(failures.shift() ?? new Error('refused'));
      },
    },
    records: new ServerRecords({ get } as unknown as IntentCalls, clock),
    namespace: 'default',
    clock,
    releases: new ReleaseBatcher(clock),
    withdrawals: new Withdrawals(clock),
    gracePeriodMs: () => 0,
    refusal: () => undefined,
  };
  const ended = once(host, 'a', { waitMs }, () => 1).catch(() => clock.nowMs() - startMs);
  await clock.advance(100_000);
  return { endedMs: await ended, waits };
}

describe('once during an outage of the server', () => {
  it('waits for waitMs, and for at least 20 s', async () => {
    for (const [waitMs, endedMs] of [
      [0, 20_000],
      [undefined, 30_000],
      [70_000, 70_000],
    ]) {
      expect(await duringOutage(90_000, waitMs)).to.deep.equal({ endedMs, waits: [] });
    }
  });

  it('waits for the lease only for the rest of waitMs', async () => {
    expect((await duringOutage(50_000, 70_000)).waits[0]).to.be.within(19_000, 20_000);
  });

  it('starts over if its lease expires before the work, but not after a revocation', async () => {
    const losses = (['deadline', 'expired', 'revoked'] as const).map((how) => new LeaseLostError('lost', 'a', '', how));
    expect((await duringOutage(0, 70_000, losses)).waits).to.have.length(3);
  });

  it('repeats only the write of an outcome after a refused token, and for 20 s', async () => {
    const clock = new VirtualClock();
    const startMs = clock.nowMs();
    const refuse = () => Promise.reject(new AccessDeniedError('unknown token', { reason: 'UNAUTHENTICATED' }));
    const records = new ServerRecords({ get: refuse, complete: refuse } as unknown as IntentCalls, clock);
    const attempt = { namespace: 'a', key: 'a', attemptId: 'a', token: 1n };
    const calls = [records.find(attempt), records.complete(attempt, { json: '1' }, new OutageWait(clock, 90_000))];
    const seconds = calls.map((call) => call.catch(() => Math.floor((clock.nowMs() - startMs) / 1_000)));
    await clock.advance(100_000);
    expect(await Promise.all(seconds)).to.deep.equal([0, 20]);
  });
});
