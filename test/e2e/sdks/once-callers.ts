/** Processes in four languages that run transactions with `once`. A transaction is a list of steps. */
import { join } from 'node:path';
import { installGuard, installRecords } from '@holdfast/client/postgres';
import { Child } from '#support/child.js';
import { nodeProgram } from '#support/node-program.js';
import type { TestDatabase } from '#support/postgres/postgres-server.js';
import { ROOT } from '#support/project-root.js';
import { jdbcUrl, outputOf, QUICK_JVM } from '#support/sdks/java.js';
import { PYTHON } from '#support/sdks/worker.js';

export interface Call {
  readonly key: string;
  readonly fingerprint: object;
  readonly work: readonly Step[];
  readonly result: unknown;
  /** Makes the work return something that is not JSON. */
  readonly isInvalid?: boolean;
  readonly namespace?: string;
  /** In seconds, like `keep`. */
  readonly wait?: number;
  readonly keep?: number;
}

export type Step =
  | readonly ['once', Call]
  /** `pay` adds a row for a key to `payments`. With SQLAlchemy's session and JPA, the row waits for a flush. */
  | readonly ['pay' | 'sql', string]
  | readonly ['fence', sequencer: string, name: string]
  /** `attempt` catches every error of its steps. `savepoint` rolls their changes back, and passes the error on. */
  | readonly ['attempt' | 'savepoint', readonly Step[]]
  /** These throw a checked exception; a cancellation, an `Error` or Go's panic; and a `FinalError`. */
  | readonly ['fail' | 'cancel' | 'refuse']
  /** `clear` discards an ORM's pending changes. `pause` waits for the test. */
  | readonly ['commit' | 'rollback' | 'clear' | 'pause']
  | GoStep;

/** Each `attempt` has a context of its own, and closes the rows that its steps leave open. The commit is not affected. */
type GoStep =
  /** Cancels the context after this many seconds. */
  | readonly ['expire', number]
  /** Discards the error of its steps, which share the context and the rows of the steps around them. */
  | readonly ['ignore', readonly Step[]]
  /** `abort` calls the library's `Rollback`, whereas `rollback` continues in a new transaction. */
  | readonly ['abort' | 'openRows'];

export interface Outcome {
  readonly answers: readonly { readonly result: unknown; readonly replayed: boolean }[];
  readonly caught: readonly string[];
  /** What a step or the commit threw. */
  readonly error?: string;
}

export const STACKS = {
  python: [
    'Psycopg',
    'Psycopg2',
    'AsyncPsycopg',
    'Asyncpg',
    'Django',
    'SqlAlchemyCore',
    'SqlAlchemy',
    'AsyncSqlAlchemy',
  ],
  // The last one runs inside a web request, with Boot's open-in-view.
  java: ['Jdbc', 'JdbcAutosave', 'SpringJdbc', 'SpringJpa', 'SpringJpaInView'],
  // The first two use database/sql, with the drivers pgx and lib/pq.
  go: ['Sql', 'Pq', 'Pgx', 'PgxCacheDescribe', 'PgxDescribeExec', 'PgxExec', 'PgxSimple', 'Gorm', 'GormPrepared'],
  typescript: ['Pg'],
} as const;
export type Language = keyof typeof STACKS;
export type Stack = (typeof STACKS)[Language][number];

const WORKERS = join(ROOT, 'test/e2e/sdks/workers');

/** Returns the command that starts a caller, after compiling Go's or Java's into `folder`. */
export async function callerCommand(
  language: Language,
  folder: string,
  ...mavenFlags: readonly string[]
): Promise<(url: string) => readonly string[]> {
  if (language === 'python') return (url) => [PYTHON, join(WORKERS, 'once_caller.py'), url];
  if (language === 'typescript')
    return (url) => [process.execPath, ...nodeProgram(join(WORKERS, 'once-caller.ts')), url];
  if (language === 'go') {
    const program = join(folder, 'go-caller');
    await outputOf(['go', 'build', '-race', '-o', program, './once'], { cwd: WORKERS });
    return (url) => ['env', 'GORACE=halt_on_error=1', program, url];
  }
  const java = await compileJava(join(WORKERS, 'java/once/Caller.java'), folder, ...mavenFlags);
  return (url) => [...java, 'once.Caller', jdbcUrl(url)];
}

/** Compiles a program with the SDK's jars and Boot. Returns the command that runs it, up to its class. */
export async function compileJava(source: string, folder: string, ...mavenFlags: readonly string[]): Promise<string[]> {
  const libraries = await outputOf(['scripts/tools/java-libraries', 'boot,worker', ...mavenFlags]);
  const classpath = ['-cp', `${folder}:build/java/holdfast-client.jar:build/java/holdfast-spring.jar:${libraries}`];
  await outputOf(['javac', ...QUICK_JVM.map((flag) => `-J${flag}`), ...classpath, '-d', folder, source]);
  return ['java', ...QUICK_JVM, ...classpath];
}

export class Caller {
  readonly child: Child;
  readonly #outcomes = new Map<number, Outcome>();
  readonly #paused = new Set<number>();
  #requests = 0;

  constructor(command: readonly string[], env: NodeJS.ProcessEnv = {}) {
    this.child = new Child(command, { cwd: ROOT, stdio: 'pipe', env: { ...process.env, ...env } });
    // This listener must have seen a line before the child wakes its waiters.
    let rest = '';
    this.child.process.stdout?.prependListener('data', (text: string) => {
      const lines = (rest + text).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines.filter((each) => each.startsWith('{'))) {
        const { id, isPaused, ...outcome } = JSON.parse(line);
        if (isPaused) this.#paused.add(id);
        else this.#outcomes.set(id, outcome);
      }
    });
  }

  /** Runs the steps in a transaction, and commits unless one throws. Rejects if the process dies. */
  run(stack: Stack, steps: readonly Step[], autocommit = false): Promise<Outcome> {
    return this.#outcomeOf(this.#send(stack, steps, autocommit));
  }

  /** Runs the steps up to their `pause`. Resolves to a function that runs the rest. */
  async runToPause(stack: Stack, steps: readonly Step[]): Promise<() => Promise<Outcome>> {
    const id = this.#send(stack, steps, false);
    const early = await this.child.until('a pause', () => this.#paused.delete(id) || this.#outcomes.get(id));
    if (early !== true) throw new Error(`${stack} ended before its pause: ${JSON.stringify(early)}`);
    return () => {
      this.child.send({ id });
      return this.#outcomeOf(id);
    };
  }

  #send(stack: Stack, steps: readonly Step[], autocommit: boolean): number {
    this.#requests += 1;
    this.child.send({ id: this.#requests, stack, steps, autocommit });
    return this.#requests;
  }

  #outcomeOf(id: number): Promise<Outcome> {
    return this.child.until('the end of a transaction', () => this.#outcomes.get(id));
  }
}

export async function createTables({ client }: TestDatabase): Promise<void> {
  await installGuard(client);
  await installRecords(client);
  await client.query('create table payments (id text primary key default gen_random_uuid(), key text)');
}

/** Returns a step that pays for a key once, and returns `paid`. */
export function once(key: string, call: Partial<Call> = {}): Step {
  return ['once', { key, fingerprint: { order: 42 }, work: [['pay', key]], result: 'paid', ...call }];
}

/** Returns the sequencer of a lock with a TTL of a minute. */
export function sequencerOf(name: string, token: number): string {
  const encode = (text: string): string => Buffer.from(text).toString('base64url');
  return `hfs1.${encode('default')}.x.${token}.60000..${encode(name)}.end`;
}
