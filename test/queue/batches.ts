import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Part } from './groups.js';

/** Short files share a process up to this total, because starting one takes a few seconds. */
const BATCH_SECONDS = 60;
const DURATIONS_FILE = join(import.meta.dirname, 'durations.json');
const DURATIONS: Readonly<Record<string, number>> = JSON.parse(readFileSync(DURATIONS_FILE, 'utf8'));

/** The files of one Mocha process. */
export interface Batch {
  readonly part: Part;
  readonly files: string[];
  expectedSeconds: number;
}

const UNIT_TEST_SECONDS = 0.5;
const UNRECORDED_SECONDS = 30;

const isUnitTest = (file: string): boolean => /^(unit|queue)\//.test(file);

/** Names a duration. A selection of a file's tests, and a run with other settings, each have their own. */
export function durationKey({ titles, env = {} }: Part, file: string): string {
  return [file, ...Object.entries(env).map((entry) => entry.join('=')), ...(titles ? [titles] : [])].join(' ');
}

export function recordedSeconds(part: Part, file: string): number | undefined {
  return DURATIONS[durationKey(part, file)] ?? (isUnitTest(file) ? UNIT_TEST_SECONDS : undefined);
}

/** Divides the files into batches by their recorded durations, and returns the longest batch first. */
export function planBatches(parts: readonly Part[]): readonly Batch[] {
  const batches: Batch[] = [];
  for (const part of parts) {
    for (const file of part.files) {
      const seconds = recordedSeconds(part, file) ?? UNRECORDED_SECONDS;
      const batch = batches.find(
        (each) => each.part === part && (part.staysTogether || each.expectedSeconds + seconds <= BATCH_SECONDS),
      );
      if (batch === undefined) batches.push({ part, files: [file], expectedSeconds: seconds });
      else {
        batch.files.push(file);
        batch.expectedSeconds += seconds;
      }
    }
  }
  return batches.sort((a, b) => b.expectedSeconds - a.expectedSeconds);
}

/** Stores the seconds that files took, for later plans. The many short unit tests are left out. */
export function recordDurations(measured: Readonly<Record<string, number>>): void {
  const entries = Object.entries({ ...DURATIONS, ...measured })
    .filter(([key, seconds]) => existsSync(key.replace(/ .*/, '')) && (seconds > 3 || !isUnitTest(key)))
    .map(([key, seconds]) => [key, Math.ceil(seconds)])
    .sort();
  writeFileSync(DURATIONS_FILE, `${JSON.stringify(Object.fromEntries(entries), undefined, 2)}\n`);
}
