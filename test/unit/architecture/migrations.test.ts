import { hash } from 'node:crypto';
import { expect } from 'chai';
import { FUNCTIONS } from '../../../server/src/store/postgres/schema/gen/sql-files.js';
import { MIGRATIONS, objectsAt, SCHEMA_VERSION, sqlOf } from '../../../server/src/store/postgres/schema/migrations.js';

describe('the PostgreSQL functions', () => {
  it('change only with the schema version', () => {
    const line = `-- functions: ${hash('sha256', FUNCTIONS).slice(0, 16)}`;
    const remedy = `put "${line}" into a new migration, or into the latest one if no release has it`;
    expect(MIGRATIONS.at(-1)?.beforeFunctions.split('\n'), remedy).to.include(line);
  });

  it('are each defined once, with the version that introduced them', () => {
    const defined = sqlOf(MIGRATIONS).match(/(?<=create (or replace )?function holdfast\.)\w+/g) ?? [];
    expect(defined).to.include('acquire');
    expect(defined).to.deep.equal([...new Set(defined)]);
    expect(objectsAt(SCHEMA_VERSION)).to.include.members(defined);
  });
});
