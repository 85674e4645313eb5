import { HoldfastError, UnavailableError } from '../../errors.js';
import { type Client, connect } from '../../index.js';
import { KeepAlive, SystemClock } from '../../runtime/system-clock.js';
import type { Io } from '../args/definition.js';
import type { ListedLease } from '../calls/lease-listing.js';
import { LeaseWatchState } from '../calls/lease-watch-state.js';
import type { OnUnanswered } from '../calls/server-listing.js';
import { NoServerError } from '../errors.js';
import { openSession } from '../open-session.js';
import type { Logger } from '../output/logger.js';
import { byName, changesBetween, changeText, type LeasesByName } from './lease-changes.js';
import { DEFAULT_NAMESPACE, type ListOptions, leaseJson, leasePages } from './list-command.js';

export interface ViewOptions extends Omit<ListOptions, 'olderMs'> {
  readonly everyMs: number;
  /** Whether to show changes immediately, which is the case unless `--every` is given. */
  readonly isImmediate: boolean;
}

/** Polling pauses for this multiple of the last listing's duration, to limit the load on a busy server. */
const POLL_PAUSE_FACTOR = 9;
const MIN_POLL_PAUSE_MS = 20;
/** A longer interruption of the watch is reported. */
const RESYNC_TIMEOUT_MS = 2_000;

/** Prints the differences between two snapshots, which may contain only the changed leases. */
type Show = (before: LeasesByName, now: LeasesByName) => void;

/** Runs `holdfast watch`: prints lease changes on all servers until interrupted. */
export async function watchCommand(options: ViewOptions, { json, output, logger }: Io): Promise<never> {
  const clock = new SystemClock();
  new KeepAlive().set(true);
  const show: Show = (before, now) => {
    const wallMs = clock.wallMs();
    const at = new Date(wallMs).toISOString();
    for (const change of changesBetween(before, now)) {
      const { event, lease } = change;
      const text = changeText(change, wallMs, options.allNamespaces);
      output.write(json ? `${JSON.stringify({ at, event, ...leaseJson(lease) })}\n` : `${at.slice(11, 19)}  ${text}\n`);
    }
  };
  await showWatched(options, clock, show, logger);
  return await showPolled(options, clock, show, logger);
}

/** Prints changes from the Watch RPC. Returns if the server does not support or permit it. */
async function showWatched(options: ViewOptions, clock: SystemClock, show: Show, logger: Logger): Promise<void> {
  const { namespace = DEFAULT_NAMESPACE, servers } = options;
  let client: Client | undefined;
  try {
    client = await openSession({ ...options, namespace });
    warnWhenDisconnected(client, options, clock, logger);
    await showChanges(client, options, clock, show, logger);
  } catch (error) {
    if (error instanceof UnavailableError) throw new NoServerError(servers, error);
    if (!(error instanceof HoldfastError)) throw error;
  }
  await client?.close();
}

/** Keeps watching through outages, and warns while the output is out of date. */
async function showChanges(
  client: Client,
  options: ViewOptions,
  clock: SystemClock,
  show: Show,
  logger: Logger,
): Promise<never> {
  const { allNamespaces, everyMs, isImmediate, namespace = DEFAULT_NAMESPACE, prefix: namePrefix } = options;
  // The known leases outlive each watch, so that a new watch reports only what has changed during the outage.
  const memory = new LeaseWatchState(clock, namespace);
  for (;;) {
    try {
      for await (const { before, now } of client.watchLeases(
        memory,
        { namePrefix, allNamespaces },
        RESYNC_TIMEOUT_MS,
      )) {
        show(before, now);
        if (!isImmediate) await new Promise<void>((resolve) => clock.after(everyMs, resolve));
      }
    } catch (error) {
      if (!(error instanceof UnavailableError) || client.state === 'failed') throw error;
      const { message } = error.cause instanceof Error ? error.cause : error;
      // `warnWhenDisconnected` reports a lost connection.
      if (client.state === 'connected') logger.log('server_away', `watch out of date: ${message}; retrying`);
    }
  }
}

function warnWhenDisconnected(
  client: Client,
  { everyMs, servers }: ViewOptions,
  clock: SystemClock,
  logger: Logger,
): void {
  let overdue: ReturnType<SystemClock['after']> | undefined;
  client.on('state', (state, error) => {
    if (state === 'reconnecting') {
      const unavailable = new NoServerError(servers, error ?? new UnavailableError('the connection has ended'));
      overdue ??= clock.after(everyMs, () => logger.log('server_away', `${unavailable.message}; retrying`));
    } else if (state !== 'connecting') {
      overdue?.cancel();
      overdue = undefined;
    }
  });
}

/** Falls back to polling the lease list. Misses leases that start and end between two polls. */
async function showPolled(options: ViewOptions, clock: SystemClock, show: Show, logger: Logger): Promise<never> {
  const notifier = new ChangeNotifier(clock);
  // The notifier can watch only one namespace, so `--all-namespaces` polls without it.
  if (options.isImmediate && !options.allNamespaces) void notifier.listen(options);
  let before: LeasesByName = new Map();
  let isFirst = true;
  let isUnavailable = false;
  for (;;) {
    const startMs = clock.nowMs();
    try {
      const now = byName(await allLeases(options, clock));
      show(before, now);
      before = now;
      isUnavailable = false;
    } catch (error) {
      if (isFirst || !(error instanceof NoServerError || error instanceof UnavailableError)) throw error;
      if (!isUnavailable) logger.log('server_away', `${error.message}; retrying`);
      isUnavailable = true;
    }
    isFirst = false;
    const pauseMs = Math.min(options.everyMs, MIN_POLL_PAUSE_MS + POLL_PAUSE_FACTOR * (clock.nowMs() - startMs));
    await new Promise<void>((resolve) => clock.after(pauseMs, resolve));
    // Waits for the rest of the interval, or until the notifier sees a change.
    await notifier.within(options.everyMs - pauseMs);
  }
}

/** Fetches all matching leases from the first available server. */
export async function allLeases(
  options: ViewOptions,
  clock: SystemClock,
  onUnanswered?: OnUnanswered,
): Promise<readonly ListedLease[]> {
  const leases: ListedLease[] = [];
  for await (const page of leasePages(options, clock, onUnanswered)) leases.push(...page);
  return leases;
}

/**
 * Wakes the polling loop of `holdfast watch` early when a watched name is acquired or released on any server. That
 * command polls if the server does not permit watching lease details, but watching names may still work.
 */
export class ChangeNotifier {
  #hasChanged = false;
  #wake: () => void = () => undefined;

  constructor(private readonly clock: Pick<SystemClock, 'after'>) {}

  /** Watches until the signal aborts. Does nothing if watching fails. */
  async listen(
    {
      access,
      connectTimeoutMs,
      namespace,
      prefix,
      servers,
    }: Omit<ViewOptions, 'allNamespaces' | 'everyMs' | 'isImmediate'>,
    signal?: AbortSignal,
  ): Promise<void> {
    try {
      await using client = await connect(servers, { ...access, namespace, connectTimeoutMs, background: true });
      for await (const _state of client.watch({ prefix }, { signal, resyncTimeoutMs: Infinity })) {
        this.#hasChanged = true;
        this.#wake();
      }
    } catch {
      // The polling loop reports errors itself.
    }
  }

  /** Waits for the next change or the timeout. */
  async within(timeoutMs: number): Promise<void> {
    if (!this.#hasChanged) {
      await new Promise<void>((resolve) => {
        const timer = this.clock.after(timeoutMs, resolve);
        this.#wake = () => {
          timer.cancel();
          resolve();
        };
      });
    }
    this.#hasChanged = false;
    this.#wake = () => undefined;
  }
}
