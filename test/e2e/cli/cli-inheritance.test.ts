import { spawnSync } from 'node:child_process';
import { shellWord } from '@holdfast/protocol/internal';
import { expect } from 'chai';
import { localHoldfastCommand } from '#support/holdfast-command.js';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

describe('what a command inherits through holdfast', () => {
  let server: ServerProcess;

  before(async () => {
    server = await startServer();
  });
  after(() => server.stop());

  /** Runs a script in which `HOLDFAST` stands for the command. */
  function bash(script: string): { readonly status: number | null; readonly stdout: string; readonly stderr: string } {
    const { program, args } = localHoldfastCommand();
    const holdfast = [program, ...args, '--server', server.address].map(shellWord).join(' ');
    return spawnSync('bash', ['-c', script.replaceAll('HOLDFAST', holdfast)], { cwd: ROOT, encoding: 'utf8' });
  }

  for (const verb of ['run', 'once']) {
    it(`has the descriptors of the caller of ${verb}, and no others`, () => {
      const command = `bash -c 'cat <&3; cat <&17; echo third >&9; ls /proc/$$/fd; :' 3< <(echo first) 17<<<second 9>&1`;
      const { stdout } = bash(`HOLDFAST ${verb} descriptors -- ${command}`);
      expect(stdout.split('\n')).to.include('third').and.have.members(bash(command).stdout.split('\n'));
    });

    it(`is refused by ${verb} if an argument is not UTF-8, before anything is recorded`, () => {
      const refused = bash(`HOLDFAST ${verb} bytes -- echo $'caf\\xe9' ''`);
      expect(refused).to.include({ status: 64, stdout: '' });
      expect(refused.stderr).to.include('argument not UTF-8');
      const passed = bash(`OLD=$'\\xe9' HOLDFAST ${verb} bytes -- echo $'\\xef\\xbf\\xbd'`);
      expect(passed).to.include({ status: 0, stdout: '\ufffd\n' });
      expect(passed.stderr).to.include('does not get the bytes of OLD');
    });
  }

  it("has both ends of a pipe, as of make's job server", () => {
    const ends = 'exec 3< <(:); exec 4>/proc/self/fd/3';
    expect(bash(`${ends}; HOLDFAST run jobs -- sh -c 'echo token >&4; head -n 1 <&3'; :`).stdout).to.equal('token\n');
  });
});
