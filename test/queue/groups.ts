import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

/** Test files with the same settings. Mocha starts them in this order. */
export interface Part {
  /** Paths below `test`. */
  readonly files: readonly string[];
  /** Selects the tests whose full title matches. Default: all. */
  readonly titles?: RegExp;
  readonly env?: Readonly<Record<string, string>>;
  /** What must be built first. The workers of the SDKs include those of the releases. */
  readonly needs?: 'releases' | 'sdks';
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
  default: ['stores/contract/*', 'simulation/**/@(simulation|corpus)', 'unit/**/*'].map((pattern) =>
    part(pattern, { env: { SEEDS: '4' } }),
  ),
  // The two files that are left out make certificates with OpenSSL.
  quick: [part('unit/server/**/!(files)'), part('unit/!(server|wire)/**/!(access-flags)')],
  stores: [part('stores/!(contract)/*', { needs: 'releases' })],
  simulation: [part('simulation/**/*')],
  sweep: [part('sweep/*')],
  e2e: [part('e2e/features/*'), part('e2e/!(features|console|sdks)/*', { needs: 'releases' })],
  console: [part('e2e/console/*')],
  sdks: [part('e2e/sdks/*', { needs: 'sdks' })],
  robustness: [part('robustness/*')],
  packaging: [part('packaging/*')],
  sentinel: [
    part('{robustness/sentinel/*,e2e/operations/redis-sentinel,stores/contract/redlock}', { needs: 'releases' }),
  ],
} satisfies Record<string, readonly Part[]>;
