import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkSequencer } from '@holdfast/client';
import { fence, fencedTransaction } from '@holdfast/client/postgres';
import { expect } from 'chai';
import { rejectionOf } from '#support/client/harness.js';
import { ROOT } from '#support/project-root.js';
import { formatSequencer, readSequencer } from '../../../client/src/arguments/sequencer.js';

interface Vector {
  readonly text: string;
  readonly namespace: string;
  readonly names: readonly string[];
  readonly mode: 'exclusive' | 'shared';
  readonly token: string;
  readonly slots: readonly number[];
  readonly ttlMs: number;
  readonly why: string;
}

const VECTORS: Record<'written' | 'accepted' | 'refused', readonly Vector[]> = JSON.parse(
  readFileSync(join(ROOT, 'sdks/go/testdata/sequencers.json'), 'utf8'),
);

function grantOf({ mode, names, namespace, slots, token, ttlMs }: Vector) {
  const tokens = new Map(names.map((name) => [name, BigInt(token)]));
  return { namespace, mode, token: BigInt(token), tokens, slots, ttlMs };
}

function receiverOf({ names, namespace, slots }: Vector) {
  return slots?.length ? { semaphore: names[0], namespace } : { lock: names, namespace };
}

describe('a sequencer', () => {
  const never = (): never => expect.fail('the database was used');

  it('is written and read as in the other languages', () => {
    for (const vector of VECTORS.written) expect(formatSequencer(grantOf(vector))).to.equal(vector.text);
    for (const vector of VECTORS.accepted) {
      const grant = grantOf(vector);
      const { slots, token } = grant;
      expect(readSequencer(vector.text, receiverOf(vector))).to.deep.equal(grant);
      expect(checkSequencer(vector.text, receiverOf(vector))).to.deep.equal(
        slots.length > 0 ? { token, slots } : token,
      );
    }
  });

  it("is refused before any SQL if it is malformed, a reader's or another lock's", async () => {
    for (const { names: lock, namespace, text, why } of VECTORS.refused) {
      for (const error of [
        await rejectionOf(fence(never, text, { lock, namespace })),
        await rejectionOf(fencedTransaction({ connect: never }, text, never, { lock, namespace })),
      ]) {
        expect(error, text).to.include({ code: 'INVALID_ARGUMENT', field: 'sequencer' });
        expect(error.message, text).to.include(why);
      }
    }
  });

  it('is refused if it is unset, truncated anywhere or oversized', async () => {
    for (const { names: lock, namespace, text } of VECTORS.accepted) {
      const truncated = Array.from(text, (_, length) => text.slice(0, length));
      for (const bad of [undefined, null, [text], text.replace('.end', `~${'A'.repeat(24_576)}.end`), ...truncated]) {
        expect(await rejectionOf(fence(never, bad as string, { lock, namespace }))).to.include({ field: 'sequencer' });
      }
    }
  });

  it('is refused by a receiver that protects the other kind', async () => {
    const [lock, permits] = ['', '0~3'].map((slots) => `hfs1.ZGVmYXVsdA.x.7.30000.${slots}.YQ.end`);
    expect(checkSequencer(lock, { lock: 'a' })).to.equal(7n);
    expect(checkSequencer(permits, { semaphore: 'a' })).to.deep.equal({ token: 7n, slots: [0, 3] });
    for (const [sent, options] of [
      [permits, { lock: 'a' }],
      [lock, { semaphore: 'a' }],
      [new Map([['a', 7n]]), { lock: 'a' }],
    ] as const) {
      expect(await rejectionOf(fence(never, sent, options))).to.include({ field: 'sequencer' });
    }
    expect(() => checkSequencer(lock, { lock: 'a', semaphore: 'a' })).to.throw('either');
  });

  it('needs a receiver that names what it protects', async () => {
    for (const options of [undefined, { withinMs: 1_000 }, { lock: [] }, { name: 'a' } as object]) {
      expect(await rejectionOf(fence(never, VECTORS.accepted[0].text, options))).to.include({ field: 'lock' });
    }
    const misspelt = { name: 'a', withinMs: 1_000 };
    expect(await rejectionOf(fence(never, new Map([['a', 7n]]), misspelt))).to.include({ field: 'lock' });
  });

  it('holds the largest lease, and fits into 6 KiB with the default limits', () => {
    const namespace = 'n'.repeat(256);
    const namesOf = (bytes: number) => Array.from({ length: 16 }, (_, index) => String(index).padEnd(bytes, 'x'));
    const largest = (bytes: number) =>
      formatSequencer(grantOf({ ...VECTORS.written[0], token: '7', namespace, names: namesOf(bytes) }));
    expect(largest(256).length).to.be.below(6 * 1_024);
    expect(checkSequencer(largest(1_024), { lock: namesOf(1_024), namespace })).to.equal(7n);
  });
});
