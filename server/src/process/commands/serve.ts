import { unknownVariables } from '../../config/resolve.js';
import type { ServerConfig } from '../../config/server-config.js';
import { logLibraryLines } from '../../telemetry/library-lines.js';
import { createLogger, resolveLogFormat } from '../../telemetry/logger.js';
import { EXIT, type ExitCode, StartRefused } from '../exit-codes.js';
import { runServer } from '../running-server.js';
import { settledWithin, systemClock } from '../system-clock.js';
import { announce } from './startup-message.js';

/** Timeout for flushing the log at exit. */
const LOG_FLUSH_MS = 1_000;

/** Runs the server until a signal or a failure, then exits the process. */
export async function serve(config: ServerConfig, environment: NodeJS.ProcessEnv): Promise<void> {
  const format = resolveLogFormat(config.log.format);
  const logger = createLogger(config.log.level, format);
  logLibraryLines(logger);
  for (const variable of unknownVariables(environment)) logger.log('unknown_variable', { variable });
  // The first failure decides the exit code. After a failed write, lmdb can reject more commits while the process exits.
  let firstCode: ExitCode | undefined;
  const endNow = (code: ExitCode): never => {
    firstCode ??= code;
    logger.flush();
    process.exit(firstCode);
  };
  const end = async (code: ExitCode): Promise<never> => {
    await settledWithin(systemClock, LOG_FLUSH_MS, logger.close());
    process.exit(code);
  };
  // Exiting is safe, because leases are durable and their deadlines still hold. Continuing with a broken invariant is
  // not. Unhandled rejections also arrive here.
  process.on('uncaughtException', (error, origin) => {
    logger.log('crashed', { origin, error });
    endNow(EXIT.failed);
  });
  const onStoreFailure = (error: Error): void => {
    // LMDB has printed this failure without a line end, which would make the next line invalid JSON.
    if (error.message.includes('Attempting to write page')) process.stderr.write('\n');
    logger.log('store_failed', { error });
    endNow(EXIT.storeRefused);
  };
  const onStoreRefusal = (reason: string): void => {
    logger.log('start_refused', { reason });
    endNow(EXIT.storeRefused);
  };
  const signals = new StopSignals(process.stderr.isTTY === true, (signal) => {
    logger.log('stopped_at_once', { signal });
    endNow(EXIT.failed);
  });
  const server = await runServer(config, {
    clock: systemClock,
    logger,
    environment,
    onStoreFailure,
    onStoreRefusal,
  }).catch((error: unknown) => {
    if (!(error instanceof StartRefused)) throw error;
    logger.log('start_refused', { reason: error.message });
    return end(error.exitCode);
  });
  await announce(config, server, logger, format);
  const signal = await signals.first;
  logger.log('draining', { signal, streams: server.openStreams(), timeoutMs: config.longestDrainMs });
  await server.drainAndStop();
  logger.log('stopped', {});
  return end(EXIT.stopped);
}

type StopSignal = 'SIGTERM' | 'SIGINT' | 'SIGHUP';

/** Handles shutdown signals. The first requests a graceful shutdown; the second forces an exit. */
class StopSignals {
  /** Resolves with the first signal. */
  readonly first: Promise<StopSignal>;

  /**
   * `onSecond` is called for every signal after the first. SIGHUP stops the server only on a terminal. Elsewhere it
   * conventionally requests a reload, and is ignored because files reload automatically.
   */
  constructor(hasTerminal: boolean, onSecond: (signal: StopSignal) => void) {
    const signals: readonly StopSignal[] = ['SIGTERM', 'SIGINT', ...(hasTerminal ? ['SIGHUP' as const] : [])];
    if (!hasTerminal) process.on('SIGHUP', () => undefined);
    this.first = new Promise((resolve) => {
      let asked = false;
      for (const signal of signals) {
        process.on(signal, () => {
          if (asked) onSecond(signal);
          asked = true;
          resolve(signal);
        });
      }
    });
  }
}
