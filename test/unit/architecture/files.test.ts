import { basename } from 'node:path';
import { expect } from 'chai';
import { type SourceFile, sourceFile, sourceFiles } from './source-tree.js';

function badName({ path }: { readonly path: string }): readonly string[] {
  const name = basename(path).replace(/(\.test|\.d)?\.tsx?$/, '');
  if (!/^[a-z0-9]+(-[a-z0-9]+)*$/.test(name)) return [`${path}: not in kebab-case`];
  if (/^(utils?|helpers?|common|misc|shared)$/.test(name)) return [`${path}: says nothing of what is in it`];
  return [];
}

describe('files', () => {
  const files = sourceFiles();

  it('have descriptive kebab-case names', () => {
    expect(files.flatMap(badName)).to.deep.equal([]);
    for (const path of ['a/leaseTable.ts', 'a/Lease.ts', 'a/lease_table.ts', 'a/utils.ts', 'a/helper.test.ts']) {
      expect(badName({ path }), path).to.have.length(1);
    }
  });

  it('contain no lint or type-check suppression', () => {
    const silencing = new RegExp(
      ['biome-' + 'ignore', '@ts-' + '(ignore|nocheck|expect-error)', 'eslint-' + 'disable'].join('|'),
    );
    const silenced = (file: SourceFile): boolean => silencing.test(file.original);
    expect(files.filter(silenced).map(({ path }) => path)).to.deep.equal([]);
    expect(silenced(sourceFile('a.ts', `// @ts-${'ignore'}`))).to.equal(true);
  });
});
