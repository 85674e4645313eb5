import type { History, Violation } from '#support/history/history.js';
import type { TraceLine, World } from '#support/world.js';
import type { InjectedFault, Nemesis } from './faults/nemesis.js';

/** The result of one run. */
export interface Outcome {
  readonly system: string;
  readonly seed: number;
  /** The workload profile. */
  readonly profile: string;
  readonly grants: number;
  /** Grants received before the faults ended. */
  readonly grantsUnderFaults: number;
  /** Overlapping holds that a documented limitation allows. */
  readonly excused: number;
  /** Writes that resources accepted. */
  readonly writes: number;
  /** The wait cycles that formed, and the requests refused as deadlocks. */
  readonly cycles: number;
  readonly deadlocks: number;
  readonly faults: number;
  /** The injected faults. */
  readonly injected: readonly InjectedFault[];
  /** The simulated duration. */
  readonly tookMs: number;
  /** In time order. Each starts with the broken guarantee. */
  readonly violations: readonly string[];
  /** What led to the first violation. */
  readonly story: readonly string[];
  readonly trace: readonly TraceLine[];
}

export interface Run {
  readonly system: string;
  readonly seed: number;
  readonly profile: string;
  readonly world: World;
  readonly history: History;
  readonly nemesis: Nemesis;
  /** How many grants there were when the faults ended; `undefined` while they have not. */
  readonly grantsUnderFaults: () => number | undefined;
}

/** How long before a violation's first event its excerpt starts, and the maximum number of lines. */
const PRELUDE_MS = 100;
const LONGEST_STORY = 60;

/** Runs a scenario. Exceptions and unhandled rejections count as violations. */
export async function outcomeOf(run: Run, play: () => Promise<void>): Promise<Outcome> {
  const { system, seed, profile, world, history, nemesis } = run;
  const crashed = (error: unknown): void => {
    history.violated('crash', error instanceof Error ? (error.stack ?? error.message) : String(error));
  };
  // A run creates thousands of errors, and only replays need their stacks.
  const usualStack = Error.stackTraceLimit;
  if (!world.isReplay) Error.stackTraceLimit = 0;
  const others = process.listeners('unhandledRejection');
  process.removeAllListeners('unhandledRejection');
  process.on('unhandledRejection', crashed);
  try {
    await play();
  } catch (error) {
    crashed(error);
  } finally {
    Error.stackTraceLimit = usualStack;
    process.removeListener('unhandledRejection', crashed);
    for (const listener of others) process.on('unhandledRejection', listener);
  }
  const { cycles, grants, violations, log, found } = history;
  const [first] = found;
  return {
    ...{ system, seed, profile, grants, writes: log.accepted, excused: history.excused },
    ...{ cycles: cycles.closed, deadlocks: cycles.victims },
    grantsUnderFaults: run.grantsUnderFaults() ?? grants,
    ...{ faults: nemesis.injected.length, injected: nemesis.injected, tookMs: world.nowMs },
    ...{ violations, story: first === undefined ? [] : storyOf(first, world.trace), trace: world.trace },
  };
}

export function formatTraceLine({ atMs, who, what }: TraceLine): string {
  return `${atMs.toFixed(3).padStart(10)} ${who} ${what}`;
}

/** Extracts the trace lines that lead to a violation: faults, and events of its resource. */
function storyOf({ sinceMs, atMs, resource }: Violation, trace: readonly TraceLine[]): readonly string[] {
  const lines = trace
    .filter((line) => line.atMs >= sinceMs - PRELUDE_MS && line.atMs <= atMs)
    .filter(({ about }) => about === undefined || resource === undefined || about === resource);
  const found = lines.findLastIndex(({ who }) => who === 'checker');
  return lines.slice(Math.max(0, found + 1 - LONGEST_STORY), found + 1).map(formatTraceLine);
}
