import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import type { IntentAttempt, IntentRecords } from '../../../../client/src/once/records.js';
import { Withdrawals } from '../../../../client/src/once/withdrawals.js';

/** Adds attempts to a queue whose store fails for a time. Returns the times of all tries. */
async function withdrawing(count: number, outageMs: number) {
  const clock = new VirtualClock();
  const [startMs, queue, triesMs] = [clock.nowMs(), new Withdrawals(clock), [] as number[]];
  const down = new Error('down');
  const withdraw = async (_: IntentAttempt): Promise<void> => {
    triesMs.push(clock.nowMs() - startMs);
    if (clock.nowMs() - startMs < outageMs) throw down;
  };
  for (let id = 0; id < count; id += 1)
    await queue.add({ withdraw } as IntentRecords, { namespace: 'a', key: 'a', attemptId: String(id), token: 1n });
  return { clock, queue, triesMs };
}

describe('the withdrawal of an attempt', () => {
  it('is repeated until it is acknowledged, and once more after the deadline of Begin', async () => {
    const { clock, triesMs } = await withdrawing(1, 800);
    await clock.advance(60_000);
    expect(triesMs).to.deep.equal([0, 500, 1_000, 6_000]);
  });

  it('is given up after five minutes', async () => {
    const { clock, triesMs } = await withdrawing(1, Infinity);
    await clock.advance(400_000);
    expect(triesMs.at(-1)).to.equal(300_000);
  });

  it('gets a last try at the close, and none afterwards', async () => {
    const { clock, queue, triesMs } = await withdrawing(1, Infinity);
    await clock.advance(100);
    await queue.close(1_000);
    await clock.advance(60_000);
    expect(triesMs).to.deep.equal([0, 100]);
  });

  it('waits in a bounded queue, which sends little during an outage and then catches up', async () => {
    const { clock, triesMs } = await withdrawing(10_001, 10_000);
    await clock.advance(11_000);
    expect(triesMs.filter((atMs) => atMs === 500)).to.have.length(50);
    expect(triesMs.filter((atMs) => atMs >= 10_000)).to.have.length(10_000);
  });
});
