import type { SpawnOptions } from 'node:child_process';
import { join } from 'node:path';
import { expect } from 'chai';
import { Child } from '../child.js';
import { ROOT } from '../project-root.js';

/** Enough for a build that must download its libraries. */
export const BUILD_LIMIT_MS = 600_000;
/** A JVM starts faster without its optimising compiler. */
export const QUICK_JVM = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC'] as const;
/** Maven does not lock its local repository or its output. */
export const MAVEN = ['flock', join(ROOT, 'build/java/maven.lock'), 'mvn', '--batch-mode'] as const;

/** Runs a command, by default in the repository's root, and rejects unless it succeeds. */
export async function outputOf(command: readonly string[], options: SpawnOptions = {}): Promise<string> {
  const child = new Child(command, { cwd: ROOT, ...options });
  expect((await child.exits(BUILD_LIMIT_MS)).code, child.output).to.equal(0);
  return child.stdout.trim();
}

export function jdbcUrl(postgresUrl: string): string {
  const { host, password, pathname, username } = new URL(postgresUrl);
  return `jdbc:postgresql://${host}${pathname}?user=${username}&password=${password}`;
}
