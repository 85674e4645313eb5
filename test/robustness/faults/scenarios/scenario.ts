import type { Figures } from '#support/history/history.js';
import { microseconds } from '#support/history/types.js';
import type { Plan } from '../harness/plan.js';
import type { Control, Stage } from '../harness/stage.js';

/** One fault scenario, which starts its own processes. */
export interface Scenario {
  readonly id: string;
  readonly title: string;
  /** Runs the scenario and returns its summary formatter. Violations are recorded on the stage. */
  readonly play: (stage: Stage) => Promise<(figures: Figures) => string>;
  /** Replaces the store that `play` asks for. */
  readonly store?: Plan['store'];
  /** The control run, which must produce violations. */
  readonly control: Control;
  /** The scenario loads the machine, or limits a latency or a size that another scenario's load would change. */
  readonly runsAlone?: true;
  /** Returns why the scenario cannot run on this machine, or `undefined` if it can. */
  readonly impossible?: () => Promise<string | undefined>;
}

/** The result of a scenario. */
export type ScenarioResult =
  | { readonly kind: 'held'; readonly figure: string; readonly control?: ControlResult; readonly tookMs: number }
  | { readonly kind: 'broken'; readonly why: string; readonly tookMs: number }
  /** The scenario cannot run on this machine. */
  | { readonly kind: 'not_run'; readonly why: string; readonly tookMs: number };

export interface ControlResult {
  readonly without: string;
  readonly violations: number;
  /** The first violation's message. */
  readonly first: string;
}

/** Formats the checker's measurements. */
export function measured({ grants, overlapMs, marginMs }: Figures): string {
  const margin = marginMs === undefined ? '' : `, least margin ${microseconds(marginMs)}`;
  return `overlap ${microseconds(overlapMs)}${margin}, ${grants} grants`;
}

export function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(2)} s`;
}
