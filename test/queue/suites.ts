import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

/** What must be built before a test file runs. The workers of the SDKs include those of the releases. */
export type Prerequisite = 'releases' | 'sdks';

/** Test files that can share a Mocha process. */
export interface Part {
  /** A pattern for Bash, below `test` and without `.test.ts`. */
  readonly pattern: string;
  /** Selects the files whose text matches. */
  readonly containing?: RegExp;
  readonly env?: Readonly<Record<string, string>>;
  readonly needs?: Prerequisite;
  /** The files share servers, so splitting them would add work. */
  readonly staysTogether?: boolean;
}

/** For tests that need the files of the real build, such as the console's. */
const UNBUNDLED = { BUILT: '1' };

const stores: readonly Part[] = [{ pattern: 'stores/!(contract)/*', needs: 'releases' }];
const e2e: readonly Part[] = [
  { pattern: 'e2e/@(operations|examples|upgrades|jobs)/*', env: UNBUNDLED, needs: 'releases' },
  { pattern: 'e2e/features/*', staysTogether: true },
  { pattern: 'e2e/!(operations|examples|upgrades|jobs|features|console|sdks)/*', needs: 'releases' },
];
const sdks: readonly Part[] = [{ pattern: 'e2e/sdks/*', env: UNBUNDLED, needs: 'sdks' }];

export const SUITES: Readonly<Record<string, readonly Part[]>> = {
  default: [
    { pattern: 'stores/contract/*' },
    { pattern: 'unit/**/*' },
    { pattern: 'simulation/**/@(simulation|corpus)', env: { SEEDS: '4' } },
  ],
  // The two files that are left out make certificates with OpenSSL.
  quick: [{ pattern: 'unit/server/**/!(files)' }, { pattern: 'unit/!(server|wire)/**/!(access-flags)' }],
  stores,
  simulation: [{ pattern: 'simulation/**/*' }],
  sweep: [{ pattern: 'sweep/*' }],
  e2e,
  console: [{ pattern: 'e2e/console/*', env: UNBUNDLED }],
  sdks,
  robustness: [{ pattern: 'robustness/*' }],
  packaging: [{ pattern: 'packaging/*' }],
  sentinel: [
    { pattern: 'robustness/sentinel/*' },
    { pattern: 'e2e/operations/redis-sentinel', env: UNBUNDLED, needs: 'releases' },
    { pattern: 'stores/contract/redlock' },
  ],
  // The files in which ALL_RELEASES adds tests.
  upgrades: [...stores, ...e2e, ...sdks].map((part) => ({
    ...part,
    containing: /\b(RELEASES|SDKS_AND_RELEASED|itWith|describeWith)\b/,
  })),
};

/** Lists the files of a part. Throws if its pattern matches nothing. */
export function filesOf({ pattern, containing }: Part): readonly string[] {
  const options = ['extglob', 'globstar', 'failglob'].flatMap((option) => ['-O', option]);
  return execFileSync('bash', [...options, '-c', `echo ${pattern}.test.ts`], { encoding: 'utf8' })
    .trim()
    .split(' ')
    .filter((file) => containing?.test(readFileSync(file, 'utf8')) ?? true);
}
