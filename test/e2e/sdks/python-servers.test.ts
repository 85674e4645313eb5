import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { ROOT } from '#support/project-root.js';
import { type RedisServer, startRedis } from '#support/redis-server.js';
import { PythonProgram } from '#support/sdks/python-program.js';
import { turnsIn } from '#support/sdks/turns.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';

describe('the Python SDK with an HTTP address', () => {
  let server: ServerProcess;
  let client: Client;
  let folder: string;
  // With a broker that has no event loop, such as files, Celery kills its recycled children at shutdown and can hang.
  let broker: RedisServer;

  /** Runs a command in a directory that has the application. */
  const start = (command: string, ...args: readonly string[]): PythonProgram =>
    new PythonProgram([...command.split(' '), ...args], {
      cwd: folder,
      env: { ...process.env, HOME: folder, HOLDFAST_URL: server.httpUrl, BROKER_URL: broker.url },
    });

  async function gunicorn(flags: string) {
    const program = start(`-m gunicorn --bind 127.0.0.1:0 ${flags} shop:site`);
    const [url] = await program.prints(/(?<=Listening at: )\S+/);
    const get = (path: string): Promise<string> => fetch(`${url}/${path}`).then((response) => response.text());
    const takeTurns = (count: number) => Promise.all(Array.from({ length: count }, () => get('turn')));
    return { program, get, takeTurns };
  }

  before(async () => {
    server = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
    client = await connect(server.address);
    broker = await startRedis();
  });
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-shop-'));
    // Django needs this with --preload. The worker then inherits the client's greenlets.
    writeFileSync(join(folder, 'patch.py'), 'import gevent.monkey\ngevent.monkey.patch_all()\n');
    copyFileSync(join(ROOT, 'test/e2e/sdks/apps/shop.py'), join(folder, 'shop.py'));
  });
  afterEach(async () => {
    await PythonProgram.killAll();
    rmSync(folder, { recursive: true });
  });
  after(async () => {
    await client.close();
    await server.stop();
    await broker.stop();
  });

  it('works in the recycled workers of a preloaded gunicorn', async () => {
    const { program, takeTurns } = await gunicorn('--preload --workers 2 --max-requests 4');
    expect(await takeTurns(12), program.output).to.deep.equal(Array(12).fill('done'));
    expect(new Set(turnsIn(join(folder, 'turns'))).size).to.be.above(2);
    await program.finish('SIGTERM');
  });

  for (const flags of ['--worker-class gevent', '--worker-class gevent --preload --config patch.py']) {
    it(`keeps a lease while other requests wait, and lets Django query: gunicorn ${flags}`, async () => {
      const { program, get, takeTurns } = await gunicorn(flags);
      const gate = await client.acquire('cart');
      const turns = takeTurns(30);
      expect(await get('hold'), program.output).to.equal('done');
      await gate.release();
      expect(await turns, program.output).to.deep.equal(Array(30).fill('done'));
      expect(turnsIn(join(folder, 'turns'))).to.have.lengthOf(30);
      await program.finish('SIGTERM');
    });
  }

  it("works in the recycled children of Celery's prefork pool", async () => {
    await start('-c', 'import shop\nfor _ in range(6): shop.job.delay()').finish();
    const worker = start('-m celery --app shop:queue worker --pool prefork --concurrency 2 --max-tasks-per-child 2');
    const file = join(folder, 'turns');
    await eventually(PATIENCE_MS, 'six jobs to run', () => {
      expect(worker.output).not.to.contain('Traceback');
      return (existsSync(file) && readFileSync(file, 'utf8').match(/leave/g)?.length === 6) || undefined;
    });
    expect(new Set(turnsIn(file)).size).to.be.above(2);
    await worker.finish('SIGTERM');
    expect(await client.holders('cart')).to.deep.equal([]);
  });
});

describe('the Python SDK with green threads', () => {
  const PATCHES = {
    gevent: 'from gevent import monkey; monkey.patch_all()',
    eventlet: 'import eventlet; eventlet.monkey_patch()',
  };
  const PROGRAM = `import holdfast, sys, time
from holdfast._transport.http import _connections
from concurrent.futures import ThreadPoolExecutor
ca, *servers = sys.argv[1:]
client = holdfast.Client(servers, tls=holdfast.Tls(ca=ca) if ca else None)
# This leaves several idle connections to the first server.
with ThreadPoolExecutor(4) as pool: list(pool.map(client.holders, "abcd"))
with client.lock("report", ttl=60):
    print("held")
    input()
    client.lock("other").acquire().release()
print(client.holders("report"))
client.close()
while _connections: time.sleep(0.01)`;

  let authority: CertificateAuthority;
  let server: ServerProcess;
  let proxy: TcpProxy;

  beforeEach(() => {
    authority = new CertificateAuthority();
  });
  afterEach(async () => {
    await PythonProgram.killAll();
    await proxy.stop();
    await server.stop();
    authority.remove();
  });

  for (const [library, patch] of Object.entries(PATCHES)) {
    for (const scheme of ['http', 'https']) {
      it(`leaves a silent server and ends its connections, under ${library} with ${scheme}`, async () => {
        const { cert, key } = authority.issue('server', { names: 'IP:127.0.0.1' });
        const [ca, tls] = scheme === 'https' ? [authority.file, ['--tls-cert', cert, '--tls-key', key]] : ['', []];
        server = await startServer({ args: [...tls, '--http-listen', '127.0.0.1:0'] });
        proxy = await TcpProxy.start(new URL(server.httpUrl).host);
        const servers = [`${scheme}://${proxy.address}`, server.httpUrl];
        const program = new PythonProgram(['-W', 'ignore', '-c', `${patch}\n${PROGRAM}`, ca, ...servers]);
        await program.prints(/held/);
        proxy.treat('up', { kind: 'swallow' });
        program.process.stdin?.write('\n');
        expect(await program.finish()).to.match(/held\n\[\]\n$/);
      });
    }
  }
});
