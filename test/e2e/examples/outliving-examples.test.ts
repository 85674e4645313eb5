import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { blocksOf, pageText } from '#support/markdown-blocks.js';
import { ROOT } from '#support/project-root.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

describe('the examples of reentry, weights, pipelines and queues', () => {
  let server: ServerProcess;
  let redis: RedisServer;
  let env: NodeJS.ProcessEnv;

  const linesOf = async (program: string, ...args: readonly string[]): Promise<readonly string[]> =>
    (await promisify(execFile)(program, args, { cwd: ROOT, env })).stdout.trim().split('\n');
  const lastWord = (line: string): string | undefined => line.split(' ').at(-1);

  before(async () => {
    [server, redis] = await Promise.all([startServer({ args: ['--http-listen', '127.0.0.1:0'] }), startRedis()]);
  });
  beforeEach(() => {
    env = { ...process.env, HOLDFAST_SERVER: server.address, HOLDFAST_URL: server.httpUrl, REDIS_URL: redis.url };
  });
  after(() => Promise.all([server.stop(), redis.stop()]));

  it('book both sides of a transfer with its token', async () => {
    const [alone, from, to] = (await linesOf(process.execPath, 'examples/reentry/accounts.mjs')).map(lastWord);
    expect(from).to.equal(to).and.not.equal(alone);
  });

  it('give each job as many GPUs as its size', async () => {
    const lines = await linesOf(process.execPath, 'examples/weights/render.mjs');
    expect(lines.map((line) => lastWord(line)?.split(',').length)).to.have.members([4, 1, 1, 9, 2, 4, 1]);
  });

  it('give the steps of each pipeline a token of their own', async () => {
    env['STEP_SECONDS'] = '0';
    env['TTL'] = '30s';
    const runs = await Promise.all([1, 2].map(() => linesOf('examples/pipeline/deploy.sh')));
    expect(runs.map((lines) => [lines.length, new Set(lines.map(lastWord)).size])).to.deep.equal([
      [2, 1],
      [2, 1],
    ]);
    expect(new Set(runs.flat().map(lastWord)).size).to.equal(2);
  });

  it("run the guide's Terraform commands under the lock, and release it", async () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-terraform-'));
    writeFileSync(join(folder, 'terraform'), '#!/bin/sh\necho "$1 $HOLDFAST_NAME"\n', { mode: 0o755 });
    env['PATH'] = [folder, join(ROOT, 'node_modules/.bin'), env['PATH']].join(':');
    const page = 'docs/guides/lock-handles.md';
    const commands = blocksOf(page, pageText(page)).filter(({ language }) => language === 'sh');
    const script = commands.map(({ text }) => `(\n${text}\n)`);
    const lines = await linesOf('sh', '-ec', [...script, 'holdfast run infra/production -- echo free'].join('\n'));
    rmSync(folder, { recursive: true });
    expect(lines).to.deep.equal([...['apply', 'plan', 'apply'].map((step) => `${step} infra/production`), 'free']);
  });

  it('queue one export at a time, and retry it under a new token', async () => {
    expect((await linesOf(process.execPath, 'examples/queue/producer.mjs'))[0]).to.match(/^queued export/);
    expect((await linesOf(process.execPath, 'examples/queue/producer.mjs'))[0]).to.match(/is under way$/);
    const worker = spawn(process.execPath, ['examples/queue/worker.mjs'], { cwd: ROOT, env });
    try {
      const lines: string[] = [];
      createInterface(worker.stdout).on('line', (line) => lines.push(line));
      expect(await eventually(PATIENCE_MS, 'the retry', () => lines[1])).to.match(
        /^exported account 42 with new token/,
      );
      worker.kill('SIGTERM');
      expect(await once(worker, 'close')).to.deep.equal([0, null]);
    } finally {
      worker.kill('SIGKILL');
    }
  });
});
