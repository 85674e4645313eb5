import { type Client, HoldfastError, type Lease, OutcomeUnknownError } from '../../index.js';
import { NotStartedError, type RunTickOptions } from '../../jobs/owed-tick.js';
import { withPermissionLine } from '../../jobs/permission-lines.js';
import type { CatchUp } from '../../jobs/schedule-options.js';
import { tickKey } from '../../jobs/tick-key.js';
import type { TickSpan } from '../../jobs/tick-times.js';
import { OutageWait } from '../../once/outage-wait.js';
import { SystemClock } from '../../runtime/system-clock.js';
import type { ServerIntent } from '../../transport/intent-calls.js';
import type { ChildOptions, Io } from '../args/definition.js';
import type { ServerOptions } from '../args/global-flags.js';
import type { LeaseOptions } from '../args/lease-flags.js';
import { roughDuration } from '../duration.js';
import { explain } from '../errors.js';
import { EXIT } from '../exit-codes.js';
import type { Logger } from '../output/logger.js';
import { isUnstarted } from '../run/held-command.js';
import { Interruption } from '../run/interruption.js';
import { connectInterruptibly, trapSignals } from '../run/run-command.js';
import type { SignalTrap } from '../run/signal-trap.js';
import { runForTick } from './tick-process.js';

/** When the ticks of a job are due. */
export type TickTimes = Readonly<
  { cron: string; timeZone: string } | { everyMs: number } | { atMs: number; isExtraRun: boolean }
>;

interface TickCommandOptions extends ServerOptions, ChildOptions, LeaseOptions {
  readonly name: string;
  readonly times: TickTimes;
  readonly toleranceMs: number;
  readonly catchUp: CatchUp;
}

const POLL_MS = 500;
const REPORT_EVERY_MS = 60_000;
/** A start this long after its tick is no mere delay of the scheduler. Time zones differ by 15 minutes or more. */
const SUSPICIOUS_DELAY_MS = 300_000;
/** How early a scheduler may start: an hour, by a change of the clocks or by other zone data, and a margin. */
const MAX_EARLY_MS = 65 * 60_000;
/** Between ticks that are at most this far apart, an early start cannot be told from a late one. */
const MIN_GAP_MS = 2 * 3_600_000;
const REMEDY = "if this repeats, make the scheduler's times and zone agree with the flags";

const clock = new SystemClock();

/** A tick, and the times at which the next two are due. */
type Ticks = readonly [atMs: number, nextMs: number, afterNextMs: number];

/** How the command has ended. `code` is the exit code of this process. `error`: it could not be run or supervised. */
type RunResult =
  | { readonly kind: 'ended' | 'notStarted'; readonly code: number }
  | { readonly kind: 'error'; readonly error: unknown };

/** Runs `holdfast tick`: handles the latest tick of a job as a replica with `catchUp` does. Returns the exit code. */
export async function tickCommand(options: TickCommandOptions, { environment, logger }: Io): Promise<number> {
  const { catchUp, times, toleranceMs } = options;
  const signals = trapSignals(logger);
  const startMs = clock.wallMs();
  // Only a server knows the ticks of a cron expression. Until one answers, assume the tick that is owed the longest.
  const [atMs, nextMs] = 'cron' in times ? [startMs + toleranceMs, Infinity] : localTicks(times, startMs + toleranceMs);
  const untilMs = isEarly(atMs, nextMs) ? nextMs + catchUp.withinMs : Math.min(atMs + catchUp.withinMs, nextMs);
  const { client } = await connectInterruptibly({ ...options, waitMs: untilMs - startMs }, signals, logger);
  const call = new TickCall(client, options, environment, signals, logger);
  try {
    return await call.interruption.race(call.run(startMs, untilMs));
  } finally {
    await call.interruption.race(client.close()).catch(() => undefined);
  }
}

function localTicks(times: Exclude<TickTimes, { cron: string }>, upToMs: number): Ticks {
  if ('atMs' in times) return [times.atMs, Infinity, Infinity];
  const atMs = upToMs - (upToMs % times.everyMs);
  return [atMs, atMs + times.everyMs, atMs + 2 * times.everyMs];
}

/** Whether the scheduler has probably started this process for the next tick. */
function isEarly(atMs: number, nextMs: number): boolean {
  return nextMs - atMs > MIN_GAP_MS && nextMs - clock.wallMs() <= MAX_EARLY_MS;
}

/** Runs the command for one tick, at most once, or else waits for that tick's record. */
class TickCall {
  readonly interruption: Interruption;
  /** From then on, signals go to the command instead of ending this call. */
  #hasStarted = false;
  /** Resolves when the command's processes are gone, and never rejects. */
  #result: Promise<RunResult> | undefined;

  constructor(
    private readonly client: Client,
    private readonly options: TickCommandOptions,
    readonly environment: NodeJS.ProcessEnv,
    private readonly signals: SignalTrap,
    readonly logger: Logger,
  ) {
    this.interruption = new Interruption(signals, () => this.#hasStarted);
  }

  async run(startMs: number, untilMs: number): Promise<number> {
    const { catchUp, maxHoldMs, name, times, toleranceMs, ttlMs } = this.options;
    const ticks = await this.#findTicks(untilMs);
    const isOwed = clock.wallMs() < ticks[0] + catchUp.withinMs && !isEarly(ticks[0], ticks[1]);
    if (!('atMs' in times))
      this.client.declarations.keep(name, { ...times, since: catchUp.since }, isOwed ? ticks[0] : undefined);
    const [atMs, nextMs] = await this.#chooseTick(ticks);
    if (startMs - atMs > Math.min(SUSPICIOUS_DELAY_MS, catchUp.withinMs)) {
      this.#log('late_start', atMs, `was due ${roughDuration(startMs - atMs)} before this start; ${REMEDY}`);
    }
    const { signal } = this.interruption.abort;
    const isExtraRun = 'atMs' in times && times.isExtraRun;
    const terms: RunTickOptions = {
      catchUp,
      maxHoldMs,
      toleranceMs,
      ttlMs,
      signal,
      isExtraRun,
      failsOnRefusedToken: true,
    };
    const [tick] = await Promise.allSettled([
      this.client.runTick(name, atMs, nextMs, terms, (lease) => this.#work(lease, atMs)),
    ]);
    if (tick.status === 'fulfilled' && !tick.value.ran) {
      return this.#report(atMs, tick.value.reason, await this.#awaitRecord(atMs));
    }
    // After a loss, the library does not wait until the command's processes are gone.
    const result = await this.#result;
    if (result?.kind === 'error') throw result.error;
    // The exit code of a failed command says more than the library's error.
    const hasFailed = result !== undefined && result.code !== 0;
    if (tick.status === 'rejected' && !hasFailed) throw tick.reason;
    return result?.code ?? EXIT.defect.code;
  }

  /** Returns the tick to handle, and its successor. After an early start, that is the next unless the latest is owed. */
  async #chooseTick([atMs, nextMs, afterNextMs]: Ticks): Promise<TickSpan> {
    if (!isEarly(atMs, nextMs)) return [atMs, nextMs];
    const { catchUp } = this.options;
    if (atMs > catchUp.since.getTime()) {
      const record = await this.#readRecord(atMs, this.#waitUntil(nextMs + catchUp.withinMs));
      const mayRun = record === undefined || (record.state === 'unknown' && catchUp.ifUnknown === 'retry');
      if (mayRun && clock.wallMs() < Math.min(atMs + catchUp.withinMs, nextMs)) return [atMs, nextMs];
      if (record?.state === 'in_progress') this.#log('waiting', atMs, `is still running at ${record.clientName}`);
      else if (record?.state !== 'done') this.#report(atMs, 'late', record);
    }
    const early = roughDuration(Math.max(0, nextMs - clock.wallMs()));
    this.#log('early_start', nextMs, `is due in ${early}; waiting for it; ${REMEDY}`);
    return [nextMs, afterNextMs];
  }

  /** Finds the latest tick up to now plus the tolerance. A refusal may come from a proxy that lacks the route for now. */
  async #findTicks(untilMs: number): Promise<Ticks> {
    const { times, toleranceMs } = this.options;
    if (!('cron' in times)) return localTicks(times, clock.wallMs() + toleranceMs);
    let reportAtMs = clock.nowMs();
    const isTransient = (error: unknown): boolean => {
      if (!(error instanceof HoldfastError && (error.retryable || error.code === 'REFUSED'))) return false;
      if (clock.nowMs() < reportAtMs) return true;
      reportAtMs = clock.nowMs() + REPORT_EVERY_MS;
      this.logger.log('waiting', `${error.message}; trying for another ${roughDuration(untilMs - clock.wallMs())}`);
      return true;
    };
    const ask = () => this.client.ticksAround(times.cron, times.timeZone, clock.wallMs() + toleranceMs);
    const { ticksMs, warning } = await this.#waitUntil(untilMs).retry(ask, isTransient);
    if (warning) this.logger.log('ambiguous_schedule', `ambiguous schedule: ${this.options.name}: ${warning}`);
    return ticksMs as Ticks;
  }

  #waitUntil(untilMs: number): OutageWait {
    return new OutageWait(clock, untilMs - clock.wallMs(), this.interruption.abort.signal);
  }

  /** The job's function. Its error is recorded as a failure, unless the call was cancelled or nothing was started. */
  async #work(lease: Lease, atMs: number): Promise<void> {
    // A signal may have arrived together with the grant.
    this.interruption.abort.signal.throwIfAborted();
    if (atMs <= this.options.catchUp.since.getTime())
      this.#log('unrecorded', atMs, 'gets no record: it is not after --since');
    this.#hasStarted = true;
    this.#result = this.#runCommand(lease, atMs).catch((error: unknown) => ({ kind: 'error', error }));
    const result = await this.#result;
    if (result.kind === 'error') throw isUnstarted(result.error) ? new NotStartedError() : result.error;
    if (result.kind === 'notStarted') throw new NotStartedError();
    if (result.code !== 0) throw new Error(`the command exited with ${result.code}`);
  }

  async #runCommand(lease: Lease, atMs: number): Promise<RunResult> {
    const { code, kind } = await runForTick(lease, atMs, this.options, this.signals, this);
    if (kind !== 'stopped') return { kind, code };
    // A cancelled call leaves the outcome unknown, and does not repeat the run itself.
    this.interruption.abort.abort();
    this.#reportUnknown(atMs, 'was stopped');
    return { kind: 'ended', code };
  }

  /** Waits for the end of a run elsewhere, which can outlast the tick's window. */
  async #awaitRecord(atMs: number): Promise<ServerIntent | undefined> {
    const { catchUp } = this.options;
    for (let polls = 0; ; polls += 1) {
      const wait = this.#waitUntil(clock.wallMs() + catchUp.withinMs);
      const record = await this.#readRecord(atMs, wait);
      if (record?.state !== 'in_progress') return record;
      if (polls === 0) this.#log('waiting', atMs, `is running at ${record.clientName}; waiting for its record`);
      await wait.pause(POLL_MS);
    }
  }

  async #readRecord(atMs: number, wait: OutageWait): Promise<ServerIntent | undefined> {
    const { name, namespace = 'default' } = this.options;
    try {
      return (await this.client.serverRecords?.lookUp({ namespace, key: tickKey(name, atMs) }, wait))?.intent;
    } catch (error) {
      throw withPermissionLine(error, namespace, name);
    }
  }

  /** Explains a tick that this process did not run, and returns the exit code. */
  #report(atMs: number, reason: 'claimed' | 'overlap' | 'late', record: ServerIntent | undefined): number {
    const report = (event: string, text: string, code: number): number => {
      this.#log(event, atMs, text);
      return code;
    };
    if (record?.state === 'done') return report('replayed', `was done by ${record.clientName}`, 0);
    if (record?.state === 'failed')
      return report('tick_failed', `failed at ${record.clientName}: ${record.failure?.message}`, EXIT.tickFailed.code);
    if (record !== undefined) return this.#reportUnknown(atMs, 'was begun, but recorded no outcome');
    if (reason === 'overlap') return report('overlap', "was skipped: the job's lock is held", EXIT.notAcquired.code);
    const why = atMs > this.options.catchUp.since.getTime() ? 'its window has passed' : 'it is not after --since';
    return report('not_owed', `has no record and is not owed: ${why}`, EXIT.tickNotOwed.code);
  }

  #reportUnknown(atMs: number, what: string): number {
    const { catchUp, name } = this.options;
    const text = `outcome unknown: the tick of ${name} at ${new Date(atMs).toISOString()} ${what}`;
    const key = tickKey(name, atMs);
    const { message, exitCode } = explain(
      new OutcomeUnknownError(text, undefined, { resource: key }),
      this.options.namespace,
    );
    this.logger.log('unknown', atMs > catchUp.since.getTime() ? message : text, { key });
    return exitCode;
  }

  #log(event: string, atMs: number, text: string): void {
    const { name } = this.options;
    const at = new Date(atMs).toISOString();
    this.logger.log(event, `the tick of ${name} at ${at} ${text}`, { resource: name, at });
  }
}
