import { randomBytes, randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { type Client, idempotentHono } from '@holdfast/client';
import { installRecords, type PooledClient, postgresOnce, postgresRecords } from '@holdfast/client/postgres';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { Hono } from 'hono';
import { errorOf, type Ledger, pay, startLedger } from '#support/postgres/ledger.js';
import { describeWith, PREVIOUS_RELEASE, RELEASES, type Release, V0_2 } from '#support/releases.js';
import { Fingerprint } from '../../../client/src/once/fingerprint.js';

type Work = (tx: PooledClient) => unknown;
const crash = (): Promise<never> => Promise.reject(new Error('crashed'));

/** Gives a suite an application's database with the release's schema, and ways to run work once in it. */
function useLedgerOf(release: Release) {
  const parts = {} as { ledger: Ledger; oldClient: Client };
  before(async () => {
    parts.ledger = await startLedger(release.postgresClient().installRecords);
    parts.oldClient = await release.client().connect(parts.ledger.address);
  });
  after(async () => {
    await parts.oldClient.close();
    await parts.ledger.stop();
  });

  const run = (client: Client, recordsIn: typeof postgresRecords, key: string, work: Work, fingerprint: unknown) => {
    const { pool } = parts.ledger;
    // Most releases do not know this option, and treat all such work as transactional.
    const options = {
      records: recordsIn(pool),
      fingerprint,
      ...((client !== parts.oldClient || release.isAtLeast('0.17.0')) && { requireCompletion: true }),
    };
    return client.once(key, options, (attempt) => attempt.transaction(pool, work));
  };
  return {
    parts,
    old: (key: string, work: Work, fingerprint?: unknown) =>
      run(parts.oldClient, release.postgresClient().postgresRecords, key, work, fingerprint),
    leased: (key: string, work: Work, fingerprint?: unknown) =>
      run(parts.ledger.client, postgresRecords, key, work, fingerprint),
    leaseFree: (key: string, work: Work) => postgresOnce(parts.ledger.pool).once(key, { ifUnknown: 'retry' }, work),
  };
}

for (const release of RELEASES) {
  describe(`the records of ${release.version} in an application's database`, () => {
    const { parts, old, leased, leaseFree } = useLedgerOf(release);

    it('are replayed before and after the schema is applied again (S7)', async () => {
      const { result } = await old('paid', (tx) => pay(tx, 'paid'));
      expect(await leased('paid', crash)).to.deep.equal({ result, replayed: true });
      await installRecords(parts.ledger.pool);
      for (const run of [leased, leaseFree]) expect(await run('paid', crash)).to.deep.equal({ result, replayed: true });
    });
  });
}

describe('once beside clients of the previous release', () => {
  const { parts, old, leased, leaseFree } = useLedgerOf(PREVIOUS_RELEASE);

  it('pays once on the old schema, the new one, and after an old replica reinstalls', async () => {
    const { ledger } = parts;
    for (const install of [undefined, installRecords, PREVIOUS_RELEASE.postgresClient().installRecords]) {
      await install?.(ledger.pool);
      for (let length = 240; length <= 256; length += 1) {
        const key = randomUUID().padEnd(length, 'k');
        const runs = [old, leased, leaseFree, old, leased, leaseFree];
        const answers = await Promise.all(runs.map((run) => run(key, (tx) => pay(tx, key))));
        expect([new Set(answers.map(({ result }) => result)).size, await ledger.paid(key)]).to.deep.equal([1, 1]);
      }
    }
  });
});

describeWith(V0_2, 'the fingerprints that 0.2.0 has stored', () => {
  const { parts, old, leased } = useLedgerOf(V0_2);

  it('are computed identically for JSON and buffers', async () => {
    const { fingerprintOf } = createRequire(import.meta.url)(V0_2.file('client/dist/once/fingerprint.js'));
    const bytes = fc.uint8Array({ minLength: 1, size: 'medium' });
    const constants = fc.constantFrom(undefined, Buffer.of(), new Date(0), '\ud800');
    const leaf = fc.oneof(
      fc.jsonValue({ stringUnit: 'binary', maxDepth: 3 }),
      bytes,
      bytes.map((each) => Buffer.from(each)),
      constants,
    );
    const values = fc.oneof(leaf, fc.array(leaf), fc.dictionary(fc.string(), leaf, { size: 'medium' }));
    await fc.assert(
      fc.property(values, (value) => new Fingerprint(value).text === fingerprintOf(value)),
      { numRuns: 300, examples: [[randomBytes(40_000)], [{ body: randomBytes(40_000) }]] },
    );
  });

  it('are recognised where their format has changed', async () => {
    const bytes = new Uint8Array(5_000);
    await errorOf(old('typed', crash, bytes));
    expect(await errorOf(leased('typed', crash, bytes.subarray(1)))).to.include({ code: 'KEY_REUSED' });
    await leased('typed', () => 7, bytes);
    expect(await leased('typed', crash, bytes)).to.deep.equal({ result: 7, replayed: true });
  });

  it('let HTTP requests be replayed', async () => {
    const options = { caller: () => 'ann/ü' };
    const handler = () => ({ body: randomUUID() });
    const before = new Hono().post('/', V0_2.client().idempotentHono(parts.oldClient, options, handler));
    const now = new Hono().post('/', idempotentHono(parts.ledger.client, options, handler));
    for (const body of ['{"a":1}', '', Buffer.of(0x96)]) {
      const init = { method: 'POST', body, headers: { 'idempotency-key': randomUUID() } };
      expect(await (await before.request('/', init)).json()).to.equal(await (await now.request('/', init)).json());
    }
  });
});
