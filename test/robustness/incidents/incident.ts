import type { Scene } from './scene.js';

/** Follows the remedy, given the output that showed the cause. Resolves once the incident is seen to be over. */
export type Repair = (output: string) => Promise<unknown>;

/** An incident for on-call practice. */
export interface Incident {
  readonly name: string;
  /** The symptom as first reported. */
  readonly report: string;
  /** The alert that fires; `undefined` if the service sees nothing wrong. */
  readonly alert: string | undefined;
  /** Arguments of `holdfast` that reveal the cause, or `undefined` if only the log does. */
  readonly command: readonly string[] | undefined;
  /** Matches the cause in that output. */
  readonly cause: RegExp;
  readonly remedy: string;
  /** Resolves to no repair if the remedy is to wait for a TTL, or lies in the application. */
  stage(scene: Scene): Promise<Repair> | Promise<void>;
}
