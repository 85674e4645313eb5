import { lineAt } from './source-text.js';
import type { SourceFile } from './source-tree.js';

/** Matches an identifier used as a variable, but not as a member or object key. */
const variable = (text: string): RegExp => new RegExp(`(?<![\\w$.])${text}(?![\\w$]|\\??:)`, 'g');

/** Global clocks, timers and randomness. Product code gets these through ports so that it can run in virtual time. */
export const AMBIENT: ReadonlyMap<string, RegExp> = new Map([
  ['Date.now', variable('Date\\s*\\.\\s*now')],
  ['new Date()', variable('new\\s+Date\\s*\\(\\s*\\)')],
  ['performance', variable('performance')],
  ['hrtime', /\bhrtime\b/g],
  ['setTimeout', variable('setTimeout')],
  ['setInterval', variable('setInterval')],
  ['setImmediate', variable('setImmediate')],
  ['nextTick', /\bnextTick\b/g],
  ['AbortSignal.timeout', variable('AbortSignal\\s*\\.\\s*timeout')],
  ['globalThis', variable('globalThis')],
  ['Math.random', /\bMath\s*\.\s*random\b/g],
  ['randomUUID', /\brandomUUID\b/g],
  ['crypto', variable('crypto')],
]);

/** Modules that expose timers, which can be imported under any name. */
const TIMER_MODULES = /^(?:node:)?(?:timers|timers\/promises|perf_hooks)$/;

/** Allowlist of globals, by file. */
export const GRANTS: ReadonlyMap<string, readonly string[]> = new Map([
  [
    'server/src/process/system-clock.ts',
    ['Date.now', 'performance', 'setTimeout', 'setImmediate', 'nextTick', 'node:timers'],
  ],
  ['server/src/process/system-random.ts', ['Math.random']],
  // Generates a file name that is unique across servers.
  ['server/src/store/embedded/directory/directory-lock.ts', ['randomUUID']],
  // Exporters and spans need timestamps and durations, which never affect a lease.
  ['server/src/telemetry/metric-data.ts', ['Date.now']],
  ['server/src/telemetry/metrics-endpoint.ts', ['Date.now']],
  ['server/src/telemetry/tracing.ts', ['performance']],
  // OpenTelemetry registers its context manager in a global.
  ['client/src/runtime/trace-context.ts', ['globalThis']],
  // Counts turns of the real event loop, which accepts one connection in each.
  ['server/src/rpc/connections/listener.ts', ['setImmediate']],
  // Measures the event loop itself.
  ['server/src/telemetry/process-metrics.ts', ['setInterval', 'node:perf_hooks']],
  ['testing/src/virtual-clock.ts', ['Date.now', 'setImmediate', 'node:timers']],
  ['client/src/unary/web-runtime.ts', ['Date.now', 'performance', 'setTimeout']],
  ['client/src/runtime/system-random.ts', ['crypto']],
  ['client/src/runtime/system-clock.ts', ['Date.now', 'performance', 'setTimeout', 'setImmediate', 'node:timers']],
]);

/** Returns one message for each use of a global that is not allowlisted. */
export function ambientViolations(file: SourceFile, grants = GRANTS): readonly string[] {
  const granted = grants.get(file.path) ?? [];
  const reached = [...AMBIENT].flatMap(([name, pattern]) =>
    [...file.code.matchAll(pattern)].map((match) => ({ name, line: lineAt(file.code, match.index) })),
  );
  const imported = file.imports
    .filter(({ specifier, typeOnly }) => !typeOnly && TIMER_MODULES.test(specifier ?? ''))
    .map(({ specifier = '', line }) => ({ name: specifier, line }));
  return [...reached, ...imported]
    .filter(({ name }) => !granted.includes(name))
    .map(({ name, line }) => `${file.path}:${line}: ${name}`);
}
