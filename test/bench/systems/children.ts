import { rmSync } from 'node:fs';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Child } from '../../support/child.js';
import { SCRATCH } from '../project-files.js';

const START_DEADLINE_MS = 120_000;
const STOP_DEADLINE_MS = 5_000;

const directories = new Set<string>();

/** Removes the data of child processes on exit. */
export function cleanUpOnExit(): void {
  process.on('exit', () => {
    for (const directory of directories) rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  });
  process.once('SIGINT', () => process.exit(130));
  process.once('SIGTERM', () => process.exit(143));
  process.once('SIGHUP', () => process.exit(129));
}

/** SIGTERM, and SIGKILL when that takes too long. */
export async function stopped(child: Child): Promise<void> {
  await child.stop(STOP_DEADLINE_MS);
}

/** A fresh directory on the disk that all systems use. */
export async function dataDirectory(name: string): Promise<string> {
  await mkdir(SCRATCH, { recursive: true });
  const directory = await mkdtemp(join(SCRATCH, `${name}-`));
  directories.add(directory);
  return directory;
}

export async function removeDirectory(directory: string): Promise<void> {
  await rm(directory, { recursive: true, force: true, maxRetries: 5 });
  directories.delete(directory);
}

/** A server whose output says when it is ready. */
export interface SpawnedServer {
  readonly child: Child;
  /** Resolves to the match of the readiness pattern. Rejects if the process exits first, or takes too long. */
  readonly ready: Promise<RegExpExecArray>;
}

/** Starts a server and matches `readyPattern` against each output line. */
export function spawnServer(
  command: string,
  args: readonly string[],
  readyPattern: RegExp,
  environment: NodeJS.ProcessEnv = process.env,
): SpawnedServer {
  const child = new Child([command, ...args], { env: environment });
  const match = (): RegExpExecArray | undefined => {
    const completeLines = child.output.split('\n').slice(0, -1);
    return completeLines.map((line) => readyPattern.exec(line)).find((found) => found !== null);
  };
  const ready = child.until(`${command} to get ready`, match, START_DEADLINE_MS);
  // Callers that do not await readiness see the failure elsewhere.
  ready.catch(() => undefined);
  return { child, ready };
}
