import { expect } from 'chai';
import { CoreRig } from '#support/core-rig.js';
import { releaseEntry } from '#support/stores/store-entries.js';
import { InvariantViolation } from '../../../../../server/src/core/invariant.js';
import type { Answered, ReleaseAnswer, ReleaseEntry } from '../../../../../server/src/core/ports/store.js';
import { StoreBatcher } from '../../../../../server/src/core/storage/store-batcher.js';

/** A batcher over a store whose releases are answered by hand. */
class Batched {
  readonly rig = new CoreRig();
  readonly received: string[] = [];
  readonly batches: { readonly requests: readonly ReleaseEntry[]; readonly answered: Answered<ReleaseAnswer> }[] = [];
  readonly batcher: StoreBatcher;
  readonly calls: number[] = [];

  constructor() {
    const { store, clock, telemetry } = this.rig;
    store.release = (requests, answered) => void this.batches.push({ requests, answered });
    const random = { bytes: (count: number) => new Uint8Array(count), unit: () => 0.5 };
    const observed = Object.assign(Object.create(telemetry), {
      storeCalled: (_operation: string, entries: number) => this.calls.push(entries),
    });
    this.batcher = new StoreBatcher({ store, clock, telemetry: observed, random }, () => undefined);
  }

  release(name: string): void {
    this.batcher.release(releaseEntry(name, name), (answer) => this.received.push(`${name} ${answer}`));
  }

  answer(index: number, answer: ReleaseAnswer = 'released'): void {
    this.batches[0]?.answered(index, answer);
  }
}

describe('store batches', () => {
  let batched: Batched;
  beforeEach(async () => {
    batched = new Batched();
    for (const name of ['a', 'b', 'c']) batched.release(name);
    await batched.rig.clock.settle();
  });

  it('make one call per tick and deliver each result as it arrives', () => {
    expect(batched.batches.map(({ requests }) => requests.length)).to.deep.equal([3]);
    batched.answer(2, 'gone');
    batched.answer(0);
    expect(batched.received).to.deep.equal(['c gone', 'a released']);
    expect(batched.calls).to.deep.equal([]);
    batched.answer(1, 'unknown');
    expect(batched.received.at(-1)).to.equal('b unknown');
    expect(batched.calls).to.deep.equal([3]);
  });

  it('stop the process when an entry is answered twice (S5)', () => {
    batched.answer(1);
    expect(() => batched.answer(1)).to.throw(InvariantViolation, 'S5 violated: release entry 1 of 3');
    expect(batched.received).to.deep.equal(['b released']);
  });

  for (const index of [-1, 3, 0.5, Number.NaN]) {
    it(`stop the process on a result for nonexistent entry ${index} (S5)`, () => {
      expect(() => batched.answer(index)).to.throw(InvariantViolation, 'S5');
    });
  }
});
