import { setImmediate as turn } from 'node:timers/promises';
import { type Client, connect, UnavailableError } from '@holdfast/client';
import { LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';
import { type ServerProcess, startServer } from '#support/server-process.js';

const WAIT_MS = 100;
/** Longer than the wait timeout plus the client's grace period. */
const BUSY_MS = 400;
/** If a loaded server responds late, the client reports its own stall and the test retries. */
const MOST_ATTEMPTS = 10;

function compute(): void {
  for (const untilMs = performance.now() + BUSY_MS; performance.now() < untilMs;);
}

describe('a process with a blocked event loop', () => {
  let server: ServerProcess;
  let client: Client;

  before(async () => {
    server = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
    client = await connect(server.address);
  });
  after(async () => {
    await client.close();
    await server.stop();
  });

  it('keeps a lease and a lock handle while it yields before each step of a fifth of the TTL', async () => {
    const ttlMs = 4_000;
    const handle = await new LockClient(server.httpUrl).acquire('steps/handle', { ttlMs });
    const work = async (): Promise<string> => {
      for (let step = 0; step < 8; step += 1) {
        await turn();
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ttlMs / 5);
      }
      return 'done';
    };
    expect(await handle.using(() => client.using('steps/lease', { ttlMs }, work))).to.equal('done');
  });

  for (const [what, turns] of [
    ['was granted meanwhile', 5],
    ['could only ask for afterwards', 0],
  ] as const) {
    it(`gets the lease that it ${what} after the wait has expired, with no false contention error`, async () => {
      for (let attempt = 0; attempt < MOST_ATTEMPTS; attempt += 1) {
        const pending = client.acquire(what, { waitMs: WAIT_MS }).catch((error: unknown) => error);
        for (let turn = 0; turn < turns; turn += 1) await new Promise<void>((resolve) => setImmediate(resolve));
        compute();
        const outcome = await pending;
        if (!(outcome instanceof UnavailableError)) {
          expect(outcome).to.include({ state: 'held' });
          return;
        }
      }
      expect.fail(`it was not granted in ${MOST_ATTEMPTS} attempts`);
    });
  }
});
