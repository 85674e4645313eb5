import { expect } from 'chai';
import { problemReport } from '../../../../server/src/config/report.js';
import { resolveSettings } from '../../../../server/src/config/resolve.js';

const patterns = (count: number): string => Array.from({ length: count }, (_, index) => `default/${index}`).join();

function read(metricGroups: string): unknown {
  const resolved = resolveSettings({ metricGroups }, {});
  return resolved.ok ? [...(resolved.values.metricGroups ?? [])] : problemReport(resolved.problems);
}

describe('--metric-groups', () => {
  it('reads patterns as the permissions file does, and keeps their text and order', () => {
    expect(read('default/a, default/a*,a%2Fb/c%2C%20%2A,*')).to.deep.equal([
      ['default/a', { namespace: 'default', name: 'a', isPrefix: false }],
      ['default/a*', { namespace: 'default', name: 'a', isPrefix: true }],
      ['a%2Fb/c%2C%20%2A', { namespace: 'a/b', name: 'c, *', isPrefix: false }],
      ['*', { namespace: undefined, name: '', isPrefix: true }],
    ]);
    expect(read('none')).to.deep.equal([]);
    expect(read(patterns(50)))
      .to.be.an('array')
      .with.length(50);
  });

  for (const [text, message] of [
    [patterns(51), 'has 51 patterns'],
    ['default/a,', 'the pattern "", which is empty'],
    ['other', '"other", which names no namespace'],
    ['default/*/items', 'has a * that is not at its end'],
    ['default/a default/b', 'put commas between patterns'],
    ['default/100%', 'invalid percent-encoding'],
    ['default/a%00', 'has a control character'],
    [`default/${'a'.repeat(1_024)}`, 'is longer than 1024'],
    ['default/a,default/%61', 'never matches, because "default/a" comes first'],
    ['default/*,default/orders/*', 'never matches, because "default/*" comes first'],
    ['*,*', 'never matches'],
  ] as const) {
    it(`refuses ${text.slice(0, 30)}`, () => {
      expect(read(text)).to.include('--metric-groups').and.to.include(message);
    });
  }

  it('quotes no part of a secret that it was given by mistake', () => {
    for (const text of [
      'a=redis://:hunter2%zz@127.0.0.1:1,b',
      'redis://:a,hunter2,b@127.0.0.1:1',
      'host=db password=hunter2',
      `hf_hunter2${'x'.repeat(30)}`,
    ]) {
      expect(read(text)).to.include('is not a list of patterns').and.not.to.include('hunter2');
    }
  });
});
