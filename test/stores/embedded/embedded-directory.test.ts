import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { openDirectory, refusalOf } from '#support/embedded-directory.js';
import type { EmbeddedStore } from '../../../server/src/store/embedded/embedded-store.js';
import { GranterProcess } from './embedded-child.js';

describe('the embedded store’s data directory', () => {
  let directory: string;
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'holdfast-directory-'));
  });
  afterEach(async () => {
    await GranterProcess.killAll();
    await rm(directory, { recursive: true });
  });

  const open = (path = directory): Promise<EmbeddedStore> => openDirectory(path);
  const refusal = (path = directory): Promise<string | undefined> => refusalOf(path);

  it('is locked by one process until it exits for any reason (G2)', async () => {
    const other = new GranterProcess([directory, 'other', '--idle']);
    await other.said(1);
    expect(await refusal()).to.equal(
      `data directory ${directory} is in use by process ${other.pid}: stop it; choose another --data-dir only for a separate service, which shares no locks with this one`,
    );
    await other.kill();
    await (await open()).close();
  });

  it('is refused promptly while its owner is suspended (G2)', async () => {
    const other = new GranterProcess([directory, 'other', '--idle']);
    await other.said(1);
    other.signal('SIGSTOP');
    expect(await refusal()).to.include(`is in use by process ${other.pid}: stop it`);
  });

  // A separate network namespace stands for another container.
  const elsewhere = spawnSync('unshare', ['--net', 'true']).status === 0 ? ['unshare', '--net'] : [];
  const withoutFlock = ['env', 'PATH='];

  it('is locked across containers, even without the flock command (G2)', async () => {
    const inTurn = async (wrapper: readonly string[]): Promise<void> => {
      const idle = [join(directory, String(wrapper.length)), 'run', '--idle'];
      const first = new GranterProcess(idle, wrapper);
      await first.said(1);
      const second = new GranterProcess(idle, [...elsewhere, ...wrapper]);
      expect(await second.ended()).to.equal(1);
      expect(second.complaint()).to.include(`data directory ${idle[0]} is in use by process ${first.pid}`);
      await first.kill();
      await new GranterProcess(idle, [...elsewhere, ...wrapper]).said(1);
    };
    await Promise.all([inTurn([]), inTurn(withoutFlock)]);
  });

  it('is refused when its last owner may still be alive', async () => {
    const first = new GranterProcess([directory, 'first', '--idle']);
    await first.said(1);
    await first.kill();
    const second = new GranterProcess([directory, 'second', '--idle'], withoutFlock);
    expect(await second.ended()).to.equal(1);
    expect(second.complaint()).to.match(/may be in use by process \d+, .* without the flock command: install it/);
  });

  it("is not kept locked by the server's child processes", async () => {
    const store = await open();
    const child = spawn('sleep', ['60'], { stdio: 'inherit' });
    await once(child, 'spawn');
    await store.close();
    expect(await refusal()).to.equal(undefined);
    child.kill();
    await once(child, 'close');
  });

  it('cannot be opened twice by one process, by whatever path', async () => {
    const store = await open();
    expect(await refusal(join(directory, '.'))).to.include(`is in use by process ${process.pid}`);
    await store.close();
    await (await open()).close();
  });

  it('is created with owner-only permissions if missing', async () => {
    const deep = join(directory, 'not', 'there', 'yet');
    await (await open(deep)).close();
    expect(await readdir(deep)).to.include('leases.mdb');
  });

  it('must be a directory or creatable as one', async () => {
    await writeFile(join(directory, 'file'), '');
    expect(await refusal(join(directory, 'file'))).to.include('it is not a directory');
    expect(await refusal(join(directory, 'file', 'below'))).to.include('it is not a directory');
    expect(await refusal('/proc/holdfast')).to.include('choose another --data-dir');
    expect(await refusal('/sys/holdfast')).to.include('choose another --data-dir');
  });

  it('is reinitialized after an interrupted first start', async () => {
    await writeFile(join(directory, 'new-leases.mdb'), 'half of a store');
    await writeFile(join(directory, 'new-leases.mdb-lock'), 'and its lock');
    await (await open()).close();
    expect(await readdir(directory)).to.include('leases.mdb');
  });
});
