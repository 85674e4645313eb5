import { expect } from 'chai';
import { recordedSeconds } from './batches.js';
import { mentions, part, unmatchedAlternatives } from './groups.js';
import { LISTS, MERGE_BUDGET_SECONDS, SUITES, type Suite, wholeFiles } from './lists.js';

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

  it('notice each alternative of a pattern that selects no test', () => {
    const pattern = /locks (a|b)|gone|a\|b|[|]|^(?!x|y)z/;
    expect(unmatchedAlternatives(pattern, ['it locks b', 'a|b'])).to.deep.equal(['gone', '^(?!x|y)z']);
  });

  it('keep the merge list within its budget', () => {
    let total = 0;
    for (const part of partsOf(Object.values(LISTS.merge))) {
      for (const file of part.files) {
        total += recordedSeconds(part, file) ?? expect.fail(`duration missing: run ${file} in its suite with RECORD=1`);
      }
    }
    expect(total, 'recorded seconds').to.be.at.most(MERGE_BUDGET_SECONDS);
  });
});
