import { type ChildProcess, spawn } from 'node:child_process';
import { rmSync } from 'node:fs';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { SCRATCH } from '../project-files.js';

const START_DEADLINE_MS = 120_000;
const STOP_DEADLINE_MS = 5_000;
/** Amount of process output kept for error messages. */
const KEPT_OUTPUT_CHARACTERS = 4_000;

const living = new Set<ChildProcess>();
const directories = new Set<string>();

/** Kills child processes and removes their data on exit. */
export function cleanUpOnExit(): void {
  process.on('exit', () => {
    for (const child of living) child.kill('SIGKILL');
    for (const directory of directories) rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  });
  process.once('SIGINT', () => process.exit(130));
  process.once('SIGTERM', () => process.exit(143));
  process.once('SIGHUP', () => process.exit(129));
}

/** Registers a child to be killed on exit. */
export function kept(child: ChildProcess): ChildProcess {
  living.add(child);
  child.once('exit', () => living.delete(child));
  return child;
}

/** SIGTERM, and SIGKILL when that takes too long. */
export async function stopped(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = new Promise<void>((resolve) => child.once('exit', () => resolve()));
  child.kill('SIGTERM');
  const overdue = setTimeout(() => child.kill('SIGKILL'), STOP_DEADLINE_MS);
  await ended;
  clearTimeout(overdue);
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
  readonly child: ChildProcess;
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
  // Use a separate process group, so that Ctrl-C reaches only the parent, which kills the server without a drain.
  const child = kept(
    spawn(command, [...args], { stdio: ['ignore', 'pipe', 'pipe'], detached: true, env: environment }),
  );
  const ready = new Promise<RegExpExecArray>((resolve, reject) => {
    let output = '';
    let rest = '';
    let isReady = false;
    const take = (chunk: string): void => {
      if (isReady) return;
      output = (output + chunk).slice(-KEPT_OUTPUT_CHARACTERS);
      const lines = (rest + chunk).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) {
        const match = readyPattern.exec(line);
        if (match === null) continue;
        isReady = true;
        resolve(match);
      }
    };
    child.stdout?.setEncoding('utf8').on('data', take);
    child.stderr?.setEncoding('utf8').on('data', take);
    child.once('error', reject);
    setTimeout(() => reject(new Error(`${command} did not get ready:\n${output}`)), START_DEADLINE_MS).unref();
    child.once('exit', (code, signal) => reject(new Error(`${command} ended with ${code ?? signal}:\n${output}`)));
  });
  // Callers that do not await readiness see the failure elsewhere.
  ready.catch(() => undefined);
  return { child, ready };
}
