import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect } from '@holdfast/client';
import { runCoordinator } from '@holdfast/client/node-cron';
import { expect } from 'chai';
import cron, { type ScheduledTask, type TaskOptions } from 'node-cron';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { type ServerProcess, startServer } from '#support/server-process.js';

const QUIET = { info: String, warn: String, error: String, debug: String };

describe('a node-cron run that is never completed', () => {
  let server: ServerProcess;
  let client: Client;
  let folder: string;
  let task: ScheduledTask;

  beforeEach(async () => {
    server = await startServer();
    client = await connect(server.address);
    folder = mkdtempSync(join(tmpdir(), 'holdfast-cron-'));
  });
  afterEach(async () => {
    // `destroy` can time out: node-cron kills a background task's process before that has confirmed the command.
    await task.stop();
    await client.close();
    await server.stop();
    rmSync(folder, { recursive: true });
  });

  /** Starts a task that is due every second. Source text makes it a background task. */
  async function start(work: string | (() => unknown), options: TaskOptions = {}): Promise<void> {
    const file = join(folder, 'task.cjs');
    if (typeof work === 'string') writeFileSync(file, `exports.task = ${work};`);
    const shared = { name: 'job', distributed: true, runCoordinator: runCoordinator(client), logger: QUIET };
    task = cron.createTask('* * * * * *', typeof work === 'string' ? file : work, {
      ...shared,
      startTimeout: 30_000,
      ...options,
    });
    await task.start();
  }
  const next = (event: Parameters<ScheduledTask['once']>[0]) => new Promise((resolve) => task.once(event, resolve));
  const freed = () => client.using('job', { waitMs: 20_000 }, String);

  it('frees its lock if a background task has stopped waiting for the answer', async () => {
    await start('() => {}');
    await next('execution:finished');
    process.kill(server.pid, 'SIGSTOP');
    await new Promise<void>((resolve) => {
      task.on('execution:skipped', ({ reason }) => void (reason === 'coordinator-error' && resolve()));
    });
    process.kill(server.pid, 'SIGCONT');
    for (let runs = 0; runs < 7; runs += 1) await next('execution:finished');
    await freed();
  });

  it('frees its lock if the process of a background task dies', async () => {
    await start('() => process.kill(process.pid, "SIGKILL")');
    await next('task:failed');
    await freed();
  });

  it('frees its lock if the task is stopped during the random delay', async () => {
    await start(String, { maxRandomDelay: 2 ** 30 });
    await next('execution:started');
    expect(await client.tryAcquire('job')).to.equal(undefined);
    await task.stop();
    await freed();
  });

  it('keeps its lock if it has started, even after a stop, and reports the skipped ticks', async () => {
    const [finished, warnings] = [new AbortController(), [] as string[]];
    const record = ({ message }: Error): number => warnings.push(message);
    process.on('warning', record);
    await start(() => once(finished.signal, 'abort'));
    const warning = await eventually(PATIENCE_MS, 'a warning', () =>
      warnings.find((text) => text.includes('job has missed')),
    );
    process.off('warning', record);
    expect(warning).to.include(`2 ticks, because one run at "${client.name}"`);
    await task.stop();
    expect(await client.acquire('job', { waitMs: 500 }).catch((error) => error.code)).to.equal('WAIT_TIMEOUT');
    finished.abort();
    await freed();
  });
});
