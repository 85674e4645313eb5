import { expect } from 'chai';
import { VirtualClock } from '#support/virtual-clock.js';
import { ClockMonitor } from '../../../../../../../server/src/store/redlock/coordinator/clocks/clock-monitor.js';

const ALL = [0, 1, 2, 3, 4];
/** How long the machine was suspended, with its monotonic clock stopped. */
const SLEPT_MS = 400;

describe('a server whose machine was suspended', () => {
  let clock: VirtualClock;
  let events: string[];
  let watch: ClockMonitor;

  beforeEach(() => {
    clock = new VirtualClock();
    events = [];
    watch = new ClockMonitor(ALL.length, () => 3, 0.01, {
      clock,
      measureAll: () => undefined,
      onNodeClockJumped: (node) => events.push(`moved ${node}`),
      onOwnClockSuspected: () => events.push('suspected'),
      onClocksTrusted: () => events.push('trusted'),
    });
  });

  afterEach(() => watch.close());

  async function measured(nodes: readonly number[], offsetMs: number): Promise<void> {
    const sentMs = clock.nowMs();
    await clock.advance(1);
    for (const node of nodes) watch.observed(node, { clockUs: (sentMs + offsetMs) * 1_000 }, sentMs, clock.nowMs());
    await clock.advance(1);
  }

  it('ignores replies to requests from before the suspend, and blames no node for them', async () => {
    await measured(ALL, 0);
    const askedMs = clock.nowMs();
    await clock.advance(1);
    await measured([0, 1, 2], SLEPT_MS);
    expect(events).to.deep.equal(['suspected']);
    // Sent before the suspend, and answered during it.
    watch.observed(3, { clockUs: (askedMs + SLEPT_MS / 2) * 1_000 }, askedMs, clock.nowMs());
    await measured(ALL, SLEPT_MS);
    await measured(ALL, SLEPT_MS);
    expect(events).to.deep.equal(['suspected', 'trusted']);
  });
});
