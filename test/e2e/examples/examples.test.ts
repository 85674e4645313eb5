import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { ROOT } from '#support/project-root.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

describe('the examples', () => {
  let server: ServerProcess;
  let lines: string[];
  let copies: ChildProcess[];

  const start = (example: string, count: number, env: object, nodeArgs: readonly string[] = []): void => {
    const output: string[] = [];
    lines = output;
    copies = Array.from({ length: count }, () => {
      const child = spawn(process.execPath, [...nodeArgs, `examples/${example}`], {
        cwd: ROOT,
        env: { ...process.env, ...env, HOLDFAST_SERVER: server.address },
        stdio: ['ignore', 'pipe', 'inherit'],
      });
      createInterface(child.stdout).on('line', (line) => output.push(line));
      return child;
    });
  };
  const numbers = (line = ''): number[] => (line.match(/\d+/g) ?? []).map(Number);

  // Each test has its own server, because the copies that it kills leave their locks behind.
  beforeEach(async () => {
    server = await startServer();
  });
  afterEach(async () => {
    for (const copy of copies) copy.kill('SIGKILL');
    await server.kill('SIGKILL');
    await server.stop();
  });

  it('run each scheduled job on one of three replicas', async () => {
    start('cron/job.mjs', 3, { EVERY_MS: '300' });
    await eventually(PATIENCE_MS, 'eight runs', () => lines[7]);
    const runs = lines.map((line) => line.split(' ')[2]);
    expect(runs).to.deep.equal([...new Set(runs)]);
  });

  it('finish a NestJS cron job on SIGTERM, and run the next on the other replica', async () => {
    const env = { SCHEDULE: '* * * * * *', TSX_TSCONFIG_PATH: 'examples/nestjs/tsconfig.json' };
    start('nestjs/main.ts', 2, env, ['--import', 'tsx/esm']);
    const [pid] = numbers(await eventually(PATIENCE_MS, 'a run', () => lines.find((line) => line.includes('starts'))));
    const first = copies.find((copy) => copy.pid === pid) as ChildProcess;
    first.kill('SIGTERM');
    await once(first, 'close');
    expect(lines.findLast((line) => numbers(line)[0] === pid)).to.equal(`process ${pid} has sent the report`);
    // Well within the TTL, which a lock that was left behind would have to wait for.
    await eventually(20_000, 'the next run', () => lines.find((line) => numbers(line)[0] !== pid));
  });

  it('share twelve partitions among three workers, and among two after a shutdown', async () => {
    start('partitions/worker.mjs', 3, {});
    const share = ({ pid }: ChildProcess): number =>
      lines.reduce((sum, line) => (numbers(line)[0] === pid ? sum + (line.includes('starts') ? 1 : -1) : sum), 0);
    const untilShares = (wanted: string): Promise<true> =>
      eventually(PATIENCE_MS, `shares of ${wanted}`, () => String(copies.map(share)) === wanted || undefined);
    await untilShares('4,4,4');
    copies[0]?.kill('SIGTERM');
    expect(await once(copies[0] as ChildProcess, 'close')).to.deep.equal([0, null]);
    await untilShares('0,6,6');
  });

  it('elect a new leader with a higher token after a shutdown and after a crash', async () => {
    start('leader/leader.mjs', 3, { TTL_MS: '2000' });
    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      const [pid, token = 0] = numbers(await eventually(PATIENCE_MS, 'a leader', () => lines.at(-1)));
      const leader = copies.find((copy) => copy.pid === pid) as ChildProcess;
      leader.kill(signal);
      expect(await once(leader, 'close')).to.deep.equal(signal === 'SIGTERM' ? [0, null] : [null, signal]);
      const next = await eventually(PATIENCE_MS, 'a successor', () =>
        lines.map(numbers).findLast(([, each = 0]) => each > token),
      );
      expect(next[0]).not.to.equal(pid);
    }
  });

  it('use each of three slots at most once a second across processes', async () => {
    start('worker-pool/pool.mjs', 2, { JOBS: '4' });
    expect(await Promise.all(copies.map((copy) => once(copy, 'close')))).to.deep.equal([
      [0, null],
      [0, null],
    ]);
    expect(lines).to.have.length(8);
    // A token is the time of its grant in microseconds, which does not depend on when the worker got to run.
    const lastTokens = [0, 0, 0];
    for (const [slot = 0, token = 0] of lines
      .map((line) => numbers(line).slice(-2))
      .sort(([, a = 0], [, b = 0]) => a - b)) {
      expect(token - (lastTokens[slot] ?? Infinity)).to.be.at.least(950_000);
      lastTokens[slot] = token;
    }
  });
});
