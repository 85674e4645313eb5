import { InvalidArgumentError } from '@holdfast/client';
import { expect } from 'chai';
import { differences, Fingerprint } from '../../../../client/src/once/fingerprint.js';

const fingerprintOf = (value: unknown): string => new Fingerprint(value).text;

describe('fingerprints', () => {
  it('depend on the value, not on its representation', () => {
    const one = { cents: 500, to: { bank: 'x', account: 7 }, at: new Date(0), memo: undefined };
    const other = { at: '1970-01-01T00:00:00.000Z', to: { account: 7.0, bank: 'x' }, cents: 5e2 };
    expect(fingerprintOf(one)).to.equal(fingerprintOf(other));
    expect(fingerprintOf([1, 2])).not.to.equal(fingerprintOf([2, 1]));
    expect(fingerprintOf('500')).not.to.equal(fingerprintOf(500));
    expect(fingerprintOf(null)).not.to.equal(fingerprintOf(undefined));
  });

  it('name differing properties without revealing their values', () => {
    const [one, other] = [
      { cents: 500, to: 'ann', memo: 'x' },
      { cents: 600, to: 'ann' },
    ].map(fingerprintOf);
    expect(differences(one ?? '', other ?? '')).to.have.members(['cents', 'memo']);
    expect(one).not.to.match(/500|ann/);
    expect(differences(fingerprintOf('a'), fingerprintOf({ a: 1 }))).to.deep.equal([]);
  });

  it('match despite another sequencer at the top level, and despite nothing else', () => {
    const [first, second] = [1, 2].map((token) => `hfs1.ZGVmYXVsdA.x.${token}.30000..YQ.end`);
    const stored = fingerprintOf({ cents: 5, lock: first });
    expect(JSON.parse(stored)).to.have.keys('cents', 'lock');
    expect(new Fingerprint({ cents: 5, lock: second }).matches(stored)).to.equal(true);
    for (const other of [
      { cents: 6, lock: second },
      { cents: 5, lock: 'x' },
      { cents: 5, lock: second, memo: '' },
      second,
    ]) {
      expect(new Fingerprint(other).matches(stored)).to.equal(false);
    }
  });

  it('stay short, whatever is in the value', () => {
    const wide = Object.fromEntries(Array.from({ length: 1_000 }, (_, index) => [`member ${index}`, index]));
    expect(fingerprintOf(wide)).to.have.length(22);
    expect(fingerprintOf(wide)).not.to.equal(fingerprintOf({ ...wide, 'member 7': 8 }));
    expect(fingerprintOf(JSON.parse('{"__proto__": 1}'))).not.to.equal(fingerprintOf({}));
  });

  it('cover every byte, without converting a buffer to JSON', () => {
    const forms = [
      (bytes: Uint8Array) => bytes,
      (bytes: Uint8Array) => bytes.buffer,
      (bytes: Uint8Array) => Object.assign(Buffer.from(bytes), { toJSON: () => expect.fail('converted to JSON') }),
    ];
    for (const form of forms) {
      const [one, same, other] = [1, 1, 2].map((last) =>
        fingerprintOf({ file: form(new Uint8Array(2e6).fill(last, -1)) }),
      );
      expect(one).to.equal(same).and.not.equal(other);
    }
  });

  it('refuse private state, and accept classes whose state is public', () => {
    class Price {
      readonly currency = 'EUR';
    }
    class Money extends Price {
      readonly #cents = 5;
      get cents(): number {
        return this.#cents;
      }
    }
    expect(fingerprintOf(new Price())).to.equal(fingerprintOf({ currency: 'EUR' }));
    for (const value of [new Money(), Object.assign(new Map([[1, 2]]), { id: 1 })]) {
      expect(() => fingerprintOf({ value })).to.throw(InvalidArgumentError, 'private state');
    }
  });

  it('take a bigint as the integer with all its digits', () => {
    expect(fingerprintOf({ cents: 5n })).to.equal(fingerprintOf({ cents: 5 }));
    expect(fingerprintOf(2n ** 63n)).not.to.equal(fingerprintOf(2n ** 63n - 1n));
  });

  it('reject values that JSON cannot represent', () => {
    const cyclic: Record<string, unknown> = {};
    cyclic['self'] = cyclic;
    for (const value of [cyclic, new Map([[1, 2]]), { rate: Number.NaN }, () => 1]) {
      expect(() => fingerprintOf(value)).to.throw(InvalidArgumentError, 'fingerprint is');
    }
  });
});
