// Prints facts for .ci/list. usage: describe.ts names LIST | command SUITE | difference SUITE COMMIT | status SUITE…
// `status` exits with 1 unless the pass of every suite holds.
import { ROOT } from '#support/project-root.js';
import { LISTS, SUITES, type Suite } from './lists.js';
import { findDifference, whyNotPassed } from './passes.js';

const [fact, ...args] = process.argv.slice(2);
const [first = '', commit = ''] = args;

function findSuite(name: string): Suite {
  const suite = SUITES[name];
  if (suite === undefined) throw new RangeError(`unknown suite: ${name}`);
  return suite;
}

if (fact === 'names') console.log(Object.keys(LISTS[first as keyof typeof LISTS]).join(' '));
else if (fact === 'command') console.log(findSuite(first).command);
else if (fact === 'difference') console.log(findDifference(findSuite(first), commit, ROOT, process.env) ?? '');
else {
  for (const name of args) {
    const why = whyNotPassed(name, findSuite(name), ROOT, process.env);
    console.log(why === undefined ? `passed  ${name}` : `due     ${name}: ${why}`);
    if (why !== undefined) process.exitCode = 1;
  }
}
