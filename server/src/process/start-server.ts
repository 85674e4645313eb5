import { flagOf, type OptionName, type ServerOptions } from '../config/options.js';
import { inOptions, programOptions } from '../config/program-options.js';
import type { ServerConfig } from '../config/server-config.js';
import { addressText } from '../config/values.js';
import type { Clock, Timer } from '../core/ports/index.js';
import type { Logger } from '../telemetry/logger.js';
import { EXIT, StartRefused } from './exit-codes.js';
import { systemClock } from './system-clock.js';
import { VERSION } from './version.js';

/** A server running in this process. It keeps the process alive until it is closed. */
export interface Server extends AsyncDisposable {
  /** The listen address, in the form that `connect` from `@holdfast/client` accepts. */
  readonly address: string;
  /** Host and port of the metrics endpoint, unless it is disabled. */
  readonly metricsAddress: string | undefined;
  /** The base URL of the HTTP API and the console, if `httpListen` is set. */
  readonly httpUrl?: string | undefined;
  /** A UUID, as in logs and listings. */
  readonly serverId: string;
  /** Resolves when the server has stopped: with `undefined` after `close`, or with the error if the store failed. */
  readonly stopped: Promise<Error | undefined>;
  /**
   * Asks clients to disconnect, and closes the remaining streams after `drainTimeout`. Leases stay in the store.
   * Repeated calls wait for the same shutdown.
   */
  close(): Promise<void>;
}

/**
 * Starts a server in this process. The server ignores `HOLDFAST_*` variables, handles no signals and never exits the
 * process. It logs to stderr only if `logLevel` or `logFormat` is given.
 *
 * @throws StartRefused if an option is invalid or startup fails, for example because the address is in use.
 */
export async function startServer(options: ServerOptions = {}): Promise<Server> {
  const config = await configOf(options);
  // Imported lazily so that importing the package stays cheap.
  const { runServer } = await import('./running-server.js');
  const logger = await loggerFor(options, config);
  const { promise: failure, resolve: failed } = Promise.withResolvers<Error>();
  // The process outlives this server, so leftover timers must be cancelled at shutdown.
  const clock = new ServerClock(systemClock);
  let refusal: StartRefused | undefined;
  const running = await runServer(config, {
    clock,
    logger,
    environment: {},
    onStoreFailure: failed,
    onStoreRefusal: (reason) => {
      refusal ??= new StartRefused(inOptions(reason), EXIT.storeRefused);
      failed(refusal);
    },
  }).catch(async (error: unknown) => {
    clock.stop();
    await logger.close();
    if (!(error instanceof StartRefused)) throw error;
    throw new StartRefused(inOptions(error.message), error.exitCode, { cause: error });
  });
  let closing: Promise<void> | undefined;
  let reason: Error | undefined;
  const { promise: stopped, resolve: ended } = Promise.withResolvers<Error | undefined>();
  const close = (drainTimeoutMs?: number): Promise<void> => {
    closing ??= running
      .drainAndStop(drainTimeoutMs)
      .finally(() => clock.stop())
      .then(() => logger.close())
      .finally(() => ended(reason));
    return closing;
  };
  if (refusal !== undefined) {
    await close(0);
    throw refusal;
  }
  void failure.then((error) => {
    if (closing !== undefined) return;
    reason = error;
    // Nothing can be granted or extended, so disconnect clients now. Shutdown errors only repeat the store failure.
    close(0).catch(() => undefined);
  });
  const { address, httpUrl, metricsAddress, serverId } = running;
  return {
    address: addressText(address),
    metricsAddress: metricsAddress && addressText(metricsAddress),
    httpUrl,
    serverId,
    stopped,
    close: () => close(),
    [Symbol.asyncDispose]: () => close(),
  };
}

async function configOf(options: ServerOptions): Promise<ServerConfig> {
  const read = programOptions(options);
  if (read.kind === 'right') return read.config;
  throw new StartRefused(read.kind === 'wrong' ? read.message : await unknownOption(read.option), EXIT.configuration);
}

/** Describes an unknown option, using the command-line parser's spelling suggestions. */
async function unknownOption(name: string): Promise<string> {
  const { readCommandLine } = await import('../config/command-line.js');
  const line = readCommandLine([flagOf(name as OptionName)], VERSION);
  if (line.kind !== 'misused') return `there is no option ${name}`;
  return inOptions(line.text.replace(`'${flagOf(name as OptionName)}'`, name));
}

async function loggerFor({ logLevel, logFormat }: ServerOptions, { log }: ServerConfig): Promise<Logger> {
  const { createLogger, resolveLogFormat, silentLogger } = await import('../telemetry/logger.js');
  if (logLevel === undefined && logFormat === undefined) return silentLogger();
  return createLogger(log.level, resolveLogFormat(log.format));
}

/** A clock that tracks one server's timers, so that they cannot keep the process alive after the server stops. */
class ServerClock implements Clock {
  readonly nowMs: Clock['nowMs'];
  readonly wallMs: Clock['wallMs'];
  readonly atTurnEnd: Clock['atTurnEnd'];
  readonly #timers = new Set<Timer>();
  #stopped = false;

  constructor(private readonly clock: Clock) {
    this.nowMs = clock.nowMs;
    this.wallMs = clock.wallMs;
    this.atTurnEnd = clock.atTurnEnd;
  }

  after(delayMs: number, callback: () => void): Timer {
    if (this.#stopped) return { cancel: () => undefined };
    const timer = this.clock.after(delayMs, () => {
      this.#timers.delete(timer);
      callback();
    });
    this.#timers.add(timer);
    return {
      cancel: () => {
        this.#timers.delete(timer);
        timer.cancel();
      },
    };
  }

  /** Cancels all timers and ignores new ones. */
  stop(): void {
    this.#stopped = true;
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
  }
}
