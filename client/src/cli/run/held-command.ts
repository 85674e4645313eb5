import type { Lease } from '../../index.js';
import { SystemClock } from '../../runtime/system-clock.js';
import { randomId } from '../../runtime/system-random.js';
import { abortMarginMs, defaultKillAfterMs, maxStopMs } from '../../timeline.js';
import type { ChildOptions } from '../args/definition.js';
import { checkKillAfter, type LeaseOptions } from '../args/lease-flags.js';
import { UsageError } from '../args/usage-error.js';
import { durationText, roughDuration } from '../duration.js';
import type { Logger } from '../output/logger.js';
import { type CommandEnd, type CommandOutput, CommandProcess } from './command-process.js';
import type { SignalTrap } from './signal-trap.js';
import { type Stop, type SupervisedLease, Supervisor } from './supervisor.js';

export interface HeldOptions extends ChildOptions, Pick<LeaseOptions, 'killAfterMs' | 'maxHoldMs'> {
  /** Forwarded signals do not reach the command's descendants. */
  readonly signalCommandOnly?: boolean;
}

/** How long to wait for killed processes to exit. */
const EXIT_TIMEOUT_MS = 2_000;
const EXIT_POLL_MS = 10;
/** Signals that ask a command to end. Others, such as SIGHUP, may ask it to reload. */
export const STOP_SIGNALS = ['SIGINT', 'SIGQUIT', 'SIGTERM'] as const;

/** The command's exit, or the loss of its lease. `isGone` is true if all its processes have exited. */
export type HeldEnd = CommandEnd | { readonly kind: 'lost'; readonly isGone: boolean };

/** The part of a lease that a command runs under. */
export type CommandLease = SupervisedLease &
  Pick<Lease, 'id' | 'name' | 'sequencer' | 'slot' | 'slots' | 'token' | 'ttlMs'> & { countAsLost?(): void };

/**
 * Runs the command of `holdfast run`, `once` or `tick` under a lease that the caller has acquired and will release.
 * Passes the fencing token in the environment, forwards signals, and stops the command before the lease expires.
 */
export class HeldCommand {
  readonly #clock = new SystemClock();
  readonly #startMs = this.#clock.nowMs();

  constructor(
    private readonly lease: CommandLease,
    private readonly options: HeldOptions,
    private readonly signals: SignalTrap,
    private readonly logger: Logger,
  ) {}

  /** Runs the command to its end. Without `output`, it inherits stdout and stderr. */
  async run(environment: NodeJS.ProcessEnv, output?: CommandOutput): Promise<HeldEnd> {
    const { lease, signals, logger } = this;
    const { signalCommandOnly = false } = this.options;
    const killAfterMs = this.#killAfterMs();
    const variables = {
      HOLDFAST_TOKEN: String(lease.token),
      HOLDFAST_SEQUENCER: lease.sequencer,
      ...(lease.slot !== undefined && { HOLDFAST_SLOT: String(lease.slot), HOLDFAST_SLOTS: lease.slots.join(',') }),
      HOLDFAST_LEASE_ID: lease.id,
      HOLDFAST_OUTER_LEASE_IDS: this.options.under.join(','),
      HOLDFAST_NAME: lease.name,
      // Identifies the command's processes in /proc. The lease id cannot: with `--use-handle`, commands share a lease.
      HOLDFAST_RUN_ID: randomId(),
    };
    const command = new CommandProcess(
      this.options.command,
      { ...environment, ...variables },
      'HOLDFAST_RUN_ID',
      this.#clock,
      output,
    );
    const supervisor = new Supervisor(lease, command, this.#clock, killAfterMs, (stop, leftMs) =>
      this.#stopping(stop, leftMs),
    );
    const received = new Set<NodeJS.Signals>();
    signals.onTerminating = (signal) => {
      received.add(signal);
      void command.forwardSignal(signal, signalCommandOnly);
    };
    signals.onHarmless = (signal) => {
      // This process may have just been resumed, so check the lease first.
      supervisor.check();
      // SIGCONT only resumes processes, so all of them get it.
      if (signalCommandOnly && signal !== 'SIGCONT') command.signalCommand(signal);
      else command.signalAll(signal);
    };
    supervisor.start();
    const end = await command.ended;
    // Check before the release whether the command finished within its lease.
    const isLost = lease.remainingMs() <= 0 || supervisor.stop !== 'none';
    // A command that stops in time after a revocation has done what the operator asked for.
    if (isLost && !lease.revoked) lease.countAsLost?.();
    // If a signal ended the command, none of its processes may stay behind. On a terminal, those that got it decide.
    const isStopped = !isLost && (command.hasOwnSession || signalCommandOnly) && wasStopped(end, received);
    if (isStopped && signalCommandOnly) command.signalAll('SIGTERM');
    // Wait for the descendants too: a shell script dies at once, while the program that it ran may still clean up.
    if (isStopped) await this.#awaitExit(command, 0, killAfterMs);
    supervisor.end();
    if (isLost && supervisor.stop === 'none')
      logger.log('lost', `the lease on ${lease.name} ended before the command did`, { resource: lease.name });
    const isGone = !(isLost || isStopped) || (await this.#killRest(command));
    command.disown();
    if (isLost || !isGone) return { kind: 'lost', isGone };
    if (end.kind === 'notStarted') logger.log('not_started', end.problem, { exitCode: end.exitCode });
    return end;
  }

  /** Returns the time between SIGTERM and SIGKILL. */
  #killAfterMs(): number {
    // A short maximum hold leaves less time than the TTL.
    const ttlMs = Math.min(this.lease.ttlMs, this.options.maxHoldMs ?? Number.POSITIVE_INFINITY);
    const { killAfterMs = defaultKillAfterMs(ttlMs) } = this.options;
    checkKillAfter(killAfterMs, ttlMs);
    this.#warnIfNoTimeToMove(killAfterMs);
    return killAfterMs;
  }

  #warnIfNoTimeToMove(killAfterMs: number): void {
    const { name, ttlMs } = this.lease;
    const mostMs = Math.floor(maxStopMs(ttlMs) - abortMarginMs(ttlMs));
    if (killAfterMs <= mostMs) return;
    const message =
      '--kill-after too long for failover: if a replica freezes, the command may be stopped before its lease has ' +
      `moved; use at most ${durationText(mostMs)}, or a longer --ttl`;
    this.logger.log('kill_after_too_long', message, { resource: name, mostMs });
  }

  #stopping(stop: Exclude<Stop, 'none'>, leftMs: number): void {
    const { name } = this.lease;
    if (stop === 'terminated') {
      const message = `${this.#whyStopping(leftMs)}; stopping the command, ${roughDuration(leftMs)} left`;
      this.logger.log('stopping', message, { resource: name, leftMs: Math.floor(leftMs) });
    } else {
      this.logger.log('killed', `killed the command: its lease on ${name} is over`, { resource: name });
    }
  }

  #whyStopping(leftMs: number): string {
    const { name, revoked, ttlMs } = this.lease;
    if (revoked) return `lease revoked: an operator revoked ${name}`;
    const { maxHoldMs = Number.POSITIVE_INFINITY } = this.options;
    const endMs = this.#clock.nowMs() - this.#startMs + leftMs;
    // The lease does not say why it ends. Safety margins end it slightly before its maximum hold, so an end within a
    // fifth of the TTL counts as that limit.
    const isAtLimit = endMs + ttlMs / 5 >= maxHoldMs;
    return isAtLimit ? `maximum hold reached: --max-hold ends ${name}` : `lease expiring: could not extend ${name}`;
  }

  /** Kills the command's remaining processes. Returns whether they are gone. */
  async #killRest(command: CommandProcess): Promise<boolean> {
    const { name } = this.lease;
    const isGone = await this.#awaitExit(command, 'SIGKILL', EXIT_TIMEOUT_MS);
    if (!isGone)
      this.logger.log('left_over', `lease not released: the killed command is still running; ${name} will expire`);
    return isGone;
  }

  /** Repeats the signal until all the command's processes are gone, or returns false. Signal 0 only checks for them. */
  async #awaitExit(command: CommandProcess, signal: 'SIGKILL' | 0, timeoutMs: number): Promise<boolean> {
    const untilMs = this.#clock.nowMs() + timeoutMs;
    while (command.signalAll(signal)) {
      if (this.#clock.nowMs() >= untilMs) return false;
      await this.#pause(EXIT_POLL_MS);
    }
    return true;
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.#clock.after(ms, resolve));
  }
}

/** Whether `run` rejected before its command began: the flags do not suit the server's default TTL, or spawn failed. */
export function isUnstarted(error: unknown): boolean {
  return error instanceof UsageError || (error as NodeJS.ErrnoException).syscall === 'spawn';
}

/** Whether a command ended because of a signal that this process received. */
function wasStopped(end: CommandEnd, received: ReadonlySet<NodeJS.Signals>): boolean {
  return (end.kind === 'signalled' && received.has(end.signal)) || STOP_SIGNALS.some((signal) => received.has(signal));
}
