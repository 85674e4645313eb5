import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { ROOT } from './project-root.js';
import { type ServerOptions, type ServerProcess, startServer } from './server-process.js';

/** A released version, as `scripts/releases/build-releases` builds it. */
class Release {
  constructor(
    readonly version: string,
    /** The PostgreSQL schema version that this release installs. */
    readonly schema: number,
  ) {}

  /** Whether its servers may share a store with today's. */
  get runsAlongside(): boolean {
    return this.version.localeCompare('0.6.0', 'en', { numeric: true }) >= 0;
  }

  /** Returns the path of a file in the build. */
  file(path: string): string {
    const file = join(ROOT, 'build/releases', this.version, path);
    if (!existsSync(file)) throw new Error(`${file} is missing: run scripts/releases/build-releases`);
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

export const V0_2 = new Release('0.2.0', 10);
export const V0_3 = new Release('0.3.0', 14);
export const V0_4 = new Release('0.4.0', 16);
export const V0_5 = new Release('0.5.0', 17);
export const V0_6 = new Release('0.6.0', 18);
export const V0_7 = new Release('0.7.0', 18);
export const V0_8 = new Release('0.8.0', 20);
export const V0_9 = new Release('0.9.0', 21);
export const V0_10 = new Release('0.10.0', 22);
export const RELEASES = [V0_2, V0_3, V0_4, V0_5, V0_6, V0_7, V0_8, V0_9, V0_10] as const;
