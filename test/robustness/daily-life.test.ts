import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { expect } from 'chai';
import { Deployment } from '#support/deployment.js';
import { type ServerProcess, startServer } from '#support/server-process.js';
import { DailyLife, type Service } from './daily-life.js';

/** `make soak` sets a duration for both tests. By default each event happens once. */
const FOR_MS = Number(process.env['LIFE_MINUTES'] || 0) * 30_000;
const SEED = Number(process.env['SEED'] || (FOR_MS > 0 ? Math.ceil(Math.random() * 1e6) : 1));
/** A data file written by version 0.1.0. */
const OLD_FILE = new URL('../support/compatibility/0.1.0/leases.mdb.gz', import.meta.url);

describe('routine operation', function () {
  this.timeout(FOR_MS + 300_000);

  it('an embedded server always starts on a used directory, and preserves free and held resources', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'holdfast-life-'));
    const dataDir = join(folder, 'data');
    await mkdir(dataDir);
    await writeFile(join(dataDir, 'leases.mdb'), gunzipSync(await readFile(OLD_FILE)));
    let server = await startServer({ dataDir });
    const { address } = server;
    const start = async (): Promise<void> => {
      server = await startServer({ dataDir, args: ['--listen', address, '--max-ttl', '30s'] });
    };
    const ended = async (signal: NodeJS.Signals, code: number | null): Promise<void> => {
      expect(await server.kill(signal)).to.have.property('code', code);
    };
    try {
      await lived({
        address,
        events: {
          'a clean stop': async () => {
            await ended('SIGTERM', 0);
            await start();
          },
          'a kill': async () => {
            await ended('SIGKILL', null);
            await start();
          },
          'a backup while it runs, put in place of the directory': async () => {
            const copy = await mkdtemp(join(folder, 'copy-'));
            await cp(dataDir, copy, { recursive: true });
            await ended('SIGTERM', 0);
            await rm(dataDir, { recursive: true });
            await cp(copy, dataDir, { recursive: true });
            await start();
            await server.logged(({ event }) => event === 'grants_resumed');
          },
          'the directory deleted, then a kill': async () => {
            const rewritten = server.logged(({ event }) => event === 'data_dir_rewritten');
            await rm(dataDir, { recursive: true });
            await rewritten;
            await ended('SIGKILL', null);
            await start();
          },
        },
      });
    } finally {
      await server.stop();
      await rm(folder, { recursive: true });
    }
  });

  it('a server on Redis always starts, and preserves free and held resources', async () => {
    const cluster = await new Deployment({ store: 'redis', nodes: 5, servers: 1 }).start();
    const server = (): ServerProcess => cluster.server(1);
    try {
      await lived({
        address: server().address,
        events: {
          'a clean stop': async () => {
            expect(await server().kill('SIGTERM')).to.have.property('code', 0);
            await cluster.restart(1);
          },
          'a kill': async () => {
            await server().kill();
            await cluster.restart(1);
          },
        },
      });
    } finally {
      await cluster.stop();
    }
  });
});

async function lived(service: Service): Promise<void> {
  const life = new DailyLife(service, SEED);
  try {
    await life.live(FOR_MS);
  } catch (error) {
    throw new Error(`SEED=${SEED}, after ${life.diary.join(', ')}`, { cause: error });
  }
}
