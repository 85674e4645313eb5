import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, existsSync, mkdirSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { freePort } from '#support/free-port.js';
import { artifact, DIST, inRoot, runIn, suiteFolder } from './support/dist.js';

/** Docker sends SIGKILL this long after SIGTERM. */
const STOP_TIMEOUT_MS = 10_000;

describe('the image, run as its configuration says', () => {
  const volume = join(suiteFolder(), 'volume');
  const buildah = (...args: string[]): Promise<string> => runIn(DIST, 'buildah', ...args);
  let container: string;
  let root: string;
  let config: {
    User: string;
    Env: string[];
    Entrypoint: string[];
    WorkingDir: string;
    Healthcheck: { Test: string[] };
  };
  let address: string;
  let server: ChildProcess | undefined;

  const command = (...args: string[]): [string, string[]] => {
    const variables = [...config.Env, `HOLDFAST_LISTEN=${address}`, `HOLDFAST_SERVER=${address}`];
    const [program = '', ...prefix] = inRoot(root, config.User, volume, config.WorkingDir);
    return [program, [...prefix, ...variables, ...args]];
  };
  const exec = (...args: string[]): Promise<string> => runIn(DIST, ...(command(...args).flat() as [string]));
  const isHealthy = (): Promise<boolean> =>
    exec(...config.Healthcheck.Test.slice(1)).then(
      () => true,
      () => false,
    );
  async function start(): Promise<ChildProcess> {
    const flags = ['--defer-flush', '--metrics-listen', 'off'];
    server = spawn(...command(...config.Entrypoint, ...flags), { stdio: 'ignore' });
    await eventually(PATIENCE_MS, 'a healthy container', async () => (await isHealthy()) || undefined);
    return server;
  }

  before(async () => {
    container = await buildah('from', '--quiet', `docker-archive:${artifact('holdfast-image-*-amd64.tar')}`);
    root = await buildah('mount', container);
    config = JSON.parse(await buildah('inspect', container)).Docker.config;
    address = `127.0.0.1:${await freePort()}`;
    mkdirSync(volume);
    chownSync(volume, Number(config.User), 0);
  });
  afterEach(async () => {
    if (server?.kill('SIGKILL')) await once(server, 'exit');
  });
  after(() => buildah('rm', container));

  it('has the checksum that the release lists, like every other file', async () => {
    expect((await runIn(DIST, 'sha256sum', '--check', 'SHA256SUMS')).split('\n')).to.have.length(13);
  });

  it('has the native modules of its architecture, and a volume that its user owns', async () => {
    const arm = await buildah('from', '--quiet', `docker-archive:${artifact('holdfast-image-*-arm64.tar')}`);
    try {
      for (const [cpu, files] of Object.entries({ x64: root, arm64: await buildah('mount', arm) })) {
        const modules = join(files, 'usr/local/lib/node_modules/@holdfast/server/node_modules/@lmdb');
        expect(readdirSync(modules)).to.deep.equal([`lmdb-linux-${cpu}`]);
        expect(statSync(join(files, config.WorkingDir)).uid).to.equal(Number(config.User));
      }
    } finally {
      await buildah('rm', arm);
    }
  });

  it('is not root, cannot write outside its volume, and is unhealthy without a server', async () => {
    expect(await exec('id', '-u')).to.equal('1000');
    expect(await exec('touch', '/tmp/file').catch(String)).to.include('Read-only file system');
    expect(await isHealthy()).to.equal(false);
  });

  it('grants, and keeps the lease of a client that does not leave through a stop and a start', async () => {
    const first = await start();
    expect(existsSync(join(volume, '.holdfast'))).to.equal(true);
    const holder = spawn(...command('holdfast', 'run', 'kept', '--ttl', '1m', '--', 'sh', '-c', 'echo held; exec cat'));
    try {
      await once(holder.stdout, 'data');
      holder.kill('SIGSTOP');
      first.kill('SIGTERM');
      const timer = setTimeout(() => first.kill('SIGKILL'), STOP_TIMEOUT_MS);
      expect(await once(first, 'exit')).to.deep.equal([0, null]);
      clearTimeout(timer);
      await start();
      await using client = await connect(address);
      expect(await client.tryAcquire('kept')).to.equal(undefined);
      expect(await client.tryAcquire('other')).to.include({ state: 'held' });
    } finally {
      holder.stdin.end();
      holder.kill('SIGKILL');
    }
  });
});
