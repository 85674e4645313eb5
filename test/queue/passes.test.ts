import { execFileSync } from 'node:child_process';
import { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { Inputs } from './inputs.js';
import { SUITES } from './lists.js';
import { whyNotPassed } from './passes.js';

describe('the inputs of the suites', () => {
  const inputs = new Map<string, Inputs>();
  const readers = (path: string) => [...inputs].flatMap(([name, each]) => (each.has(path) ? [name] : []));
  const allBut = (...names: string[]) => Object.keys(SUITES).filter((name) => !names.includes(name));
  /** These check the text of the whole repository. */
  const ALWAYS = ['lint', 'test'];

  before(() => {
    for (const [name, suite] of Object.entries(SUITES)) inputs.set(name, new Inputs(suite));
  });

  it('include a Go test only where it is run or published', () => {
    const expected = [...ALWAYS, 'integration', 'install-libraries'];
    expect(readers('sdks/go/keeper_test.go')).to.have.members(expected);
  });

  it('include a page only where its snippets are read', () => {
    expect(readers('docs/guides/go.md')).to.have.members([...ALWAYS, 'integration', 'other-sdks', 'fencing']);
  });

  it('include a page that shared test code reads', () => {
    expect(readers('docs/operations/postgres.md')).to.include('long-sweep').and.not.include('model');
  });

  it('leave out the notes beside sources', () => {
    for (const folder of ['server/src/core', 'client/src', 'sdks/go/internal', 'test/e2e/sdks', 'test/support']) {
      expect(readers(`${folder}/notes/README.md`), folder).to.have.members(ALWAYS);
    }
  });

  it('include the README of a package where it is packed', () => {
    expect(readers('server/README.md')).to.include('install-servers').and.not.include('soak-postgres');
  });

  it('include a test only where it runs', () => {
    expect(readers('test/e2e/console/views.test.ts')).to.have.members([...ALWAYS, 'integration', 'other-e2e']);
  });

  it('include the product everywhere but in the model and the audit', () => {
    expect(readers('server/src/main.ts')).to.have.members(allBut('model', 'audit'));
  });

  it("include the SDKs' sources and workers in the soaks", () => {
    for (const path of ['sdks/go/keeper.go', 'test/e2e/sdks/workers/soak_client.py']) {
      expect(readers(path)).to.include.members(['soak', 'soak-embedded', 'valkey']).and.not.include('seeds');
    }
  });

  it('include the definitions, the tools and any unknown file everywhere', () => {
    for (const path of [
      'test/queue/lists.ts',
      '.ci/list',
      'Makefile',
      'package-lock.json',
      'test/support/a.c',
      'a/b',
    ]) {
      expect(readers(path), path).to.have.members(allBut());
    }
  });

  it('include the test of every mutant', () => {
    const read = (path: string) => readFileSync(join(ROOT, path), 'utf8');
    const find = (pattern: string) => globSync(pattern, { cwd: ROOT, exclude: ['**/node_modules'] });
    const catalog = find('test/robustness/mutants/catalog/*.ts').map(read).join('');
    // A mutant quotes the path of a file, or the title of one of its tests.
    const titles = (path: string) => read(path).match(/(?<=\bit\()(['"`]).*\1(?=,)/g) ?? [];
    const named = find('test/**/*.test.ts').filter((path) =>
      [path, ...titles(path)].some((text) => catalog.includes(text)),
    );
    expect(named).to.have.length.above(50);
    expect(named.filter((path) => !inputs.get('mutants')?.has(path))).to.deep.equal([]);
  });
});

describe('a pass', () => {
  const [READ, UNREAD] = ['server/src/main.ts', 'docs/guides/go.md'];
  let root: string;
  let commit: string;

  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=test', '-c', 'user.email=test@example.org', ...args], {
      cwd: root,
      encoding: 'utf8',
    }).trim();
  const why = (env = {}, suite = SUITES.seeds) => whyNotPassed('seeds', suite, root, env);

  function write(path: string, text: string): void {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }

  function commitAll(): void {
    git('add', '--all');
    git('commit', '--quiet', '--no-gpg-sign', '--message', 'Change files');
  }

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'holdfast-passes-'));
    git('init', '--quiet');
    write('.gitignore', 'build/\n');
    for (const path of [READ, UNREAD]) write(path, path);
    commitAll();
    commit = git('rev-parse', '--short', 'HEAD');
    write('build/passes/seeds', `${commit}\n`);
  });

  afterEach(() => rmSync(root, { recursive: true }));

  it('holds after a change that the suite does not read', () => {
    write(UNREAD, 'changed');
    commitAll();
    write('sdks/go/new_test.go', '');
    expect(why()).to.equal(undefined);
  });

  it('ends with a change that the suite reads, committed or not', () => {
    write(READ, 'changed');
    expect(why()).to.equal(`${READ} differs from ${commit}`);
    commitAll();
    expect(why()).to.equal(`${READ} differs from ${commit}`);
  });

  it('ends with an untracked file', () => {
    write('server/src/new.ts', '');
    expect(why()).to.equal(`server/src/new.ts differs from ${commit}`);
  });

  it('ends when a file moves to where the suite does not read it', () => {
    git('mv', READ, 'docs/main.ts');
    expect(why()).to.equal(`${READ} differs from ${commit}`);
  });

  it('does not hold for a commit that is gone', () => {
    write('build/passes/seeds', '0123456789ab');
    expect(why()).to.equal('git cannot compare with 0123456789ab');
  });

  it('does not hold for a name that moves', () => {
    write('build/passes/seeds', 'HEAD');
    expect(why()).to.equal('build/passes/seeds must hold the hash of a commit');
  });

  it('does not hold while a variable selects other tests', () => {
    expect(why({ FIRST_SEED: '1' })).to.equal('FIRST_SEED is set');
    expect(why({ PROPERTY_SEED: '2' })).to.equal('PROPERTY_SEED is set');
    expect(why({ RUNS: '1' }, SUITES.random)).to.equal('RUNS is set');
    expect(why({ TESTS: 'unit/a.test.ts' })).to.equal('TESTS is set');
    expect(why({ PATH: '/bin', HOME: '/' })).to.equal(undefined);
  });

  it('holds for one day if the suite reads a registry', () => {
    expect(why({}, SUITES.audit)).to.equal(undefined);
    utimesSync(join(root, 'build/passes/seeds'), 0, 0);
    expect(why({}, SUITES.audit)).to.equal('the pass is from another day');
  });
});
