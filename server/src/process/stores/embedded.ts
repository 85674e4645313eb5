import { rmdir, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { choiceOf } from '../../config/options.js';
import type { EmbeddedConfig, ServerConfig } from '../../config/server-config.js';
import type { Symptom } from '../../core/diagnostics/symptom.js';
import { coverMs } from '../../core/storage/expiry-rule.js';
import type { StoreNotice } from '../../store/embedded/open-embedded-store.js';
import { StoreRefusedError } from '../../store/embedded/store-refused-error.js';
import type { Logger } from '../../telemetry/logger.js';
import { EXIT, StartRefused } from '../exit-codes.js';
import { systemClock } from '../system-clock.js';
import type { OpenedStore, StoreContext, StoreDescriptor } from './store-descriptor.js';

/** Opens, checks and diagnoses the embedded store: leases and idempotency records (intents) in a local directory. */
export function embeddedDescriptor(embedded: EmbeddedConfig, config: ServerConfig): StoreDescriptor {
  const { directory } = embedded;
  return {
    open: (context) => openEmbedded(embedded, config, context),
    check: (print) => checkDirectory(embedded, config, print),
    diagnose: async (isRunning) => {
      const { diagnoseDirectory } = await import('../../store/embedded/directory/diagnosis.js');
      // A directory that does not exist yet will be on the file system of its nearest existing ancestor.
      const outermost = isRunning ? undefined : (await missingDirectories(directory)).at(-1);
      return diagnoseDirectory(outermost === undefined ? directory : dirname(outermost));
    },
  };
}

async function openEmbedded(
  embedded: EmbeddedConfig,
  config: ServerConfig,
  { clock, logger, metrics, onFailure }: StoreContext,
): Promise<OpenedStore> {
  const { openDataDirectory } = await import('../../store/embedded/open-embedded-store.js');
  const { EmbeddedIntents } = await import('../../store/embedded/intents/embedded-intents.js');
  const { directory, defersFlush } = embedded;
  const { clockRateDrift, clockMarginMs, limits } = config.core;
  try {
    await requireStore(embedded);
    const opened = await openDataDirectory({
      directory,
      defersFlush,
      maxTtlMs: limits.maxTtlMs,
      chosenKeepMs: config.intents.isKeepDefault ? undefined : config.intents.keepMs,
      clock,
      clockRateDrift,
      clockMarginMs,
      onFailure,
      onCommit: ({ grants, tookMs }) => metrics.committed('embedded', grants, tookMs),
      onNotice: (notice) => logDirectoryNotice(logger, directory, notice),
    });
    const { store, intentLog: log, onFailure: failed } = opened;
    const keepMs = Math.max(config.intents.keepMs, opened.storedKeepMs);
    if (keepMs > config.intents.keepMs) logger.log('intents_kept_longer', { keepMs });
    const intents = new EmbeddedIntents({ log, clock, keepMs, onFailure: failed });
    const fault = (): string | undefined => store.fault();
    metrics.watchStore(fault);
    const parts: OpenedStore = { store, intents, readings: () => [], fault, symptoms: () => faultSymptoms(fault()) };
    // As a copy, or after a crash with `--defer-flush`, the store grants nothing until the leases that it lacks expire.
    const { pause } = store;
    if (pause === undefined) return parts;
    logger.log('grants_paused', { dataDir: directory, endsInMs: Math.ceil(pause.durationMs) });
    pause.onEnd(() => logger.log('grants_resumed', {}));
    return { ...parts, pause };
  } catch (error) {
    if (!(error instanceof StoreRefusedError)) throw error;
    throw new StartRefused(error.message, EXIT.storeRefused, { cause: error });
  }
}

/** Throws if a server for other machines would create a store that the operator has not asked for. */
async function requireStore({ createsStore, directory, isExposed }: EmbeddedConfig): Promise<void> {
  const { lacksStore } = await import('../../store/embedded/open-embedded-store.js');
  if (!isExposed || createsStore || !(await lacksStore(directory))) return;
  throw new StoreRefusedError(
    `no store in ${directory}: if it was lost, a new one would grant held locks and repeat payments. ` +
      `Mount its volume, or for a first installation on a directory that survives restarts, set ${choiceOf('createStore')}`,
  );
}

function faultSymptoms(fault: string | undefined): readonly Symptom[] {
  if (fault === undefined) return [];
  const remedy = "check the disk of --data-dir, and the server's log";
  return [{ severity: 'error', subject: 'store', finding: `grants nothing: ${fault}`, remedy, preventsGrants: true }];
}

/** Creates, locks and reads the directory as startup would, then removes whatever it created. */
async function checkDirectory(
  embedded: EmbeddedConfig,
  { core }: ServerConfig,
  print: (line: string) => void,
): Promise<StartRefused | undefined> {
  const { inspectEmbeddedStore } = await import('../../store/embedded/open-embedded-store.js');
  const { directory } = embedded;
  const missing = await missingDirectories(directory);
  try {
    await requireStore(embedded);
    // Remove while still holding the lock, or a server that has just started could lose its directory.
    const { isCopy, lostTtlMs } = await inspectEmbeddedStore(directory, systemClock, () => removeDirectories(missing));
    // Leases with a TTL of up to `lostTtlMs` may be missing. `coverMs` adds the allowance for clock error to that TTL.
    if (lostTtlMs !== undefined) {
      const pause = `grants will pause for ${Math.ceil(coverMs(lostTtlMs, core) / 1_000)} s after the start`;
      const remedy = 'keep this directory: an empty one would grant locks that are still in use';
      print(`warning: store: ${pause}, because the last server crashed with --defer-flush; ${remedy}`);
    }
    if (isCopy)
      print('note: store: the directory is a copy, so a server that starts on it pauses grants for --max-ttl');
    return undefined;
  } catch (error) {
    await removeDirectories(missing);
    if (error instanceof StoreRefusedError) return new StartRefused(error.message, EXIT.storeRefused);
    throw error;
  }
}

/** Lists the directory and its ancestors that do not exist, innermost first. */
async function missingDirectories(directory: string): Promise<readonly string[]> {
  const missing: string[] = [];
  for (let path = directory; path !== dirname(path); path = dirname(path)) {
    const found = await stat(path).catch(() => undefined);
    if (found !== undefined) break;
    missing.push(path);
  }
  return missing;
}

/** Removes the directories that exist and are empty. A non-empty one is in use by another process. */
async function removeDirectories(innermostFirst: readonly string[]): Promise<void> {
  for (const path of innermostFirst) await rmdir(path).catch(() => undefined);
}

function logDirectoryNotice(logger: Pick<Logger, 'log'>, dataDir: string, notice: StoreNotice): void {
  switch (notice.kind) {
    case 'empty':
      logger.log('data_dir_empty', { dataDir });
      break;
    case 'copied':
      logger.log('data_dir_copied', { dataDir });
      break;
    case 'remote':
      logger.log('data_dir_remote', { dataDir, fileSystem: notice.fileSystem });
      break;
    case 'rewritten':
      logger.log('data_dir_rewritten', { dataDir });
      break;
    case 'lost':
      logger.log('data_dir_lost', { dataDir, cause: notice.cause, endsInMs: Math.ceil(notice.endsInMs) });
      break;
  }
}
