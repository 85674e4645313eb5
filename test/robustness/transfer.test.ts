import { join } from 'node:path';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { TransferRun } from './faults/transfer/transfer-run.js';

describe('transfers, as in the worked example', () => {
  it('run exactly once with consistent responses, whichever process is killed or paused (S7)', async () => {
    const { answers, executed, violations } = await TransferRun.play(1, 12_000, join(ROOT, 'build/transfer-chosen'));
    expect(violations).to.deep.equal([]);
    expect(answers).to.be.greaterThan(20);
    expect(Math.min(executed.leased, executed.leaseFree)).to.be.greaterThan(0);
  });
});
