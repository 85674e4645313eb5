import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import type { Intent } from '../../../../server/src/idempotency/intent.js';
import { JobRuns } from '../../../../server/src/jobs/job-runs.js';

const RUN: Intent = {
  ...{ namespace: 'default', key: 'holdfast-job/billing@8199999999999', leaseId: 'first', token: 1n, identity: '' },
  ...{ fingerprint: '', clientName: 'web', begunAtMs: 0, end: undefined },
};
const DONE: Intent = { ...RUN, end: { atMs: 1, outcome: { kind: 'done', json: undefined } } };

describe('the metric of runs of jobs', () => {
  for (const [what, begun, isHeld, record, expected] of [
    ['counts a run as unknown once, when its lease has ended without an outcome', RUN, false, RUN, 1],
    ['leaves out a run that still has its lease', RUN, true, RUN, 0],
    ['leaves out a run that finished at another server', RUN, false, DONE, 0],
    ['leaves out a run that a retry has taken over', RUN, false, { ...RUN, token: 2n }, 0],
    ['leaves out a run whose record was deleted because it never started', RUN, false, undefined, 0],
    ['leaves out other idempotency keys', { ...RUN, key: 'payments/7' }, false, RUN, 0],
  ] as const) {
    it(`${what}, also after an outage`, async () => {
      const clock = new VirtualClock();
      let isDown = true;
      const find = async (): Promise<Intent | undefined> => (isDown ? await Promise.reject(new Error('down')) : record);
      const runs = new JobRuns({ find }, { isHeld: async () => isHeld }, clock);
      runs.record('new', begun);
      for (let scrape = 0; scrape < 4; scrape += 1) {
        runs.readings();
        await clock.advance(15_000);
        isDown = false;
      }
      expect(runs.readings().find(({ labels }) => labels['outcome'] === 'unknown')).to.include({ value: expected });
    });
  }
});
