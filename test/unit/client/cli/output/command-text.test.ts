import { execFileSync } from 'node:child_process';
import { commandText, rerunText, shellWord } from '@holdfast/protocol/internal';
import { expect } from 'chai';
import { readCommandLine } from '../../../../../client/src/cli/args/command-line.js';
import { settleRemedy } from '../../../../../client/src/cli/errors.js';
import { escaped } from '../../../../../client/src/cli/output/escape.js';

/** Returns the words that a shell makes of a line. */
function wordsOf(line: string): readonly string[] {
  return execFileSync('sh', ['-c', `printf '%s\\n' ${line}`], { encoding: 'utf8' })
    .split('\n')
    .slice(0, -1);
}

describe('a printed command', () => {
  it('has words that survive a round trip through the shell', () => {
    const words = ['report-2026-12-21', "it's $HOME", 'a b', '-x', '*', '', 'é\\', '"', '~', '#1', 'a\tb'];
    expect(wordsOf(words.map(shellWord).join(' '))).to.deep.equal(words);
    expect(shellWord('report-2026-12-21')).to.equal('report-2026-12-21');
  });

  for (const name of [
    'daily  report',
    '-cleanup',
    '--',
    '--help',
    'tick',
    "it's",
    'a\u200f1',
    '\u00a0%s\u2028',
    '日次',
  ]) {
    it(`names exactly ${escaped(JSON.stringify(name))}, also as the namespace`, () => {
      for (const [namespace, text] of [name, 'tick'].flatMap((each) => [
        [each, rerunText(name, each, 60_000, true)],
        [each, commandText('jobs', name, each, '--retire')],
        [each, commandText('explain', name, each)],
        [each, /holdfast .*(?=[,;] or --not-done)/.exec(settleRemedy(name, each))?.[0]],
      ])) {
        const line = readCommandLine(wordsOf(escaped(text ?? '')).slice(1), { HOLDFAST_NAMESPACE: 'other' }, '1.0.0');
        const field = text?.includes('settle') ? 'options.key' : 'options.name';
        expect(line, text).to.nested.include({ [field]: name, 'options.namespace': namespace });
        if (text?.endsWith('COMMAND'))
          expect(line).to.deep.nested.include({ 'options.command': ['COMMAND'], 'options.rerunMs': 60_000 });
      }
    });
  }
});
