import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { requireTools } from '#support/tools.js';
import { artifact, inRoot, runIn, suiteFolder } from './support/dist.js';

describe('the executable, in a minimal Debian without Node.js', () => {
  const folder = suiteFolder();
  const [wrapper = '', ...prefix] = inRoot(join(ROOT, 'build/debian'), '1000', folder, '/mnt');
  let server: ServerProcess;
  const inside = (...args: string[]): string[] => [
    ...prefix,
    'PATH=/mnt:/usr/bin',
    `HOLDFAST_SERVER=${server.address}`,
    ...args,
  ];
  const start = (name: string, script: string) =>
    spawn(wrapper, inside('holdfast', 'run', name, '--ttl', '3s', '--', 'sh', '-c', script));

  before(async () => {
    await runIn(folder, 'tar', '--extract', '--file', artifact(`holdfast-*-linux-${process.arch}.tar.gz`));
    chmodSync(folder, 0o755);
    server = await startServer();
  });
  after(() => server.stop());

  it('runs a command under a lock', async () => {
    const script = 'command -v node || echo "$HOLDFAST_TOKEN"';
    expect(await runIn(folder, wrapper, ...inside('holdfast', 'run', 'a', '--', 'sh', '-c', script))).to.match(
      /^\d{16}$/,
    );
    expect(JSON.parse(await runIn(folder, wrapper, ...inside('holdfast', 'ls', '--json')))).to.be.empty;
  });

  it('passes NODE_OPTIONS and further descriptors to its command, without obeying the options', async () => {
    const script = 'echo given | holdfast run b -- sh -c "printenv NODE_OPTIONS; cat <&3" 3<&0';
    const output = await runIn(folder, wrapper, ...inside('NODE_OPTIONS=--require missing', 'sh', '-c', script));
    expect(output).to.equal('--require missing\ngiven');
  });

  it('is built for arm64 too, and asks a server under an emulator', async () => {
    requireTools('qemu-aarch64');
    mkdirSync(join(folder, 'arm64'));
    await runIn(join(folder, 'arm64'), 'tar', '--extract', '--file', artifact('holdfast-*-linux-arm64.tar.gz'));
    await using client = await connect(server.address);
    await client.acquire('emulated');
    const emulated = ['-L', '/usr/aarch64-linux-gnu', 'arm64/holdfast', 'ls', '--server', server.address];
    expect(await runIn(folder, 'qemu-aarch64', ...emulated)).to.include('emulated');
  });

  for (const signal of ['TERM', 'INT', 'HUP', 'USR1'] as const) {
    it(`forwards SIG${signal}, and releases the lock after the command`, async () => {
      const running = start(signal, `trap 'exit 7' ${signal}; echo ready; while :; do sleep 0.1; done`);
      const errors = text(running.stderr);
      await once(running.stdout, 'data');
      await using client = await connect(server.address);
      expect(await client.tryAcquire(signal)).to.equal(undefined);
      running.kill(`SIG${signal}`);
      expect(await once(running, 'exit')).to.deep.equal([7, null]);
      expect(await errors).not.to.match(/debugger|warning/i);
      expect(await client.tryAcquire(signal)).to.include({ state: 'held' });
    });
  }

  it('takes its command with it when it is killed', async () => {
    const running = start('killed', 'echo ready; exec sleep 600');
    await once(running.stdout, 'data');
    running.kill('SIGKILL');
    // The output ends only when the command has ended too.
    expect(await text(running.stdout)).to.equal('');
  });
});
