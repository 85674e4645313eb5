import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { filesOf, type Part } from './suites.js';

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

const isUnitTest = (file: string): boolean => file.startsWith('unit/');
const secondsOf = (file: string): number => DURATIONS[file] ?? (isUnitTest(file) ? 0.5 : 30);

/** Divides the files into batches by their recorded durations, and returns the longest batch first. */
export function planBatches(parts: readonly Part[]): readonly Batch[] {
  const batches: Batch[] = [];
  for (const part of parts) {
    for (const file of filesOf(part)) {
      const seconds = secondsOf(file);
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
    .filter(([file, seconds]) => existsSync(file) && (seconds > 3 || !isUnitTest(file)))
    .map(([file, seconds]) => [file, Math.ceil(seconds)])
    .sort();
  writeFileSync(DURATIONS_FILE, `${JSON.stringify(Object.fromEntries(entries), undefined, 2)}\n`);
}
