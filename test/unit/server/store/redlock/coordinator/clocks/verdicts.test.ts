import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { ClockMonitor } from '../../../../../../../server/src/store/redlock/coordinator/clocks/clock-monitor.js';

/** A standalone `ClockMonitor` whose measurements the test supplies. */
class Watched {
  readonly clock = new VirtualClock();
  readonly events: string[] = [];
  readonly watch: ClockMonitor;

  constructor(nodes = 5) {
    this.watch = new ClockMonitor(nodes, () => Math.floor(nodes / 2) + 1, 0.01, {
      clock: this.clock,
      measureAll: () => undefined,
      onNodeClockJumped: (node) => this.events.push(`moved ${node}`),
      onOwnClockSuspected: () => this.events.push('suspected'),
      onClocksTrusted: () => this.events.push('trusted'),
    });
  }

  async measured(nodes: readonly number[], offsetMs: number): Promise<void> {
    const sentMs = this.clock.nowMs();
    await this.clock.advance(1);
    const clockUs = (sentMs + 0.5 + offsetMs) * 1_000;
    for (const node of nodes) this.watch.observed(node, { clockUs }, sentMs, this.clock.nowMs());
    await this.clock.advance(1);
  }

  /** Measures a node with the given request and reply latencies. */
  async slowly(node: number, offsetMs: number, { questionMs = 0, answerMs = 0 }): Promise<void> {
    const sentMs = this.clock.nowMs();
    await this.clock.advance(questionMs);
    const clockUs = (this.clock.nowMs() + offsetMs) * 1_000;
    await this.clock.advance(answerMs);
    this.watch.observed(node, { clockUs }, sentMs, this.clock.nowMs());
  }
}

describe('attributing a clock jump', () => {
  it('ignores nodes that were first measured after the jump', async () => {
    const watched = new Watched();
    const { watch, events } = watched;
    await watched.measured([0, 1], 0);
    await watched.measured([2, 3, 4], 500);
    await watched.measured([0], 500);
    await watched.measured([2, 3, 4], 500);
    expect(events).to.deep.equal([]);
    await watched.measured([1], 500);
    expect(events).to.deep.equal(['suspected']);
    await watched.measured([0, 1, 2, 3], 500);
    expect(events).to.deep.equal(['suspected']);
    await watched.measured([0, 1, 2, 3], 500);
    expect(events).to.deep.equal(['suspected', 'trusted']);
    watch.close();
  });

  it('waits for reachable nodes, but not for unreachable ones', async () => {
    const watched = new Watched();
    await watched.measured([0, 1, 2, 3, 4], 0);
    await watched.clock.advance(4_000);
    await watched.measured([0, 1, 2], 0);
    await watched.measured([0], 900);
    await watched.measured([1], 0);
    expect(watched.events, 'one of two that are there').to.deep.equal([]);
    await watched.measured([2], 0);
    expect(watched.events, 'two are gone').to.deep.equal(['moved 0']);
    watched.watch.close();
  });

  it('waits at most a second for the remaining nodes once a quorum has answered', async () => {
    const watched = new Watched();
    await watched.measured([0, 1, 2, 3, 4], 0);
    await watched.measured([0, 1], 900);
    await watched.measured([2], 0);
    await watched.clock.advance(900);
    expect(watched.watch.suspects(0)).to.equal(true);
    await watched.clock.advance(200);
    expect(watched.watch.suspects(0)).to.equal(false);
    expect(watched.events).to.deep.equal(['suspected']);
    watched.watch.close();
  });

  it('reaches a verdict on a gradual shift, even if steady nodes look similar', async () => {
    const watched = new Watched();
    const { clock, events, watch } = watched;
    await watched.measured([0, 1, 2, 3, 4], 0);
    await watched.measured([1], 95);
    await watched.measured([1], 104);
    expect(watch.suspects(1)).to.equal(true);
    for (let count = 0; count < 12; count += 1) {
      await watched.measured([0, 2, 3, 4], 0);
      await watched.measured([1], 104);
      await clock.advance(100);
    }
    expect(events).to.deep.equal(['moved 1']);
    expect(watch.suspects(1)).to.equal(false);
    watch.close();
  });

  it('blames no node when slow replies first show only part of a shift', async () => {
    const watched = new Watched();
    const { events } = watched;
    await watched.measured([0, 1, 2, 3, 4], 0);
    // The server was suspended for 205 ms. A slow reply gives only one tight bound.
    await watched.slowly(0, 205, { answerMs: 110 });
    await watched.slowly(0, 205, { answerMs: 90 });
    expect(watched.watch.suspects(0)).to.equal(true);
    await watched.measured([1], 205);
    expect(events).to.deep.equal(['suspected']);
    await watched.measured([2, 3, 4], 205);
    for (let round = 0; round < 2; round += 1) await watched.measured([0, 1, 2, 3, 4], 205);
    expect(events).to.deep.equal(['suspected', 'trusted']);
    watched.watch.close();
  });

  it('blames no node until one that was measured during the suspend is measured again', async () => {
    const watched = new Watched(3);
    const { clock, events, watch } = watched;
    await watched.measured([0, 1, 2], 0);
    const sentMs = clock.nowMs();
    await clock.advance(2);
    // The server was suspended for 900 ms, and the request reached its node 170 ms into that.
    watch.observed(0, { clockUs: (sentMs + 171) * 1_000 }, sentMs, clock.nowMs());
    watch.forget(1);
    await watched.measured([2], 900);
    expect(events).to.deep.equal([]);
    await watched.slowly(0, 900, { questionMs: 30, answerMs: 33 });
    expect(events).to.deep.equal(['suspected']);
    for (let round = 0; round < 2; round += 1) await watched.measured([0, 1, 2], 900);
    expect(events).to.deep.equal(['suspected', 'trusted']);
    watch.close();
  });

  it('blames no node when the other nodes clearly show most of the same shift', async () => {
    const watched = new Watched();
    await watched.measured([0, 1, 2, 3, 4], 0);
    await watched.slowly(0, 130, { answerMs: 10 });
    for (const node of [1, 2, 3, 4]) await watched.slowly(node, 130, { answerMs: 40 });
    expect(watched.events).to.deep.equal(['suspected']);
    for (let round = 0; round < 2; round += 1) await watched.measured([0, 1, 2, 3, 4], 130);
    expect(watched.events).to.deep.equal(['suspected', 'trusted']);
    watched.watch.close();
  });

  it('blames no node for repeated suspends with measurements between them', async () => {
    const watched = new Watched();
    await watched.measured([0, 1, 2, 3, 4], 0);
    await watched.measured([0], 205);
    await watched.measured([0], 505);
    await watched.measured([1, 2, 3, 4], 505);
    for (let round = 0; round < 2; round += 1) await watched.measured([0, 1, 2, 3, 4], 505);
    expect(watched.events).to.deep.equal(['suspected', 'trusted']);
    watched.watch.close();
  });

  it('blames no second node for the same shift unless a node contradicts it', async () => {
    const watched = new Watched();
    await watched.measured([0, 1], 0);
    await watched.clock.advance(4_000);
    await watched.measured([0], 0);
    await watched.measured([0], 205);
    expect(watched.events, 'with nobody to compare it with').to.deep.equal(['moved 0']);
    await watched.measured([2, 3, 4], 205);
    await watched.measured([1], 205);
    expect(watched.events).to.deep.equal(['moved 0', 'suspected']);
    watched.watch.close();
  });

  it('ignores nodes first measured while a reply from before the jump was in transit', async () => {
    const watched = new Watched();
    const { clock, watch, events } = watched;
    await watched.measured([0, 1], 0);
    const sentMs = clock.nowMs();
    await clock.advance(1);
    const wokenMs = clock.nowMs();
    watch.observed(0, { clockUs: (sentMs + 0.5) * 1_000 }, sentMs, wokenMs);
    await clock.advance(1);
    for (const node of [2, 3, 4]) {
      watch.observed(node, { clockUs: (wokenMs + 205.5) * 1_000 }, wokenMs, clock.nowMs());
    }
    await watched.measured([0], 205);
    await watched.measured([2, 3, 4], 205);
    await watched.measured([1], 205);
    expect(events).to.deep.equal(['suspected']);
    watch.close();
  });

  it('blames a node whose clock jumped while the server was suspended', async () => {
    const watched = new Watched();
    await watched.measured([0, 1, 2, 3, 4], 0);
    await watched.measured([1], 205);
    await watched.measured([0], 900);
    await watched.measured([2, 3, 4], 205);
    for (let round = 0; round < 2; round += 1) await watched.measured([1, 2, 3, 4], 205);
    expect(watched.events).to.deep.equal(['suspected', 'moved 0', 'trusted']);
    watched.watch.close();
  });

  it('blames no node until a quorum has reconnected after a suspend', async () => {
    const watched = new Watched();
    await watched.measured([0, 1, 2, 3, 4], 0);
    await watched.measured([0], 4_500);
    await watched.clock.advance(5_000);
    expect(watched.events).to.deep.equal([]);
    expect(watched.watch.suspects(0)).to.equal(true);
    await watched.measured([1], 4_500);
    await watched.clock.advance(5_000);
    expect(watched.events).to.deep.equal(['suspected']);
    await watched.measured([2], 4_500);
    await watched.clock.advance(1_000);
    for (let round = 0; round < 2; round += 1) await watched.measured([0, 1, 2, 3, 4], 4_500);
    expect(watched.events.at(-1)).to.equal('trusted');
    expect(watched.events.filter((each) => each.startsWith('moved'))).to.deep.equal([]);
    watched.watch.close();
  });

  it('blames no node after all nodes were unreachable for a long time', async () => {
    const watched = new Watched();
    await watched.measured([0, 1, 2, 3, 4], 0);
    await watched.clock.advance(10_000);
    for (const node of [0, 1, 2, 3, 4]) await watched.measured([node], 250);
    await watched.clock.advance(1_000);
    expect(watched.events).to.deep.equal(['suspected']);
    watched.watch.close();
  });

  it('blames the first node to reconnect if the others contradict its shift', async () => {
    const watched = new Watched();
    await watched.measured([0, 1, 2, 3, 4], 0);
    await watched.measured([0], 4_500);
    await watched.clock.advance(5_000);
    await watched.measured([1, 2], 0);
    await watched.clock.advance(1_000);
    expect(watched.events).to.deep.equal(['moved 0']);
    watched.watch.close();
  });
});
