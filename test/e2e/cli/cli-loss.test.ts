import { readFileSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { type RunningCommand, startHoldfast } from '#support/holdfast-command.js';
import { listed } from '#support/listed.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

const TTL_MS = 3_000;
const NS_PER_MS = 1_000_000;

/** A program that runs until killed, and logs timestamps from the machine-wide monotonic clock. */
const STUBBORN = `
const { openSync, writeSync } = require('node:fs');
const file = openSync(process.argv[2], 'a');
const note = (what) => writeSync(file, what + ' ' + process.hrtime.bigint() + ' ' + process.pid + '\\n');
process.on('SIGTERM', () => note('term'));
note('begin');
setInterval(() => note('work'), 2);
`;

interface Note {
  readonly what: string;
  readonly atMs: number;
  readonly pid: number;
}

function notes(path: string): readonly Note[] {
  const lines = readFileSync(path, 'utf8').split('\n').slice(0, -1);
  return lines.map((line) => {
    const [what = '', ns, pid] = line.split(' ');
    return { what, atMs: Number(ns) / NS_PER_MS, pid: Number(pid) };
  });
}

const nowMs = (): number => Number(process.hrtime.bigint()) / NS_PER_MS;

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

describe('holdfast run, when the lease cannot be kept,', () => {
  let folder: string;
  let server: ServerProcess;
  let client: Client | undefined;
  let log: string;
  /** Two processes that ignore SIGTERM, one of them in the background. */
  let stubborn: readonly string[];

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'holdfast-cli-'));
    log = join(folder, 'log');
    const program = join(folder, 'stubborn.cjs');
    await writeFile(program, STUBBORN);
    await writeFile(log, '');
    const line = `"${process.execPath}" "${program}" "${log}"`;
    stubborn = ['sh', '-c', `trap '' TERM; ${line} & ${line}`];
    server = await startServer();
  });

  afterEach(async () => {
    await client?.close();
    client = undefined;
    await server.stop();
    for (const { pid } of notes(log)) if (isAlive(pid)) process.kill(pid, 'SIGKILL');
    await rm(folder, { recursive: true });
  });

  const start = (...options: readonly string[]): RunningCommand =>
    startHoldfast(['run', 'kept', '--ttl', `${TTL_MS}ms`, ...options, '--', ...stubborn], { server: server.address });

  const bothWork = (): Promise<unknown> =>
    eventually(PATIENCE_MS, 'both processes work', () =>
      notes(log).filter(({ what }) => what === 'begin').length === 2 ? true : undefined,
    );

  /** Returns an upper bound on the lease's server deadline, read just after an extension so that no other is due. */
  const freshDeadlineMs = (ttlMs = TTL_MS): Promise<number> =>
    eventually(PATIENCE_MS, 'a lease just extended', async () => {
      const [lease] = await listed(server.address);
      return lease !== undefined && lease.remainingMs > ttlMs * 0.8 ? nowMs() + lease.remainingMs : undefined;
    });

  const lastMs = (): number => Math.max(...notes(log).map(({ atMs }) => atMs));

  it('does not take an outage during its wait for a conflict', async () => {
    client = await connect(server.address);
    await client.acquire('kept');
    const running = start('--wait', '3s', '--conflict-exit-code', '0');
    await running.wrote('waiting up to');
    await eventually(PATIENCE_MS, 'a waiter', async () => (await listed(server.address))[0]?.waiters || undefined);
    process.kill(server.pid, 'SIGSTOP');
    const ended = await running.ended.finally(() => process.kill(server.pid, 'SIGCONT'));
    expect(ended, ended.stderr).to.include({ code: 69 });
  });

  it('stops the whole process group before another client can acquire the lease (timed)', async () => {
    const running = start('--kill-after', '500ms');
    await bothWork();
    const deadlineMs = await freshDeadlineMs();
    await server.kill();
    const { code, stderr } = await running.ended;

    expect(code).to.equal(76);
    expect(stderr).to.match(/^holdfast: lease expiring: could not extend kept; stopping the command, 0\.\ds left$/m);
    expect(stderr).to.match(/^holdfast: killed the command: its lease on kept is over$/m);
    expect(lastMs()).to.be.below(deadlineMs);
    const terms = notes(log).filter(({ what }) => what === 'term');
    expect(new Set(terms.map(({ pid }) => pid)).size).to.equal(2);
    for (const { atMs } of terms) expect(deadlineMs - atMs).to.be.above(400);
    for (const { pid } of notes(log)) expect(isAlive(pid)).to.equal(false);
  });

  it('warns of a --kill-after that leaves no time to move to another replica', async () => {
    const run = (killAfter: string): RunningCommand['ended'] =>
      startHoldfast(['run', 'a', '--ttl', '1m', '--kill-after', killAfter, '--', 'true'], { server: server.address })
        .ended;
    expect(await run('15s')).to.include({ code: 0, stderr: '' });
    const { code, stderr } = await run('20s');
    expect(code).to.equal(0);
    expect(stderr).to.match(/^holdfast: --kill-after too long for failover: .* at most 16(\.5|500m)s,/);
  });

  it('lets the command handle SIGTERM, and still exits with 76', async () => {
    const script = "trap 'echo tidied; exit 0' TERM; echo ready; sleep 600 & wait";
    // Long enough for a heavily loaded machine.
    const times = ['--ttl', `${2 * TTL_MS}ms`, '--kill-after', '2s'];
    const running = startHoldfast(['run', 'kept', ...times, '--', 'sh', '-c', script], { server: server.address });
    await running.wrote('ready');
    const deadlineMs = await freshDeadlineMs(2 * TTL_MS);
    await server.kill();
    await running.wrote('tidied');
    expect(nowMs()).to.be.below(deadlineMs);
    const { code, stdout, stderr } = await running.ended;
    expect(code).to.equal(76);
    expect(stdout).to.equal('ready\ntidied\n');
    expect(stderr).to.not.include('killed');
  });

  it('kills the command immediately after being suspended past the lease deadline (timed)', async () => {
    const running = start();
    await bothWork();
    running.signal('SIGSTOP');
    // Another client acquires the resource, which proves that the lease has expired.
    client = await connect(server.address);
    const next = await client.acquire('kept', { waitMs: 15_000 });
    const [first] = notes(log);
    expect(first).to.not.equal(undefined);
    // Nothing could stop the command meanwhile.
    const grantedMs = nowMs();
    await eventually(PATIENCE_MS, 'the command works on', () => (lastMs() > grantedMs ? true : undefined));
    const continuedMs = nowMs();
    running.signal('SIGCONT');
    const { code, stderr } = await running.ended;
    expect(code).to.equal(76);
    expect(stderr).to.equal('holdfast: killed the command: its lease on kept is over\n');
    expect(lastMs() - continuedMs).to.be.below(500);
    expect(notes(log).filter(({ what }) => what === 'term')).to.deep.equal([]);
    expect(next.state).to.equal('held');
  });

  it('leaves no command running when it crashes', async () => {
    const running = startHoldfast(['run', 'kept', '--', ...stubborn], {
      server: server.address,
      env: { NODE_OPTIONS: `--import="data:text/javascript,process.on('SIGUSR2',()=>{throw new Error('boom')})"` },
    });
    await bothWork();
    running.signal('SIGUSR2');
    const { code, stderr } = await running.ended;
    expect(code).to.equal(70);
    expect(stderr).to.match(/^holdfast: unexpected: Error: boom/);
    await eventually(PATIENCE_MS, 'both processes are gone', () =>
      notes(log).some(({ pid }) => isAlive(pid)) ? undefined : true,
    );
  });
});
