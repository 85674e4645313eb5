import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { Child } from '#support/child.js';
import { eventually, PATIENCE_MS, within } from '#support/deadline.js';
import { ROOT } from '#support/project-root.js';

const RUN_MS = 120_000;
const GONE_MS = 5_000;

/** The demo as `make demo` starts it. */
class Demo {
  output = '';
  readonly #child: ChildProcessByStdio<null, Readable, null>;
  readonly #ended: Promise<unknown[]>;

  constructor(...args: readonly string[]) {
    const command = ['--import', 'tsx', '--conditions', '@holdfast/source', 'demo/main.ts', ...args];
    this.#child = spawn(process.execPath, command, { cwd: join(ROOT, 'test'), stdio: ['ignore', 'pipe', 'inherit'] });
    this.#child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
      this.output += chunk;
    });
    this.#ended = once(this.#child, 'close');
  }

  async ended(): Promise<unknown> {
    const [code] = await within(RUN_MS, 'the end of the demo', this.#ended);
    return code;
  }

  signal(name: NodeJS.Signals): void {
    this.#child.kill(name);
  }

  /** The process ids that the demo printed. */
  get pids(): readonly number[] {
    const matches = this.output.matchAll(/pid (\d+)|[a-z\d-]+ \((\d+)\)/g);
    return [...matches].map(([, pid, other]) => Number(pid ?? other));
  }
}

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

const allGone = (pids: readonly number[]): Promise<true> =>
  eventually(GONE_MS, `the end of ${pids}`, () => (pids.some(isAlive) ? undefined : true));

describe('the demo', () => {
  it('demonstrates its claims on Redis and leaves nothing running', async () => {
    const demo = new Demo('--store', 'redlock');
    expect(await demo.ended(), demo.output).to.equal(0);
    for (const line of [
      /visitor +orders\/42 was not free within 200 ms: held by "ada" for \d+ m?s; you were 3rd in line$/m,
      /✓ +ada's lease was extended automatically/,
      /✓ +cleo got it when ben's lease had expired, not before$/m,
      /✓ +cleo's lease was resumed, with the same token \d{16,}$/m,
      /redis +redis-1 and redis-2 were killed/,
      /✓ +ada's lease is extended by the others: /,
      /✓ +her lease id and token are unchanged$/m,
      /✓ +the resource refused her write: it has seen a higher token$/m,
      /✓ +assertHeld\(\) would have told her: it throws LeaseLostError$/m,
      /✓ +8 grants, each with a higher token than the one before$/m,
      /✓ +gus joined, and all have four$/m,
      /✓ +no partition ever had two owners$/m,
      /^All \d+ claims held\. Nothing is left running\.$/m,
    ]) {
      expect(demo.output).to.match(line);
    }
    // Five nodes, two servers, three workers.
    expect(demo.pids).to.have.length(10);
    await allGone(demo.pids);
    // Output that is not a terminal has no colours.
    expect(demo.output).to.not.include('\u001b');
  });

  it('prints its usage', async () => {
    const demo = new Demo('--store', 'paper');
    expect(await demo.ended()).to.equal(64);
  });

  it('starts on PostgreSQL, and stops its child processes when interrupted', async () => {
    const demo = new Demo('--store', 'postgres');
    await eventually(RUN_MS, 'workers', () => (demo.output.includes('are connected') ? true : undefined));
    demo.signal('SIGINT');
    expect(await demo.ended()).to.equal(130);
    // A server, three workers, and the database.
    expect(demo.pids).to.have.length(5);
    await allGone(demo.pids);
  });
});

describe('make run', () => {
  for (const store of ['redlock', 'sentinel', 'postgres']) {
    it(`grants a lock on ${store} without waiting for a quarantine`, async () => {
      const program = ['--import', 'tsx', '--conditions', '@holdfast/source', 'demo/run-server.ts', store];
      const server = new Child([process.execPath, ...program, '--listen', '127.0.0.1:0', '--metrics-listen', 'off']);
      try {
        await using client = await connect(
          await server.until('its address', () => /ready at (\S+)\n/.exec(server.output)?.[1]),
        );
        await using lease = await client.acquire('first', { waitMs: 20_000 });
        expect(lease.token > 0n).to.equal(true);
      } finally {
        await server.stop(PATIENCE_MS);
      }
    });
  }
});
