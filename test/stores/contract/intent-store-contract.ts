import { expect } from 'chai';
import type { Intent, IntentAttempt, IntentOutcome } from '../../../server/src/idempotency/intent.js';
import type { BeginOptions, IntentStore } from '../../../server/src/idempotency/intent-store.js';
import { listWithin } from '../../../server/src/idempotency/key-ranges.js';

/** Retention period for finished intents in the stores under test. */
export const KEEP_MS = 3_600_000;

/** An intent store opened for one test. */
export interface IntentsUnderTest {
  /** The current instance, which `restart` replaces. */
  readonly store: IntentStore;
  /** Ages the finished intents. */
  passTime(ms: number): Promise<void>;
  /** Closes the store cleanly and reopens it. */
  restart(): Promise<void>;
  /** Resolves when the store has deleted its expired intents. It deletes none before the first call. */
  swept(): Promise<void>;
  cleanUp(): Promise<void>;
}

const DONE: IntentOutcome = { kind: 'done', json: '{"paid":true}' };
const OTHER: IntentOutcome = { kind: 'done', json: '"other"' };

function attempt(token: number, key = 'invoice 7', changes: Partial<IntentAttempt> = {}): IntentAttempt {
  const leaseId = `01890000-0000-7000-8000-${String(token).padStart(12, '0')}`;
  return { namespace: 'default', key, leaseId, token: BigInt(token), identity: 'worker', ...changes };
}

/** Turns `job@1` into the key of a tick. */
function tickOf(text: string): string {
  return `holdfast-job/${text.replace('@', `@${'0'.repeat(12)}`)}`;
}

function beginning(changes: Partial<BeginOptions> = {}): BeginOptions {
  return { fingerprint: 'f', clientName: 'c', takeOver: false, ...changes };
}

/** Defines the contract tests for an intent store. Call it at the top level of a test file. */
export function describeIntentStore(name: string, open: () => Promise<IntentsUnderTest>): void {
  describe(`intent store contract: ${name}`, () => {
    let subject: IntentsUnderTest;
    beforeEach(async () => {
      subject = await open();
    });
    afterEach(() => subject.cleanUp());

    const begin = async (who: IntentAttempt, changes: Partial<BeginOptions> = {}): Promise<string> =>
      (await subject.store.begin(who, beginning(changes))).state;
    const finish = (who: IntentAttempt, outcome: IntentOutcome | undefined) => subject.store.finish(who, outcome);
    const found = (key = 'invoice 7', namespace = 'default') => subject.store.find({ namespace, key });

    it('lets the first attempt run, even if it repeats its begin call', async () => {
      expect(await found()).to.equal(undefined);
      const first = await subject.store.begin(attempt(1), beginning());
      expect(first.state).to.equal('new');
      expect(first.intent).to.deep.include({ ...attempt(1), fingerprint: 'f', clientName: 'c', end: undefined });
      expect(await begin(attempt(1))).to.equal('new');
      expect((await found())?.begunAtMs).to.equal(first.intent.begunAtMs);
    });

    it('reopens only a failed record, and only that of the expected attempt', async () => {
      const failed: IntentOutcome = { kind: 'failed', message: 'no', json: undefined };
      const tick = (token: number, time = '1'): IntentAttempt => attempt(token, `holdfast-job/a@${time.repeat(13)}`);
      const reopen = async (who: IntentAttempt, of: IntentAttempt): Promise<Intent | undefined> => {
        await subject.store.reopen(who, 'operator', of.leaseId);
        return await found(who.key);
      };
      await begin(tick(1, '2'));
      await finish(tick(1, '2'), DONE);
      expect((await reopen(tick(2, '2'), tick(1, '2')))?.end?.outcome).to.deep.equal(DONE);
      await begin(tick(1));
      expect(await reopen(tick(2), tick(1))).to.include({ token: 1n });
      await finish(tick(1), failed);
      expect(await reopen(tick(2), tick(1))).to.include({ ...tick(2), clientName: 'operator', end: undefined });
      const unfinished = { namespace: '', keyPrefix: '', unfinished: true, after: undefined, limit: 10 };
      expect((await subject.store.list(unfinished)).intents.map(({ key }) => key)).to.deep.equal([tick(2).key]);
      await finish(tick(2), failed);
      expect((await reopen(tick(3), tick(1)))?.end?.outcome).to.deep.equal(failed);
      await reopen(tick(3), tick(2));
      await subject.passTime(KEEP_MS);
      await subject.swept();
      expect(await found(tick(3).key)).to.include({ token: 3n, end: undefined });
    });

    it('lists the two newest records of each job, and passes over its others and over other keys', async () => {
      const keys = ['a', 'holdfast-job/b', 'z', ...['b@1', 'b@2', 'b@3', 'b-c@1', 'd@1'].map(tickOf)];
      for (const namespace of ['default', 'zoo']) for (const key of keys) await begin(attempt(1, key, { namespace }));
      await finish(attempt(1, tickOf('d@1')), DONE);
      await subject.passTime(KEEP_MS);
      const list = async (changes: object): Promise<readonly string[]> => {
        const query = { namespace: '', keyPrefix: 'holdfast-job/', unfinished: false, after: undefined, limit: 10 };
        const jobs = await subject.store.jobs.newestRecords({ ...query, ...changes });
        return jobs.map(
          ({ key, namespace, records }) => `${namespace} ${key.slice(13)} ${records.map((each) => each.key.at(-1))}`,
        );
      };
      const inZoo = ['zoo b b', 'zoo b-c@~ 1', 'zoo b@~ 1,2', 'zoo d@~ 1'];
      expect(await list({})).to.deep.equal([
        'default b b',
        'default b-c@~ 1',
        'default b@~ 1,2',
        'default d@~ ',
        ...inZoo,
      ]);
      expect(await list({ namespace: 'zoo' })).to.deep.equal(inZoo);
      expect(await list({ keyPrefix: 'holdfast-job/b@' })).to.deep.equal(['default b@~ 1,2', 'zoo b@~ 1,2']);
      const after = { namespace: 'default', key: 'holdfast-job/b@~' };
      expect(await list({ after, limit: 2 })).to.deep.equal(['default d@~ ', 'zoo b b']);
    });

    it('dates a new schedule back on request, and no other', async () => {
      const job = { namespace: 'a', key: 'j@', cron: '', timeZone: '', everyMs: 100, sinceMs: 0, identity: '' };
      const declare = async (everyMs: number, fromMs: number): Promise<number | undefined> => {
        await subject.store.jobs.declare({ ...job, everyMs }, KEEP_MS, fromMs);
        const all = { namespace: '', keyPrefix: '', unfinished: false, after: undefined, limit: 1 };
        return (await subject.store.jobs.list(all))[0]?.firstDeclaredAtMs;
      };
      expect([await declare(100, 7_000), await declare(100, 5_000), await declare(200, 9_000)]).to.deep.equal([
        7_000, 7_000, 9_000,
      ]);
      expect(await declare(300, 9e12)).to.be.at.most((await subject.store.jobs.now()) + 1);
      await subject.store.jobs.retire(job);
    });

    it('keeps the entry of a job apart from the records, until it is retired or expires', async () => {
      const all = { namespace: '', keyPrefix: '', unfinished: false, after: undefined, limit: 10 };
      const job = {
        namespace: 'a',
        key: 'j/b@',
        cron: '@daily',
        timeZone: 'UTC',
        everyMs: 0,
        sinceMs: 5,
        identity: 'x',
      };
      const others = [
        { ...job, key: 'j/B@' },
        { ...job, namespace: 'b', key: 'j/%é@' },
      ] as const;
      const list = (changes = {}) => subject.store.jobs.list({ ...all, ...changes });
      const keys = async (changes = {}) => (await list(changes)).map(({ key }) => key);
      for (const each of [job, ...others]) expect(await subject.store.jobs.declare(each, KEEP_MS)).to.equal(true);
      await subject.store.jobs.declare({ ...job, key: 'j/expired@' }, 0);
      const [first] = await list({ keyPrefix: job.key });
      await subject.restart();
      expect(await keys()).to.deep.equal(['j/B@', 'j/b@', 'j/%é@']);
      expect(await keys({ after: others[0], limit: 1 })).to.deep.equal(['j/b@']);
      expect([await keys({ namespace: 'b' }), await keys({ keyPrefix: 'j/%' })]).to.deep.equal([['j/%é@'], ['j/%é@']]);
      expect((await subject.store.list(all)).intents).to.deep.equal([]);

      await subject.store.jobs.declare({ ...job, sinceMs: 6, identity: 'y' }, KEEP_MS);
      const { firstDeclaredAtMs = Number.NaN } = first ?? {};
      expect((await list({ keyPrefix: job.key }))[0]).to.include({ ...job, sinceMs: 6, firstDeclaredAtMs });
      await subject.store.jobs.declare({ ...job, timeZone: 'Asia/Tokyo' }, KEEP_MS);
      const [changed] = await list({ keyPrefix: job.key });
      expect(changed?.firstDeclaredAtMs).to.be.above(firstDeclaredAtMs);
      expect(changed?.firstDeclaredAtMs).to.be.at.most(await subject.store.jobs.now());

      for (const each of [job, ...others]) expect(await subject.store.jobs.retire(each)).to.equal(true);
      for (const key of [job.key, 'j/expired@'])
        expect(await subject.store.jobs.retire({ ...job, key })).to.equal(false);
      await subject.restart();
      expect(await keys()).to.deep.equal([]);
    });

    it('reads an empty JSON text, which earlier releases stored, as none', async () => {
      for (const outcome of [{ kind: 'done' }, { kind: 'failed', message: 'declined' }] as const) {
        await begin(attempt(1, outcome.kind));
        await finish(attempt(1, outcome.kind), { ...outcome, json: '' });
        await subject.restart();
        expect((await found(outcome.kind))?.end?.outcome).to.deep.equal({ ...outcome, json: undefined });
      }
    });

    it('replays the first result for every retry (S6)', async () => {
      await begin(attempt(1));
      expect(await finish(attempt(1), DONE)).to.equal(true);
      expect(await finish(attempt(1), DONE)).to.equal(true);
      for (const who of [attempt(1), attempt(2)]) {
        const { state, intent } = await subject.store.begin(who, beginning({ takeOver: true }));
        expect(state).to.equal('finished');
        expect(intent.end?.outcome).to.deep.equal(DONE);
      }
      expect(await finish(attempt(1), OTHER)).to.equal(true);
      expect((await found())?.end?.outcome).to.deep.equal(DONE);
    });

    it('stores, repeats and lists an outcome with any text', async () => {
      const text = '\ufeffNULL {"kind":"done"}, \\ \\u0000 \' $1 \u{1f600}';
      const who = attempt(1, text, { identity: text });
      const outcome: IntentOutcome = { kind: 'failed', message: `\0\ud800\n${text}`, json: '"\\u0000\\ud800"' };
      await begin(who, { fingerprint: text, clientName: text });
      expect([await finish(who, outcome), await finish(who, outcome), await finish(who, DONE)]).to.deep.equal([
        true,
        true,
        false,
      ]);
      expect(await found(text)).to.deep.nested.include({ ...who, fingerprint: text, 'end.outcome': outcome });
      const query = { namespace: '', keyPrefix: text, unfinished: false, after: undefined, limit: 5 };
      expect((await subject.store.list(query)).intents.map(({ end }) => end?.outcome.kind)).to.deep.equal(['failed']);
    });

    it('inserts records durably with their original times, and never overwrites (S7)', async () => {
      const { intent: running } = await subject.store.begin(attempt(1), beginning());
      const end = { atMs: Math.floor(running.begunAtMs) - KEEP_MS / 2, outcome: DONE };
      const done = { ...running, key: 'done', begunAtMs: 1_001, end };
      const open = { ...done, key: 'open', end: undefined };
      const old = { ...done, key: 'old', end: { ...end, atMs: 2_000 } };
      const records = [done, open, old, { ...done, key: running.key }, { ...open, key: 'done' }];
      const results = await Promise.all(records.map((record) => subject.store.insert(record)));
      expect(results).to.deep.equal(['imported', 'imported', 'expired', { existing: running }, { existing: done }]);
      await subject.restart();
      expect([await found('done'), await found('old'), await found()]).to.deep.equal([done, undefined, running]);
      await subject.passTime(0.6 * KEEP_MS);
      expect([await found('done'), (await found('open'))?.key]).to.deep.equal([undefined, 'open']);
    });

    it('reports an unfinished earlier attempt and changes nothing', async () => {
      await begin(attempt(1));
      const second = await subject.store.begin(attempt(2), beginning({ fingerprint: 'g' }));
      expect(second.state).to.equal('unknown');
      expect(second.intent).to.deep.include({ leaseId: attempt(1).leaseId, fingerprint: 'f' });
      expect(await finish(attempt(2), DONE)).to.equal(false);
      expect(await finish(attempt(1), DONE)).to.equal(true);
    });

    it('refuses to finish an attempt after another has taken over (S7)', async () => {
      const { intent } = await subject.store.begin(attempt(1), beginning());
      expect(await begin(attempt(2), { takeOver: true, clientName: 'd' })).to.equal('new');
      expect(await finish(attempt(1), DONE)).to.equal(false);
      expect(await finish(attempt(1), undefined)).to.equal(false);
      expect(await finish(attempt(2), OTHER)).to.equal(true);
      const now = await found();
      expect(now).to.deep.include({ fingerprint: 'f', begunAtMs: intent.begunAtMs, clientName: 'd' });
      expect(now?.end?.outcome).to.deep.equal(OTHER);
    });

    it('refuses a takeover by an older attempt or with another fingerprint (S7)', async () => {
      await begin(attempt(5));
      expect(await begin(attempt(4), { takeOver: true })).to.equal('in_progress');
      expect(await begin(attempt(5, 'invoice 7', { leaseId: attempt(6).leaseId }), { takeOver: true })).to.equal(
        'in_progress',
      );
      expect(await begin(attempt(6), { takeOver: true, fingerprint: 'g' })).to.equal('unknown');
      expect(await finish(attempt(5), DONE)).to.equal(true);
    });

    it('lets only the original caller finish an attempt', async () => {
      await begin(attempt(1));
      expect(await finish(attempt(1, 'invoice 7', { identity: 'somebody' }), DONE)).to.equal(false);
      expect(await finish(attempt(1), DONE)).to.equal(true);
    });

    it('starts over after an attempt that had no effect', async () => {
      await begin(attempt(1));
      expect(await finish(attempt(1), undefined)).to.equal(true);
      expect(await finish(attempt(1), undefined)).to.equal(true);
      expect(await found()).to.equal(undefined);
      expect(await finish(attempt(1), DONE)).to.equal(false);
      expect(await begin(attempt(2), { fingerprint: 'g' })).to.equal('new');
    });

    it('stores every kind of outcome unchanged', async () => {
      const outcomes: readonly IntentOutcome[] = [
        { kind: 'done', json: undefined },
        { kind: 'done', json: JSON.stringify({ text: 'ü \u0000 "\\" 𝄞 \ud800', most: 'x'.repeat(60_000) }) },
        { kind: 'done', missing: 'too \u0000 large' },
        { kind: 'failed', message: "it's \\ void\n", json: undefined },
        { kind: 'failed', message: '', json: '{"a":[1]}' },
      ];
      for (const [index, outcome] of outcomes.entries()) {
        const who = attempt(index + 1, `'"\\ ${index} {a,b} %`);
        await begin(who);
        expect(await finish(who, outcome)).to.equal(true);
      }
      await subject.restart();
      for (const [index, outcome] of outcomes.entries()) {
        expect((await found(`'"\\ ${index} {a,b} %`))?.end?.outcome).to.deep.equal(outcome);
      }
    });

    it('keeps all acknowledged writes across a restart', async () => {
      await begin(attempt(1));
      await begin(attempt(2, 'b'));
      await finish(attempt(2, 'b'), DONE);
      await subject.restart();
      expect(await begin(attempt(3))).to.equal('unknown');
      expect(await begin(attempt(3, 'b'))).to.equal('finished');
    });

    it('isolates namespaces (J9)', async () => {
      await begin(attempt(1));
      await finish(attempt(1), DONE);
      expect(await begin(attempt(2, 'invoice 7', { namespace: 'other' }))).to.equal('new');
      expect((await found('invoice 7', 'other'))?.end).to.equal(undefined);
    });

    it('runs one of many concurrent attempts, in any arrival order (S7)', async () => {
      const tokens = Array.from({ length: 60 }, (_, index) => ((index * 37) % 60) + 1);
      const states = await Promise.all(tokens.map((token) => begin(attempt(token), { takeOver: token % 2 === 0 })));
      expect(states.filter((state) => state === 'new')).to.not.have.length(0);
      const recorded = await Promise.all(
        tokens.map((token) => finish(attempt(token), { kind: 'done', json: String(token) })),
      );
      expect(recorded.filter(Boolean)).to.have.length(1);
      const winner = tokens[recorded.indexOf(true)];
      expect((await found())?.end?.outcome).to.deep.equal({ kind: 'done', json: String(winner) });
    });

    it('lets an operator settle an unfinished intent', async () => {
      await begin(attempt(1));
      const settled = await subject.store.settle(attempt(2), DONE);
      expect(settled.settled).to.equal(true);
      expect(settled.before).to.deep.include({ leaseId: attempt(1).leaseId, clientName: 'c' });
      expect(await finish(attempt(1), OTHER)).to.equal(false);
      expect(await found()).to.deep.include({ leaseId: attempt(2).leaseId, clientName: 'c', fingerprint: 'f' });
      expect((await subject.store.settle(attempt(3), undefined)).settled).to.equal(false);
      expect((await found())?.end?.outcome).to.deep.equal(DONE);
    });

    it('settles an intent as not done, but not a missing or newer one', async () => {
      expect(await subject.store.settle(attempt(1), DONE)).to.deep.equal({ settled: false, before: undefined });
      await begin(attempt(2));
      expect((await subject.store.settle(attempt(1), undefined)).settled).to.equal(false);
      expect((await subject.store.settle(attempt(3), undefined)).settled).to.equal(true);
      expect(await begin(attempt(4), { fingerprint: 'g' })).to.equal('new');
    });

    it('expires finished intents after the retention period, and never unfinished ones (J8)', async () => {
      await begin(attempt(1, 'unfinished'));
      await begin(attempt(2, 'finished'));
      await subject.passTime(KEEP_MS);
      await finish(attempt(2, 'finished'), DONE);
      await subject.passTime(KEEP_MS / 2);
      expect(await begin(attempt(3, 'finished'))).to.equal('finished');
      await subject.passTime(KEEP_MS / 2);
      expect(await found('finished')).to.equal(undefined);
      await subject.swept();
      expect(await begin(attempt(4, 'finished'), { fingerprint: 'g' })).to.equal('new');
      expect(await begin(attempt(4, 'unfinished'))).to.equal('unknown');
    });

    it('keeps an intent for its own retention period, however it was finished (S7)', async () => {
      const periods = { short: KEEP_MS / 4, finished: 3 * KEEP_MS, settled: 3 * KEEP_MS, 'taken over': 3 * KEEP_MS };
      const begun = Object.entries(periods).map(([key, keepMs]) => begin(attempt(1, key), { keepMs }));
      await Promise.all([...begun, begin(attempt(1, 'plain'))]);
      const exited: IntentOutcome = { kind: 'done', json: '{"exitCode":3}' };
      for (const key of ['short', 'finished', 'plain']) await finish(attempt(1, key), exited);
      await subject.store.settle(attempt(2, 'settled'), exited);
      await begin(attempt(2, 'taken over'), { takeOver: true });
      await finish(attempt(2, 'taken over'), exited);
      const finished = (await found('finished')) as Intent;
      expect(finished).to.deep.include({ keepMs: periods.finished });
      expect(finished.end?.atMs).to.be.within(finished.begunAtMs, finished.begunAtMs + KEEP_MS / 4);
      const end = { atMs: finished.begunAtMs - 1.25 * KEEP_MS, outcome: exited };
      const imported = { ...finished, key: 'imported', keepMs: 4 * KEEP_MS, end };
      expect(await subject.store.insert(imported)).to.equal('imported');
      expect(await found('imported')).to.deep.equal(imported);

      const kept = async (): Promise<readonly string[]> => {
        const query = { namespace: '', keyPrefix: '', unfinished: false, after: undefined, limit: 9 };
        const { intents } = await subject.store.list(query);
        for (const intent of intents) expect(intent.end?.outcome).to.deep.equal(exited);
        return intents.map(({ key }) => key);
      };
      await subject.passTime(KEEP_MS / 2);
      expect(await kept()).to.deep.equal(['finished', 'imported', 'plain', 'settled', 'taken over']);
      expect(await begin(attempt(3, 'short'), { fingerprint: 'g' })).to.equal('new');
      expect(await found('short')).not.to.have.property('keepMs');
      await finish(attempt(3, 'short'), undefined);
      await subject.passTime(2 * KEEP_MS);
      await subject.swept();
      expect(await kept()).to.deep.equal(['finished', 'imported', 'settled', 'taken over']);
      expect(await begin(attempt(3, 'finished'))).to.equal('finished');
      await subject.passTime(2 * KEEP_MS);
      await subject.swept();
      expect([await kept(), await found('finished')]).to.deep.equal([[], undefined]);
    });

    it('lets only a later lease delete a finished intent with its own retention period (S7)', async () => {
      await begin(attempt(2), { keepMs: KEEP_MS });
      await finish(attempt(2), DONE);
      const settled = async (token: number, outcome?: IntentOutcome): Promise<boolean> =>
        (await subject.store.settle(attempt(token), outcome)).settled;
      expect([await settled(1), await settled(3, OTHER)]).to.deep.equal([false, false]);
      expect(await finish(attempt(2), undefined)).to.equal(false);
      expect((await found())?.end?.outcome).to.deep.equal(DONE);
      expect([await settled(3), await found()]).to.deep.equal([true, undefined]);
    });

    describe('lists', () => {
      const keysOf = (intents: readonly Intent[]) => intents.map(({ namespace, key }) => `${namespace}/${key}`);
      const all = { namespace: '', keyPrefix: '', unfinished: false, after: undefined, limit: 100 };

      beforeEach(async () => {
        const keys = ['b', 'a/2', 'a/1', '\u{1f600}', '\uffee', 'a%', 'A'];
        await Promise.all(keys.map((key, index) => begin(attempt(index + 1, key))));
        await begin(attempt(1, 'a/1', { namespace: 'zoo' }));
        await finish(attempt(2, 'a/2'), DONE);
      });

      it('everything by namespace and key, page by page', async () => {
        const pages: Intent[] = [];
        let after: { readonly namespace: string; readonly key: string } | undefined;
        do {
          const page = await subject.store.list({ ...all, after, limit: 3 });
          expect(page.intents.length).to.be.at.most(3);
          pages.push(...page.intents);
          after = page.next;
        } while (after !== undefined);
        const sorted = ['A', 'a%', 'a/1', 'a/2', 'b', '\uffee', '\u{1f600}'].map((key) => `default/${key}`);
        expect(keysOf(pages)).to.deep.equal([...sorted, 'zoo/a/1']);
      });

      it('by namespace, prefix or unfinished state', async () => {
        const listed = async (query: object) => keysOf((await subject.store.list({ ...all, ...query })).intents);
        expect(await listed({ keyPrefix: 'a/' })).to.deep.equal(['default/a/1', 'default/a/2', 'zoo/a/1']);
        expect(await listed({ keyPrefix: 'a/', unfinished: true })).to.deep.equal(['default/a/1', 'zoo/a/1']);
        expect(await listed({ keyPrefix: 'a%' })).to.deep.equal(['default/a%']);
        expect(await listed({ namespace: 'zoo' })).to.deep.equal(['zoo/a/1']);
        expect(await listed({ namespace: 'none' })).to.deep.equal([]);
      });

      it('only permitted ranges, with no page position outside them', async () => {
        const ranges = [
          { namespace: 'zoo', key: '', isPrefix: true },
          { namespace: 'default', key: 'a/', isPrefix: true },
          ...['a/1', 'a', 'A'].map((key) => ({ namespace: 'default', key, isPrefix: false })),
        ];
        const visible = ['default/A', 'default/a/1', 'default/a/2', 'zoo/a/1'];
        for (const limit of [1, 2, 3, 10]) {
          let page = await listWithin(subject.store, { ...all, limit }, ranges);
          const listed = [...page.intents];
          while (page.next !== undefined) {
            expect(visible).to.include(`${page.next.namespace}/${page.next.key}`);
            page = await listWithin(subject.store, { ...all, after: page.next, limit }, ranges);
            listed.push(...page.intents);
          }
          expect(keysOf(listed)).to.deep.equal(visible);
        }
        const narrowed = await listWithin(subject.store, { ...all, keyPrefix: 'a/2' }, ranges);
        expect(keysOf(narrowed.intents)).to.deep.equal(['default/a/2']);
      });

      it('no expired intents', async () => {
        await subject.passTime(KEEP_MS);
        expect(keysOf((await subject.store.list({ ...all, keyPrefix: 'a/' })).intents)).to.deep.equal([
          'default/a/1',
          'zoo/a/1',
        ]);
      });
    });
  });
}
