import type { Figures } from '#support/history/history.js';
import { microseconds } from '#support/history/types.js';
import type { Plan } from '../harness/plan.js';
import type { Control, Stage } from '../harness/stage.js';

/** One fault scenario. */
export type Scenario = { readonly id: string; readonly title: string } & (
  | {
      /** A scenario that starts its own processes. */
      readonly kind: 'played';
      /** Runs the scenario and returns its summary formatter. Violations are recorded on the stage. */
      readonly play: (stage: Stage) => Promise<(figures: Figures) => string>;
      /** Replaces the store that `play` asks for. */
      readonly store?: Plan['store'];
      /** The control run, which must produce violations. */
      readonly control: Control;
      readonly limitMs?: number;
      /** Returns why the scenario cannot run on this machine, or `undefined` if it can. */
      readonly impossible?: () => Promise<string | undefined>;
    }
  | {
      /** A scenario made of suite tests. `scope` says which parts run as separate processes. */
      readonly kind: 'tested';
      /** Paths relative to the `test` folder. */
      readonly files: readonly string[];
      /** Selects tests by title. Default: the id followed by a colon. */
      readonly grep?: RegExp;
      readonly scope: string;
      readonly control: Control;
      /** Number of crashes that the tests inject, more than in the regular suite. */
      readonly crashes?: number;
      readonly limitMs?: number;
    }
  /** A scenario that is listed but not run here. */
  | { readonly kind: 'waiting'; readonly why: string }
);

export type ProcessScenario = Extract<Scenario, { kind: 'played' }>;
export type SuiteScenario = Extract<Scenario, { kind: 'tested' }>;

/** The result of a scenario. */
export type ScenarioResult =
  | { readonly kind: 'held'; readonly figure: string; readonly control: ControlResult; readonly tookMs: number }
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
