import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { errorCode } from '../../core/error-code.js';
import type { Clock } from '../../core/ports/index.js';
import { prepareDirectory, unusable } from './directory/data-directory.js';
import { DirectoryLock } from './directory/directory-lock.js';
import { EmbeddedStore, type EmbeddedStoreOptions } from './embedded-store.js';
import type { IntentLog } from './intents/intent-log.js';
import { LmdbLog } from './lmdb/lmdb-log.js';
import { DirectoryLog, DirectoryLostError, type DirectoryNotice } from './log/directory-log.js';
import { StoreRefusedError } from './store-refused-error.js';

export interface OpenEmbeddedStoreOptions extends Omit<EmbeddedStoreOptions, 'log' | 'onClosed' | 'copyTtlMs'> {
  /** Created with owner-only access if missing. Used by one process at a time. */
  readonly directory: string;
  readonly clock: Pick<Clock, 'nowMs' | 'wallMs' | 'after'>;
  /** The retention period of intents, if the operator has set one. It replaces the stored period. */
  readonly chosenKeepMs?: number | undefined;
  /** The longest TTL of the leases that a copy of the directory may lack. A copy pauses grants for that long. */
  readonly maxTtlMs: number;
  /** Receives data directory events that should be logged. */
  readonly onNotice?: (notice: StoreNotice) => void;
}

export type StoreNotice =
  | DirectoryNotice
  /** The directory is gone and cannot be recreated. The store reports failure once its leases have expired. */
  | { readonly kind: 'lost'; readonly cause: string; readonly endsInMs: number };

/** An open data directory, with its leases and intents. */
export interface DataDirectory {
  readonly store: EmbeddedStore;
  /** Valid until the store is closed. */
  readonly intentLog: IntentLog;
  /** The retention period of intents that an operator has set last, or 0. */
  readonly storedKeepMs: number;
  /** Must be called when a write to `intentLog` fails. */
  readonly onFailure: (error: Error) => void;
}

/**
 * Opens the embedded store of a data directory and reads it.
 *
 * @throws StoreRefusedError when the directory is in use, not usable, damaged, or of another format.
 */
export async function openEmbeddedStore(options: OpenEmbeddedStoreOptions): Promise<EmbeddedStore> {
  return (await openDataDirectory(options)).store;
}

/** Like `openEmbeddedStore`, but also returns the log of intents (idempotency records). */
export async function openDataDirectory(options: OpenEmbeddedStoreOptions): Promise<DataDirectory> {
  const { clock, chosenKeepMs, onFailure, onNotice = () => undefined } = options;
  let leasesExpired: Promise<void> | undefined;
  // `onFailure` ends the process. If the directory is lost, the store closes at once, but `onFailure` and the end of
  // `close` wait until every lease has expired. Otherwise a restarted server, which has no record of those leases,
  // could grant locks that clients still hold.
  const fail = (error: Error): void => {
    if (!(error instanceof DirectoryLostError)) {
      onFailure(error);
      return;
    }
    if (leasesExpired !== undefined) return;
    let endsInMs = 0;
    for (const { remainingMs } of store.storedLeases()) endsInMs = Math.max(endsInMs, remainingMs);
    onNotice({ kind: 'lost', cause: error.message, endsInMs });
    leasesExpired = new Promise((resolve) => void clock.after(endsInMs, resolve));
    void Promise.all([store.close(), leasesExpired]).then(() => onFailure(error));
  };
  const log = await DirectoryLog.open(options.directory, { clock, chosenKeepMs, onNotice, onLost: fail });
  let store: EmbeddedStore;
  let storedKeepMs: number;
  try {
    storedKeepMs = log.keepMs;
    const copyTtlMs = log.isCopy ? options.maxTtlMs : undefined;
    store = new EmbeddedStore({ ...options, log, copyTtlMs, onFailure: fail, onClosed: async () => leasesExpired });
    // Until then, every start finds a copy and pauses again.
    if (log.isCopy) store.pause?.onEnd(() => void log.markOriginal().catch(fail));
  } catch (error) {
    await log.close();
    throw error instanceof StoreRefusedError ? error : unusable(options.directory, error);
  }
  return { store, intentLog: log.intents, storedKeepMs, onFailure: fail };
}

/** Whether opening the directory would create a store. An unreadable directory fails when it is opened. */
export function lacksStore(directory: string): Promise<boolean> {
  return stat(join(directory, LmdbLog.FILE)).then(
    () => false,
    (error: unknown) => errorCode(error) === 'ENOENT',
  );
}

/**
 * Checks that the store can be opened, without changing it. On success, calls `whileLocked` before unlocking, and
 * returns the reasons for which a start would pause grants.
 *
 * @throws StoreRefusedError as `openEmbeddedStore` does.
 */
export async function inspectEmbeddedStore(
  path: string,
  clock: Pick<Clock, 'after'>,
  whileLocked: () => Promise<void>,
): Promise<{ readonly isCopy: boolean; readonly lostTtlMs: number | undefined }> {
  const { directory } = await prepareDirectory(path);
  const lock = await DirectoryLock.take(directory, clock, { leavesFiles: false });
  try {
    const contents = await LmdbLog.inspect(directory);
    await whileLocked();
    return { isCopy: contents?.isCopy === true, lostTtlMs: contents?.lostTtlMs };
  } catch (error) {
    throw error instanceof StoreRefusedError ? error : unusable(directory, error);
  } finally {
    await lock.release();
  }
}
