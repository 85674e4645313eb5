import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Part } from './groups.js';

/** Short files share a process up to this total, because starting one takes a few seconds. */
const BATCH_SECONDS = 60;
/** Rough seconds for each file. They only shape the batches, so an entry may be old or missing. */
const DURATIONS: Readonly<Record<string, number>> = JSON.parse(
  readFileSync(join(import.meta.dirname, 'durations.json'), 'utf8'),
);
const UNIT_TEST_SECONDS = 0.5;
const UNKNOWN_SECONDS = 30;

/** The files of one Mocha process. */
export interface Batch {
  readonly part: Part;
  readonly files: string[];
  expectedSeconds: number;
}

/** A run of some of a file's tests, or with other settings, may have an entry of its own: `FILE partly`. */
function expectedSeconds({ titles, env }: Part, file: string): number {
  const partly = titles || env ? DURATIONS[`${file} partly`] : undefined;
  return partly ?? DURATIONS[file] ?? (file.startsWith('unit/') ? UNIT_TEST_SECONDS : UNKNOWN_SECONDS);
}

/** Divides the files into batches by their durations, and returns the longest batch first. */
export function planBatches(parts: readonly Part[]): readonly Batch[] {
  const batches: Batch[] = [];
  for (const part of parts) {
    for (const file of part.files) {
      const seconds = expectedSeconds(part, file);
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
