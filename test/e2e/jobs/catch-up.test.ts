import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'chai';
import { eventually } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { runHoldfast } from '#support/holdfast-command.js';
import { ROOT } from '#support/project-root.js';

const NEXT_TICK_MS = 120_000;
const TOLERANCE_MS = 1_000;

/** A replica of an application, which handles the tick that it reads from its input. */
const REPLICA = `
import { once } from 'node:events';
import { connectFromEnv } from '@holdfast/client';
const client = await connectFromEnv();
console.log('ready');
const { at, hangs, ifUnknown } = JSON.parse((await once(process.stdin, 'data'))[0]);
const catchUp = { withinMs: 600_000, since: new Date(0), ifUnknown };
const options = { at: new Date(at), toleranceMs: ${TOLERANCE_MS}, ttlMs: 5_000, catchUp };
const outcome = await client.runScheduled('billing', options, () => {
  console.log('running');
  return hangs ? new Promise(() => {}) : undefined;
});
console.log(outcome.reason ?? 'ran');
process.exit();`;

describe('a job with catchUp runs its tick once after', () => {
  let deployment: Deployment;
  let lines: string[];

  beforeEach(() => {
    lines = [];
  });
  afterEach(() => deployment.stop());

  async function replicas(count: number): Promise<ChildProcess[]> {
    const start = async (): Promise<ChildProcess> => {
      const child = spawn(process.execPath, ['--input-type=module', '-e', REPLICA], {
        cwd: ROOT,
        env: { ...process.env, HOLDFAST_SERVER: deployment.addresses.join() },
        stdio: ['pipe', 'pipe', 'inherit'],
      });
      deployment.own({ stop: () => child.kill('SIGKILL') });
      const output = createInterface(child.stdout);
      await once(output, 'line');
      output.on('line', (line) => lines.push(line));
      return child;
    };
    return await Promise.all(Array.from({ length: count }, start));
  }

  function schedule(children: readonly ChildProcess[], tick: { at: number; hangs?: true; ifUnknown?: 'retry' }): void {
    for (const child of children) child.stdin?.write(JSON.stringify(tick));
  }

  async function expectOneRun(): Promise<void> {
    await eventually(NEXT_TICK_MS, 'an outcome at three replicas', () => lines[3]);
    expect(lines).to.have.members(['running', 'ran', 'claimed', 'claimed']);
    const shown = await runHoldfast(['jobs', 'billing', '--expect-within', '25h', '--json'], {
      server: deployment.server().address,
    });
    expect(shown.code, shown.stderr).to.equal(0);
    expect(JSON.parse(shown.stdout).map(({ outcome }: { outcome: string }) => outcome)).to.deep.equal(['done']);
  }

  it('PostgreSQL was down beyond the tolerance', async () => {
    deployment = await new Deployment({ store: 'postgres', postgres: {}, servers: 2 }).start();
    const children = await replicas(3);
    await deployment.postgres.halt('fast');
    schedule(children, { at: Date.now() });
    await sleep(4 * TOLERANCE_MS);
    expect(lines).to.deep.equal([]);
    await deployment.postgres.start();
    await expectOneRun();
  });

  it('a promotion with the default pause', async () => {
    deployment = await new Deployment({ store: 'postgres', postgres: { settings: ['wal_keep_size=64MB'] } }).start();
    const standby = deployment.own(await deployment.postgres.startStandby());
    const hosts = [deployment.postgres, standby].map(({ port }) => `127.0.0.1:${port}`);
    await deployment.addServer({ urls: [`postgres://postgres@${hosts.join()}/postgres`] });
    const children = await replicas(3);
    await deployment.postgres.halt('fast');
    await standby.promote();
    const at = Date.now();
    schedule(children, { at });
    await eventually(NEXT_TICK_MS, 'the run', () => lines[0]);
    expect(Date.now() - at).to.be.above(50_000);
    await expectOneRun();
  });

  it('all replicas were stopped across the tick', async () => {
    deployment = await new Deployment({ store: 'embedded', servers: 1 }).start();
    const stopped = await replicas(3);
    const at = Date.now() + 2_000;
    schedule(stopped, { at });
    for (const child of stopped) child.kill('SIGKILL');
    await sleep(at + 2 * TOLERANCE_MS - Date.now());
    schedule(await replicas(3), { at });
    await expectOneRun();
  });

  it('a kill -9 during the run, with retry', async () => {
    deployment = await new Deployment({ store: 'postgres', servers: 2 }).start();
    const [victim, ...others] = (await replicas(4)) as [ChildProcess, ...ChildProcess[]];
    const tick = { at: Date.now(), ifUnknown: 'retry' } as const;
    schedule([victim], { ...tick, hangs: true });
    expect(await eventually(NEXT_TICK_MS, 'the first run', () => lines.pop())).to.equal('running');
    schedule(others, tick);
    victim.kill('SIGKILL');
    await expectOneRun();
  });
});
