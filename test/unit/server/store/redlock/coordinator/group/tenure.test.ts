import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { Tenure } from '../../../../../../../server/src/store/redlock/coordinator/group/tenure.js';

const T = 3_000;
const primary = { host: 'a', port: 6379, term: '0-a-6379' };
const named = (sinceMs: number, askedMs: number) => ({ primary, sinceMs, untilMs: askedMs + T });

describe('the tenure of a primary', () => {
  it('continues only with a majority that has named the primary since the last confirmation ended', () => {
    const tenure = new Tenure(named(0, 0), { clock: new VirtualClock(), confirmedMs: T, clockRateDrift: 0 });
    expect(tenure.renew([named(T + 1, 60_000)])).to.equal(false);
    expect(tenure.renew([named(T, 59_000), named(T + 1, 60_000)])).to.equal(true);
    expect(tenure).to.include({ sinceMs: 0, untilMs: 59_000 + T });
  });
});
