import { expect } from 'chai';
import * as fc from 'fast-check';
import { pageToken, parsePageToken } from '../../../../server/src/handlers/page-token.js';

describe('Page tokens', () => {
  it('round-trip a position', async () => {
    const part = fc
      .string({ unit: 'binary', maxLength: 30 })
      .filter((text) => !text.includes('\u0000') && !text.includes('\u0002'));
    await fc.assert(
      fc.property(part, part, (namespace, name) => {
        expect(parsePageToken(pageToken({ namespace, name }))).to.deep.equal({ namespace, name });
      }),
    );
  });

  it('are rejected if malformed', () => {
    const without = Buffer.from('no separator').toString('base64url');
    const twice = Buffer.from('a\u0000b\u0000c').toString('base64url');
    const notText = Buffer.from([0x61, 0x00, 0xff]).toString('base64url');
    const padded = `${pageToken({ namespace: 'a', name: 'b' })}=`;
    for (const token of [without, twice, notText, padded, '!', 'YQBi YQ']) {
      expect(parsePageToken(token), token).to.equal(undefined);
    }
  });
});
