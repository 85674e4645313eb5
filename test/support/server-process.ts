import { rmSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Child, type NodeLaunch, type ProcessEnd, type ProcessRun } from './child.js';
import { eventually, PATIENCE_MS } from './deadline.js';
import { nodeProgram } from './node-program.js';
import { ROOT } from './project-root.js';

const MAIN = fileURLToPath(new URL('../../server/src/main.ts', import.meta.url));
const STOP_DEADLINE_MS = 10_000;

/** The `program` for what only this version's server can do, because `SERVER_PROGRAM` may name an older one. */
export const CURRENT_SERVER = join(ROOT, 'server/dist/main.js');

/** A line of the server's log. */
export interface LogLine {
  readonly level: string;
  readonly msg: string;
  readonly event?: string;
  readonly [field: string]: unknown;
}

export interface ServerOptions extends NodeLaunch {
  /** Flags besides those for addresses and data directory; a repeated flag wins. */
  readonly args?: readonly string[];
  /** Default: a temporary directory, removed by `stop` or at exit. A supplied directory is kept. */
  readonly dataDir?: string;
  /** The main file of another build of the server. */
  readonly program?: string;
}

/** A server in a process of its own, ready to serve. */
export interface ServerProcess {
  /** `host:port` or `unix:path`, as the server bound it. */
  readonly address: string;
  /** The metrics endpoint; `undefined` when it is off. */
  readonly metricsUrl: string | undefined;
  /** The base URL of the HTTP API; empty without `--http-listen`. */
  readonly httpUrl: string;
  readonly pid: number;
  readonly dataDir: string;
  /** Everything logged so far. */
  readonly logs: readonly LogLine[];
  /** Resolves when the process is gone. */
  readonly ended: Promise<ProcessEnd>;
  /** Resolves to the first matching log line, past or future. Rejects if the process exits first. */
  logged(fits: (line: LogLine) => boolean): Promise<LogLine>;
  /** Sends a signal; does not wait. */
  signal(name: NodeJS.Signals): void;
  /** SIGKILL by default; resolves when the process is gone. */
  kill(name?: NodeJS.Signals): Promise<ProcessEnd>;
  /** SIGTERM, and SIGKILL when that takes more than 10 s; then the temporary data directory is removed. */
  stop(): Promise<ProcessEnd>;
}

const temporary = new Set<string>();
process.on('exit', () => {
  for (const directory of temporary) rmSync(directory, { recursive: true, force: true });
});

/** Flags that bind free ports. */
export const ANY_PORTS = ['--listen', '127.0.0.1:0', '--metrics-listen', '127.0.0.1:0'] as const;

/** Starts a server from the sources on free ports and waits until it is ready. */
export async function startServer(options: ServerOptions = {}): Promise<ServerProcess> {
  const dataDir = options.dataDir ?? (await temporaryDirectory());
  const args = [...ANY_PORTS, '--data-dir', dataDir, ...(options.args ?? [])];
  const child = spawnServer({ ...options, args, env: { ...choicesFor(args), ...options.env } });
  const logs: LogLine[] = [];
  child.onLine('stderr', (line) => logs.push(...parseLine(line)));
  const logged: ServerProcess['logged'] = (fits) => child.until("a line of the server's log", () => logs.find(fits));
  const stop = async (): Promise<ProcessEnd> => {
    const end = await child.stop(STOP_DEADLINE_MS);
    if (temporary.has(dataDir)) await rm(dataDir, { recursive: true, force: true });
    return end;
  };
  try {
    const { address, metrics, http = '', pid } = await logged((line) => line.event === 'ready');
    return {
      address: String(address),
      metricsUrl: typeof metrics === 'string' ? metrics : undefined,
      httpUrl: String(http),
      pid: Number(pid),
      dataDir,
      logs,
      ended: child.ended,
      logged,
      signal: (name) => child.signal(name),
      kill: (name = 'SIGKILL') => {
        child.signal(name);
        return child.exits();
      },
      stop,
    };
  } catch (error) {
    // A supplied directory may belong to another server.
    await (options.dataDir === undefined ? stop() : child.kill());
    throw error;
  }
}

/** Makes the choices that these flags demand. They are variables, because an earlier release exits on a new flag. */
function choicesFor(args: readonly string[]): Readonly<Record<string, string>> {
  const has = (...flags: readonly string[]): boolean => flags.some((flag) => args.includes(flag));
  const lacksPermissions = has('--tokens', '--jwt-keys', '--tls-client-ca') && !has('--permissions');
  const listsStandbys = args.some((arg) => /^postgres:\/\/[^/]*,/.test(arg));
  return {
    ...(listsStandbys && { HOLDFAST_POSTGRES_ASYNCHRONOUS_STANDBYS: 'true' }),
    ...(lacksPermissions && { HOLDFAST_WITHOUT_PERMISSIONS: 'true' }),
    ...(has('--insecure') && { HOLDFAST_CREATE_STORE: 'true' }),
  };
}

/** Resolves when a server's store says that it can grant. */
export async function canGrant(server: ServerProcess, token?: string): Promise<void> {
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  await eventually(PATIENCE_MS, 'a server that can grant', async () => {
    const metrics = await (await fetch(server.metricsUrl ?? '', { headers })).text();
    return metrics.includes('\nholdfast_store_available 1\n') ? true : undefined;
  });
}

/** Resolves to the number of acquires that a server has answered. */
export async function acquiresAt(server: ServerProcess): Promise<number> {
  const metrics = await (await fetch(server.metricsUrl ?? '')).text();
  return [...metrics.matchAll(/^holdfast_acquires_total\S* (\d+)$/gm)].reduce(
    (sum, [, count]) => sum + Number(count),
    0,
  );
}

async function temporaryDirectory(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-'));
  temporary.add(directory);
  return directory;
}

/** Runs the server with exactly these flags until it ends. */
export function runServer(options: ServerOptions): Promise<ProcessRun> {
  return spawnServer(options).result();
}

function spawnServer(options: ServerOptions): Child {
  const inherited = Object.entries(process.env).filter(([name]) => !/^(HOLDFAST|OTEL)_/.test(name));
  const main = options.program ?? process.env['SERVER_PROGRAM'];
  const program = main === undefined ? nodeProgram(MAIN, options.nodeArgs) : [...(options.nodeArgs ?? []), main];
  const command = [...(options.inside ?? []), process.execPath, ...program, ...(options.args ?? [])];
  return new Child(command, { cwd: ROOT, env: { ...Object.fromEntries(inherited), ...options.env } });
}

/** Lines that are not JSON come from Node itself; they stay visible in the errors. */
function parseLine(line: string): readonly LogLine[] {
  try {
    return [JSON.parse(line) as LogLine];
  } catch {
    return [];
  }
}
