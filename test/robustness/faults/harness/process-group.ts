import { chmodSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Child } from '#support/child.js';
import { removeMemoryCgroup } from './memory-cgroup.js';
import { removeVethPairs } from './network-namespace.js';

/** Node.js flags that run a program and its children from source. */
const FROM_SOURCES = ['--import', 'tsx', '-C', '@holdfast/source'];

/** Runs programs one at a time, each in a process group that is killed as a whole, including on Ctrl-C. */
export class ProcessGroup<Message> {
  #running: Child | undefined;
  /** The temporary directory of all spawned processes, emptied after each group. */
  readonly #temporary = mkdtempSync(join(tmpdir(), 'holdfast-faults-'));

  constructor() {
    // Under root, PostgreSQL runs as another user, who must reach this directory and may not reach the checkout.
    chmodSync(this.#temporary, 0o755);
    process.on('exit', () => {
      this.#end();
      rmSync(this.#temporary, { recursive: true, force: true });
    });
    process.on('SIGINT', () => process.exit(130));
    process.on('SIGTERM', () => process.exit(143));
  }

  /** Resolves when the group has exited or was killed after `limitMs`. */
  async run(main: string, args: readonly string[], limitMs: number, hear: (message: Message) => void): Promise<void> {
    const env = { ...process.env, TMPDIR: this.#temporary };
    this.#running = new Child([process.execPath, ...FROM_SOURCES, main, ...args], {
      env,
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    });
    this.#running.process.on('message', hear);
    await this.#running.exits(limitMs).catch((error: Error) => console.error(error.message));
    this.#end();
  }

  #end(): void {
    const pid = this.#running?.pid;
    if (pid !== undefined) {
      void this.#running?.kill();
      removeVethPairs(pid);
      removeMemoryCgroup(pid);
    }
    this.#running = undefined;
    for (const name of readdirSync(this.#temporary)) {
      const path = join(this.#temporary, name);
      if (name.startsWith('holdfast-postgres-')) stopPostgres(path);
      // Without the cache of tsx, every scenario would compile all sources again.
      if (!name.startsWith('tsx-')) rmSync(path, { recursive: true, force: true, maxRetries: 5 });
    }
  }
}

/** Stops a PostgreSQL, even a suspended one, that a killed group has left. `pg_ctl` starts it outside the group. */
function stopPostgres(directory: string): void {
  try {
    const pid = Number.parseInt(readFileSync(join(directory, 'data/postmaster.pid'), 'utf8'), 10);
    // While `initdb` runs, the file has a negated id.
    if (pid > 0) for (const signal of ['SIGQUIT', 'SIGCONT']) process.kill(pid, signal);
  } catch {
    // PostgreSQL has already exited.
  }
}
