import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { ROOT } from './project-root.js';
import { type ServerOptions, type ServerProcess, startServer } from './server-process.js';

/** A released version, as `scripts/releases/build-releases` builds it. */
export class Release {
  constructor(
    readonly version: string,
    /** The PostgreSQL schema version that this release installs. */
    readonly schema: number,
  ) {}

  /** Whether the tests of this run use the release. */
  get isSelected(): boolean {
    return RELEASES.includes(this);
  }

  isAtLeast(version: string): boolean {
    return this.version.localeCompare(version, 'en', { numeric: true }) >= 0;
  }

  /** Returns the path of a file in the build. */
  file(path: string): string {
    const file = join(ROOT, 'build/releases', this.version, path);
    if (!existsSync(file)) throw new Error(`${file} is missing: run ALL_RELEASES=1 scripts/releases/build-releases`);
    return file;
  }

  /** The server's main file. */
  get program(): string {
    return this.file('server/dist/main.js');
  }

  readonly startServer = (options: ServerOptions = {}): Promise<ServerProcess> =>
    startServer({ ...options, program: this.program });

  /** Loads `@holdfast/client`. */
  client(): typeof import('@holdfast/client') {
    return createRequire(import.meta.url)(this.file('client/dist/index.js'));
  }

  /** Loads `@holdfast/client/fetch`, which 0.2.0 does not have. */
  fetchClient(): typeof import('@holdfast/client/fetch') {
    return createRequire(import.meta.url)(this.file('client/dist/fetch/index.js'));
  }

  /** Loads `@holdfast/client/postgres`. */
  postgresClient(): typeof import('@holdfast/client/postgres') {
    return createRequire(import.meta.url)(this.file('client/dist/postgres/index.js'));
  }
}

const SCRIPTS = join(ROOT, 'scripts/releases');
const rowsOf = (list: string): readonly string[][] => (list.match(/^\d.*/gm) ?? []).map((line) => line.split(' '));
const ALL = rowsOf(readFileSync(join(SCRIPTS, 'releases.txt'), 'utf8')).map(
  ([version = '', schema]) => new Release(version, Number(schema)),
);

function findRelease(version: string | undefined): Release {
  const release = ALL.find((each) => each.version === version);
  if (release === undefined) throw new RangeError(`unknown release: ${version}`);
  return release;
}

/** The previous release, or with `ALL_RELEASES=1` every release. */
export const RELEASES: readonly Release[] = rowsOf(
  execFileSync(join(SCRIPTS, 'selected-releases'), { encoding: 'utf8' }),
).map(([version]) => findRelease(version));
export const PREVIOUS_RELEASE = findRelease(ALL.at(-1)?.version);

// Only the previous release may run beside the current one. Tests use earlier ones for the data that they store.
export const V0_2 = findRelease('0.2.0');
export const V0_8 = findRelease('0.8.0');
export const V0_10 = findRelease('0.10.0');
export const V0_11 = findRelease('0.11.0');
export const V0_12 = findRelease('0.12.0');
export const V0_14 = findRelease('0.14.0');
export const V0_15 = findRelease('0.15.0');
export const V0_16 = findRelease('0.16.0');

/** Defines a test that needs a particular release. Unless that is selected, `.ci/release` runs it. */
export function itWith(release: Release, title: string, test: Mocha.AsyncFunc): void {
  if (release.isSelected) it(title, test);
}

/** Like `itWith`, for a suite. */
export function describeWith(release: Release, title: string, define: () => void): void {
  if (release.isSelected) describe(title, define);
}
