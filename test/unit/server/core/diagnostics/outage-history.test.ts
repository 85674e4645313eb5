import { expect } from 'chai';
import { OutageHistory } from '../../../../../server/src/core/diagnostics/outage-history.js';

function describeOutage(...problems: readonly string[]): string | undefined {
  let nowMs = 0;
  const history = new OutageHistory({ nowMs: () => nowMs }, 600_000);
  history.recordSuccess();
  for (const problem of problems) {
    history.recordFailure(problem);
    nowMs += 2_000;
  }
  history.recordSuccess();
  return history.past()[0]?.problem;
}

describe('a past outage', () => {
  it('names its first and its last cause, and a countdown only once', () => {
    expect(describeOutage('refused', 'starting up', 'failover')).to.equal('refused; at its end: failover');
    expect(describeOutage('paused for 60 s', 'paused for 1 s')).to.equal('paused for 60 s');
  });
});
