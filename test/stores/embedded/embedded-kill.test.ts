import { spawnSync } from 'node:child_process';
import { cp, mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { FIRST_SEED } from '#support/first-seed.js';
import { claims, grantee } from '#support/stores/store-entries.js';
import { expectRising, StoreOperations } from '#support/stores/store-operations.js';
import { systemClock } from '../../../server/src/process/system-clock.js';
import type { EmbeddedStore } from '../../../server/src/store/embedded/embedded-store.js';
import { openEmbeddedStore } from '../../../server/src/store/embedded/open-embedded-store.js';
import { type AcknowledgedGrants, GranterProcess } from './embedded-child.js';

const ROUNDS = 5;
/** Enough to cover kills at startup, during the first commits and in steady state. */
const MOST_LINES = 400;

describe('the embedded store in a process that is killed', () => {
  let directory: string;
  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'holdfast-kill-'));
  });
  afterEach(async () => {
    await GranterProcess.killAll();
    await rm(directory, { recursive: true });
  });

  it(`keeps every acknowledged grant over ${ROUNDS} rounds of SIGKILL (G1, S1, S2, A1)`, async () => {
    let greatest = 0n;
    let seed = FIRST_SEED + 20_261_121;
    for (let round = 0; round < ROUNDS; round += 1) {
      seed = (seed * 1_103_515_245 + 12_345) % 2 ** 31;
      const granter = new GranterProcess([directory, String(round)]);
      await granter.said(1 + (seed % MOST_LINES));
      await granter.kill();
      const acknowledged = granter.acknowledged();
      expectRising([greatest, ...acknowledged.hot.map(({ token }) => token)]);
      greatest = await withStore(directory, (store) => checkAcknowledged(store, acknowledged, String(round), greatest));
    }
  });

  it('issues greater tokens after an older backup is restored (S2)', async () => {
    const first = new GranterProcess([directory, 'first']);
    await first.said(50);
    await first.kill();
    const backup = await mkdtemp(join(tmpdir(), 'holdfast-backup-'));
    await cp(directory, backup, { recursive: true });
    const second = new GranterProcess([directory, 'second']);
    await second.said(200);
    await second.kill();
    await rm(directory, { recursive: true });
    await cp(backup, directory, { recursive: true });
    await rm(backup, { recursive: true });
    const greatest = greatestOf(second.acknowledged(), 0n);
    await withStore(directory, async (store) => {
      await new Promise<void>((resolve) => (store.pause ?? expect.fail('no pause')).onEnd(resolve));
      const token = await new StoreOperations(() => store).granted('new', grantee('new'));
      expect(token > greatest).to.equal(true);
    });
  });

  it('stops at the first failed write and loses nothing acknowledged (G1)', async () => {
    // Files may grow to 200 blocks of 1,024 bytes: then a write fails as on a full disk.
    const granter = new GranterProcess([directory, 'full'], ['bash', '-c', 'ulimit -f 200; exec "$@"', 'limited']);
    expect(await granter.ended()).to.equal(3);
    expect(granter.lines.at(-1)).to.match(/^failed writing .*leases\.mdb failed: /);
    expect(granter.lines.filter((line) => line.startsWith('failed'))).to.have.length(1);
    await withStore(directory, (store) => checkAcknowledged(store, granter.acknowledged(), 'full', 0n));
  });

  if (spawnSync('strace', ['-o', '/dev/null', 'true']).status === 0) {
    it('acknowledges a grant only after fdatasync and the synchronous meta page write, according to strace', async () => {
      const trace = join(directory, 'trace');
      const calls = ['-f', '-e', 'trace=openat,fdatasync,pwrite64,write', '-o', trace];
      const granter = new GranterProcess([directory, 'traced', '--one-by-one'], ['strace', ...calls]);
      await granter.said(12);
      // strace forwards no SIGKILL: the granter's own pid is in its first line.
      process.kill(Number(granter.lines[0]?.split(' ')[1]), 'SIGKILL');
      await granter.ended();
      expectSynced((await readFile(trace, 'utf8')).split('\n'));
    });
  }
});

async function withStore<T>(directory: string, use: (store: EmbeddedStore) => Promise<T>): Promise<T> {
  const store = await openEmbeddedStore({
    directory,
    clock: systemClock,
    clockRateDrift: 0.01,
    clockMarginMs: 5,
    maxTtlMs: 100,
    onFailure: (error) => {
      throw error;
    },
  });
  try {
    return await use(store);
  } finally {
    await store.close();
  }
}

/** Checks that every acknowledged lease is still held with its token. Returns the greatest token seen. */
async function checkAcknowledged(
  store: EmbeddedStore,
  acknowledged: AcknowledgedGrants,
  run: string,
  before: bigint,
): Promise<bigint> {
  const on = new StoreOperations(() => store);
  for (const { name } of acknowledged.plain) {
    expect((await on.acquire(name, grantee('stranger'))).kind, name).to.equal('held');
  }
  const adoptions = acknowledged.plain.map(({ name, token }) => ({
    claims: claims(name),
    presented: [grantee(name).hash],
    token,
    grantee: grantee(name, { secret: `${name} again` }),
  }));
  const answers = await on.batch.adopt(adoptions);
  expect(answers).to.deep.equal(acknowledged.plain.map(({ token }) => ({ kind: 'adopted', token })));
  const holder = acknowledged.hot.at(-1);
  if (holder !== undefined && acknowledged.isHotHeld) {
    const again = grantee(holder.secret, { secret: 'again' });
    const adopted = await on.adopt(`hot-${run}`, [holder.secret], holder.token, again);
    expect(adopted).to.deep.equal({ kind: 'adopted', token: holder.token });
  }
  const greatest = greatestOf(acknowledged, before);
  const next = await on.granted(`after-${run}`, grantee('next'));
  expect(next > greatest).to.equal(true);
  return next;
}

function greatestOf({ plain, hot }: AcknowledgedGrants, before: bigint): bigint {
  return [...plain, ...hot].reduce((greatest, { token }) => (token > greatest ? token : greatest), before);
}

/** Checks for an fdatasync and then a synchronous write between each `begin` line and the next `plain` line. */
function expectSynced(trace: readonly string[]): void {
  const synchronous = trace.findLast((line) => line.includes('leases.mdb"') && line.includes('O_DSYNC'));
  const descriptor = /= (\d+)$/.exec(synchronous ?? '')?.[1];
  expect(descriptor, 'a descriptor opened with O_DSYNC').to.not.equal(undefined);
  let synced = 0;
  let stage: 'holder' | 'begun' | 'pages' | 'meta' = 'holder';
  for (const line of trace) {
    if (line.includes('"begin ')) stage = 'begun';
    else if (stage === 'begun' && /fdatasync\(\d+\)\s+= 0|fdatasync resumed>\)\s+= 0/.test(line)) stage = 'pages';
    else if (stage === 'pages' && line.includes(`pwrite64(${descriptor},`)) stage = 'meta';
    else if (line.includes('"plain ')) {
      expect(stage).to.equal('meta');
      stage = 'holder';
      synced += 1;
    }
  }
  expect(synced).to.be.greaterThan(3);
}
