import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { replyTimeout } from '../../../../../server/src/core/time/reply-timeout.js';

describe('a reply timeout', () => {
  function started() {
    const clock = new VirtualClock();
    const expiredAtMs: number[] = [];
    const startMs = clock.nowMs();
    const timer = replyTimeout(clock, 400, () => expiredAtMs.push(clock.nowMs() - startMs));
    return { clock, timer, expiredAtMs };
  }

  it('expires on time in a responsive process', async () => {
    const { clock, expiredAtMs } = started();
    await clock.advance(1_000);
    expect(expiredAtMs).to.deep.equal([400]);
  });

  it('leaves the peer most of its time after a stall', async () => {
    const { clock, expiredAtMs } = started();
    clock.stall(5_000);
    clock.runDue();
    await clock.advance(1_000);
    expect(expiredAtMs).to.deep.equal([5_300]);
  });

  it('yields to a reply that arrived during a stall at its end', async () => {
    const { clock, timer, expiredAtMs } = started();
    await clock.advance(399);
    clock.stall(5_000);
    clock.runDue();
    timer.cancel();
    await clock.advance(1_000);
    expect(expiredAtMs).to.deep.equal([]);
  });
});
