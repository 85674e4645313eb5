import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { expect } from 'chai';
import { documentPages, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { filesBelow } from './source-tree.js';

/**
 * Relative links of a page, and files it names in code such as `test/unit/server/core/leases/heartbeats.test.ts`, that
 * are missing.
 */
function missingFiles(page: string, text: string, exists: (path: string) => boolean): readonly string[] {
  const outsideBlocks = text.replace(/^```.*?^```/gms, '');
  const links = [...outsideBlocks.replace(/`[^`\n]*`/g, '').matchAll(/\]\(([^)\s]+)\)/g)]
    .map((match) => match[1] ?? '')
    .filter((target) => !/^([a-z]+:|#)/.test(target))
    .map((target) => ({ target, path: posix.join(posix.dirname(page), target.replace(/#.*$/, '')) }));
  const named = [...outsideBlocks.matchAll(/`((?:test|server|client|proto)\/[\w./-]+\.\w+)`/g)].map((match) => ({
    target: match[1] ?? '',
    path: match[1] ?? '',
  }));
  return [...links, ...named].filter(({ path }) => !exists(path)).map(({ target }) => `${page}: ${target}`);
}

/** Returns the anchors that GitHub generates for a page's headings. */
function anchorsOf(text: string): readonly string[] {
  const headings = [...text.replace(/^```.*?^```/gms, '').matchAll(/^#+ (.*)$/gm)].map((match) => match[1] ?? '');
  return headings.map((heading) =>
    heading
      .toLowerCase()
      .replace(/\]\([^)]*\)/g, '')
      .replace(/[^\p{L}\p{N}_ -]/gu, '')
      .replaceAll(' ', '-'),
  );
}

/** Returns a page's links to headings that do not exist. */
function missingHeadings(page: string, text: string, read: (path: string) => string): readonly string[] {
  return [...text.replace(/^```.*?^```|`[^`\n]*`/gms, '').matchAll(/\]\(([\w./-]*)#([^)\s]+)\)/g)]
    .filter(([, path = '', anchor = '']) => {
      const target = path === '' ? text : read(posix.join(posix.dirname(page), path));
      return !anchorsOf(target).includes(anchor);
    })
    .map(([, path, anchor]) => `${page}: ${path}#${anchor}`);
}

describe('documents', () => {
  it('are all covered by the snippet tests and listed in the index', () => {
    const pages = filesBelow(join(ROOT, 'docs')).filter((path) => path.endsWith('.md'));
    expect(documentPages()).to.include.members(pages);
    const isListed = (page: string): boolean => {
      const folder = page.startsWith('docs/internals/') && !page.endsWith('README.md') ? 'docs/internals' : 'docs';
      return pageText(`${folder}/README.md`).includes(`](${posix.relative(folder, page)})`);
    };
    expect(pages.filter((page) => !isListed(page))).to.deep.equal(['docs/README.md']);
  });

  it('link to files that exist, and name no others', () => {
    const pages = filesBelow(ROOT).filter((path) => path.endsWith('.md'));
    expect(pages).to.include('docs/internals/architecture.md');
    const exists = (path: string): boolean => existsSync(join(ROOT, path));
    expect(pages.flatMap((page) => missingFiles(page, pageText(page), exists))).to.deep.equal([]);

    const text = '[a](../README.md#x) [b](https://example.org) [c](#here) `[d](x.md)` [e](gone.md) `test/gone.test.ts`';
    expect(missingFiles('docs/a.md', text, (path) => path === 'README.md')).to.deep.equal([
      'docs/a.md: gone.md',
      'docs/a.md: test/gone.test.ts',
    ]);
  });

  it('link to headings that exist', () => {
    const read = (path: string): string => (existsSync(join(ROOT, path)) ? pageText(path) : '');
    const pages = filesBelow(ROOT).filter((path) => path.endsWith('.md'));
    expect(pages.flatMap((page) => missingHeadings(page, read(page), read))).to.deep.equal([]);

    const text = '## The `ls` command\n[a](#the-ls-command) [b](#gone) [c](b.md#x-y) [d](b.md#x)';
    expect(missingHeadings('docs/a.md', text, () => '# X, y')).to.deep.equal(['docs/a.md: #gone', 'docs/a.md: b.md#x']);
  });

  it('exist wherever code, messages and alert rules name them', () => {
    const files = filesBelow(ROOT).filter(
      (path) => /\.(ts|mjs|py|go|java|proto|sql|ya?ml|json)$/.test(path) && !path.endsWith('/documents.test.ts'),
    );
    const named = files.flatMap((file) =>
      [...pageText(file).matchAll(/\b((?:docs|client|server|test)\/[\w/-]+\.md)(?:#([\w-]+))?/g)].map(
        ([, page = '', anchor]) => ({
          file,
          page,
          anchor,
        }),
      ),
    );
    expect(named).not.to.be.empty;
    const missing = named.filter(
      ({ page, anchor }) =>
        !existsSync(join(ROOT, page)) || (anchor !== undefined && !anchorsOf(pageText(page)).includes(anchor)),
    );
    expect(missing).to.deep.equal([]);
  });
});
