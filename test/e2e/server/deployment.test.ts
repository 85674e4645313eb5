import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { runServer } from '#support/server-process.js';
import { makeToken } from '../../../server/src/access/tokens.js';
import { unknownVariables } from '../../../server/src/config/resolve.js';

const PAGE = 'docs/operations/deployment.md';

describe('the documented deployment', () => {
  const text = pageText(PAGE);
  const unit = blocksOf(PAGE, text).find(({ words }) => words.includes('unit'))?.text ?? '';
  let directory: string;
  let authority: CertificateAuthority;

  before(() => {
    directory = mkdtempSync(join(tmpdir(), 'holdfast-unit-'));
    authority = new CertificateAuthority();
  });
  after(() => {
    rmSync(directory, { recursive: true });
    authority.remove();
  });

  it('starts a server with valid settings', async () => {
    const { cert, key } = authority.issue('holdfast');
    execFileSync('cp', [cert, join(directory, 'cert')]);
    execFileSync('cp', [key, join(directory, 'key')]);
    writeFileSync(join(directory, 'tokens'), `${makeToken('invoicer').line}\n`);
    const [, line = ''] =
      /^ExecStart=\/usr\/bin\/env node --no-memory-reducer \S+\/holdfast-server (.*)$/m.exec(unit) ??
      expect.fail('the unit starts no server');
    const args = line
      .replaceAll(`\${CREDENTIALS_DIRECTORY}`, directory)
      .replace('/var/lib/holdfast', join(directory, 'data'))
      .replace('0.0.0.0:7420', '127.0.0.1:0')
      .split(' ');
    const { code, stderr } = await runServer({ args: ['--check', '--metrics-listen', 'off', ...args] });
    expect(code, stderr).to.equal(0);
  });

  it('runs the server in the image with the Node.js flag that the sizing page gives for npm', () => {
    const [, entrypoint = '[]'] = /^ENTRYPOINT (.*)$/m.exec(pageText('ops/docker/Dockerfile')) ?? [];
    const [program, flag = ''] = JSON.parse(entrypoint) as string[];
    expect(pageText('docs/operations/sizing.md')).to.include(`\`${program} ${flag} "$(which holdfast-server)"\``);
    expect(spawnSync(process.execPath, [flag, '--eval', '']).status).to.equal(0);
  });

  it('has a valid unit file, if systemd is installed', () => {
    const file = join(directory, 'holdfast.service');
    writeFileSync(file, unit);
    const { error, stderr, status } = spawnSync('systemd-analyze', ['verify', '--man=no', file], { encoding: 'utf8' });
    if (error !== undefined) expect(error).to.have.property('code', 'ENOENT');
    else expect({ stderr, status }).to.deep.equal({ stderr: '', status: 0 });
  });

  it('uses only known environment variables', () => {
    const named = [...text.matchAll(/HOLDFAST_\w+/g)].map(([name]) => [name, 'x'] as const);
    expect(named).to.have.length.above(2);
    expect(unknownVariables(Object.fromEntries(named))).to.deep.equal([]);
  });
});
