import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Client, connect } from '@holdfast/client';
import { expect } from 'chai';
import { CertificateAuthority } from '#support/certificate-authority.js';
import { Child } from '#support/child.js';
import { ProxyTls } from '#support/proxy-tls.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { TcpProxy } from '#support/tcp-proxy.js';
import { artifact, runIn, suiteFolder } from './support/dist.js';

/** The packages with the programs themselves, which `bun` and `deno` would copy in an install script. */
const PACKAGES = ['@oven/bun-linux-x64@1.5.0', '@deno/linux-x64-glibc@2.9.11'];
/** Deno gets only the permissions that docs/reference/platforms.md names. */
const RUNTIMES = {
  Bun: ['node_modules/@oven/bun-linux-x64/bin/bun'],
  Deno: ['node_modules/@deno/linux-x64-glibc/deno', 'run', '--allow-net', '--allow-env', '--allow-sys=hostname'],
};

/** Wraps a test's statements. The program never calls `process.exit`, so a forgotten timer or socket hangs it. */
const programWith = (address: string, options: object, statements: string): string => `
import { connect, LeaseLostError } from '@holdfast/client';
const client = await connect('${address}', ${JSON.stringify(options)}).catch((error) => console.log(error.message));
if (client) {
  ${statements}
  await client.close();
}`;

describe('the packed client, over TLS with an access token,', function () {
  this.timeout(600_000);
  const project = suiteFolder();
  let tls: ProxyTls;
  let server: ServerProcess;
  let observer: Client;
  let proxy: TcpProxy;
  let child: Child | undefined;

  before(async () => {
    writeFileSync(join(project, 'package.json'), '{ "private": true }');
    await runIn(project, 'npm', 'install', '--ignore-scripts', artifact('holdfast-client-*.tgz'), ...PACKAGES);
    tls = await ProxyTls.create();
    server = await startServer({ args: tls.serverFlags });
    observer = await connect(server.address, tls.clientOptions);
  });
  beforeEach(async () => {
    proxy = await TcpProxy.start(server.address);
  });
  afterEach(async () => {
    await child?.kill();
    await proxy.stop();
  });
  after(async () => {
    await observer.close();
    await server.stop();
    tls.authority.remove();
  });

  for (const [runtime, [program = '', ...args]] of Object.entries(RUNTIMES)) {
    describe(`on ${runtime}`, () => {
      function start(statements: string, options: object = {}): Child {
        const settings = { ...tls.clientOptions, tls: { ca: tls.authority.pem, serverName: 'holdfast' }, ...options };
        writeFileSync(join(project, 'main.mjs'), programWith(proxy.address, settings, statements));
        const env = { PATH: process.env['PATH'], HOME: project, NO_COLOR: '1', DENO_NO_UPDATE_CHECK: '1' };
        child = new Child([join(project, program), ...args, 'main.mjs'], { cwd: project, env });
        return child;
      }
      const firstLine = (running: Child): Promise<string> =>
        running.until('the fencing token', () => /^(\d+)\n/.exec(running.stdout)?.[1]);
      async function outputAtExit(running: Child): Promise<string> {
        const { code, stdout, stderr } = await running.result();
        expect(code, stderr).to.equal(0);
        return stdout;
      }

      it('holds a lock through a reconnection, releases it, and exits by itself', async () => {
        const name = `${runtime}/kept`;
        const holder = start(`await client.using('${name}', { ttlMs: 60_000 }, async (lease) => {
          const reconnected = new Promise((resolve) => client.on('state', (state) => state === 'connected' && resolve()));
          console.log(String(lease.token));
          await reconnected;
          await lease.extend();
          console.log(String(lease.token));
        });`);
        const token = await firstLine(holder);
        expect((await observer.holders(name)).map((each) => String(each.token))).to.deep.equal([token]);
        proxy.cut();
        expect(await outputAtExit(holder)).to.equal(`${token}\n${token}\n`);
        expect(await observer.holders(name)).to.deep.equal([]);
      });

      it('reports the loss of a lease when its server falls silent, and exits by itself', async () => {
        const holder = start(`const lease = await client.acquire('${runtime}/lost', { ttlMs: 3_000 });
          console.log(String(lease.token));
          await new Promise((resolve) => lease.signal.addEventListener('abort', resolve));
          console.log(lease.signal.reason instanceof LeaseLostError, lease.signal.reason.how);`);
        const token = await firstLine(holder);
        proxy.treat('down', { kind: 'swallow' });
        expect(await outputAtExit(holder)).to.equal(`${token}\ntrue deadline\n`);
      });

      it('refuses a certificate from another authority, or for another name, and exits by itself', async () => {
        const other = new CertificateAuthority('another authority');
        other.remove();
        for (const wrong of [
          { ca: other.pem, serverName: 'holdfast' },
          { ca: tls.authority.pem, serverName: 'elsewhere' },
        ]) {
          expect(await outputAtExit(start('', { tls: wrong }))).to.match(/^the certificate of /);
        }
      });
    });
  }
});
