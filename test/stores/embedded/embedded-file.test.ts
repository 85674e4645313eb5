import { mkdtemp, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { openDirectory } from '#support/embedded-directory.js';
import { grantee } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import { LmdbLog } from '../../../server/src/store/embedded/lmdb/lmdb-log.js';
import { StoreRefusedError } from '../../../server/src/store/embedded/store-refused-error.js';

const PAGE = 4_096;
/** Offset of the last page number in a meta page. */
const LAST_PAGE = 144;

describe('the embedded store’s file', () => {
  let directory: string;
  let file: string;
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'holdfast-file-'));
    file = join(directory, 'leases.mdb');
  });
  afterEach(() => rm(directory, { recursive: true }));

  /** Grants leases, releases nine in ten and closes the store. Returns the leases still held. */
  async function used(run: string, leases: number): Promise<ReadonlySet<string>> {
    const store = await openDirectory(directory);
    const on = new StoreOperations(() => store);
    const names = Array.from({ length: leases }, (_, index) => `${run} ${index}`);
    await Promise.all(names.map((name) => on.granted(name, grantee(name, { ttlMs: 60_000 }))));
    await Promise.all(names.filter((_, index) => index % 10 > 0).map((name) => on.release(name, name)));
    const held = new Set(Array.from(store.storedLeases(), (lease) => lease.resource));
    await store.close();
    return held;
  }

  /** Returns the file's leases or the error message. Directory locking is tested separately. */
  async function read(): Promise<ReadonlySet<string> | string> {
    try {
      const log = await LmdbLog.open(directory);
      try {
        return new Set(log.contents().resources.map((each) => each.resource));
      } finally {
        await log.close();
      }
    } catch (error) {
      if (!(error instanceof StoreRefusedError) || error.message.includes('\n')) throw error;
      return error.message;
    }
  }

  it('opens without trailing pages that one commit allocated and freed', async () => {
    const held = await used('a', 80);
    const whole = await readFile(file);
    await writeFile(file, whole.subarray(0, lastPageOf(whole) * PAGE));
    expect(await read()).to.deep.equal(held);
  });

  it('can grow after opening, whatever its initial length', async () => {
    const held = new Set(await used('a', 80));
    await truncate(file, lastPageOf(await readFile(file)) * PAGE);
    for (const run of ['b', 'c', 'd']) for (const name of await used(run, 900)) held.add(name);
    expect(await read()).to.deep.equal(held);
  });

  it('must have a supported format', async () => {
    await used('a', 1);
    const bytes = await readFile(file, 'latin1');
    await writeFile(file, bytes.replaceAll('mformat1', 'mformat3'), 'latin1');
    expect(await read()).to.equal(
      `unsupported store format: ${file} has store format "3" and this server reads formats 1 and 2: start the server version that wrote it`,
    );
  });

  it('is refused if it is foreign, truncated, or has a corrupt header or record', async () => {
    await used('a', 90);
    const whole = await readFile(file);
    const cases: readonly [string, Buffer][] = [
      ['its header', Buffer.from('something else entirely')],
      ['its header', Buffer.alloc(40_960, 7)],
      ['its header', Buffer.alloc(0)],
      ['its header', overwritten(whole, 0, Buffer.alloc(PAGE))],
      ['its second header', overwritten(whole, 1, Buffer.alloc(PAGE))],
      ['its length', whole.subarray(0, 2 * PAGE)],
      // Corrupt every occurrence, because LMDB leaves old copies of a page behind.
      ['the record of', Buffer.from(whole.toString('latin1').replaceAll('client a 20', 'Client a 20'), 'latin1')],
    ];
    for (const [what, damage] of cases) {
      await writeFile(file, damage);
      expect(await read()).to.match(
        new RegExp(`^corrupt store: ${file} is damaged \\(${what}.*restore the data directory`),
      );
    }
    await writeFile(file, whole);
    expect(await read()).to.not.be.a('string');
  });

  it('opens intact or is refused, without a crash, whichever page is lost, stale or truncated', async () => {
    await used('a', 100);
    const held = await used('b', 50);
    const whole = await readFile(file);
    const pages = lastPageOf(whole) + 1;
    const outcomes = { whole: 0, refused: 0 };
    for (let page = 2; page < pages; page += 1) {
      const other = 2 + ((page + 5) % (pages - 2));
      const damages = [
        overwritten(whole, page, Buffer.alloc(PAGE)),
        overwritten(whole, page, Buffer.alloc(PAGE, 0xa5)),
        overwritten(whole, page, whole.subarray(other * PAGE, (other + 1) * PAGE)),
        whole.subarray(0, page * PAGE),
      ];
      for (const damage of damages) {
        await writeFile(file, damage);
        const found = await read();
        if (typeof found === 'string') {
          expect(found).to.match(new RegExp(`^corrupt store: ${file} is damaged`));
          outcomes.refused += 1;
        } else {
          // The damaged page was unused, so no data is missing.
          expect(found).to.deep.equal(held);
          outcomes.whole += 1;
        }
      }
    }
    expect(outcomes.whole).to.be.greaterThan(0);
    expect(outcomes.refused).to.be.greaterThan(20);
  });

  it('opens as a consistent snapshot or is refused, if copied during writes', async () => {
    const before = await used('before', 150);
    const early = await readFile(file);
    let refused = 0;
    for (let round = 0; round < 4; round += 1) {
      await used(`after ${round}`, 40);
      const late = await readFile(file);
      // A sequential copy has the old headers, and newer pages from some offset on.
      for (let page = 2; page <= lastPageOf(late); page += 2) {
        await writeFile(file, Buffer.concat([early.subarray(0, page * PAGE), late.subarray(page * PAGE)]));
        const found = await read();
        if (typeof found === 'string') {
          expect(found).to.match(/was copied while a server wrote to it.*copy it again/);
          refused += 1;
        } else expect(found).to.deep.equal(before);
      }
      await writeFile(file, late);
    }
    expect(refused).to.be.greaterThan(0);
  });

  it('is refused if it was truncated and then grew', async () => {
    await used('a', 200);
    const { size } = await stat(file);
    await truncate(file, 3 * PAGE);
    await truncate(file, size);
    expect(await read()).to.match(/is damaged/);
  });
});

function overwritten(whole: Buffer, page: number, bytes: Buffer): Buffer {
  const damaged = Buffer.from(whole);
  bytes.copy(damaged, page * PAGE);
  return damaged;
}

function lastPageOf(file: Buffer): number {
  return Math.max(...[0, PAGE].map((meta) => Number(file.readBigUInt64LE(meta + LAST_PAGE))));
}
