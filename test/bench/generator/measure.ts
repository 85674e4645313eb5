import { createHistogram, performance } from 'node:perf_hooks';
import { setTimeout as elapsed } from 'node:timers/promises';
import type { Measurement, Report, Window } from './job.js';
import type { Occupancy } from './occupancy.js';

const MICROSECONDS_PER_MS = 1_000;
const LONGEST_MICROSECONDS = 600_000_000;

const POLL_MS = 5;

/** The operation that a worker repeats. */
export type Step = (skipsHold: boolean) => Promise<void>;

/**
 * Repeats each step and counts those that finish within the window. Each step runs at least once, and is awaited so
 * that no lock stays held. With `perSecond`, the steps take turns to start at that rate.
 */
export async function measure(
  steps: readonly Step[],
  { warmUpOperations = 0, warmUpMs, measureMs, measureOperations = 0 }: Window,
  send: (report: Report) => void,
  perSecond?: number,
  occupancy?: Occupancy,
): Promise<Measurement> {
  const latencies = createHistogram({ lowest: 1, highest: LONGEST_MICROSECONDS, figures: 3 });
  const startedMs = performance.now();
  let phase: 'warm-up' | 'window' | 'over' = 'warm-up';
  let finished = 0;

  const work = async (step: Step, worker: number): Promise<void> => {
    for (let turn = worker; phase !== 'over'; turn += steps.length) {
      if (perSecond !== undefined) {
        await elapsed(Math.max(0, startedMs + (turn * 1_000) / perSecond - performance.now()));
      }
      const begunMs = performance.now();
      await step(finished < warmUpOperations);
      finished += 1;
      if (phase === 'window') latencies.record(Math.ceil((performance.now() - begunMs) * MICROSECONDS_PER_MS));
    }
  };
  const watch = async (): Promise<Measurement> => {
    while (finished < warmUpOperations) await elapsed(POLL_MS);
    await elapsed(warmUpMs);
    send({ kind: 'window-opened' });
    phase = 'window';
    const [openedMs, loop] = [performance.now(), performance.eventLoopUtilization()];
    const heldShare = occupancy?.start();
    await elapsed(measureMs);
    while (latencies.count < measureOperations) await elapsed(POLL_MS);
    phase = 'over';
    send({ kind: 'window-closed' });
    return {
      perSecond: (latencies.count * 1_000) / (performance.now() - openedMs),
      p50Ms: latencies.percentile(50) / MICROSECONDS_PER_MS,
      p99Ms: latencies.percentile(99) / MICROSECONDS_PER_MS,
      busy: performance.eventLoopUtilization(loop).utilization,
      ...(heldShare && { heldShare: heldShare() }),
    };
  };

  const [measurement] = await Promise.all([watch(), ...steps.map(work)]);
  return measurement;
}
