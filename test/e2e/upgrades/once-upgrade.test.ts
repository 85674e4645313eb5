import { randomBytes, randomUUID } from 'node:crypto';
import { createRequire } from 'node:module';
import { type Client, idempotentHono } from '@holdfast/client';
import { installRecords, type PooledClient, postgresOnce, postgresRecords } from '@holdfast/client/postgres';
import { expect } from 'chai';
import fc from 'fast-check';
import { Hono } from 'hono';
import { errorOf, type Ledger, pay, startLedger } from '#support/postgres/ledger.js';
import { describeWith, V0_2 } from '#support/releases.js';
import { Fingerprint } from '../../../client/src/once/fingerprint.js';

type Work = (tx: PooledClient) => unknown;
const crash = (): Promise<never> => Promise.reject(new Error('crashed'));

describeWith(V0_2, 'once beside 0.2.0 clients', () => {
  let ledger: Ledger;
  let oldClient: Client;

  before(async () => {
    ledger = await startLedger(V0_2.postgresClient().installRecords);
    oldClient = await V0_2.client().connect(ledger.address);
  });
  after(async () => {
    await oldClient.close();
    await ledger.stop();
  });

  const oldRecords = () => V0_2.postgresClient().postgresRecords(ledger.pool);
  const old = (key: string, work: Work, fingerprint?: unknown) =>
    oldClient.once(key, { records: oldRecords(), fingerprint }, (attempt) => attempt.transaction(ledger.pool, work));
  const leased = (key: string, work: Work, fingerprint?: unknown) =>
    ledger.client.once(key, { records: postgresRecords(ledger.pool), fingerprint }, (attempt) =>
      attempt.transaction(ledger.pool, work),
    );
  const leaseFree = (key: string, work: Work) => postgresOnce(ledger.pool).once(key, { ifUnknown: 'retry' }, work);

  it('pays once on the old schema, the new one, and after an old replica reinstalls', async () => {
    const race = async (...runs: (typeof leaseFree)[]): Promise<void> => {
      for (let length = 240; length <= 256; length += 1) {
        const key = randomUUID().padEnd(length, 'k');
        const answers = await Promise.all([...runs, ...runs].map((run) => run(key, (tx) => pay(tx, key))));
        expect([new Set(answers.map(({ result }) => result)).size, await ledger.paid(key)]).to.deep.equal([1, 1]);
      }
    };
    await race(old, leased);
    expect(String(await errorOf(leaseFree('early', crash)))).to.include('installRecords');
    for (const install of [installRecords, V0_2.postgresClient().installRecords]) {
      await install(ledger.pool);
      await race(old, leased, leaseFree);
      for (const [slow, fast] of [
        [old, leaseFree],
        [leaseFree, old],
      ] as const) {
        const key = randomUUID();
        const { result } = await slow(key, (tx) => pay(tx, key).then(() => fast(key, () => 'fast')));
        expect([result, await ledger.paid(key)]).to.deep.equal(['fast', 0]);
      }
    }
  });

  it('never expires a record that an old client took over for external work', async () => {
    await installRecords(ledger.pool);
    await errorOf(leased('taken', crash));
    await V0_2.postgresClient().installRecords(ledger.pool);
    await errorOf(oldClient.once('taken', { records: oldRecords(), ifUnknown: () => ({ done: false }) }, crash));
    const { rows } = await ledger.pool.query("select expires_at from holdfast_once.intents where key = 'taken'");
    expect(rows).to.deep.equal([{ expires_at: null }]);
  });

  it('computes identical fingerprints for JSON and buffers', () => {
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
    fc.assert(
      fc.property(values, (value) => new Fingerprint(value).text === fingerprintOf(value)),
      { numRuns: 300, examples: [[randomBytes(40_000)], [{ body: randomBytes(40_000) }]] },
    );
  });

  it('takes over and replays records whose fingerprint format has changed', async () => {
    const bytes = new Uint8Array(5_000);
    await errorOf(old('typed', crash, bytes));
    expect(await errorOf(leased('typed', crash, bytes.subarray(1)))).to.include({ code: 'KEY_REUSED' });
    await leased('typed', () => 7, bytes);
    expect(await old('typed', crash, bytes)).to.deep.equal({ result: 7, replayed: true });
  });

  it('replays HTTP requests that the other version answered', async () => {
    const options = { caller: () => 'ann/ü' };
    const handler = () => ({ body: randomUUID() });
    const before = new Hono().post('/', V0_2.client().idempotentHono(oldClient, options, handler));
    const now = new Hono().post('/', idempotentHono(ledger.client, options, handler));
    const cases = [
      [before, now, '{"a":1}'],
      [now, before, '{"a":1}'],
      [now, before, ''],
      [before, now, Buffer.of(0x96)],
    ] as const;
    for (const [first, second, body] of cases) {
      const init = { method: 'POST', body, headers: { 'idempotency-key': randomUUID() } };
      expect(await (await first.request('/', init)).json()).to.equal(await (await second.request('/', init)).json());
    }
  });
});
