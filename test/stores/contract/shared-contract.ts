import { expect } from 'chai';
import {
  acquireEntry,
  adoptEntry,
  claims,
  extendEntry,
  grantee,
  hashOf,
  LONG_TTL_MS,
  releaseEntry,
  TTL_MS,
} from '#support/stores/store-entries.js';
import { expectRising, tokenOf } from '#support/stores/store-operations.js';
import type { AcquireAnswer, ExtendAnswer, Grantee, ReleaseAnswer } from '../../../server/src/core/ports/index.js';
import type { Subject } from './store-under-test.js';

const SHARED = { mode: 'shared' } as const;

/** Defines the contract tests for stores that support shared locks. */
export function describeShared(subject: Subject): void {
  const { on } = subject;
  const shared = (...names: readonly string[]) => claims(...names).map((claim) => ({ ...claim, ...SHARED }));
  const share = async (name: string, to: Grantee, earlier: readonly string[] = []): Promise<AcquireAnswer> => {
    const [answer] = await on.batch.acquire([{ ...acquireEntry(name, to, earlier), claims: shared(name) }]);
    return answer as AcquireAnswer;
  };
  const extend = async (
    name: string,
    secret: string,
    token: bigint,
    ttlMs = TTL_MS,
  ): Promise<ExtendAnswer | undefined> =>
    (await on.batch.extend([{ ...extendEntry(name, secret, token, ttlMs), ...SHARED }]))[0];
  const release = async (name: string, secret: string, token?: bigint): Promise<ReleaseAnswer | undefined> =>
    (await on.batch.release([{ ...releaseEntry(name, secret), ...SHARED, token }]))[0];

  describe('shared claims', () => {
    it('coexist with each other, but never with an exclusive claim (S1)', async () => {
      const requests = ['r1', 'r2', 'r3'].map((name) => ({ ...acquireEntry('a', grantee(name)), claims: shared('a') }));
      const tokens = (await on.batch.acquire(requests)).map(tokenOf);
      expect(new Set(tokens)).to.have.property('size', 3);
      const held = await on.acquire('a', grantee('w'));
      expect(held).to.include({ kind: 'held', resource: claims('a')[0]?.resource });
      expect(await release('a', 'r1', tokens[1])).to.equal('gone');
      expect(await release('a', 'r1', tokens[0])).to.equal('released');
      expect(await release('a', 'r1', tokens[0])).to.equal('gone');
      expect(await release('a', 'r2')).to.equal('released');
      expect(await on.acquire('a', grantee('w'))).to.include({ kind: 'held' });
      expect(await release('a', 'r3', tokens[2])).to.equal('released');
      await on.granted('a', grantee('w'));
      expect(await share('a', grantee('r4'))).to.include({ kind: 'held' });
    });

    it('have tokens between those of earlier and later exclusive claims (S2)', async () => {
      const tokens = [await on.granted('a', grantee('w1'))];
      await on.release('a', 'w1');
      const both = [tokenOf(await share('a', grantee('r1'))), tokenOf(await share('a', grantee('r2')))];
      await release('a', 'r1');
      await release('a', 'r2');
      const last = await on.granted('a', grantee('w2'));
      for (const token of both) expectRising([...tokens, token, last]);
    });

    it('expire independently, and exclude writers while any remains (S1, S3)', async () => {
      const short = tokenOf(await share('a', grantee('r1')));
      const long = tokenOf(await share('a', grantee('r2')));
      await subject.passTime(TTL_MS / 2);
      expect(await extend('a', 'r2', long, 2 * TTL_MS)).to.equal('renewed');
      await subject.pastExpiry();
      expect(await extend('a', 'r1', short)).to.equal('lost');
      expect(await extend('a', 'r1', long)).to.equal('lost');
      expect(await on.acquire('a', grantee('w'))).to.include({ kind: 'held' });
      await subject.pastExpiry();
      await on.granted('a', grantee('w'));
      expect(await extend('a', 'r2', long)).to.equal('lost');
    });

    for (const call of ['extension', 'adoption']) {
      it(`are lengthened, but neither shortened nor revived, by an ${call} (S3, S4)`, async () => {
        const token = tokenOf(await share('a', grantee('r1')));
        const keeps = async (ttlMs: number): Promise<boolean> => {
          if (call === 'extension') return (await extend('a', 'r1', token, ttlMs)) === 'renewed';
          const entry = { ...adoptEntry('a', ['r1'], token, grantee('r1', { ttlMs })), claims: shared('a') };
          return (await on.batch.adopt([entry]))[0]?.kind === 'adopted';
        };
        expect([await keeps(LONG_TTL_MS), await keeps(TTL_MS)]).to.deep.equal([true, true]);
        await subject.passTime(LONG_TTL_MS - 1);
        expect(await on.acquire('a', grantee('w'))).to.include({ kind: 'held' });
        expect(await keeps(TTL_MS)).to.equal(true);
        await share('a', grantee('r2', { ttlMs: LONG_TTL_MS }));
        await subject.pastExpiry();
        expect(await keeps(TTL_MS)).to.equal(false);
      });
    }

    it('cannot be extended once the resource is sealed', async () => {
      const tokens = [tokenOf(await share('a', grantee('r1'))), tokenOf(await share('a', grantee('r2')))] as const;
      const [{ resource } = { resource: undefined }] = claims('a');
      if (subject.store.nodes === undefined || resource === undefined) return;
      const [lock] = await subject.store.nodes.locks(resource);
      expect(lock?.shared).to.deep.equal(tokens);
      expect(await subject.store.nodes.seal(resource, lock?.token ?? 0n)).to.equal('sealed');
      expect([await extend('a', 'r1', tokens[0]), await extend('a', 'r2', tokens[1])]).to.deep.equal(['lost', 'lost']);
      expect(await on.acquire('a', grantee('w'))).to.include({ kind: 'held' });
    });

    it('can be sealed one at a time', async () => {
      const tokens = [tokenOf(await share('a', grantee('r1'))), tokenOf(await share('a', grantee('r2')))] as const;
      const [{ resource } = { resource: undefined }] = claims('a');
      if (subject.store.nodes === undefined || resource === undefined) return;
      await subject.store.nodes.seal(resource, tokens[1], tokens[1]);
      expect([await extend('a', 'r1', tokens[0]), await extend('a', 'r2', tokens[1])]).to.deep.equal([
        'renewed',
        'lost',
      ]);
    });

    it('are adopted one by one, and found by an older secret of the request (S6)', async () => {
      const first = tokenOf(await share('a', grantee('r1')));
      const second = tokenOf(await share('a', grantee('r2')));
      const adopt = async (presented: string, token: bigint) => {
        const entry = adoptEntry('a', [presented], token, grantee(presented, { secret: `${presented} new` }));
        return (await on.batch.adopt([{ ...entry, claims: shared('a') }]))[0];
      };
      expect(await adopt('r1', second)).to.include({ kind: 'lost' });
      expect(await adopt('r1', first)).to.deep.equal({ kind: 'adopted', token: first });
      expect(await extend('a', 'r1', first)).to.equal('lost');
      expect(await extend('a', 'r1 new', first)).to.equal('renewed');
      const again = await share('a', grantee('r2', { secret: 'r2 new' }), ['r2']);
      expect(again).to.deep.equal({ kind: 'mine', hash: hashOf('r2'), token: second });
    });

    for (const mode of ['shared', 'exclusive'] as const) {
      it(`answer each of several overlapping calls for one ${mode} lease as held (S6)`, async () => {
        const both = mode === 'shared' ? shared('a', 'b') : claims('a', 'b');
        const [granted] = await on.batch.acquire([{ ...acquireEntry('', grantee('r1')), claims: both }]);
        const token = tokenOf(granted as AcquireAnswer);
        const extension = { ...extendEntry('a', 'r1', token), ...(mode === 'shared' && SHARED) };
        const adoption = { ...adoptEntry('', ['r1'], token, grantee('r1')), claims: both };
        const [extended, adopted] = await Promise.all([
          on.batch.extend([extension, extension, extension]),
          on.batch.adopt([adoption, adoption, adoption]),
        ]);
        expect(extended).to.deep.equal(Array(3).fill('renewed'));
        expect(adopted).to.deep.equal(Array(3).fill({ kind: 'adopted', token }));

        // A session that resumes twice presents the secret of its first try with the second.
        const resumed = await on.batch.adopt([
          { ...adoptEntry('', ['r1'], token, grantee('r1', { secret: 'second' })), claims: both },
          { ...adoptEntry('', ['r1', 'second'], token, grantee('r1', { secret: 'third' })), claims: both },
        ]);
        expect(resumed[1]).to.deep.equal({ kind: 'adopted', token });
        expect(await on.batch.extend([{ ...extension, hash: hashOf('third') }])).to.deep.equal(['renewed']);
      });
    }

    it('are granted atomically across resources', async () => {
      await on.granted('b', grantee('w'));
      const entry = (request: string) => ({ ...acquireEntry('', grantee(request)), claims: shared('a', 'b') });
      expect((await on.batch.acquire([entry('r1')]))[0]).to.include({ kind: 'held' });
      await on.granted('a', grantee('other'));
      await on.release('a', 'other');
      await on.release('b', 'w');
      const [one, two] = await on.batch.acquire([entry('r1'), entry('r2')]);
      expect([one?.kind, two?.kind]).to.deep.equal(['granted', 'granted']);
    });

    it('survive a restart of a durable store', async () => {
      const tokens = [tokenOf(await share('a', grantee('r1'))), tokenOf(await share('a', grantee('r2')))];
      await subject.restart();
      if (!subject.factory.capabilities.resumeAfterRestart) return;
      expect(await on.acquire('a', grantee('w'))).to.include({ kind: 'held' });
      tokens.push(tokenOf(await share('a', grantee('r3'))));
      for (const [index, token] of tokens.entries()) {
        expect(await on.acquire('a', grantee('w'))).to.include({ kind: 'held' });
        expect(await release('a', `r${index + 1}`, token)).to.equal('released');
      }
      await on.granted('a', grantee('w'));
    });
  });
}
