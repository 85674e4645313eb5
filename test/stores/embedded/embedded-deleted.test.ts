import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { cp, mkdir, mkdtemp, readdir, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { openDirectory, refusalOf } from '#support/embedded-directory.js';
import { acquireEntry, grantee, resource } from '#support/stores/store-entries.js';
import { StoreOperations } from '#support/stores/store-operations.js';
import type { EmbeddedStore } from '../../../server/src/store/embedded/embedded-store.js';
import type { StoreNotice } from '../../../server/src/store/embedded/open-embedded-store.js';

describe('a deleted or replaced data directory', () => {
  let parent: string;
  let directory: string;
  let notices: StoreNotice[];
  let onNotice: () => void;
  beforeEach(async () => {
    parent = await mkdtemp(join(tmpdir(), 'holdfast-deleted-'));
    directory = join(parent, 'data');
    notices = [];
    onNotice = () => undefined;
  });
  afterEach(() => rm(parent, { recursive: true }));

  const open = (onFailure?: (error: Error) => void): Promise<EmbeddedStore> =>
    openDirectory(directory, {
      onNotice: (notice) => {
        notices.push(notice);
        onNotice();
      },
      ...(onFailure && { onFailure }),
    });
  const kinds = (): readonly string[] => notices.map(({ kind }) => kind);
  const noticed = (): Promise<void> =>
    new Promise((resolve) => {
      onNotice = resolve;
    });
  const heldIn = (store: EmbeddedStore): readonly string[] =>
    Array.from(store.storedLeases(), (lease) => lease.resource).sort();

  it('is rewritten with its pause before the next grant with --defer-flush (S1)', async () => {
    const store = await openDirectory(directory, { defersFlush: true });
    const on = new StoreOperations(() => store);
    await on.granted('before', grantee('before'));
    await rm(directory, { recursive: true });
    await on.granted('after', grantee('after'));
    await cp(join(directory, 'leases.mdb'), join(parent, 'copy', 'leases.mdb'));
    await store.close();
    const copy = await openDirectory(join(parent, 'copy'));
    expect(copy.pause?.reason()).to.include('grants are paused');
    await copy.close();
    const next = await open();
    expect([next.pause, heldIn(next)]).to.deep.equal([undefined, [resource('after'), resource('before')]]);
    await next.close();
  });

  const deletions: readonly [string, () => Promise<void>][] = [
    ['it is deleted', () => rm(directory, { recursive: true })],
    [
      'all that is in it is deleted',
      async () => {
        for (const file of await readdir(directory)) await rm(join(directory, file));
      },
    ],
    ['it is moved away', () => rename(directory, join(parent, 'elsewhere'))],
  ];
  for (const [what, deletes] of deletions) {
    it(`is rewritten with every lease when ${what}, before the next grant is acknowledged (S1)`, async () => {
      const store = await open();
      const on = new StoreOperations(() => store);
      await on.granted('before', grantee('before'));
      await deletes();
      await on.granted('after', grantee('after'));
      expect(kinds()).to.deep.equal(['rewritten']);
      // A second server finds the directory locked. Only a new lock writes the file that names its owner.
      const owner = what.startsWith('all') ? 'another process' : `process ${process.pid}`;
      expect(await refusalOf(directory)).to.include(`is in use by ${owner}`);
      await on.granted('later', grantee('later'));
      await store.close();
      const next = await open();
      expect(heldIn(next)).to.deep.equal(['after', 'before', 'later'].map(resource));
      await next.close();
      expect(kinds()).to.deep.equal(['rewritten']);
    });
  }

  it('is rewritten even while the server is idle', async () => {
    const store = await open();
    await new StoreOperations(() => store).granted('a', grantee('a'));
    const rewritten = noticed();
    await rm(directory, { recursive: true });
    await rewritten;
    expect(kinds()).to.deep.equal(['rewritten']);
    await store.close();
  });

  it('stops the server if it contains another store, but only after the last lease expires (S1)', async () => {
    let end: (error: Error) => void = () => undefined;
    const ended = new Promise<Error>((resolve) => {
      end = resolve;
    });
    const store = await open(end);
    const on = new StoreOperations(() => store);
    await on.granted('a', grantee('a', { ttlMs: 700 }));
    await rename(directory, join(parent, 'elsewhere'));
    await mkdir(directory);
    const other = await openDirectory(directory);
    const from = performance.now();
    expect((await on.acquire('b', grantee('b', { ttlMs: 700 }))).kind).to.equal('unavailable');
    expect((await on.acquire('c', grantee('c', { ttlMs: 700 }))).kind).to.equal('unavailable');
    expect(notices.at(-1)).to.deep.include({ kind: 'lost' });
    expect((await ended).message).to.match(/is gone and cannot be recreated: .* is in use by/);
    expect(performance.now() - from).to.be.greaterThan(500);
    await other.close();
  });

  it('is reported as lost with more leases than a function call has room for arguments', async () => {
    const store = await open(() => undefined);
    const on = new StoreOperations(() => store);
    const holder = grantee('holder', { ttlMs: 3_000 });
    await on.batch.acquire(Array.from({ length: 130_000 }, (_, index) => acquireEntry(`n${index}`, holder)));
    await rename(directory, join(parent, 'elsewhere'));
    await mkdir(directory);
    const other = await openDirectory(directory);
    expect((await on.acquire('b', grantee('b'))).kind).to.equal('unavailable');
    expect(notices.at(-1)).to.deep.include({ kind: 'lost' });
    await Promise.all([store.close(), other.close()]);
  });

  it('is reported when it is empty or a copy', async () => {
    await (await open()).close();
    expect(kinds(), 'a directory that was made for the store').to.deep.equal([]);
    await (await open()).close();
    expect(kinds()).to.deep.equal([]);
    await rename(directory, join(parent, 'original'));
    await mkdir(directory);
    await (await open()).close();
    expect(kinds()).to.deep.equal(['empty']);
    await rm(directory, { recursive: true });
    await cp(join(parent, 'original'), directory, { recursive: true });
    await (await open()).close();
    expect(kinds()).to.deep.equal(['empty', 'copied']);
  });

  it('records the birth time of a restored file, because the next restore may get its inode (S1)', async () => {
    const file = join(directory, 'leases.mdb');
    await (await open()).close();
    for (let restore = 1; restore <= 5; restore += 1) {
      const backup = readFileSync(file);
      await rm(file);
      writeFileSync(file, backup);
      const store = await openDirectory(directory, { maxTtlMs: 10 });
      const pause = store.pause ?? expect.fail(`restore ${restore} has no pause`);
      await new Promise<void>((resolve) => pause.onEnd(resolve));
      await store.close();
      const { ino, birthtimeNs } = statSync(file, { bigint: true });
      expect(readFileSync(file).includes(`${ino} ${birthtimeNs}`), `restore ${restore}`).to.equal(true);
    }
  });

  it('keeps the leases of a copy from their lock keys (S1)', async () => {
    const original = await openDirectory(join(parent, 'original'));
    const holder = grantee('holder');
    original.sessions.opened(holder.sessionId, holder.hash);
    await new StoreOperations(() => original).granted('held', holder);
    await original.close();
    await cp(join(parent, 'original'), directory, { recursive: true });
    const found: unknown[] = [];
    for (const path of [join(parent, 'original'), directory]) {
      const store = await openDirectory(path);
      found.push([heldIn(store).length, store.sessions.earlier(holder.sessionId)?.leases.length]);
      await store.close();
    }
    expect(found).to.deep.equal([
      [1, 1],
      [1, undefined],
    ]);
  });

  for (const defersFlush of [false, true]) {
    it(`pauses grants and hand-offs as a copy, at each start until one pause has ended${defersFlush ? ', with --defer-flush' : ''} (S1)`, async () => {
      const original = await openDirectory(join(parent, 'original'));
      const token = await new StoreOperations(() => original).granted('held', grantee('holder'));
      await original.close();
      await cp(join(parent, 'original'), directory, { recursive: true });
      for (const start of ['first', 'second']) {
        const store = await openDirectory(directory, { defersFlush });
        const on = new StoreOperations(() => store);
        expect(await on.extend('held', 'holder', token, 70_000), start).to.equal('renewed');
        for (const answer of [
          await on.acquire('free', grantee('other')),
          await on.handOff('held', { secret: 'holder', token }, grantee('next')),
        ]) {
          expect(answer, start)
            .to.have.property('message')
            .that.matches(/^grants are paused .* this copy/);
        }
        await store.close();
      }
      const store = await openDirectory(directory, { defersFlush, maxTtlMs: 10 });
      await new Promise<void>((resolve) => store.pause?.onEnd(resolve));
      await new StoreOperations(() => store).granted('free', grantee('other'));
      await store.close();
      await rename(directory, join(parent, 'renamed'));
      const renamed = await openDirectory(join(parent, 'renamed'));
      expect([renamed.pause, heldIn(renamed)]).to.deep.equal([undefined, [resource('free'), resource('held')]]);
      await renamed.close();
    });
  }
});
