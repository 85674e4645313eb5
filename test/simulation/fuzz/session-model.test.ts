import { ServerFrame } from '@holdfast/protocol';
import { expect } from 'chai';
import { FuzzClient } from './fuzz-client.js';
import { SessionModel } from './session-model.js';

const LIMITS = {
  minTtlMs: 1_000,
  maxTtlMs: 2_000,
  maxNameBytes: 256,
  maxNamesPerLease: 16,
  maxFramesPerMessage: 16,
  maxRequestsPerSession: 8,
};
const ANCHORED = { anchor: 1n, durationMs: 1_000 };

/** Builds a Granted frame. */
function grantOf(id: number, push: number): ServerFrame {
  const value = { leaseId: `00000000-0000-7000-8000-00000000000${id}`, tokens: [BigInt(id)], push: BigInt(push) };
  return ServerFrame.fromPartial({
    id: BigInt(id),
    kind: { $case: 'granted', value: { ...value, ttlMs: 1_000, validity: ANCHORED } },
  });
}

describe('the model of the fuzzer', () => {
  /** A client that requests one resource twice, as requests 2 and 3. The test decides when the first grant arrives. */
  function asked() {
    const model = new SessionModel({ limits: LIMITS, nowMs: () => 0, inStep: false });
    const client = new FuzzClient('c'.padEnd(12, '0'), 'r');
    const stream = model.connected();
    const open = client.open('next', { resume: false, secret: 'right' });
    model.said(stream, [open], true);
    stream.heard(ServerFrame.fromPartial({ id: open.id, kind: { $case: 'opened', value: {} } }));
    const acquire = { say: 'acquire', name: 0, waitMs: 100, ttlMs: 1_000, id: 'next' } as const;
    model.said(stream, [client.frame(acquire), client.frame(acquire)], false);
    const release = (): void => model.said(stream, [client.frame({ say: 'release', of: 0, id: 'next' })], false);
    const close = (): void => model.said(stream, [client.frame({ say: 'close', id: 'next' })], false);
    return { model, stream, release, close };
  }

  it('ignores a grant that raced with its release', () => {
    const { model, stream, release } = asked();
    release();
    stream.heard(grantOf(2, 1));
    stream.heard(grantOf(3, 2));
    expect(() => model.beliefs.check(0)).to.not.throw();
  });

  it('ignores a grant that raced with the close of its session', () => {
    const { model, stream, close } = asked();
    close();
    stream.heard(grantOf(2, 1));
    stream.heard(grantOf(3, 2));
    expect(() => model.beliefs.check(0)).to.not.throw();
  });

  it('counts a grant that was not released', () => {
    const { model, stream } = asked();
    stream.heard(grantOf(2, 1));
    stream.heard(grantOf(3, 2));
    expect(() => model.beliefs.check(0)).to.throw(/request 2 .* and request 3 .* may both rely on/);
  });
});
