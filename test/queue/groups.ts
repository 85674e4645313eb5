import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

/** What must be built before a test file runs. The workers of the SDKs include those of the releases. */
export type Prerequisite = 'releases' | 'sdks';

/** Test files that can share a Mocha process. */
export interface Part {
  /** Paths below `test`. */
  readonly files: readonly string[];
  /** Selects the tests whose full title matches. Default: all. */
  readonly titles?: RegExp;
  readonly env?: Readonly<Record<string, string>>;
  readonly needs?: Prerequisite;
  /** The files share servers, so splitting them would add work. */
  readonly staysTogether?: boolean;
}

/** Selects files with a pattern for Bash, below `test` and without `.test.ts`. Throws if it matches nothing. */
export function part(pattern: string, more: Omit<Part, 'files'> = {}): Part {
  const options = ['extglob', 'globstar', 'failglob'].flatMap((option) => ['-O', option]);
  const found = execFileSync('bash', [...options, '-c', `ls ${pattern}.test.ts`], { encoding: 'utf8' });
  return { files: found.trim().split('\n'), ...more };
}

export function filterFiles(parts: readonly Part[], keeps: (file: string) => boolean): readonly Part[] {
  return parts.map((each) => ({ ...each, files: each.files.filter(keeps) }));
}

export const mentions = (file: string, pattern: RegExp): boolean => pattern.test(readFileSync(file, 'utf8'));

/** The tests by subject. `make test` runs `default`, and `make test-NAME` another group. */
export const GROUPS = {
  default: [
    part('stores/contract/*'),
    part('unit/**/*'),
    part('simulation/**/@(simulation|corpus)', { env: { SEEDS: '4' } }),
  ],
  // The two files that are left out make certificates with OpenSSL.
  quick: [part('unit/server/**/!(files)'), part('unit/!(server|wire)/**/!(access-flags)')],
  stores: [part('stores/!(contract)/*', { needs: 'releases' })],
  simulation: [part('simulation/**/*')],
  sweep: [part('sweep/*')],
  e2e: [part('e2e/features/*', { staysTogether: true }), part('e2e/!(features|console|sdks)/*', { needs: 'releases' })],
  console: [part('e2e/console/*')],
  sdks: [part('e2e/sdks/*', { needs: 'sdks' })],
  robustness: [part('robustness/*')],
  packaging: [part('packaging/*')],
  sentinel: [
    part('{robustness/sentinel/*,e2e/operations/redis-sentinel,stores/contract/redlock}', { needs: 'releases' }),
  ],
} satisfies Record<string, readonly Part[]>;
