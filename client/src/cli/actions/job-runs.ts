// Reads the records of ticks, whose keys sort by job and then from the newest tick to the oldest.
import { parseTickKey } from '../../jobs/tick-key.js';
import type { ServerIntent } from '../../transport/intent-calls.js';

export const PAGE_SIZE = 50;

/** The record of one tick of a job with `catchUp`. */
export interface Run extends ServerIntent {
  readonly name: string;
  readonly at: Date;
}

export function runOf(intent: ServerIntent | undefined): Run | undefined {
  const tick = intent && parseTickKey(intent.key);
  return tick && { ...intent, ...tick };
}
