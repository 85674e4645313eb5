import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { gunzipSync } from 'node:zlib';
import { expect } from 'chai';
import { endsEarly, type Kept, type KeptLease } from '#support/compatibility/kept.js';
import { openDirectory } from '#support/embedded-directory.js';
import { ROOT } from '#support/project-root.js';
import { RealCluster } from '#support/redlock/real-cluster.js';
import { grantee, resource } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import type { LeaseStore } from '../../../server/src/core/ports/index.js';

/** Made by `support/compatibility/make.ts`. */
const KEPT = fileURLToPath(new URL('../../support/compatibility/0.1.0/', import.meta.url));
const unpacked = (file: string): Buffer => gunzipSync(readFileSync(join(KEPT, `${file}.gz`)));
const TTL_MS = 60_000;

describe('the data of 0.1.0', () => {
  const kept = JSON.parse(unpacked('kept.json').toString()) as Kept;
  let folder: string;
  before(() => {
    // Inside the project, where its packages are found.
    mkdirSync(join(ROOT, 'build'), { recursive: true });
    folder = mkdtempSync(join(ROOT, 'build/compatibility-'));
  });
  after(() => rmSync(folder, { recursive: true }));

  /** Checks that every lease exists, belongs only to its holder, and is followed by greater tokens. */
  async function expectIntact(store: LeaseStore, leases: readonly KeptLease[]): Promise<void> {
    const on = new StoreOperations(() => store);
    expect(leases).to.have.length(5);
    for (const { name, secret, token } of leases) {
      expect((await on.acquire(name, grantee('stranger'))).kind, name).to.equal('held');
      const adopted = await on.adopt(name, [secret], BigInt(token), grantee(name, { ttlMs: TTL_MS }));
      expect(adopted, name).to.deep.equal({ kind: 'adopted', token: BigInt(token) });
      expect(await on.releaseLease(name, name, BigInt(token)), name).to.equal('released');
      expect((await on.granted(name, grantee('next'))) > BigInt(token), name).to.equal(true);
    }
  }

  it('its data directory opens intact, even with a short file', async () => {
    const file = unpacked('leases.mdb');
    expect(endsEarly(file)).to.equal(true);
    const directory = mkdtempSync(join(folder, 'data-'));
    writeFileSync(join(directory, 'leases.mdb'), file);
    const store = await openDirectory(directory);
    const held = Array.from(store.storedLeases(), (lease) => lease.resource).filter((name) => !name.includes('before'));
    expect(held).to.have.members(kept.embedded.map(({ name }) => resource(name)));
    await expectIntact(store, kept.embedded);
    await store.close();
  });

  it('its Redis data opens intact, after one quarantine', async () => {
    const cluster = await RealCluster.start(kept.keys.length);
    try {
      await Promise.all(
        cluster.redises.map(async ({ client }, index) => {
          for (const { key, leftMs, dump } of kept.keys[index] ?? []) {
            await client.restore(key, leftMs, Buffer.from(dump, 'base64'));
          }
          // The nodes forget the maximum TTL with this key, five minutes after the last server has stopped.
          await client.del('holdfast\0test\0adm');
        }),
      );
      const store = cluster.open({ maxTtlMs: 1_000, windowMs: 1_000 });
      await cluster.admitted(store, kept.keys.length);
      await expectIntact(store, kept.redis);
    } finally {
      await cluster.stop();
    }
  });
});
