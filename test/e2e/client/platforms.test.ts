import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { runHoldfast } from '#support/holdfast-command.js';
import { ANY_PORTS, runServer } from '#support/server-process.js';
import { run } from '#support/snippets.js';

describe('on Windows, simulated', () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-windows-'));
  const env = { NODE_OPTIONS: `--require ${join(folder, 'windows.cjs')}` };
  before(() => {
    // Only the product's check sees Windows, because loaders and native modules need the real platform.
    const get = "() => (/trapSignals|prepareDirectory/.test(new Error().stack) ? 'win32' : 'linux')";
    writeFileSync(join(folder, 'windows.cjs'), `Object.defineProperty(process, 'platform', { get: ${get} });`);
  });
  after(() => rmSync(folder, { recursive: true }));

  for (const command of ['run', 'once']) {
    it(`holdfast ${command} refuses to start a command that it could not stop`, async () => {
      const { code, stderr } = await runHoldfast([command, 'job', '--', 'touch', join(folder, 'ran')], { env });
      expect(stderr).to.include('not supported on Windows');
      expect([code, existsSync(join(folder, 'ran'))]).to.deep.equal([78, false]);
    });
  }

  it('the embedded store refuses to start', async () => {
    const { code, stderr } = await runServer({ args: [...ANY_PORTS, '--data-dir', join(folder, 'data')], env });
    expect(stderr).to.include('not supported on Windows');
    expect(code).to.equal(3);
  });

  it('a checkout with autocrlf has scripts with LF line endings', async () => {
    await run('git', '-c', 'core.autocrlf=true', 'checkout-index', `--prefix=${folder}/`, 'scripts/build', 'Makefile');
    for (const file of ['scripts/build', 'Makefile'])
      expect(readFileSync(join(folder, file), 'utf8')).not.to.include('\r');
  });
});
