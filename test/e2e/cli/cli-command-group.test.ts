import { spawn, spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import { OwnSession } from '../../../client/src/cli/run/command-group.js';

describe('the process group of a command', () => {
  it('counts as gone when only zombies remain', async () => {
    const group = new OwnSession('NAME=value');
    // The parent never reaps its child, like PID 1 in a container without an init process.
    const parent = spawn('sh', ['-c', "setsid sh -c 'echo $$; read -r line <&3' & exec sleep 600"], {
      stdio: ['ignore', 'pipe', 'inherit', 'pipe'],
    });
    try {
      const [line] = await once(parent.stdout, 'data');
      const pid = Number(line);
      expect(group.signalAll(pid, 0)).to.equal(true);
      await eventually(5_000, 'nobody is left', () => !group.signalAll(pid, 'SIGKILL') || undefined);
      // The zombie still exists for the kernel.
      expect(process.kill(-pid, 0)).to.equal(true);
    } finally {
      parent.kill('SIGKILL');
    }
  });

  it('is killed even if its parent dies before reporting the process id', async () => {
    const mark = `HOLDFAST_LEASE_ID=${randomUUID()}`;
    const env = { ...process.env, HOLDFAST_LEASE_ID: mark.slice(mark.indexOf('=') + 1) };
    const command = spawn('sh', ['-c', 'echo ready; sleep 600'], {
      env,
      detached: true,
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    const ended = once(command, 'exit');
    await once(command.stdout, 'data');
    spawnSync('sh', ['-c', new OwnSession(mark).killScript], { input: '' });
    expect(await ended).to.deep.equal([null, 'SIGKILL']);
  });
});
