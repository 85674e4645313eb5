import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { Block } from './markdown-blocks.js';
import { ROOT } from './project-root.js';

/** The address every example uses. */
const DEFAULT_ADDRESS = 'localhost:7420';
const DEFAULT_HTTP_URL = 'http://localhost:7422';

/** Setup code prepended to an example, by the tag on its block. */
const PRELUDES: Readonly<Record<string, string>> = {
  client: `import { connect, HoldfastError, LeaseLostError, DeadlockError, WaitTimeoutError } from '@holdfast/client';
import type { Client } from '@holdfast/client';
void [HoldfastError, LeaseLostError, WaitTimeoutError];
await using client: Client = await connect('${DEFAULT_ADDRESS}', { name: 'docs' });
let work = async (..._: readonly unknown[]): Promise<void> => {};
void work;
`,
  postgres: `import pg from 'pg';
const pool = new pg.Pool({ connectionString: process.env['DATABASE_URL'] });
await using _pool = { [Symbol.asyncDispose]: () => pool.end() };
`,
  redis: `import { Redis } from 'ioredis';
const redis = new Redis(process.env['REDIS_URL'] ?? '');
await using _redis = { [Symbol.asyncDispose]: async () => redis.disconnect() };
`,
  bank: `const refunds = new Map<string, string>();
const bank = {
  findRefund: async (key: string) => refunds.get(key),
  refund: async (key: string, _: AbortSignal) => refunds.set(key, 'R-1') && 'R-1',
};
`,
  // A real signal would stop the test process.
  sigterm: `import { EventEmitter } from 'node:events';
const process = Object.assign(new EventEmitter(), { exit: () => {} });
work = async () => void process.emit('SIGTERM');
`,
  closing: 'work = async () => void client.close({ finishWithinMs: 10_000 });\n',
  stopped: 'const process = { on: (_: string, listener: () => unknown) => setTimeout(listener, 500) };\n',
  endless: `const enough = new Error('ends the loop');
work = () => Promise.reject(enough);
try {
`,
};

/** Code appended to an example, by the tag on its block. It calls what the example only defines, or ends it. */
const EPILOGUES: Readonly<Record<string, string>> = {
  sigterm: `await Promise.all(process.listeners('SIGTERM').map((listener) => listener()));\n`,
  endless: '} catch (error) { if (error !== enough) throw error; }\n',
  stampede: `let computed = 0;
await Promise.all([1, 2, 3].map(() => cached('prices', async () => String(++computed))));
if (computed !== 1) throw new Error('the entry was computed more than once');
`,
  overtaken: `import { deepStrictEqual, rejects } from 'node:assert';
await pool.query("insert into orders values (77, 'paid')");
const stalled = await client.using('orders/77', async (lease) => lease.tokens);
const cancel = "update orders set state = 'cancelled' where id = 77";
work = () => rejects(fencedTransaction(pool, stalled, (tx) => tx.query(cancel), { withinMs: 30_000 }), LeaseLostError);
await ship(77);
deepStrictEqual((await pool.query('select state from orders where id = 77')).rows, [{ state: 'shipped' }]);
`,
  throttled: `const startedMs = performance.now();
const callsMs: number[] = [];
work = async () => void callsMs.push(performance.now() - startedMs);
await Promise.all(Array.from({ length: 21 }, callPartner));
const isEarly = (ms: number, index: number): boolean => ms < Math.floor(index / 10) * 950;
if (callsMs.length !== 21 || callsMs.some(isEarly)) throw new Error('the rate was not kept: ' + callsMs);
`,
  redelivery: `const job = { id: crypto.randomUUID(), handle: (await locks.acquire('exports/43')).handOff() };
let runs = 0;
work = async () => void ++runs;
await runExport(job);
await runExport(job);
if (runs !== 1) throw new Error('the job did not run exactly once');
`,
  billing: `await app.get(Billing).refund('42');\nawait app.close();\n`,
};

/** A folder for examples as files, inside the project so that packages are found. */
export class SnippetFolder {
  readonly path: string;

  constructor(private readonly httpUrl = DEFAULT_HTTP_URL) {
    mkdirSync(join(ROOT, 'build'), { recursive: true });
    this.path = mkdtempSync(join(ROOT, 'build', 'snippets-'));
  }

  /** Writes an example for a server at `address`, whose certificates and tokens are in `files`; returns its file. */
  write(block: Block, address = DEFAULT_ADDRESS, files = ''): string {
    const prelude = block.words.map((word) => PRELUDES[word] ?? '').join('');
    const epilogue = block.words.map((word) => EPILOGUES[word] ?? '').join('');
    const file = join(this.path, `${block.page.replaceAll('/', '-')}-${block.line}.${extensionOf(block)}`);
    // Top-level await requires a module, and so an import or export.
    const ending = block.language === 'ts' ? '\nexport {};\n' : '';
    const placed = block.text.replaceAll(/(?<=readFileSync\(')/g, files === '' ? '' : `${files}/`);
    const source = (prelude + placed + epilogue + ending).replaceAll(DEFAULT_HTTP_URL, this.httpUrl);
    writeFileSync(file, source.replaceAll(DEFAULT_ADDRESS, address));
    return file;
  }

  remove(): void {
    rmSync(this.path, { recursive: true, force: true });
  }
}

function extensionOf({ language, words }: Block): string {
  if (language === 'ts') return 'ts';
  return words.includes('commonjs') ? 'cjs' : 'mjs';
}

/** Runs Node.js to completion and returns its output. Rejects with the output on failure. */
export async function runNode(...args: readonly string[]): Promise<string> {
  return run(process.execPath, ...args);
}

export async function run(program: string, ...args: readonly string[]): Promise<string> {
  const child = spawn(program, args, { cwd: ROOT, stdio: ['ignore', 'pipe', 'pipe'] });
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  if (code !== 0) throw new Error(`${program} ${args.join(' ')} exited with ${code}:\n${stdout}${stderr}`);
  return stdout;
}

/** Node.js flags that resolve workspace imports to their sources. */
export const FROM_SOURCES = ['--import', 'tsx', '--conditions', '@holdfast/source'] as const;
