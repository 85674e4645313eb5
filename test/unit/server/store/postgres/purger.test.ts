import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { Purger } from '../../../../../server/src/store/postgres/purger.js';

describe('the purge of the PostgreSQL store', () => {
  it('reports each lasting failure once, and no short one', async () => {
    const clock = new VirtualClock();
    const reported: string[] = [];
    let fault = '';
    const ask = async (): Promise<[]> => (fault === '' ? [] : Promise.reject(new Error(fault)));
    const caller = { grantConditions: () => ({ latestMs: Infinity, longestMs: 0, seen: '0/0' }) };
    const purger = new Purger(clock, caller, ask, (cause) => reported.push(cause));
    for (const [cause, durationMs] of [
      ['restarting', 30_000],
      ['permission denied', 600_000],
      ['timeout', 90_000],
    ] as const) {
      fault = cause;
      await clock.advance(durationMs);
      fault = '';
      await clock.advance(600_000);
    }
    purger.stop();
    expect(reported).to.deep.equal(['permission denied', 'timeout']);
  });
});
