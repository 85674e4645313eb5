// Prints facts for .ci/list. usage: describe.ts names LIST | command SUITE | inputs SUITE
import { hashInputs } from './inputs.js';
import { LISTS, SUITES } from './lists.js';

const [fact, name = ''] = process.argv.slice(2);
const suite = SUITES[name];

if (fact === 'names') console.log(Object.keys(LISTS[name as keyof typeof LISTS]).join(' '));
else if (suite === undefined) throw new RangeError(`unknown suite: ${name}`);
else console.log(fact === 'command' ? suite.command : hashInputs(suite));
