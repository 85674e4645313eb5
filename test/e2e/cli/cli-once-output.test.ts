import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { Child } from '#support/child.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { localHoldfastCommand } from '#support/holdfast-command.js';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { shellWord } from '../../../client/src/cli/output/shell-word.js';

/** More than the reader's pipe holds, but so little that the command can end before its reader begins. */
const BYTES = 150_000;
/** Fills a pipe of 64 KiB, so that the next write must wait. */
const FILL = 'head -c 65536 /dev/zero';

describe('the output of holdfast once', () => {
  const started: Child[] = [];
  let folder: string;
  let server: ServerProcess;
  let client: Client;

  before(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-output-'));
    server = await startServer();
    client = await connect(server.address);
  });
  afterEach(() => Promise.all(started.splice(0).map((child) => child.kill())));
  after(async () => {
    await client.close();
    await server.stop();
    rmSync(folder, { recursive: true });
  });

  /** Starts a script in which `HOLDFAST` stands for the command. `$DIR` is a folder for its files. */
  function bash(script: string): Child {
    const { program, args } = localHoldfastCommand();
    const holdfast = [program, ...args, '--server', server.address].map(shellWord).join(' ');
    const command = ['bash', '-o', 'pipefail', '-c', script.replaceAll('HOLDFAST', holdfast)];
    const child = new Child(command, { cwd: ROOT, env: { ...process.env, DIR: folder }, stdio: 'pipe' });
    started.push(child);
    return child;
  }

  /** Pipes a script's output to a reader that counts it, but begins only with `read`. */
  function withSlowReader(script: string) {
    const child = bash(`exec 5<&0; { ${script}; } </dev/null | { read -r _ <&5; wc -c; }`);
    const read = () => {
      child.process.stdin?.end();
      return child.result();
    };
    return { child, read };
  }

  const textOf = (name: string): Promise<string> =>
    eventually(PATIENCE_MS, `the file ${name}`, () => {
      return (existsSync(join(folder, name)) && readFileSync(join(folder, name), 'utf8')) || undefined;
    });

  /** Waits for the key's lock, and returns the record of a command that has begun. */
  async function recordOf(key: string): Promise<unknown> {
    return (await client.once(key, { waitMs: PATIENCE_MS }, () => 'no record')).result;
  }

  for (const [through, path] of [
    ['pipes', '$PATH'],
    ['sockets, where there is no sh', '/nonexistent'],
  ]) {
    it(`reaches a slow reader whole, which does not keep the key's lock: ${through}`, async () => {
      const key = through.slice(0, 5);
      const script = `echo >$DIR/${key}; head -c ${BYTES} /dev/zero; stat -L -c %F /dev/stderr >&2; exit 3`;
      const { read } = withSlowReader(`PATH=${path} HOLDFAST once ${key} -- /bin/sh -c "PATH='$PATH'; ${script}"`);
      await textOf(key);
      expect(await recordOf(key)).to.include({ exitCode: 3, cut: true });
      await (await client.acquire(`intent:${key}`, { waitMs: PATIENCE_MS })).release();
      // A process that did not wait for its reader would exit meanwhile.
      await sleep(500);
      const kind = through === 'pipes' ? 'fifo' : 'socket';
      expect(await read()).to.include({ code: 3, stdout: `${BYTES}\n`, stderr: `${kind}\n` });
    });
  }

  it('makes a command wait for a slow reader, instead of filling the memory', async () => {
    const script = 'timeout 1 head -c 4000000 /dev/zero; echo $? >$DIR/waited';
    const { read } = withSlowReader(`HOLDFAST once waits -- sh -c '${script}'`);
    expect(await textOf('waited')).to.equal('124\n');
    expect((await read()).code).to.equal(0);
  });

  it('keeps little of an endless background process, and says that it closes its output', async () => {
    const { child, read } = withSlowReader(`HOLDFAST once endless -- sh -c 'yes &'`);
    await child.until('the warning', () => child.stderr.includes('output closed: a background process') || undefined);
    const { code, stdout } = await read();
    expect(code).to.equal(0);
    expect(Number(stdout)).to.be.within(1, 9 * 1_024 * 1_024);
  });

  it('is replayed whole to a slow reader, as is the answer of holdfast leader', async () => {
    await bash('HOLDFAST once replayed -- echo result').result();
    await using _lease = await client.acquire('leader', { value: 'result' });
    const readers = ['once replayed -- false', 'leader leader'].map((args) =>
      withSlowReader(`${FILL}; HOLDFAST ${args}`),
    );
    const [{ child }] = readers;
    await child.until('the replay', () => child.stderr.includes('was done before') || undefined);
    await sleep(1_000);
    for (const { read } of readers) expect(await read()).to.include({ code: 0, stdout: `${65_536 + 7}\n` });
  });

  for (const [when, rest] of [
    ['after', 'true'],
    ['before', 'exec sleep 600'],
  ]) {
    it(`is given up after a signal that arrives ${when} the command's end, if nobody reads it`, async () => {
      const script = `head -c 100000 /dev/zero; echo $PPID >$DIR/${when}; ${rest}`;
      withSlowReader(`HOLDFAST once ${when} -- sh -c '${script}'; echo $? >$DIR/${when}.code`);
      const pid = Number(await textOf(when));
      if (when === 'after') await recordOf(when);
      process.kill(pid, 'SIGTERM');
      expect(await textOf(`${when}.code`)).to.equal('143\n');
    });
  }

  it('does not cost the lease on a terminal that nobody reads', async () => {
    const script = 'echo >$DIR/terminal; timeout 5 yes; true';
    withSlowReader(`script -qec "HOLDFAST once terminal --ttl 4s -- sh -c '${script}'" /dev/null`);
    await textOf('terminal');
    expect(await recordOf('terminal')).to.include({ exitCode: 0 });
  });

  it('reaches a full terminal whole, also if that is non-blocking', async () => {
    // A command can cause this only on the terminal of another user, as after su.
    writeFileSync(join(folder, 'unblock.cjs'), 'process.stdout._handle?.setBlocking(false);');
    const once = `HOLDFAST once non-blocking -- sh -c 'echo >$DIR/non-blocking; head -c ${BYTES} /dev/zero'`;
    const { read } = withSlowReader(`script -qec "NODE_OPTIONS=--require=$DIR/unblock.cjs ${once}" /dev/null`);
    await textOf('non-blocking');
    expect(await recordOf('non-blocking')).to.include({ exitCode: 0 });
    expect(await read()).to.include({ code: 0, stdout: `${BYTES}\n` });
  });

  it('does not keep the process alive after its terminal has closed', async () => {
    const work = 'echo >$DIR/begun; until [ -e $DIR/closed ]; do sleep 0.1; done; echo out; sleep 0.3; echo err >&2';
    const once = `trap '' HUP; setsid HOLDFAST once closed -- sh -c '${work}' </dev/null; echo ended >$DIR/ended`;
    const terminal = bash(`SHELL=bash exec script -qec "${once}" /dev/null`);
    await textOf('begun');
    await terminal.kill();
    writeFileSync(join(folder, 'closed'), '');
    expect(await textOf('ended')).to.equal('ended\n');
  });

  it('can be opened as /dev/stdout and /dev/stderr, and is then recorded too', async () => {
    const line = `HOLDFAST once devices -- sh -ec 'echo out >/dev/stdout; echo err >/dev/stderr'`;
    expect(await bash(line).result()).to.include({ code: 0, stdout: 'out\n', stderr: 'err\n' });
    expect(await recordOf('devices')).to.include({ stdout: 'out\n', stderr: 'err\n' });
  });

  it('goes straight to an empty file, so that a Node.js script that exits loses none of it', async () => {
    const script = `console.log('x'.repeat(${BYTES - 1})); console.error('made'); process.exit(0)`;
    const line = `HOLDFAST once report -- ${process.execPath} -e "${script}" >$DIR/report 2>$DIR/report.log`;
    expect((await bash(line).result()).code).to.equal(0);
    expect([(await textOf('report')).length, await textOf('report.log')]).to.deep.equal([BYTES, 'made\n']);
    expect(await recordOf('report')).to.include({ stdout: 'x'.repeat(20 * 1_024), stderr: 'made\n', cut: true });
  });

  it('passes through a pipe to a file that may hold other output, which is not recorded', async () => {
    const once = (key: string): string => `HOLDFAST once ${key} -- sh -c 'stat -L -c %F /dev/stdout; echo err >&2'`;
    const lines = {
      appended: `${once('appended')} >>$DIR/appended`,
      merged: `${once('merged')} >$DIR/merged 2>&1`,
      continued: `{ echo before; ${once('continued')}; } >$DIR/continued`,
    };
    for (const [key, line] of Object.entries(lines)) {
      await bash(line).result();
      expect(await recordOf(key), key).to.include({ stdout: 'fifo\n', stderr: 'err\n' });
    }
  });

  it('breaks the pipe of a command whose reader has closed, even if the command opens it again', async () => {
    const { code, stdout } = await bash(`HOLDFAST once head -- sh -c 'yes; echo >/dev/stdout' | head -1`).result();
    expect([code, stdout]).to.deep.equal([141, 'y\n']);
    for (const _ of ['run', 'replay']) {
      const unread = await bash('HOLDFAST once unread -- echo text | true').result();
      expect(unread.code, unread.stderr).to.equal(0);
    }
  });

  it('exits with 74 if it cannot be written, and records how the command ended', async () => {
    for (const _ of ['run', 'replay']) {
      const { code, stderr } = await bash(`HOLDFAST once full -- sh -c 'echo text; exit 3' >/dev/full`).result();
      expect(stderr).to.include('cannot write the output (no space left on the device)');
      expect(code).to.equal(74);
    }
    expect(await recordOf('full')).to.include({ exitCode: 3, stdout: 'text\n' });
  });

  it('exits with 74 if the answer of holdfast leader cannot be written', async () => {
    await using _lease = await client.acquire('unwritten');
    expect((await bash('HOLDFAST leader unwritten >/dev/full').result()).code).to.equal(74);
  });

  it('exits with 74 if a file takes only a part of the last write', async () => {
    writeFileSync(join(folder, 'nearly-full'), Buffer.alloc(4_096 * 1_024 - 1));
    const { code } = await bash('ulimit -f 4096; HOLDFAST once part -- echo text >>$DIR/nearly-full').result();
    expect(code).to.equal(74);
  });
});
