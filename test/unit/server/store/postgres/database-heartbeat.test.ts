import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { pauseText } from '../../../../../server/src/store/postgres/database-node.js';
import { DatabaseHeartbeat } from '../../../../../server/src/store/postgres/failover/database-heartbeat.js';

const ignore = (): undefined => undefined;

function newHeartbeat(): DatabaseHeartbeat {
  const clock = new VirtualClock();
  return new DatabaseHeartbeat({
    ...{ serverId: 'one', scope: 'row', clock, sinceBootMs: () => 0, clockRateDrift: 0.01, longestMs: 60_000 },
    ...{ confirm: ignore, onCommitsLost: ignore, onPaused: ignore, onFailover: ignore, onScopeMismatch: ignore },
    onClockJump: ignore,
    onAsynchronousStandby: ignore,
    hasSeenRivalSince: () => false,
  });
}

describe('postgres: the cause of a pause', () => {
  type Reading = readonly [identity: string, clockMs: number];
  const PRIMARY = 'cluster/00000001';

  async function causeAfter(...readings: readonly Reading[]): Promise<string | undefined> {
    const heartbeat = newHeartbeat();
    const take = ([identity, clockMs]: Reading, leftMs: number): Promise<void> =>
      heartbeat.take(async () => [[`${clockMs}`, '0/0', `${leftMs}`, '60000', null, identity, '0', '1']]);
    await take([PRIMARY, 0], 0);
    for (const reading of readings) await take(reading, 60_000);
    return pauseText(heartbeat)?.split(':')[0];
  }

  it('is a clock jump if the same database has a later time', async () => {
    expect(await causeAfter([PRIMARY, 300], [PRIMARY, 300])).to.include('clock jumped ahead by about 300 ms');
  });

  it('stays a failover if the clock of the new primary is ahead, or jumps', async () => {
    expect(await causeAfter(['cluster/00000002', 300], ['cluster/00000002', 600])).to.equal('database failover');
  });

  it('stays open if another database takes over, whatever its clock shows', async () => {
    const cause = await causeAfter([PRIMARY, 300], ['restored/00000001', 600]);
    expect(cause).to.equal('database failover, restore or clock jump');
  });
});

describe('postgres: a shared heartbeat', () => {
  it('serves all callers that arrived before it began, and no later one', async () => {
    const heartbeat = newHeartbeat();
    let calls = 0;
    // Each call fails with its number, which shows who has shared it.
    const take = (): Promise<unknown> =>
      heartbeat.takeShared(() => Promise.reject(new Error(String(++calls)))).catch(({ message }: Error) => message);
    expect(await Promise.all([take(), take(), take()])).to.deep.equal(['1', '2', '2']);
    expect(await take()).to.equal('3');
  });
});
