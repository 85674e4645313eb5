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

  it('advise no other place for the leases without saying that this splits the service', () => {
    const advice =
      /\b(choose|use|[,;] or|set) (another|a new|a different|distinct) (--data-dir|--store|--redis-\w+|cluster|database|directory|key template|store)(?!.*ONLY_IF_SEPARATE).*/g;
    const sources = files.filter(({ path }) => /^(server|client)\/src\//.test(path));
    expect(sources.flatMap(({ original }) => original.match(advice) ?? [])).to.deep.equal([]);
    expect('use that, or another --redis-cluster').to.match(advice);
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
