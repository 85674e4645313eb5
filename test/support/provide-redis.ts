import { execFileSync } from 'node:child_process';
import { requireTools } from './tools.js';

/** Whether Redis is available, with the reason and remedy if not. */
export type RedisPresence =
  { readonly kind: 'present'; readonly version: string } | { readonly kind: 'missing'; readonly why: string };

/** Puts `redis-server` on the PATH, or throws. */
export function requireRedis(): void {
  requireTools('redis-server');
}

/** Like `requireRedis`, but returns the version or the problem. */
export function provideRedis(): RedisPresence {
  try {
    requireRedis();
    const output = execFileSync('redis-server', ['--version'], { encoding: 'utf8' });
    return { kind: 'present', version: /v=(\S+)/.exec(output)?.[1] ?? 'unknown' };
  } catch (error) {
    return { kind: 'missing', why: (error as Error).message };
  }
}
