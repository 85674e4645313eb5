import { expect } from 'chai';
import { Turn } from '../../../../../server/src/core/model/turn.js';
import { backOffMs } from '../../../../../server/src/core/time/backoff.js';

describe('a turn of local hand-offs', () => {
  it('is over after eight', () => {
    const turn = new Turn(0);
    for (let done = 0; done < 7; done += 1) turn.countHandOff();
    expect(turn.isOver(0)).to.equal(false);
    turn.countHandOff();
    expect(turn.isOver(0)).to.equal(true);
  });

  it('is over 250 ms after the first', () => {
    const turn = new Turn(1_000);
    turn.countHandOff();
    expect([turn.isOver(1_249), turn.isOver(1_250)]).to.deep.equal([false, true]);
  });
});

describe('the backoff after a denial', () => {
  it('doubles from 5 ms to 200 ms, minus up to 50% jitter', () => {
    const longest = [1, 2, 3, 4, 5, 6, 7, 8, 1_000, 1e9].map((refusals) => backOffMs(refusals, 0));
    expect(longest).to.deep.equal([5, 10, 20, 40, 80, 160, 200, 200, 200, 200]);
    expect(backOffMs(1, 1)).to.equal(2.5);
    expect(backOffMs(7, 0.5)).to.equal(150);
  });
});
