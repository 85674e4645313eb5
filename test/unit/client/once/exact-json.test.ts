import { expect } from 'chai';
import * as fc from 'fast-check';
import { compactJson, parseExactly } from '../../../../client/src/once/exact-json.js';

describe('the numbers of a recorded result', () => {
  it('keep their digits as a bigint or a string if a double would change them', () => {
    const changed = {
      '1234567890123456789': 1234567890123456789n,
      '-9007199254740993': -9007199254740993n,
      // A double holds this power of two, but prints it as 1152921504606847000.
      '1152921504606846976': 2n ** 60n,
      '12345678.123456789012': '12345678.123456789012',
      '1e400': '1e400',
      '1E-400': '1E-400',
    };
    for (const [text, value] of Object.entries(changed)) {
      expect(parseExactly(text)).to.equal(value);
      expect(parseExactly(`{"\\"${text}": [${text}, "${text}"]}`)).to.deep.equal({ [`"${text}`]: [value, text] });
      expect(compactJson(` [ ${text} , 1.0, " \\u00e9" ]\n`)).to.equal(`[${text},1," é"]`);
    }
  });

  it('stay numbers in any other notation', () => {
    const kept = [
      '9007199254740992',
      '1152921504606847000',
      `1${'0'.repeat(30)}`,
      '0.10000000000000000',
      '1e-007',
      '-0.0',
    ];
    for (const text of kept) expect(parseExactly(text), text).to.equal(Number(text));
  });

  it('are unchanged in everything that JavaScript records', async () => {
    await fc.assert(
      fc.property(fc.jsonValue(), (value) => {
        const json = JSON.stringify(value);
        expect(parseExactly(json)).to.deep.equal(JSON.parse(json));
        expect(compactJson(JSON.stringify(value, undefined, 2))).to.equal(json);
      }),
    );
  });
});
