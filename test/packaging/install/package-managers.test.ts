import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { artifact, suiteFolder } from './support/dist.js';

const MANAGERS = {
  npm: ['npm', 'install'],
  'npm 12': ['npx', '--yes', 'npm@12.2.3', 'install', '--allow-git=all'],
  pnpm: ['npx', '--yes', 'pnpm@12.32.0', 'add'],
  yarn: ['npx', '--yes', 'yarn@1.22.22', 'add'],
};
const PAGE = 'docs/reference/platforms.md';
const PNPM_SETTINGS = blocksOf(PAGE, pageText(PAGE)).find(({ language }) => language === 'yaml')?.text ?? '';

/** Uses every package, the console and reflection's descriptors. */
const PROGRAM = `
import { connect, LeaseLostError } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { postgresOnce } from '@holdfast/client/postgres';
const server = await startServer({ listen: '127.0.0.1:0', httpListen: '127.0.0.1:0', metricsListen: 'off' });
const client = await connect(server.address, { name: 'installed' });
await client.acquire('a');
const [{ clientName }] = await new LockClient(server.httpUrl).holders('a');
const { status } = await fetch(server.httpUrl + '/console.js');
await client.close();
await server.close();
const tested = await startTestServer();
const lease = await tested.client.acquire('b');
await tested.lose('b');
await tested.close();
console.log(clientName, status, typeof postgresOnce, lease.signal.reason instanceof LeaseLostError);`;

describe(`installing outside the checkout, on Node.js ${process.versions.node}`, function () {
  this.timeout(900_000);
  const folder = suiteFolder();
  // Yarn's shared cache keeps a clone of the repository, which it cannot update after a rebase.
  const env = { ...process.env, YARN_CACHE_FOLDER: join(folder, 'yarn-cache') };
  const run = async (cwd: string, [program = '', ...args]: readonly string[]): Promise<string> => {
    const options = { cwd, env, maxBuffer: 2 ** 26 };
    return (await promisify(execFile)(program, args, options)).stdout;
  };

  const newProject = (): string => {
    const project = join(folder, `project-${readdirSync(folder).length}`);
    mkdirSync(project);
    writeFileSync(join(project, 'package.json'), '{ "private": true }');
    writeFileSync(join(project, 'pnpm-workspace.yaml'), PNPM_SETTINGS.replace('/path/to/checkout', `${project}.git`));
    // Looking for one of our packages in a registry fails, because nothing listens on this port.
    writeFileSync(join(project, '.npmrc'), '@holdfast:registry=http://127.0.0.1:1/\nfetch-retries=0\n');
    return project;
  };
  const expectWorking = async (project: string, imports: string): Promise<void> => {
    writeFileSync(join(project, 'main.mjs'), imports + PROGRAM);
    expect(await run(project, [process.execPath, 'main.mjs'])).to.equal('installed 200 function true\n');
    for (const command of ['holdfast', 'holdfast-server']) {
      expect(await run(project, [`node_modules/.bin/${command}`, '--version'])).to.match(/^\d+\.\d+\.\d+\n$/);
    }
  };

  it("npm: the client adds no OpenTelemetry API beside the application's", async () => {
    const project = newProject();
    await run(project, [...MANAGERS.npm, '@opentelemetry/api@1.8.0', artifact('holdfast-client-*.tgz')]);
    const copies = await run(project, ['npm', 'ls', '--parseable', '--long', '@opentelemetry/api']);
    expect(copies.trim()).to.match(/^[^\n]*api@1\.8\.0$/);
  });

  it('yarn: the client works without its peers', async () => {
    const project = newProject();
    await run(project, [...MANAGERS.yarn, artifact('holdfast-client-*.tgz')]);
    expect(readdirSync(join(project, 'node_modules'))).not.to.include('@opentelemetry');
    await run(project, [process.execPath, '--require', '@holdfast/client', '--eval', '0']);
  });

  for (const [manager, add] of Object.entries(MANAGERS)) {
    it(`${manager}: from tarballs, one at a time`, async () => {
      const project = newProject();
      for (const name of ['testing', 'server', 'client'])
        await run(project, [...add, artifact(`holdfast-${name}-*.tgz`)]);
      const imports =
        "import { startServer } from '@holdfast/server'; import { startTestServer } from '@holdfast/testing';";
      await expectWorking(project, imports);
    });

    it(`${manager}: from a git URL`, async () => {
      const project = newProject();
      const commit = (await run(ROOT, ['git', 'rev-parse', 'HEAD'])).trim();
      // Yarn needs a default branch, which the checkout of a tag lacks.
      const repository = `${project}.git`;
      await run(ROOT, ['git', 'init', '--bare', '--initial-branch', 'main', repository]);
      await run(ROOT, ['git', 'push', repository, 'HEAD:refs/heads/main']);
      await run(project, [...add, `@holdfast/client@git+file://${repository}#${commit}`]);
      await expectWorking(project, "import { startServer, startTestServer } from '@holdfast/client';");
    });
  }
});
