import {
  type Client,
  HoldfastError,
  type Lease,
  LimitReachedError,
  UnavailableError,
  WaitTimeoutError,
} from '../../index.js';
import { KeepAlive, SystemClock } from '../../runtime/system-clock.js';
import type { Io } from '../args/definition.js';
import type { ServerOptions } from '../args/global-flags.js';
import type { LeaseOptions, LockOptions } from '../args/lease-flags.js';
import { durationText } from '../duration.js';
import { InterruptedError } from '../errors.js';
import { EXIT } from '../exit-codes.js';
import { awaitSession, type OpenedSession, type WaitingOptions } from '../open-session.js';
import type { Logger } from '../output/logger.js';
import { terminalSession } from './command-group.js';
import { type CommandEnd, exitCodeOf } from './command-process.js';
import { HeldCommand, type HeldOptions } from './held-command.js';
import { SignalTrap } from './signal-trap.js';

interface RunOptions extends ServerOptions, HeldOptions, LeaseOptions, LockOptions {
  readonly conflictExitCode?: number;
}

/** Transient errors, which may clear within the wait. */
const TRANSIENT = [WaitTimeoutError, UnavailableError, LimitReachedError];
/** How long to wait for the release after the command exits. */
const RELEASE_TIMEOUT_MS = 5_000;

/** Runs `holdfast run`: a command under a lease. Resolves with the exit code; rejects if the lease was not granted. */
export async function runCommand(options: RunOptions, { environment, logger }: Io): Promise<number> {
  const signals = trapSignals(logger);
  const { client, waitMs } = await connectInterruptibly(options, signals, logger);
  try {
    const lease = await acquireLease(client, { ...options, waitMs }, signals, logger);
    const end = await new HeldCommand(lease, options, signals, logger).run(environment);
    if (end.kind !== 'lost') return await releaseLease(client, lease, end, signals, logger);
    // Release only after all the command's processes have exited.
    if (end.isGone) await client.close();
    return EXIT.leaseLost.code;
  } catch (error) {
    const { conflictExitCode, names } = options;
    const isSkipped = conflictExitCode !== undefined && (await isConflict(error, client, names));
    await client.close();
    if (!isSkipped) throw error;
    logger.log('skipped', (error as Error).message, { resource: names.join(', ') });
    return conflictExitCode;
  }
}

/**
 * Whether a refusal is known to be caused by another holder, as `--conflict-exit-code` requires. A refusal that names
 * no holder may mean readers. It may also mean that competing requests split a Redis quorum, so that nobody runs the
 * command.
 */
async function isConflict(error: unknown, client: Client, names: readonly string[]): Promise<boolean> {
  if (!(error instanceof WaitTimeoutError)) return false;
  if (error.holder !== undefined) return true;
  const holders = await Promise.all(names.map((name) => client.holders(name).catch(() => [])));
  return holders.flat().length > 0;
}

/** Installs signal handlers and keeps the process alive to supervise a command. Throws where that is impossible. */
export function trapSignals(logger: Logger): SignalTrap {
  if (process.platform === 'win32') {
    const why = "a command's processes cannot be stopped there when the lease is lost";
    throw new HoldfastError('REFUSED', `not supported on Windows: ${why}; use WSL or a container`, false);
  }
  // Timers are unreferenced, and after a loss there may be no connection to keep the process alive.
  new KeepAlive().set(true);
  return new SignalTrap(() => {
    // Ctrl-Z stopped the rest of the foreground process group, so resume it.
    if (terminalSession() !== undefined) process.kill(0, 'SIGCONT');
    logger.log('stop_refused', 'not suspended: the lease would run out while the command runs on');
  });
}

/** Connects, or rejects with `InterruptedError` if a signal arrives first. */
export async function connectInterruptibly(
  options: WaitingOptions,
  signals: SignalTrap,
  logger: Logger,
): Promise<OpenedSession> {
  const interrupted = new Promise<never>((_, reject) => {
    signals.onTerminating = (signal) => reject(new InterruptedError(signal));
  });
  return await Promise.race([awaitSession(options, logger), interrupted]);
}

async function acquireLease(client: Client, options: RunOptions, signals: SignalTrap, logger: Logger): Promise<Lease> {
  const { names, ttlMs, waitMs, holdLeastMs, maxHoldMs, isShared, permits, permitsOf: of, under, value } = options;
  const abort = new AbortController();
  signals.onTerminating = (signal) => abort.abort(new InterruptedError(signal));
  const mode = isShared ? ('shared' as const) : undefined;
  const acquireOptions = { ttlMs, holdLeastMs, maxHoldMs, mode, under, value, signal: abort.signal };
  // `of` is a semaphore's limit. A semaphore has exactly one name, which `join` returns.
  const wanted = of === undefined ? names : { name: names.join(), permits, of, resizable: options.isResizable };
  const acquire = (forMs: number): Promise<Lease> => client.acquire(wanted, { ...acquireOptions, waitMs: forMs });
  // The first try does not wait, so that the user can be told why the command has to wait.
  const lease = await acquire(0).catch(async (error: unknown) => {
    const isTransient = TRANSIENT.some((each) => error instanceof each);
    if (waitMs === 0 || !isTransient || !(error instanceof Error)) throw error;
    logger.log('waiting', `${error.message}; waiting up to ${durationText(waitMs)}`, { resource: names.join(', ') });
    return await acquire(waitMs).catch((ended: unknown) => {
      // A wait that ends in an outage names the last holder that it saw. Only a new answer proves a conflict.
      const timeout = ended instanceof UnavailableError ? ended.cause : ended;
      if (timeout instanceof WaitTimeoutError && options.conflictExitCode !== undefined) return acquire(0);
      throw ended;
    });
  });
  // A signal may have arrived together with the grant. The command must not start then.
  if (signals.first !== undefined) throw new InterruptedError(signals.first);
  return lease;
}

async function releaseLease(
  client: Client,
  lease: Lease,
  end: CommandEnd,
  signals: SignalTrap,
  logger: Logger,
): Promise<number> {
  // A signal ends the wait for the release.
  const impatient = new Promise<'unknown'>((resolve) => {
    signals.onTerminating = () => resolve('unknown');
  });
  const overdue = new Promise<'unknown'>((resolve) => {
    new SystemClock().after(RELEASE_TIMEOUT_MS, () => resolve('unknown'));
  });
  const released = lease.release().then(({ outcome }) => outcome);
  const outcome = await Promise.race([released, overdue, impatient]);
  if (outcome === 'unknown') {
    logger.log('not_released', `release not confirmed: the lease on ${lease.name} will expire`, {
      resource: lease.name,
    });
  } else {
    await client.close();
  }
  return exitCodeOf(end);
}
