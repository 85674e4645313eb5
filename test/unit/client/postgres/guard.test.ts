import { expect } from 'chai';
import { InvalidArgumentError } from '../../../../client/src/errors.js';
import { fence } from '../../../../client/src/postgres/guard.js';
import { textLiteral } from '../../../../client/src/sql/sql-text.js';

describe('the guard in PostgreSQL', () => {
  const tokens = new Map([['api-calls', 7n]]);

  it('tracks tokens per permit and rejects shared leases', async () => {
    const texts: string[] = [];
    const database = async (text: string): Promise<unknown> => ({ rows: [texts.push(text)] });
    await fence(database, { tokens, ttlMs: 1_000, slot: 3 });
    expect(texts.join()).to.include(textLiteral('api-calls (permit 3)'));
    const refused = await fence(database, { tokens, ttlMs: 1_000, mode: 'shared' }).catch((error: unknown) => error);
    expect(refused).to.be.instanceOf(InvalidArgumentError);
  });
});
