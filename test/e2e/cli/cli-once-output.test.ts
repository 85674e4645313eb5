import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect } from '@holdfast/client';
import { shellWord } from '@holdfast/protocol/internal';
import { expect } from 'chai';
import { Child } from '#support/child.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { localHoldfastCommand } from '#support/holdfast-command.js';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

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

  it('reaches any regular file whole, also from a Node.js script that exits at once', async () => {
    const script = `console.log('x'.repeat(${20 * BYTES - 1})); process.exit(0)`;
    const redirections = { replaced: '>', appended: '2>&1 >>', merged: '&>>' };
    for (const [key, redirection] of Object.entries(redirections)) {
      const line = `HOLDFAST once ${key} -- ${process.execPath} -e "${script}" ${redirection}$DIR/${key}`;
      expect((await bash(line).result()).code, key).to.equal(0);
      expect(await textOf(key), key).to.have.length(20 * BYTES);
      expect(await recordOf(key), key).to.include({ stdout: 'x'.repeat(20 * 1_024), stderr: '', cut: true });
    }
  });

  it('is copied to a file as it grows, and is recorded without what others write there', async () => {
    const once = (key: string, other: string): string =>
      `HOLDFAST once ${key} -- sh -c 'echo ${key}; until grep -q ${other} $DIR/shared; do sleep 0.1; done'`;
    await bash(`{ ${once('ada', 'ben')} & ${once('ben', 'ada')}; wait; } >$DIR/shared`).result();
    expect((await textOf('shared')).split('\n')).to.have.members(['ada', 'ben', '']);
    for (const key of ['ada', 'ben']) expect(await recordOf(key)).to.include({ stdout: `${key}\n` });
  });

  it('keeps the order of both streams in one file, also through a pipe if no unnamed file can be made', async () => {
    const script = 'stat -L -c %F /dev/stderr | cut -c1-4; for i in 1 2 3; do echo out; echo err >&2; done';
    for (const [kind, removal] of Object.entries({ regu: ':', fifo: 'rm -r $DIR/gone' })) {
      const line = `mkdir -p $DIR/gone; exec 5>$DIR/gone/log; ${removal}`;
      const { stdout } = await bash(
        `${line}; HOLDFAST once ${kind} -- sh -c '${script}' >&5 2>&1; cat /dev/fd/5`,
      ).result();
      expect(stdout).to.equal(`${kind}\n${'out\nerr\n'.repeat(3)}`);
      expect(await recordOf(kind)).to.include({ stdout, stderr: '' });
    }
  });

  it('is recorded separately for two files', async () => {
    await bash(`HOLDFAST once apart -- sh -c 'echo out; echo err >&2' >$DIR/out 2>$DIR/err`).result();
    expect([await textOf('out'), await textOf('err')]).to.deep.equal(['out\n', 'err\n']);
    expect(await recordOf('apart')).to.include({ stdout: 'out\n', stderr: 'err\n' });
  });

  /** A step of a script that waits until the file has the text. */
  const copied = (text: string, file: string): string => `until grep -q ${text} $DIR/${file}; do sleep 0.1; done`;

  it('continues in a log after the command has opened /dev/stderr, which empties its own file', async () => {
    const script = `echo one; ${copied('one', 'emptied')}; echo a longer line >/dev/stderr; echo two`;
    await bash(`HOLDFAST once emptied -- sh -c '${script}' &>$DIR/emptied`).result();
    expect(await textOf('emptied')).to.match(/^one\na longer line\ntwo\n.*output may be incomplete.*\n$/);
  });

  it('says what to write if the command empties its file before anything was copied', async () => {
    await bash(`HOLDFAST once early -- sh -c 'echo one; echo two >/dev/stderr' &>>$DIR/early`).result();
    expect(await textOf('early')).to.include('write >&2 in place of >/dev/stderr');
  });

  it('is corrected if the command goes back in its file, unless others have written to the target', async () => {
    const once = (key: string, meanwhile: string): string => {
      const script = `echo ....body; ${copied('body', key)}; ${meanwhile}; printf head 1<>/dev/stdout`;
      return `{ echo before; HOLDFAST once ${key} -- sh -c '${script}'; } >$DIR/${key}`;
    };
    expect((await bash(once('header', ':')).result()).code).to.equal(0);
    expect(await textOf('header')).to.equal('before\nheadbody\n');
    expect(await recordOf('header')).to.include({ stdout: 'headbody\n' });
    expect((await bash(once('crowded', 'echo other >>$DIR/crowded')).result()).code).to.equal(74);
    expect(await textOf('crowded')).to.equal('before\n....body\nother\n');
  });

  it('reaches a file from a filter that ends just after the command (timed)', async () => {
    const script = 'exec > >(sleep 0.1; tac); echo second; echo first';
    await bash(`HOLDFAST once filter -- bash -c '${script}' >$DIR/filter`).result();
    expect(await recordOf('filter')).to.include({ stdout: 'first\nsecond\n' });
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

  const FULL_FILES = {
    'the target takes only a part of the last write': 'echo text',
    'the command has ignored that its own file is full': 'head -c 5M /dev/zero; true',
  };
  for (const [index, [when, script]] of Object.entries(FULL_FILES).entries()) {
    it(`exits with 74 and leaves the outcome unknown if ${when}`, async () => {
      writeFileSync(join(folder, 'nearly-full'), Buffer.alloc(index === 0 ? 4_096 * 1_024 - 1 : 0));
      const once = `HOLDFAST once part-${index} -- bash -c '${script}'`;
      const { code, stderr } = await bash(`ulimit -f 4096; ${once} >>$DIR/nearly-full`).result();
      expect([code, (await bash(once).result()).code], stderr).to.deep.equal([74, 79]);
      expect(stderr).to.include('returned 0, but its output is incomplete');
    });
  }

  it('exits with 74 if its own messages go to the full file too', async () => {
    writeFileSync(join(folder, 'full-log'), Buffer.alloc(4_096 * 1_024));
    const { code } = await bash('ulimit -f 4096; HOLDFAST once full-log -- echo text &>>$DIR/full-log').result();
    expect(code).to.equal(74);
  });
});
