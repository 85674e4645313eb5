import { expect } from 'chai';
import * as fc from 'fast-check';
import { VirtualClock } from '#support/virtual-clock.js';
import type { Hash, LeaseId, SessionId } from '../../../../../server/src/core/names.js';
import { TokenSource } from '../../../../../server/src/store/embedded/leases/token-source.js';
import { unknownHolder } from '../../../../../server/src/store/embedded/leases/unknown-holder.js';
import {
  DamagedValueError,
  decodeResource,
  decodeToken,
  encodeResource,
  encodeToken,
} from '../../../../../server/src/store/embedded/lmdb/record-codec.js';
import type { LeaseRecord } from '../../../../../server/src/store/embedded/log/commit-log.js';

const token = fc.bigInt({ min: 0n, max: 2n ** 64n - 1n });
const text = fc.string({ unit: 'binary', maxLength: 40 });
/** The core rejects control characters in client names. These two are separators on disk. */
const name = text.map((value) => value.replace(/[\n\t]/g, ''));
const record: fc.Arbitrary<LeaseRecord> = fc.record({
  hash: text.map((value) => value as Hash),
  leaseId: text.map((value) => value as LeaseId),
  sessionId: text.map((value) => value as SessionId),
  clientName: name,
  value: fc.option(text, { nil: undefined }),
  token,
  ttlMs: fc.integer({ min: 1, max: 60_000 }),
  longestTtlMs: fc.integer({ min: 1, max: 60_000 }),
  grantedAtWallMs: fc.double({ noNaN: true, min: 0, max: 2 ** 42 }),
});
const earlierRow = fc
  .tuple(record, fc.array(record, { minLength: 1, maxLength: 4 }))
  .map(([first, successors]) => unknownHolder(first, successors));
const state = fc.oneof(record, earlierRow);

describe('the embedded store’s values on disk', () => {
  it('survive a round trip', async () => {
    await fc.assert(
      fc.property(state, (value) => {
        expect(decodeResource(encodeResource(value))).to.deep.equal(value);
      }),
    );
    await fc.assert(
      fc.property(token, (value) => {
        expect(decodeToken(encodeToken(value))).to.equal(value);
      }),
    );
  });

  it('are refused when a byte was changed or is missing', async () => {
    const damage = fc.record({ value: state, at: fc.nat(), flip: fc.integer({ min: 1, max: 255 }), cut: fc.boolean() });
    await fc.assert(
      fc.property(damage, ({ value, at, flip, cut }) => {
        const bytes = encodeResource(value);
        const index = at % bytes.length;
        if (cut) expect(() => decodeResource(bytes.subarray(0, index))).to.throw(DamagedValueError);
        else {
          bytes.writeUInt8(bytes.readUInt8(index) ^ flip, index);
          expect(() => decodeResource(bytes)).to.throw(DamagedValueError);
        }
      }),
    );
  });
});

describe('fencing tokens', () => {
  it('follow the wall clock in microseconds', () => {
    const clock = new VirtualClock(0, 1_790_000_000_000.25);
    expect(new TokenSource(clock, 0n).next()).to.equal(1_790_000_000_000_250n);
  });

  it('increase while the wall clock stalls or goes back (S2)', () => {
    const clock = new VirtualClock();
    const tokens = new TokenSource(clock, 0n);
    const first = tokens.next();
    expect(tokens.next()).to.equal(first + 1n);
    clock.stepWall(-86_400_000);
    expect(tokens.next()).to.equal(first + 2n);
    clock.stepWall(2 * 86_400_000);
    expect(tokens.next() > first + 2n).to.equal(true);
  });

  it('continue from the greatest persisted token (S2)', () => {
    const clock = new VirtualClock();
    const last = BigInt(clock.wallMs()) * 2_000n;
    expect(new TokenSource(clock, last).next()).to.equal(last + 1n);
  });

  it('throw instead of wrapping around', () => {
    expect(() => new TokenSource(new VirtualClock(), 2n ** 64n - 1n).next()).to.throw('S2 violated');
  });
});
