import { expect } from 'chai';
import { pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { filesBelow } from './source-tree.js';

/** How each call of docs/reference/deprecated.md looks in code, or as a name in text. */
const USES = [
  /\b(guardedTransaction|guard_async|guarded_async|GuardWithin|runCoordinator)\b/,
  /\b(guard|guarded|Guard)\(|`(guard|guarded|Guard)`/,
  /\breentrant:|`reentrant`/,
  /\bof \w+\.campaign\(/,
  /^\s*@Cron\(/,
  /\badmin forget\b/,
];
const TAUGHT =
  /^docs\/(guides\/|[\w-]+\.md)|^(client\/)?examples\/|(^|\/)README\.md$|^test\/(demo|e2e\/sdks\/workers)\//;

/** The workers also run with released clients that lack the current call. */
const FALLBACK = 'fencedTransaction ?? postgres.guardedTransaction';

const usesDeprecated = (line: string): boolean => USES.some((use) => use.test(line.replace(FALLBACK, '')));

describe('deprecated calls', () => {
  it('are used by no guide, example or test worker', () => {
    const paths = filesBelow(ROOT).filter((path) => TAUGHT.test(path));
    expect(paths).to.include.members(['docs/guides/locks.md', 'examples/nestjs/main.ts']);
    const uses = paths.flatMap((path) =>
      pageText(path)
        .split('\n')
        .filter(usesDeprecated)
        .map((line) => `${path}: ${line}`),
    );
    expect(uses).to.deep.equal([]);
    expect(['await guard(db, lease)', 'await fence(db, lease)'].map(usesDeprecated)).to.deep.equal([true, false]);
  });
});
