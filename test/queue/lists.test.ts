import { execFileSync } from 'node:child_process';
import { expect } from 'chai';
import { mentions, part } from './groups.js';
import { NIGHTLY, SUITES, type Suite, wholeFiles } from './lists.js';

const partsOf = (suites: readonly Suite[]) => suites.flatMap(({ tests = [] }) => tests);

describe('the lists of suites', () => {
  const all = part('!(dist|node_modules)/**/*').files;

  it('run every test of every file', () => {
    expect(wholeFiles(partsOf(Object.values(SUITES)))).to.include.members(all);
  });

  it('run every test that names a release', () => {
    const suites = Object.values(SUITES).filter(({ command }) => command.includes('ALL_RELEASES=1'));
    expect(wholeFiles(partsOf(suites))).to.include.members(
      all.filter((file) => mentions(file, /\b(it|describe)With\(/)),
    );
  });

  it('know every file that has the nightly tag', () => {
    const search = [
      'grep',
      '--untracked',
      '-lE',
      NIGHTLY.source,
      '--',
      ':!*.md',
      ':!*.test.ts',
      ':!robustness/mutants',
    ];
    const others = execFileSync('git', search, { encoding: 'utf8' }).trim().split('\n');
    expect(others).to.have.members(['e2e/sdks/check-client.ts', 'support/features/feature.ts']);
  });
});
