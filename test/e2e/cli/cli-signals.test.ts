import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { constants } from 'node:os';
import { setTimeout } from 'node:timers/promises';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS, within } from '#support/deadline.js';
import { localHoldfastCommand, startHoldfast } from '#support/holdfast-command.js';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

/** Signals that cannot be forwarded: uncatchable, unsafe to catch, ignored or refused by Node.js, or process-local. */
const OWN = [
  'KILL',
  'STOP',
  'ILL',
  'TRAP',
  'BUS',
  'FPE',
  'SEGV',
  'SYS',
  'PIPE',
  'XFSZ',
  'TSTP',
  'TTIN',
  'TTOU',
  'CHLD',
];
const PASSED_ON = Object.entries(constants.signals).filter(([name]) => !OWN.includes(name.slice(3)));

const REST = 'while :; do read -r _ <> /dev/null || sleep 0.02; done';

describe('holdfast run signal handling', () => {
  let server: ServerProcess;
  let client: Client;

  before(async () => {
    server = await startServer();
    client = await connect(server.address, { name: 'the other' });
  });

  after(async () => {
    await client.close();
    await server.stop();
  });

  const start = (name: string, ...command: readonly string[]): ReturnType<typeof startHoldfast> =>
    startHoldfast(['run', name, '--', ...command], { server: server.address });

  it('forwards each signal and waits for the command to exit', async () => {
    const numbers = new Set(PASSED_ON.map(([, number]) => number));
    const traps = [...numbers].map((number) => `trap 'echo got ${number}' ${number}`).join('; ');
    const running = start('passed', 'sh', '-c', `${traps}; trap 'exit 3' QUIT; echo ready; ${REST}`);
    await running.wrote('ready');
    running.signal('SIGTSTP');
    await running.wrote('holdfast: not suspended: the lease would run out while the command runs on');
    numbers.delete(constants.signals.SIGQUIT);
    for (const number of numbers) process.kill(running.pid, number);
    for (const number of numbers) await running.wrote(`got ${number}\n`);
    running.signal('SIGQUIT');
    expect(await running.ended).to.include({ code: 3 });
    expect((await client.tryAcquire('passed'))?.state).to.equal('held');
  });

  it('lets a service reload and drain its children with --signal-command-only', async () => {
    const traps = `trap 'echo reloaded' HUP; trap 'kill -USR1 $!; wait $!; exit $?' TERM`;
    const script = `${traps}; sh -c "trap 'exit 7' USR1; echo ready; ${REST}" & ${REST}`;
    const args = ['run', 'service', '--signal-command-only', '--', 'sh', '-c', script];
    const running = startHoldfast(args, { server: server.address });
    await running.wrote('ready');
    running.signal('SIGHUP');
    await running.wrote('reloaded');
    running.signal('SIGTERM');
    expect(await running.ended).to.include({ code: 7 });
  });

  it('kills the command when it dies of a signal that cannot be forwarded', async () => {
    const running = start('killed', 'sh', '-c', "trap '' TERM HUP; sleep 600 & echo ready; sleep 600");
    await running.wrote('ready');
    running.signal('SIGKILL');
    // The output closes only when the last process that could write to it has exited.
    expect(await running.ended).to.include({ signal: 'SIGKILL' });
  });

  // Counts SIGTERMs. Signals are forwarded in order, so SIGUSR1 arrives after any duplicate SIGTERM.
  const COUNTING = `n=0; trap 'n=$((n + 1)); echo term' TERM; trap 'echo "$n in all"; exit 0' USR1; trap 'n=$((n + 1)); echo int' INT`;

  /** `holdfast` and the processes it has started: the command, and the shell that witnesses signals. */
  const serviceOf = (pid: number): readonly number[] => {
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ');
    return [pid, ...children.map(Number)];
  };

  it('does not duplicate a signal that systemd sent to the whole service', async () => {
    const running = start('once', 'sh', '-c', `${COUNTING}; echo ready; ${REST}`);
    await running.wrote('ready');
    for (const pid of serviceOf(running.pid)) process.kill(pid, 'SIGTERM');
    await running.wrote('term');
    running.signal('SIGUSR1');
    expect((await running.ended).stdout).to.equal('ready\nterm\n1 in all\n');
  });

  it('does not duplicate that signal when some processes are slow to handle it', async () => {
    const running = start('late', 'sh', '-c', `${COUNTING}; echo ready; ${REST}`);
    await running.wrote('ready');
    const service = serviceOf(running.pid);
    const witness = service.find((pid) => readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('read -r pid'));
    if (witness === undefined) throw new Error('no shell witnesses signals');
    process.kill(witness, 'SIGSTOP');
    const isStopped = (): boolean => /^State:\s+T/m.test(readFileSync(`/proc/${witness}/status`, 'utf8'));
    await eventually(PATIENCE_MS, 'the shell is stopped', () => isStopped() || undefined);
    for (const pid of service) process.kill(pid, 'SIGTERM');
    await running.wrote('term');
    await setTimeout(500);
    process.kill(witness, 'SIGCONT');
    running.signal('SIGUSR1');
    expect((await running.ended).stdout).to.equal('ready\nterm\n1 in all\n');
  });

  describe('of a step that has its own process group', () => {
    /** Runs a script with a step under `timeout`. Output ends only when the step has ended. */
    async function startStep(name: string, trap: string, ...flags: readonly string[]) {
      const script = `timeout -s KILL 15 sh -c "trap ${trap} TERM; echo ready; while :; do sleep 0.05; done"; echo finished`;
      const running = startHoldfast(['run', name, ...flags, '--', 'sh', '-c', script], { server: server.address });
      await running.wrote('ready');
      return running;
    }

    it('stops the step at the end of the lease', async () => {
      const running = await startStep('step/lost', "''", '--max-hold', '2s');
      expect((await within(10_000, 'the end of the step', running.ended)).code).to.equal(76);
    });

    it('kills the step when it is killed', async () => {
      const running = await startStep('step/killed', "''");
      running.signal('SIGKILL');
      expect((await within(10_000, 'the end of the step', running.ended)).signal).to.equal('SIGKILL');
    });

    it('keeps the lock while the step handles SIGTERM, and then kills the step', async () => {
      const running = await startStep('step/stopped', "'sleep 0.2; echo tidied'", '--kill-after', '3s');
      running.signal('SIGTERM');
      await running.wrote('tidied');
      expect(await client.tryAcquire('step/stopped')).to.equal(undefined);
      expect((await within(10_000, 'the end of the step', running.ended)).code).to.equal(143);
      expect(await client.tryAcquire('step/stopped')).to.include({ state: 'held' });
    });

    it('stops the step at the end of the lease, also with --signal-command-only', async () => {
      const running = await startStep('only/lost', "'echo tidied'", '--max-hold', '2s', '--signal-command-only');
      const { code, stdout } = await within(10_000, 'the end of the step', running.ended);
      expect(code).to.equal(76);
      expect(stdout).to.include('tidied');
    });

    it('stops the step once a signal has ended the command, with --signal-command-only', async () => {
      const running = await startStep('only/stopped', "'echo tidied; exit'", '--signal-command-only');
      running.signal('SIGTERM');
      await running.wrote('tidied');
      expect((await within(10_000, 'the end of the step', running.ended)).code).to.equal(143);
    });

    it('leaves the step running after a normal exit', async () => {
      const script = `timeout 15 sh -c "while kill -0 $PPID; do sleep 0.05; done; sleep 0.2; echo alive" &`;
      expect(await start('step/left', 'sh', '-c', script).ended).to.include({ code: 0, stdout: 'alive\n' });
    });
  });

  it('leaves the terminal to the command, for passwords and for Ctrl-C', async () => {
    const { program, args } = localHoldfastCommand();
    const asking = "stty -echo </dev/tty; echo 'password?'; read -r word </dev/tty; stty echo </dev/tty";
    // Discard the shell's own message about an interrupted `sleep`.
    const command = `exec 2>/dev/null; ${COUNTING}; ${asking}; echo "$word $PPID"; ${REST}`;
    const line = [program, ...args, 'run', 'terminal', '--', 'sh', '-c', command]
      .map((word) => `'${word.replaceAll("'", "'\\''")}'`)
      .join(' ');
    // `script` provides a pseudo-terminal on every Linux system.
    const terminal = spawn('script', ['-qefc', `exec ${line}`, '/dev/null'], {
      cwd: ROOT,
      env: { ...process.env, SHELL: '/bin/sh', HOLDFAST_SERVER: server.address },
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    const ended = once(terminal, 'close');
    let shown = '';
    terminal.stdout.setEncoding('utf8').on('data', (chunk: string) => {
      shown += chunk;
    });
    const seen = (pattern: RegExp): Promise<RegExpExecArray> =>
      eventually(PATIENCE_MS, `${pattern}`, () => pattern.exec(shown) ?? undefined);
    await seen(/password\?/);
    terminal.stdin.write('secret\n');
    const [, holdfast] = await seen(/secret (\d+)/);
    terminal.stdin.write('\x03');
    await seen(/int\r/);
    process.kill(Number(holdfast), 'SIGUSR1');

    expect(await ended).to.deep.equal([0, null]);
    expect(shown.replaceAll('\r', '')).to.equal(`password?\nsecret ${holdfast}\n^Cint\n1 in all\n`);
  });
});
