import { inspect } from 'node:util';
import { checkOptions } from '../arguments/option-keys.js';
import { abortReason, checkInteger, checkName, checkSignal, checkWork, invalid } from '../arguments/validation.js';
import { ClientClosedError, HoldfastError, InvalidArgumentError, UnavailableError } from '../errors.js';
import type { Lease } from '../locks/lease.js';
import { type JobHost, pause } from './host.js';
import { withPermissionLines } from './permission-lines.js';
import {
  checkCatchUp,
  checkSchedule,
  isRecorded,
  MAX_PERIOD_MS,
  RECURRING_OPTIONS,
  type RecurringOptions,
} from './schedule-options.js';
import { runTick } from './scheduled.js';
import { checkAtStart, warnOfMovingSince } from './setup-check.js';

/** A tick that fails at once is followed by the next, so this also bounds the rate of errors. */
const MIN_INTERVAL_MS = 100;
/** The longest sleep, because the wall clock can be set, and the delay before a failed question is repeated. */
const STEP_MS = 1_000;
/** How long a list of ticks is used, so that new zone data at the servers reaches every client. */
const REFRESH_MS = 3_600_000;
/** Questions may fail for this long without a report, as they do during a restart or a rolling upgrade. */
const QUIET_MS = 3_000;
const REPORT_EVERY_MS = 60_000;

/** Implements `client.schedule`. docs/internals/jobs.md has the rules for all SDKs. @internal */
export async function schedule(
  host: JobHost,
  name: string,
  options: RecurringOptions,
  fn: (lease: Lease, at: Date) => unknown,
): Promise<void> {
  const settings = checkOptions('schedule', options, RECURRING_OPTIONS);
  const { cron, everyMs, onError, signal, timeZone } = settings;
  checkName('name', name, Number.POSITIVE_INFINITY);
  if (cron === undefined) {
    if (everyMs === undefined) throw invalid('cron', cron, 'a cron expression, unless everyMs is given');
    if (timeZone !== undefined) throw invalid('timeZone', timeZone, 'left out when everyMs is given');
    checkInteger('everyMs', everyMs, MIN_INTERVAL_MS, MAX_PERIOD_MS);
  } else {
    checkName('cron', cron);
    if (everyMs !== undefined) throw invalid('everyMs', everyMs, 'left out when cron is given');
    if (!timeZone) throw invalid('timeZone', timeZone, "the zone of cron, such as 'Europe/Berlin' or 'UTC'");
    checkName('timeZone', timeZone);
  }
  checkSchedule(settings);
  checkCatchUp(name, settings);
  if (onError !== undefined && typeof onError !== 'function') throw invalid('onError', onError, 'a function');
  checkSignal(signal);
  checkWork('fn', fn, 'a function to run for each tick');
  if (host.closing.aborted) throw abortReason(host.closing);
  warnOfMovingSince(host, name, settings);
  await new Schedule(host, name, settings, fn).run();
}

/** One call of `schedule`. Each pass of its loop handles a new tick, gets an answer from a server, or sleeps. */
class Schedule {
  /** The server's latest list of cron's ticks. */
  #ticksMs: readonly number[] = [];
  #refreshAtMs = Infinity;
  /** Whether a server has accepted the options. From then on, no error ends the call. */
  #hasStarted = false;
  /** When a failing question is next reported, by the monotonic clock. */
  #reportAtMs: number | undefined;

  constructor(
    private readonly host: JobHost,
    private readonly name: string,
    private readonly options: RecurringOptions,
    private readonly fn: (lease: Lease, at: Date) => unknown,
  ) {}

  async run(): Promise<void> {
    const { host, options } = this;
    let handledMs = -Infinity;
    while (!host.closing.aborted && !options.signal?.aborted) {
      const nowMs = Math.floor(host.clock.wallMs());
      const [atMs, nextMs] = (this.#hasStarted && this.#around(nowMs)) || [];
      if (atMs !== undefined && nextMs !== undefined && atMs > handledMs) {
        handledMs = atMs;
        await this.#handle(atMs, nextMs);
      } else if ((atMs !== undefined && nowMs < this.#refreshAtMs) || !(await this.#ask(nowMs))) {
        const untilNextMs = Math.max(0, (nextMs ?? Infinity) - host.clock.wallMs());
        await pause(host, Math.min(STEP_MS, untilNextMs), host.closing, options.signal);
      }
    }
  }

  /** Returns the latest tick that is due and the next one, if they are known. */
  #around(nowMs: number): readonly number[] | undefined {
    const { everyMs } = this.options;
    if (everyMs !== undefined) return [0, 1].map((ahead) => (Math.floor(nowMs / everyMs) + ahead) * everyMs);
    const next = this.#ticksMs.findIndex((ms) => ms > nowMs);
    return next > 0 ? this.#ticksMs.slice(next - 1, next + 1) : undefined;
  }

  async #handle(atMs: number, nextMs: number): Promise<void> {
    const { host, name, options } = this;
    // Cancelling a tick without a record could cost it on every replica.
    const signal = isRecorded(options, atMs) ? options.signal : undefined;
    try {
      const outcome = await runTick(host, name, atMs, nextMs, { ...options, signal }, this.fn);
      if (outcome.ran || outcome.reason !== 'overlap') return;
      host.warn('HOLDFAST_TICK_SKIPPED', `tick skipped: the previous run of ${name} is still going`);
    } catch (error) {
      this.#report(error, new Date(atMs));
    }
  }

  /** Fetches cron's ticks, and has the options checked at the start. Returns whether that succeeded. */
  async #ask(nowMs: number): Promise<boolean> {
    const { host } = this;
    const { cron, timeZone = '' } = this.options;
    try {
      if (cron !== undefined) {
        this.#ticksMs = await host.ticksAround(cron, timeZone, nowMs);
        // Half the list is left as a reserve for a time in which no server can answer.
        this.#refreshAtMs = Math.min(nowMs + REFRESH_MS, this.#ticksMs[this.#ticksMs.length >> 1] ?? nowMs);
      }
      const [atMs] = this.#around(nowMs) ?? [];
      if (atMs === undefined) throw new UnavailableError('the server listed no ticks around the present');
      if (!this.#hasStarted) await this.#start(atMs);
      this.#reportAtMs = undefined;
      return true;
    } catch (error) {
      if (host.closing.aborted) return false;
      if (!this.#hasStarted && (isBadOption(error) || host.refusal() !== undefined)) throw host.refusal() ?? error;
      this.#reportAtMs ??= host.clock.nowMs() + QUIET_MS;
      if (host.clock.nowMs() < this.#reportAtMs) return false;
      this.#reportAtMs = host.clock.nowMs() + REPORT_EVERY_MS;
      this.#report(error, undefined);
      return false;
    }
  }

  async #start(atMs: number): Promise<void> {
    const { host, name, options } = this;
    try {
      await checkAtStart(host, name, options, atMs);
    } catch (error) {
      if (isBadOption(error) || (error instanceof HoldfastError && error.retryable)) throw error;
      // An operator can grant a missing permission while this process runs.
      this.#report(withPermissionLines(error, host, name, options), undefined);
    }
    this.#hasStarted = true;
  }

  #report(error: unknown, at: Date | undefined): void {
    const { host, name, options } = this;
    if (host.closing.aborted && error instanceof ClientClosedError) return;
    if (options.signal?.aborted && error === options.signal.reason) return;
    const warn = (problem: unknown): void => {
      const text = at === undefined ? `job cannot run: ${name}` : `tick failed: ${name} at ${at.toISOString()}`;
      process.emitWarning(text, { code: 'HOLDFAST_JOB_FAILED', detail: inspect(problem) });
    };
    const { onError = warn } = options;
    (async () => onError(error, at))().catch(warn);
  }
}

function isBadOption(error: unknown): boolean {
  return error instanceof InvalidArgumentError || (error as HoldfastError).reason === 'INTENTS_NOT_KEPT';
}
