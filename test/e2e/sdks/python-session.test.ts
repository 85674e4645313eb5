import { copyFileSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '@holdfast/client';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { Deployment } from '#support/deployment.js';
import { ROOT } from '#support/project-root.js';
import { startRedis } from '#support/redis-server.js';
import { PythonProgram } from '#support/sdks/python-program.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { makeToken } from '../../../server/src/access/tokens.js';

/** The TTL of the lock that `keep_lease` holds in the application. */
const TTL_MS = 15_000;

describe('the Python SDK with a gRPC address', () => {
  const cleanups: (() => unknown)[] = [];
  let folder: string;

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-python-'));
  });
  afterEach(async () => {
    await PythonProgram.killAll();
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
    rmSync(folder, { recursive: true });
  });

  async function serve(...args: readonly string[]): Promise<ServerProcess> {
    const server = await startServer({ args });
    cleanups.push(() => server.stop());
    return server;
  }

  it('keeps the leases of gunicorn and Celery, whose client is made at import, through a crash and a deploy', async () => {
    const [deployment, broker] = await Promise.all([
      new Deployment({ store: 'postgres', servers: 2 }).start(),
      startRedis(),
    ]);
    cleanups.push(() => Promise.all([deployment.stop(), broker.stop()]));
    copyFileSync(join(ROOT, 'test/e2e/sdks/apps/shop.py'), join(folder, 'shop.py'));
    const env = { ...process.env, HOME: folder, HOLDFAST_URL: deployment.addresses.join(), BROKER_URL: broker.url };
    const start = (...args: readonly string[]) => new PythonProgram(args, { cwd: folder, env });
    const site = start(...'-m gunicorn --bind 127.0.0.1:0 --preload --workers 2 --timeout 0 shop:site'.split(' '));
    const celery = start(...'-m celery --app shop:queue worker --pool prefork --concurrency 2'.split(' '));
    const marked = (prefix: string): string[] => readdirSync(folder).filter((file) => file.startsWith(prefix));
    const awaitMarks = (prefix: string, count: number) =>
      eventually(PATIENCE_MS, `${count} files ${prefix}…`, () => {
        expect(site.output + celery.output).not.to.match(/Traceback|lease lost/);
        return marked(prefix).length === count || undefined;
      });

    const [url] = await site.prints(/(?<=Listening at: )\S+/);
    const pages: Promise<string>[] = [];
    for (const count of [1, 2]) {
      pages.push(fetch(`${url}/keep`).then((response) => response.text()));
      await awaitMarks('held-', count);
    }
    await start('-c', 'import shop\nfor _ in range(2): shop.long_job.delay()').finish();
    await awaitMarks('held-', 4);

    await deployment.server(1).kill('SIGKILL');
    await deployment.restart(1);
    for (const number of [2, 1]) {
      await deployment.server(number).kill('SIGTERM');
      await deployment.restart(number);
    }
    // By then, a lease has expired unless a restarted server has extended it.
    await sleep(TTL_MS);
    await using client = await connect(deployment.addresses);
    for (const [, pid, token] of marked('held-').map((file) => file.split('-'))) {
      expect((await client.holders(`kept/${pid}`)).map((holder) => String(holder.token))).to.deep.equal([token]);
    }
    writeFileSync(join(folder, 'finish'), '');
    expect(await Promise.all(pages)).to.deep.equal(['done', 'done']);
    await awaitMarks('released-', 4);
    await Promise.all([site.finish('SIGTERM'), celery.finish('SIGTERM')]);
  });

  it('holds a lock through a Unix socket', async () => {
    const socket = join(folder, 'holdfast.sock');
    await serve('--listen', `unix:${socket}`);
    const program = PythonProgram.withClient(
      `unix:${socket}`,
      'with client.lock("a"): print(len(client.holders("a")))',
    );
    expect(await program.finish()).to.equal('1\n');
  });

  describe('or a URL, and a token from a function,', () => {
    const [old, current] = [makeToken('orders'), makeToken('orders')];

    async function serveWithTokens(...lines: readonly string[]): Promise<ServerProcess> {
      writeFileSync(join(folder, 'tokens'), lines.join('\n'));
      return serve('--tokens', join(folder, 'tokens'), '--http-listen', '127.0.0.1:0');
    }

    it('reloads a refused token once for every kind of call', async () => {
      const server = await serveWithTokens(current.line);
      const source = `import holdfast, sys
old, current, *addresses = sys.argv[1:]
calls = [lambda: client.lock("a").acquire(), lambda: client.once("a", lambda _: 1), lambda: next(client.observe("a"))]
for address in addresses:
    for call in calls:
        for stale in ([old] * 2, [old]):
            with holdfast.Client(address, token=lambda: stale.pop() if stale else current) as client:
                try: call(), print("done")
                except holdfast.HoldfastError as error: print(error.reason)`;
      const program = new PythonProgram(['-c', source, old.token, current.token, server.address, server.httpUrl]);
      await program.finish();
      expect(program.stdout).to.equal('UNAUTHENTICATED\ndone\n'.repeat(6));
    });

    it('keeps its leases and its waits while the token is rotated', async () => {
      const server = await serveWithTokens(old.line, current.line);
      const source = `import holdfast, sys
from concurrent.futures import ThreadPoolExecutor
token, current, address = sys.argv[1:]
client = holdfast.Client(address, token=lambda: token)
with ThreadPoolExecutor() as pool:
    with client.lock(address, ttl=6) as lease:
        waiter = pool.submit(client.lock(address, wait=600).acquire)
        assert not lease.wait_lost(1)
        token = current
        print("rotated")
        input()
        assert not lease.wait_lost(7) and not waiter.done()
    waiter.result().release()`;
      const programs = [server.address, server.httpUrl].map(
        (address) => new PythonProgram(['-c', source, old.token, current.token, address]),
      );
      await Promise.all(programs.map((program) => program.prints(/rotated/)));
      writeFileSync(join(folder, 'tokens'), current.line);
      server.signal('SIGHUP');
      await server.logged(({ event }) => event === 'tokens_renewed');
      for (const program of programs) program.process.stdin?.write('\n');
      await Promise.all(programs.map((program) => program.finish()));
    });
  });
});
