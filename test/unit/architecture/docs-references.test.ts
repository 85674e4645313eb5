import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { readCommandLine as readClientCommand } from '../../../client/src/cli/args/command-line.js';
import { readCommandLine as readServerCommand } from '../../../server/src/config/command-line.js';
import { filesBelow } from './source-tree.js';

const PAGES = filesBelow(ROOT).filter((path) => path.endsWith('.md'));
/** This folder exists only while a break is intended. */
const INTENDED_BREAKS = 'scripts/releases/breaks';
const source = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

/** Returns the repository paths that a page mentions but that do not exist. */
function missingPaths(page: string): readonly string[] {
  return [...page.matchAll(/`((?:server|client|proto|test|docs|scripts|third_party)\/[\w./-]*\w)`/g)]
    .map((match) => match[1] ?? '')
    .filter((path) => path !== INTENDED_BREAKS && !existsSync(join(ROOT, path)));
}

describe('docs/reference/guarantees.md', () => {
  const page = pageText('docs/reference/guarantees.md');
  const numbers = [...page.matchAll(/^\| \*\*([SL]\d)\*\*/gm)].map((match) => match[1] ?? '');

  it('numbers the guarantees', () => {
    const expected = ['S1', 'S2', 'S3', 'S4', 'S5', 'S6', 'S7', 'L1', 'L2', 'L3', 'L4', 'L5', 'L6', 'L7'];
    expect(numbers).to.deep.equal(expected);
  });

  it('defines every guarantee that assertions and tests cite', () => {
    const code = filesBelow(ROOT).filter((path) => path.endsWith('.ts'));
    const cited = code.flatMap((path) =>
      [...source(path).matchAll(/\((?:[SLG]\d, )*([SL]\d+)(?:, [SLG]\d)*\)['"`]/g)].map((match) => match[1] ?? ''),
    );
    expect(cited).not.to.be.empty;
    expect(cited.filter((number) => !numbers.includes(number))).to.deep.equal([]);
  });
});

describe('references in the documents', () => {
  it('name existing files and folders', () => {
    expect(PAGES.flatMap((page) => missingPaths(pageText(page)).map((path) => `${page}: ${path}`))).to.deep.equal([]);
    expect(missingPaths('`server/src/core` `server/src/gone.ts`')).to.deep.equal(['server/src/gone.ts']);
  });

  it('name existing make targets', () => {
    const targets = new Set(
      [...source('Makefile').matchAll(/^([a-z][a-z2 -]*):/gm)].flatMap((match) => match[1].split(' ')),
    );
    for (const page of PAGES) {
      const named = [...pageText(page).matchAll(/(?:^|`)make ([a-z][a-z2-]*)/gm)].map((match) => match[1] ?? '');
      expect(
        named.filter((target) => !targets.has(target)),
        page,
      ).to.deep.equal([]);
    }
  });

  it('use valid commands and flags', () => {
    const lines = PAGES.flatMap((page) =>
      blocksOf(page, pageText(page))
        .filter(({ language }) => language === 'sh')
        .flatMap(({ text, line }) => commandsOf(text).map((words) => ({ where: `${page}:${line}`, words }))),
    );
    expect(lines).not.to.be.empty;
    for (const { where, words } of lines) expect(refusal(words), `${where} ${words.join(' ')}`).to.equal(undefined);
    expect(refusal(['holdfast', 'levitate'])).to.be.a('string');
    expect(refusal(['holdfast-server', '--levitate'])).to.be.a('string');
  });

  it('quote only rates in the README that the benchmark has written', () => {
    const tables = pageText('test/bench/README.md').split(/^### /m);
    const rows = [...pageText('README.md').matchAll(/bench\/README\.md#([\w-]+)\) \| (.*) \|$/gm)];
    expect(rows).not.to.be.empty;
    for (const [, name, rates = ''] of rows) {
      const table = tables.find((text) => text.startsWith(`${name}\n`)) ?? '';
      const measured = [...table.matchAll(/^\|[^|]+\| +([\d,]+)/gm)].map(([, rate]) => rate);
      expect(measured, name).to.include.members(rates.split(' | '));
    }
  });

  it('pass valid server flags to make run', () => {
    const texts = [source('Makefile'), ...PAGES.map(pageText)];
    const given = texts.flatMap((text) => [...text.matchAll(/make run ARGS='([^']*)'/g)].map(([, args = '']) => args));
    expect(given).not.to.be.empty;
    for (const args of given) expect(refusal(['holdfast-server', ...args.split(' ')]), args).to.equal(undefined);
  });
});

/** Returns the Holdfast commands in a shell script, split into words. */
function commandsOf(script: string): readonly (readonly string[])[] {
  return script
    .replaceAll('\\\n', ' ')
    .split('\n')
    .map((line) =>
      line
        .replace(/(^|\s)#.*$/, '')
        .split(/\s(?:\||&|;|>|2>)/, 1)
        .join('')
        .trim(),
    )
    .map((line) => [...line.matchAll(/'[^']*'|"[^"]*"|\S+/g)].map(([word]) => word.replace(/^(['"])(.*)\1$/, '$2')))
    .map((words) => (words[0] === 'npx' ? words.slice(1) : words))
    .filter(([program = '']) => /^(holdfast(-server)?|@holdfast\/(client|server))$/.test(program));
}

/** Returns the usage error of a command, or `undefined` if it is valid. */
function refusal([program, ...args]: readonly string[]): string | undefined {
  if (program !== 'holdfast' && program !== '@holdfast/client') {
    const line = readServerCommand(args, '0');
    return line.kind === 'misused' ? line.text : undefined;
  }
  try {
    readClientCommand(args, { HOLDFAST_HANDLE: 'set by an earlier line' }, '0');
    return undefined;
  } catch (error) {
    return String(error);
  }
}
