import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

describe('a list of TLS servers whose first is frozen', () => {
  let authority: CertificateAuthority;
  let frozen: ServerProcess;
  let healthy: ServerProcess;
  let env: Record<string, string>;

  before(async () => {
    authority = new CertificateAuthority();
    const { cert, key } = authority.issue('holdfast');
    const args = ['--tls-cert', cert, '--tls-key', key];
    frozen = await startServer({ args });
    healthy = await startServer({ args });
    frozen.signal('SIGSTOP');
    env = { HOLDFAST_CA: authority.file, HOLDFAST_SERVER: `${frozen.address},${healthy.address}` };
    await runHoldfast(['acquire', 'report', '--ttl', '1m', '--value', 'worker-1', '--server', healthy.address], {
      env,
    });
  });
  after(async () => {
    frozen.signal('SIGCONT');
    await Promise.all([frozen.stop(), healthy.stop()]);
    authority.remove();
  });

  for (const [command, output] of [
    ['leader report', 'worker-1'],
    ['explain report', 'is held by'],
    ['revoke report', 'give report back'],
    ['run job -- echo ran', 'ran'],
    ['once invoice -- echo sent', 'sent'],
    ['intents --json', '['],
    ['doctor', 'long-held leases are not reported'],
  ] as const) {
    it(`serves holdfast ${command}`, async () => {
      const { code, stderr, stdout } = await runHoldfast(command.split(' '), { env });
      expect(code, stderr).to.equal(0);
      expect(stdout).to.include(output);
    });
  }

  it('lets a program exit after it has closed its client', async () => {
    const program = `import { connectFromEnv } from '@holdfast/client';
      const client = await connectFromEnv();
      await client.close();
      console.log(client.state);`;
    const options = { cwd: ROOT, env, timeout: 20_000 };
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], options);
    expect(stdout).to.equal('closed\n');
  });

  it('lets a command exit although its TCP handshake with the first server is still open', async () => {
    // This process never accepts, and fills its own accept queue. Linux then drops new handshakes, like a dead machine.
    const program = `const server = net.createServer().listen({ host: '127.0.0.1', port: 0, backlog: 1 }, () => {
      const { port } = server.address();
      for (let count = 0; count < 2; count += 1) net.connect(port, '127.0.0.1');
      process.nextTick(() => {
        fs.writeSync(1, String(port));
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 60_000);
        process.exit();
      });
    });`;
    const dead = spawn(process.execPath, ['-e', program]);
    try {
      const [port] = await once(dead.stdout, 'data');
      const run = await runHoldfast(['servers', '--server', `127.0.0.1:${port}`, '--server', healthy.address], { env });
      expect(run.stdout).to.include('serving');
      expect(run.code).to.equal(0);
    } finally {
      dead.kill('SIGKILL');
      await once(dead, 'close');
    }
  });
});
