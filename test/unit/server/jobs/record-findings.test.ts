import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { Authorizer } from '../../../../server/src/handlers/authorizer.js';
import { findRecordProblems } from '../../../../server/src/jobs/record-findings.js';

describe('the search for problems of jobs and keys', () => {
  it('keeps what it has found, and warns of the rest, if the store stops answering', async () => {
    const clock = new VirtualClock();
    const never = new Promise<never>(() => undefined);
    async function* scan(): AsyncGenerator<object> {
      yield { namespace: 'default', key: 'holdfast-job/a b@', problems: ['overdue'], nextTickMs: 0 };
      await never;
    }
    const parts = { clock, authorizer: new Authorizer(() => undefined), store: { list: () => never }, jobs: { scan } };
    const search = findRecordProblems(parts as unknown as Parameters<typeof findRecordProblems>[0]);
    await clock.settle();
    await clock.advance(7_000);
    const found = await search;
    expect(found.map(({ cause, severity, subject }) => `${severity} ${subject} ${cause}`)).to.deep.equal([
      'warning idempotency keys unchecked',
      'warning job a b job_overdue',
      'warning jobs unchecked',
    ]);
    expect(found[1]?.remedy).to.include("holdfast jobs 'a b' --namespace default --retire");
  });
});
