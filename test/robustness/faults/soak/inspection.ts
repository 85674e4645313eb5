import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { eventually, PATIENCE_MS } from '#support/deadline.js';
import type { ServerProcess } from '#support/server-process.js';

const PRELOADED = new URL('./inspected-process.mjs', import.meta.url).href;

/** A process's resource usage right after garbage collection. */
export interface Inspection {
  /** Heap size without compiled code. */
  readonly heapBytes: number;
  readonly residentBytes: number;
  /** Open file descriptors. */
  readonly files: number;
  /** Handles that keep the event loop alive, by kind. */
  readonly resources: Readonly<Record<string, number>>;
}

/** Inspects servers that were started with `env`. */
export class Inspector {
  /** Environment that enables inspection in a server. */
  readonly env: Readonly<Record<string, string>>;

  constructor(private readonly folder: string) {
    mkdirSync(folder, { recursive: true });
    this.env = { INSPECTIONS: folder, NODE_OPTIONS: `--import=${PRELOADED}` };
  }

  async inspect(server: ServerProcess): Promise<Inspection> {
    const file = join(this.folder, `${server.pid}.json`);
    rmSync(file, { force: true });
    server.signal('SIGUSR2');
    return eventually(PATIENCE_MS, `the inspection of process ${server.pid}`, () =>
      existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as Inspection) : undefined,
    );
  }
}
