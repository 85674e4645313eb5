import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { LockClient } from '@holdfast/client/fetch';
import { expect } from 'chai';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import { freePort } from '#support/free-port.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { artifact } from './support/dist.js';

/** Version 14 is the last that caches a POST by default. */
const PACKAGES = {
  14: ['next@14.2.35', 'react@18.3.1', 'react-dom@18.3.1'],
  16: ['next@16.5.3', 'react@19.3.1', 'react-dom@19.3.1'],
};
const NEXT = 'node_modules/next/dist/bin/next';

const LOCKS = `
import { LockClient } from '@holdfast/client/fetch';
const locks = new LockClient(process.env.HOLDFAST_URL);
const extend = (handle) =>
  locks.restore(handle, { takeOver: false }).extend().then(() => 'held', (error) => error.code);`;
const EXTEND_ROUTE = `${LOCKS}
export const GET = async (_, { params }) => new Response(await extend((await params).handle));`;

/** The places where Next.js applies different caching rules. None reads its request, which would turn caching off. */
const APPLICATION = {
  'app/layout.js': 'export default ({ children }) => <html><body>{children}</body></html>;',
  'app/page/[handle]/page.js': `${LOCKS}
    export default async ({ params }) => <p>{await extend((await params).handle)}</p>;`,
  'app/route/[handle]/route.js': EXTEND_ROUTE,
  'app/edge/[handle]/route.js': `${EXTEND_ROUTE} export const runtime = 'edge';`,
  'app/forced/[handle]/route.js': `${EXTEND_ROUTE} export const fetchCache = 'force-cache';`,
  'app/plain/[name]/route.js': `
    export async function GET(_, { params }) {
      const body = JSON.stringify({ name: (await params).name });
      const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body };
      const response = await fetch(process.env.HOLDFAST_URL + '/holdfast.v1.LockService/GetHolders', init);
      return new Response(await response.text());
    }`,
  'app/cron/route.js': `${LOCKS}
    export const GET = async () => (await locks.acquire('cron')).using((lock) => new Response(String(lock.token)));`,
};

for (const [version, packages] of Object.entries(PACKAGES)) {
  describe(`lock handles in a production build of Next.js ${version}`, function () {
    this.timeout(900_000);
    let project: string;
    let server: ServerProcess;
    let next: ChildProcess | undefined;
    let url: string;
    const get = async (path: string): Promise<string> => (await fetch(url + path)).text();

    before(async () => {
      project = mkdtempSync(join(tmpdir(), 'holdfast-nextjs-'));
      server = await startServer({ args: ['--http-listen', '127.0.0.1:0'] });
      const env = { ...process.env, HOLDFAST_URL: server.httpUrl, NEXT_TELEMETRY_DISABLED: '1' };
      const run = (cwd: string, program: string, ...args: string[]) => promisify(execFile)(program, args, { cwd, env });
      for (const [path, text] of Object.entries({ ...APPLICATION, 'package.json': '{ "private": true }' })) {
        mkdirSync(dirname(join(project, path)), { recursive: true });
        writeFileSync(join(project, path), text);
      }
      await run(project, 'npm', 'install', artifact('holdfast-client-*.tgz'), ...packages);
      await run(project, process.execPath, NEXT, 'build');
      const port = String(await freePort());
      url = `http://127.0.0.1:${port}`;
      next = spawn(process.execPath, [NEXT, 'start', '-H', '127.0.0.1', '-p', port], {
        cwd: project,
        env,
        stdio: 'ignore',
      });
      await eventually(PATIENCE_MS, 'Next.js to listen', () => get('/').catch(() => undefined));
    });
    after(async () => {
      if (next?.kill('SIGKILL')) await once(next, 'exit');
      await server.stop();
      rmSync(project, { recursive: true });
    });

    if (version === '14') {
      it('run where a plain POST is answered from the cache', async () => {
        const lock = await new LockClient(server.httpUrl).acquire('plain');
        const held = await get('/plain/plain');
        await lock.release();
        expect(await get('/plain/plain'))
          .to.equal(held)
          .and.include(lock.id);
      });
    }

    for (const place of ['page', 'route', 'edge', 'forced']) {
      it(`learn that another client has the lock, in /${place}`, async () => {
        const locks = new LockClient(server.httpUrl);
        const handle = (await locks.acquire(place, { ttlMs: 60_000 })).handOff();
        expect(await get(`/${place}/${handle}`)).to.match(/(^|<p>)held/);
        await locks.restore(handle).release();
        await using _second = await locks.acquire(place);
        expect(await get(`/${place}/${handle}`)).to.match(/(^|<p>)LEASE_LOST/);
      });
    }

    it('are acquired for each request, not once during the build', async () => {
      const [first, second] = [BigInt(await get('/cron')), BigInt(await get('/cron'))];
      expect(second > first).to.equal(true);
    });
  });
}
