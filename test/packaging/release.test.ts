import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';

describe('make release', () => {
  let folder: string;
  const git = (...args: string[]): void => {
    const who = ['-c', 'user.name=Releaser', '-c', 'user.email=releaser@example.test'];
    execFileSync('git', ['-C', folder, ...who, ...args], { stdio: 'ignore' });
  };
  const refusal = (): string => {
    const { status, stderr } = spawnSync(join(folder, 'scripts/releases/release'), { encoding: 'utf8' });
    expect(status).to.equal(1);
    return stderr;
  };

  before(() => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-release-'));
    mkdirSync(join(folder, 'scripts/releases'), { recursive: true });
    cpSync(join(ROOT, 'scripts/releases/release'), join(folder, 'scripts/releases/release'));
    writeFileSync(join(folder, 'package.json'), '{ "version": "1.2.3" }');
    writeFileSync(join(folder, 'CHANGELOG.md'), '## [1.2.3] - unreleased\n');
    git('init');
  });
  after(() => rmSync(folder, { recursive: true }));

  it('refuses uncommitted changes, a missing date, and a missing or wrong tag', () => {
    expect(refusal()).to.match(/^no release: uncommitted changes/);
    git('add', '.');
    git('commit', '-m', 'Begin');
    expect(refusal()).to.match(/^no release: CHANGELOG.md has no heading '## \[1\.2\.3\] - YYYY-MM-DD'/);
    writeFileSync(join(folder, 'CHANGELOG.md'), '## [1.2.3] - 2026-01-31\n');
    git('commit', '-a', '-m', 'Set the day');
    expect(refusal()).to.match(/^no release: this commit has no tag: .* git tag -a v1\.2\.3 /);
    git('tag', 'v1.2.4');
    expect(refusal()).to.match(/^no release: this commit is tagged v1\.2\.4, and package\.json has version 1\.2\.3/);
  });
});
