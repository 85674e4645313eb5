import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { DatabaseHeartbeat } from '../../../../../server/src/store/postgres/failover/database-heartbeat.js';

const ignore = (): undefined => undefined;

describe('postgres: a shared heartbeat', () => {
  it('serves all callers that arrived before it began, and no later one', async () => {
    const clock = new VirtualClock();
    const heartbeat = new DatabaseHeartbeat({
      ...{ serverId: 'one', scope: 'row', clock, sinceBootMs: () => 0, clockRateDrift: 0.01, longestMs: 60_000 },
      ...{ confirm: ignore, onCommitsLost: ignore, onPaused: ignore, onFailover: ignore, onScopeMismatch: ignore },
      hasSeenRivalSince: () => false,
    });
    let calls = 0;
    // Each call fails with its number, which shows who has shared it.
    const take = (): Promise<unknown> =>
      heartbeat.takeShared(() => Promise.reject(new Error(String(++calls)))).catch(({ message }: Error) => message);
    expect(await Promise.all([take(), take(), take()])).to.deep.equal(['1', '2', '2']);
    expect(await take()).to.equal('3');
  });
});
