import type { CatchUp } from '../../jobs/schedule-options.js';
import type { AccessOptions } from '../../settings/access-options.js';
import type { AccessFlags } from '../../settings/environment.js';
import type { AdminCommand } from '../../transport/admin-calls.js';

/** The connection options of every command. */
export interface ServerOptions {
  readonly servers: readonly string[];
  /** `undefined`: the server's default namespace. */
  readonly namespace: string | undefined;
  readonly connectTimeoutMs: number;
  /** TLS and authentication. */
  readonly access: AccessOptions;
}

/** `holdfast run`. */
export interface RunOptions extends ServerOptions {
  readonly names: readonly string[];
  /** The program and its arguments. */
  readonly command: readonly [string, ...string[]];
  /** `undefined`: the server's default. */
  readonly ttlMs: number | undefined;
  readonly waitMs: number;
  /** The minimum hold time, which applies even if the command exits sooner. */
  readonly holdLeastMs: number | undefined;
  readonly maxHoldMs?: number;
  /** The exit code if another client holds the lock. */
  readonly conflictExitCode?: number;
  /** The lease ids of enclosing `holdfast run` commands, innermost first. */
  readonly under: readonly string[];
  /** `undefined`: follows from the TTL. */
  readonly killAfterMs: number | undefined;
  /** Forwarded signals do not reach the command's descendants. */
  readonly signalCommandOnly?: true;
  readonly clientName: string | undefined;
  /** The value to publish with the lease. */
  readonly value: string | undefined;
  /** Set for a read lock. */
  readonly isShared?: true;
  /** The semaphore's limit. */
  readonly permitsOf?: number;
  /** How many permits to take. Default 1. */
  readonly permits?: number;
  /** Other commands may use a different limit. */
  readonly isResizable?: true;
}

/** `holdfast once`. */
export interface OnceCommandOptions
  extends Pick<
    RunOptions,
    Exclude<keyof RunOptions, 'names' | 'holdLeastMs' | 'value' | 'isShared' | 'permitsOf' | 'permits' | 'isResizable'>
  > {
  readonly key: string;
  /** Identifies the request. Reusing the key with another fingerprint fails. */
  readonly fingerprint: string | undefined;
  /** What to do if an earlier run recorded no outcome. */
  readonly ifUnknown: 'fail' | 'retry';
  /** Exit codes that mean the command had no effect and may run again. */
  readonly againOn: readonly number[];
  /** Ranges of such codes, which apply only to a command that was neither stopped nor killed. */
  readonly againOnRanges: readonly (readonly [from: number, to: number])[];
  /** Whether exit code 0 after a stop signal also leaves the outcome unknown. */
  readonly unknownIfStopped?: boolean;
}

/** When the ticks of a job are due. */
export type TickTimes =
  | { readonly cron: string; readonly timeZone: string }
  | { readonly everyMs: number }
  | { readonly atMs: number };

/** `holdfast tick`. */
export interface TickCommandOptions
  extends ResourceOptions,
    Pick<RunOptions, 'command' | 'ttlMs' | 'maxHoldMs' | 'killAfterMs' | 'under' | 'clientName'> {
  readonly times: TickTimes;
  readonly toleranceMs: number;
  readonly catchUp: CatchUp;
}

/** `holdfast acquire`. */
export type AcquireCommandOptions = Omit<RunOptions, 'command' | 'under' | 'killAfterMs'>;

/** `holdfast extend` and `holdfast release`. */
export interface HandleOptions extends ServerOptions {
  /** The output of `holdfast acquire`. */
  readonly handle: string;
}

/** `holdfast run --use-handle`. */
export interface HandleRunOptions
  extends HandleOptions,
    Pick<RunOptions, 'command' | 'killAfterMs' | 'signalCommandOnly' | 'under'> {
  /** A name that the handle must hold. */
  readonly name: string;
}

/** `holdfast ls`. */
export interface ListOptions extends ServerOptions {
  readonly prefix: string;
  readonly allNamespaces: boolean;
  /** The minimum age of listed leases. Default: 0. */
  readonly olderMs?: number;
}

/** The options of a command on one resource. */
export interface ResourceOptions extends ServerOptions {
  readonly name: string;
}

/** `holdfast leader`. */
export interface LeaderOptions extends ResourceOptions {
  /** How long to wait for a leader. */
  readonly waitMs: number;
}

/** The options of an admin command. */
export interface AdminOptions extends ServerOptions {
  readonly order: AdminCommand;
}

/** `holdfast intents`, which lists the idempotency records of `once`. */
export interface IntentsOptions extends ServerOptions {
  readonly prefix: string;
  readonly allNamespaces: boolean;
  readonly unfinished: boolean;
}

/** `holdfast intents settle`, with which an operator records the outcome of an interrupted `once`. */
export interface SettleOptions extends ServerOptions {
  readonly key: string;
  /** JSON text; `undefined`: nothing was done. */
  readonly result: string | undefined;
}

/** `holdfast jobs`, which shows the recorded ticks of scheduled jobs. */
export interface JobsOptions extends ServerOptions {
  /** `undefined`: all jobs. */
  readonly name: string | undefined;
  readonly expectWithinMs: number | undefined;
}

/** `holdfast intents export` and `import`. */
export interface TransferOptions extends ServerOptions {
  readonly operation: 'export' | 'import';
  /** The file to import; `-` for stdin. */
  readonly file: string;
}

/** The durations of `admin wait`. */
export interface WaitTimes {
  /** How long all nodes of the store must have been voting on grants. */
  readonly settleMs: number;
  readonly timeoutMs: number;
}

/** `holdfast watch` and `holdfast top`. */
export interface ViewOptions extends Omit<ListOptions, 'olderMs'> {
  readonly everyMs: number;
  /** Whether to show changes immediately, which is the case unless `--every` is given. */
  readonly isImmediate: boolean;
}

/** A parsed command line. */
export type CommandLine =
  | { readonly kind: 'run'; readonly json: boolean; readonly options: RunOptions }
  | { readonly kind: 'runWithHandle'; readonly json: boolean; readonly options: HandleRunOptions }
  | { readonly kind: 'once'; readonly json: boolean; readonly options: OnceCommandOptions }
  | { readonly kind: 'tick'; readonly json: boolean; readonly options: TickCommandOptions }
  | { readonly kind: 'acquire'; readonly json: boolean; readonly options: AcquireCommandOptions }
  | { readonly kind: 'extend' | 'release'; readonly json: boolean; readonly options: HandleOptions }
  | { readonly kind: 'intents'; readonly json: boolean; readonly options: IntentsOptions }
  | { readonly kind: 'jobs'; readonly json: boolean; readonly options: JobsOptions }
  | { readonly kind: 'settle'; readonly json: boolean; readonly options: SettleOptions }
  | { readonly kind: 'transfer'; readonly json: boolean; readonly options: TransferOptions }
  | { readonly kind: 'ls'; readonly json: boolean; readonly options: ListOptions }
  | { readonly kind: 'explain'; readonly json: boolean; readonly options: ResourceOptions }
  | { readonly kind: 'leader'; readonly json: boolean; readonly options: LeaderOptions }
  | { readonly kind: 'nodes'; readonly json: boolean; readonly options: ServerOptions }
  | { readonly kind: 'wait'; readonly json: boolean; readonly options: ServerOptions & WaitTimes }
  | { readonly kind: 'order'; readonly json: boolean; readonly options: AdminOptions }
  | { readonly kind: 'sessions' | 'servers' | 'doctor'; readonly json: boolean; readonly options: ServerOptions }
  | { readonly kind: 'watch' | 'top'; readonly json: boolean; readonly options: ViewOptions }
  /** Help or version: for stdout. */
  | { readonly kind: 'print'; readonly text: string }
  /** No command was given: help, for stderr. */
  | { readonly kind: 'usage'; readonly text: string };

/** The raw flags of all commands. */
export interface Flags extends AccessFlags {
  readonly server?: readonly string[];
  readonly namespace?: string;
  readonly connectTimeout: string;
  readonly json?: boolean;
  readonly ttl?: string;
  readonly wait?: string;
  readonly killAfter?: string;
  readonly holdAtLeast?: string;
  readonly maxHold?: string;
  readonly expectWithin?: string;
  readonly conflictExitCode?: string;
  readonly and?: readonly string[];
  readonly name?: string;
  readonly value?: string;
  readonly shared?: boolean;
  readonly permitsOf?: string;
  readonly permits?: string;
  readonly resizable?: boolean;
  readonly signalCommandOnly?: boolean;
  readonly useHandle?: boolean;
  readonly allNamespaces?: boolean;
  readonly nodes?: boolean;
  readonly older?: string;
  readonly every?: string;
  readonly without?: string;
  readonly always?: boolean;
  readonly now?: boolean;
  readonly lease?: string;
  readonly yes?: boolean;
  readonly fingerprint?: string;
  readonly ifUnknown?: string;
  readonly againOn?: string;
  readonly unknownIfStopped?: boolean;
  readonly cron?: string;
  readonly timeZone?: string;
  readonly at?: string;
  readonly within?: string;
  readonly since?: string;
  readonly tolerance?: string;
  readonly unfinished?: boolean;
  readonly done?: string;
  readonly notDone?: boolean;
}
