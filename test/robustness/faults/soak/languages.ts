import { readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import type { Launch } from '#support/client-process.js';
import { ROOT } from '#support/project-root.js';

/** The kinds of client process, with their titles in the report. */
export const LANGUAGES = {
  typescript: 'TypeScript',
  go: 'Go',
  forked: 'Python, forked over HTTP',
  asyncio: 'Python, asyncio in a session',
  java: 'Java',
} as const;

export type Language = keyof typeof LANGUAGES;

/** The first four also make the FIFO check, for which they connect again. */
const CAST: readonly Language[] = ['typescript', 'go', 'typescript', 'go', 'forked', 'asyncio', 'java'];
export const CLIENTS = CAST.length;

export const PYTHON_SOURCES = join(ROOT, 'sdks/python/src');
const PYTHON_CLIENT = join(ROOT, 'test/e2e/sdks/workers/soak_client.py');
const JVM_FLAGS = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-XX:-UsePerfData', '-Xlog:disable'];
/** `make soak` builds this program with the race detector. A race must end it at once, because clients get killed. */
const GO_CLIENT: Launch = {
  command: [join(ROOT, 'build/soak-client')],
  env: { GORACE: 'halt_on_error=1 atexit_sleep_ms=0' },
};

/** Returns the language of a client by its one-based number. */
export function languageOf(number: number): Language {
  const language = CAST[number - 1];
  if (language === undefined) throw new RangeError(`there is no client ${number}`);
  return language;
}

interface LaunchOptions {
  /** The environment of the clients' wall clock. */
  readonly clock?: Launch['env'];
  /** The folder in which Python and Java look for their SDK first. */
  readonly patched?: string;
}

/** Returns how to start a client, or `undefined` for TypeScript. */
export function launchOf(language: Language, { clock = {}, patched }: LaunchOptions): Launch | undefined {
  const path = (usual: string): string => (patched === undefined ? usual : `${patched}${delimiter}${usual}`);
  switch (language) {
    case 'typescript':
      return undefined;
    case 'go':
      return GO_CLIENT;
    case 'forked':
    case 'asyncio':
      // Some builds of Python give the kernel deadlines on the wall clock. With `clock`, their waits would end at once.
      return { command: [python(), PYTHON_CLIENT, language], env: { PYTHONPATH: path(PYTHON_SOURCES) } };
    case 'java':
      return { command: ['java', ...JVM_FLAGS, '-cp', path(javaClasspath()), 'soak.SoakClient'], env: clock };
  }
}

export function javaClasspath(): string {
  return readFileSync(join(ROOT, 'build/java/worker.classpath'), 'utf8');
}

function python(): string {
  const program = process.env['SDK_PYTHON'];
  if (program === undefined) throw new Error('SDK_PYTHON is not set: start the soak with make soak');
  return program;
}
