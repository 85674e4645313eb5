import { once } from 'node:events';
import { mkdir, mkdtemp, readdir, rm, stat, truncate, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { ProcessRun } from '#support/child.js';
import { ANY_PORTS, type LogLine, runServer, startServer } from '#support/server-process.js';
import { SmallDisk } from '#support/small-disk.js';

describe('holdfast-server exit codes and output', () => {
  let folder: string;
  let taken: Server;
  let takenPort: number;

  before(async () => {
    folder = await mkdtemp(join(tmpdir(), 'holdfast-command-'));
    taken = createServer().listen(0, '127.0.0.1');
    await once(taken, 'listening');
    const address = taken.address();
    takenPort = typeof address === 'object' && address !== null ? address.port : 0;
  });

  after(async () => {
    taken.close();
    await rm(folder, { recursive: true });
  });

  const run = (...args: readonly string[]): Promise<ProcessRun> => runServer({ args });

  /** Returns the last log message, which must be a single fatal line. */
  function refusal({ stderr }: ProcessRun): string {
    const lines = stderr.trimEnd().split('\n');
    expect(lines).to.have.lengthOf(1);
    const line = JSON.parse(lines[0] ?? '') as LogLine;
    expect(line).to.include({ level: 'fatal', event: 'start_refused' });
    return String(line['reason']);
  }

  it('prints help', async () => {
    const { code, stdout, stderr } = await run('--help');
    expect({ code, stderr }).to.deep.equal({ code: 0, stderr: '' });
    expect(stdout)
      .to.match(/^Usage: holdfast-server/)
      .and.to.match(/--listen <address>/)
      .and.to.match(/Exit codes:/);
  });

  it('reads --settings below the flags and the environment, also from a file that Node.js would misread', async () => {
    const file = join(folder, 'holdfast.env');
    const lines = ['\uFEFFHOLDFAST_MAX_TTL=2m', '  ', 'HOLDFAST_GRACE=7s', '  # a comment', 'HOLDFAST_MIN_TTL=2s'];
    const more = ['NO_PROXY= ', 'HOLDFAST_MAX_HOLD=1h', 'HOLDFAST_LONG_HELD=1h', 'HOLDFAST_DEFAULT_TTL=1m'];
    await writeFile(file, [...lines, ...more].join('\r\n'));
    const args = ['--check', ...ANY_PORTS, '--data-dir', join(folder, 'unused'), '--long-held', '2h'];
    const env = { HOLDFAST_DEFAULT_TTL: '40s', HOLDFAST_GRACE: '' };
    const { code, stdout } = await runServer({ args: [...args, '--settings', file], env });
    expect(code).to.equal(0);
    for (const row of ['max-ttl 2m', 'grace 7s', 'min-ttl 2s', 'max-hold 1h', 'long-held 2h', 'default-ttl 40s']) {
      expect(stdout.replace(/ +/g, ' ')).to.include(`\n${row} `);
    }
  });

  it('exits with 2 if --settings is missing or not UTF-8, and if a file has lost its permissions', async () => {
    const file = join(folder, 'wrong.env');
    expect((await run('migrate', '--settings', file)).stderr).to.include('cannot read --settings: ENOENT');
    await writeFile(file, 'HOLDFAST_STORE=postgres\n', 'utf16le');
    const encoded = await run('--settings', file);
    expect(encoded).to.include({ code: 2 }).and.have.property('stderr').that.includes('is not text in UTF-8');
    await writeFile(file, 'HOLDFAST_TOKENS=tokens\n# HOLDFAST_PERMISSIONS=permissions\n');
    const open = await runServer({ nodeArgs: [`--env-file=${file}`] });
    expect(open).to.include({ code: 2 }).and.have.property('stderr').that.includes('HOLDFAST_WITHOUT_PERMISSIONS=true');
  });

  it('prints its version', async () => {
    const { code, stdout } = await run('--version');
    expect(code).to.equal(0);
    expect(stdout).to.match(/^\d+\.\d+\.\d+\n$/);
  });

  it('exits with 2 for an unknown flag and suggests the right one', async () => {
    const { code, stdout, stderr } = await run('--data-dri', folder);
    expect({ code, stdout }).to.deep.equal({ code: 2, stdout: '' });
    expect(stderr).to.include("unknown option '--data-dri'").and.to.include('--data-dir');
  });

  it('exits with 2, lists all configuration errors and changes nothing', async () => {
    const dataDir = join(folder, 'never');
    const args = ['--data-dir', dataDir, '--listen', '0.0.0.0:0', '--grace', '3'];
    const { code, stderr } = await runServer({ args, env: { HOLDFAST_MAX_TTL: 'forever' } });
    expect(code).to.equal(2);
    expect(stderr).to.match(/^holdfast-server: 3 settings are wrong/);
    for (const part of ['--listen: "0.0.0.0:0"', '--insecure', '--grace: "3"', 'the variable HOLDFAST_MAX_TTL']) {
      expect(stderr).to.include(part);
    }
    expect(await readdir(folder)).to.not.include('never');
  });

  it('exits with 1 and a remedy when Node.js is too old, before any import', async () => {
    const old = "data:text/javascript,Object.defineProperty(process.versions,'node',{value:'18.20.4'})";
    const { code, stderr, stdout } = await runServer({ args: ['--version'], nodeArgs: ['--import', old] });
    expect({ code, stdout }).to.deep.equal({ code: 1, stdout: '' });
    expect(stderr).to.match(/^holdfast-server: Node\.js 18\.20\.4 is too old: install 26\.0\.0 or later.*\n$/);
  });

  it('exits with 0 after SIGTERM, also if a line comes after the log has been closed', async () => {
    const late = "data:text/javascript,process.on('exit',()=>console.log('late'))";
    const server = await startServer({ nodeArgs: ['--import', late] });
    expect(await server.stop()).to.deep.equal({ code: 0, signal: null });
    expect(server.logs.at(-1)).to.include({ event: 'stopped' });
  });

  it('exits with 1 and logs the error if it crashes after the log has been closed', async () => {
    const exit = "const {exit}=process;process.exit=()=>{process.exit=exit;throw new Error('late')}";
    const server = await startServer({ nodeArgs: ['--import', `data:text/javascript,${exit}`] });
    expect(await server.stop()).to.deep.equal({ code: 1, signal: null });
    expect(server.logs.at(-1)).to.nested.include({ event: 'crashed', 'error.message': 'late' });
  });

  it('exits with 1 when the port is in use, naming the port and the flag', async () => {
    const run1 = await run(
      '--listen',
      `127.0.0.1:${takenPort}`,
      '--metrics-listen',
      'off',
      '--data-dir',
      join(folder, 'a'),
    );
    expect(run1.code).to.equal(1);
    expect(refusal(run1)).to.include(String(takenPort)).and.to.include('--listen');
  });

  it('exits with 1 when the metrics port is in use, naming the port and the flag', async () => {
    const args = [
      '--listen',
      '127.0.0.1:0',
      '--metrics-listen',
      `127.0.0.1:${takenPort}`,
      '--data-dir',
      join(folder, 'b'),
    ];
    const outcome = await run(...args);
    expect(outcome.code).to.equal(1);
    expect(refusal(outcome)).to.include(String(takenPort)).and.to.include('--metrics-listen');
  });

  it('exits with 3 when the data directory is in use, naming the process', async () => {
    const server = await startServer();
    try {
      const args = ['--listen', '127.0.0.1:0', '--metrics-listen', 'off', '--data-dir', server.dataDir];
      const outcome = await run(...args);
      expect(outcome.code).to.equal(3);
      expect(refusal(outcome)).to.include(server.dataDir).and.to.include(String(server.pid));
    } finally {
      await server.stop();
    }
  });

  it('exits with 3 when the data directory is a file', async () => {
    const file = join(folder, 'file');
    await writeFile(file, '');
    const outcome = await run('--listen', '127.0.0.1:0', '--metrics-listen', 'off', '--data-dir', file);
    expect(outcome.code).to.equal(3);
    expect(refusal(outcome)).to.include(file).and.to.include('--data-dir');
  });

  if (SmallDisk.isPossible()) {
    // Each amount of free space fails another write: the owner file, LMDB's lock file, or its first commit.
    for (const [store, freeKib] of [
      ['a new', 0],
      ['a new', 4],
      ['a new', 20],
      ['an existing', 4],
    ] as const) {
      it(`exits with 3 when ${store} store has ${freeKib} KiB of free space, and starts once there is room`, async () => {
        const disk = new SmallDisk(4);
        const [dataDir, filling] = [join(disk.folder, 'data'), join(disk.folder, 'filling')];
        const startAndStop = async () => (await startServer({ args: ['--data-dir', dataDir] })).stop();
        try {
          if (store === 'an existing') await startAndStop();
          // A restored backup has no lock file.
          await rm(join(dataDir, 'leases.mdb-lock'), { force: true });
          disk.fill();
          await truncate(filling, (await stat(filling)).size - freeKib * 1_024);
          const outcome = await run('--listen', '127.0.0.1:0', '--metrics-listen', 'off', '--data-dir', dataDir);
          expect(outcome.code, outcome.stderr).to.equal(3);
          expect(refusal(outcome)).to.include('(its disk is full): free some space');
          disk.clear();
          await startAndStop();
        } finally {
          disk.remove();
        }
      });
    }
  }

  describe('--check', () => {
    const free = ['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'];

    it('prints the effective configuration and starts nothing', async () => {
      const dataDir = join(folder, 'checked');
      const args = ['--check', '--data-dir', dataDir, ...free];
      const { code, stdout, stderr } = await runServer({ args, env: { HOLDFAST_GRACE: '5s' } });
      expect({ code, stderr }).to.deep.equal({ code: 0, stderr: '' });
      expect(stdout).to.match(/^grace +5s +the variable HOLDFAST_GRACE$/m);
      expect(stdout).to.match(/^data-dir +\S+checked +the flag --data-dir$/m);
      expect(stdout).to.match(/^max-ttl +1m +the default$/m);
      expect(stdout).to.match(/^note: --long-held: long-held leases are not reported; set it/m);
      expect(stdout).to.not.include('cannot be inspected');
      expect(await stat(dataDir).catch(() => undefined)).to.equal(undefined);
    });

    it('leaves the parents of the data directory unchanged', async () => {
      const { code } = await run('--check', '--data-dir', join(folder, 'not', 'there', 'yet'), ...free);
      expect(code).to.equal(0);
      expect(await readdir(folder)).to.not.include('not');
      const empty = join(folder, 'empty');
      await mkdir(empty);
      expect((await run('--check', '--data-dir', empty, ...free)).code).to.equal(0);
      expect(await readdir(folder)).to.include('empty');
    });

    it('exits with 3 and the startup error when the directory cannot be created', async () => {
      const args = ['--data-dir', '/proc/nope', ...free];
      const checked = await run('--check', ...args);
      const started = await run(...args);
      expect([checked.code, started.code]).to.deep.equal([3, 3]);
      expect(checked.stderr).to.equal(`holdfast-server: ${refusal(started)}\n`);
    });

    it('warns of a probably misspelt variable', async () => {
      const args = ['--check', '--data-dir', folder, ...free];
      const { code, stderr } = await runServer({ args, env: { HOLDFAST_MINTTL: '5s' } });
      expect(code).to.equal(0);
      expect(stderr).to.match(/^holdfast-server: HOLDFAST_MINTTL .*\n$/);
    });

    it('exits with 3 when another server uses the data directory, naming it', async () => {
      const server = await startServer();
      try {
        const { code, stderr } = await run('--check', '--data-dir', server.dataDir, ...free);
        expect(code).to.equal(3);
        expect(stderr).to.include(server.dataDir).and.to.include(String(server.pid));
      } finally {
        await server.stop();
      }
    });

    it('exits with 1 when an address is in use', async () => {
      const { code, stderr } = await run(
        '--check',
        '--data-dir',
        folder,
        ...free,
        '--listen',
        `127.0.0.1:${takenPort}`,
      );
      expect(code).to.equal(1);
      expect(stderr).to.include(`127.0.0.1:${takenPort} is in use`).and.to.include('--listen');
    });

    it('exits with 3 when the data path cannot be a directory', async () => {
      const file = join(folder, 'plain');
      await writeFile(file, '');
      const { code, stderr } = await run('--check', '--data-dir', join(file, 'below'), ...free);
      expect(code).to.equal(3);
      expect(stderr).to.include(file).and.to.include('--data-dir');
    });
  });
});
