import { expect } from 'chai';
import { intentLeaseName } from '../../../../server/src/access/intent-names.js';
import { formatLimits } from '../../../../server/src/access/limits.js';
import { allowsIntentLease, formatRule, readPermissions } from '../../../../server/src/access/permissions.js';

describe('The permissions file', () => {
  const read = (text: string) => readPermissions('permissions', Buffer.from(text));

  it('lets an identity’s limits override the defaults', () => {
    const permissions = read(
      '* acquire *\n* limit leases=100,requests=50\nops limit leases=none # whatever it takes\nops Limit Sessions=3\n',
    );
    const limits = (identity: string): string => formatLimits(permissions.limitsOf(identity));
    expect(limits('billing')).to.equal('sessions=none,leases=100,waiters=none,requests=50');
    expect(limits('ops')).to.equal('sessions=3,leases=none,waiters=none,requests=50');
    expect(permissions.allows('billing', 'acquire', 'default', 'x')).to.equal(true);
  });

  for (const wrong of ['', 'leases', 'leases=0', 'leases=-1', 'locks=5', 'leases=1,leases=2', 'leases=1 waiters=2']) {
    it(`rejects the limit "${wrong}"`, () => {
      expect(() => read(`* acquire *\nbilling limit ${wrong}`)).to.throw(
        /^line 2 of permissions has invalid limits: write/,
      );
    });
  }

  it('percent-encodes identities, and has no wildcards inside them', () => {
    const lines = ['repo:shop/api:environment:Live%20West acquire *', '%2A admin *'];
    const permissions = read(lines.join('\n'));
    expect(permissions.rules.map(formatRule)).to.deep.equal(lines);
    expect(permissions.allowsEverywhere('repo:shop/api:environment:Live West', 'acquire')).to.equal(true);
    expect(permissions.allowsEverywhere('billing', 'admin')).to.equal(false);
    expect(() => read('repo:shop/* acquire *')).to.throw(/has a \* inside an identity/);
  });

  it('allows a job with one word, and no other job or key', () => {
    const rulesOf = (line: string): readonly string[] => read(line).rules.map(formatRule);
    expect(rulesOf('app schedule,inspect shop/bill@eu')).to.deep.equal([
      'app acquire,inspect shop/bill@eu',
      'app acquire,inspect shop/bill@eu/tick/*',
      'app acquire,inspect shop/intent:holdfast-job/bill%2540eu@*',
    ]);
    expect(rulesOf('app Schedule shop/mail/*')).to.deep.equal([
      'app acquire shop/mail/*',
      'app acquire,inspect shop/intent:holdfast-job/mail/*',
    ]);
    expect(rulesOf('app schedule shop/*')).to.deep.equal([
      'app acquire shop/*',
      'app acquire,inspect shop/intent:holdfast-job/*',
    ]);
    expect(rulesOf('app schedule *')).to.deep.equal(['app acquire *']);
  });

  it('allows the hashed lease of a long idempotency key only with that key as proof', () => {
    const permissions = read('app acquire default/intent:orders/*\nops admin *');
    const allows = (identity: string, name: string, value?: string): boolean =>
      allowsIntentLease(permissions, identity, { namespace: 'default', name }, value);
    const [own, foreign] = ['orders/'.padEnd(256, 'x'), 'wages/'.padEnd(256, 'x')];
    expect(allows('app', intentLeaseName(own), own)).to.equal(true);
    for (const value of [own, foreign, undefined])
      expect(allows('app', intentLeaseName(foreign), value)).to.equal(false);
    expect([allows('ops', 'intent:orders/1'), allows('ops', 'orders/1')]).to.deep.equal([true, false]);
  });
});
