import { access, constants, mkdir, realpath, stat, statfs } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { ONLY_IF_SEPARATE } from '../../../core/diagnostics/symptom.js';
import { errorCode } from '../../../core/error-code.js';
import { exists, sync } from '../lmdb/lmdb-file.js';
import { StoreRefusedError } from '../store-refused-error.js';

/** A directory's real path, and whether it was just created. */
export interface PreparedDirectory {
  readonly directory: string;
  readonly isNew: boolean;
}

/**
 * Creates the directory if necessary and checks that it is writable.
 *
 * @throws StoreRefusedError if it cannot be created or used.
 */
export async function prepareDirectory(path: string): Promise<PreparedDirectory> {
  if (process.platform === 'win32') {
    throw new StoreRefusedError(
      `embedded store not supported on Windows: ${path} cannot be locked or synced; use WSL, a container or another --store`,
    );
  }
  try {
    const isNew = await makeDirectory(resolve(path));
    const directory = await realpath(path);
    if (!(await stat(directory)).isDirectory()) throw new Error('it is not a directory');
    await access(directory, constants.R_OK | constants.W_OK | constants.X_OK);
    return { directory, isNew };
  } catch (error) {
    throw unusable(path, error);
  }
}

/**
 * Creates a directory and its parents; returns false if it existed. Node's recursive `mkdir` hangs on file systems such
 * as /proc, which return ENOENT inside an existing directory.
 */
async function makeDirectory(path: string): Promise<boolean> {
  if (await exists(path)) return false;
  const parent = dirname(path);
  if (parent !== path) await makeDirectory(parent);
  await mkdir(path, { mode: 0o700 });
  await sync(parent);
  return true;
}

/** Builds the error for a data directory that cannot be used, with the cause and the remedy. */
export function unusable(directory: string, error: unknown): StoreRefusedError {
  const remedy = errorCode(error) === 'ENOSPC' ? 'free some space outside it' : 'make it a writable directory';
  return new StoreRefusedError(
    `data directory ${directory} cannot be used (${reasonOf(error)}): ${remedy}; choose another --data-dir ${ONLY_IF_SEPARATE}`,
  );
}

function reasonOf(error: unknown): string {
  const code = errorCode(error);
  switch (code) {
    case 'EEXIST':
    case 'ENOTDIR':
      return 'it is not a directory';
    case 'EACCES':
    case 'EPERM':
      return 'permission denied';
    case 'EROFS':
      return 'its file system is read-only';
    case 'ENOSPC':
      return 'its disk is full';
    default:
      return error instanceof Error ? error.message.replaceAll('\n', ' ') : String(error);
  }
}

/** Linux `statfs` magic numbers of file systems that may be remote. */
const REMOTE: Readonly<Record<number, string>> = {
  26985: 'NFS',
  20859: 'SMB',
  4283649346: 'CIFS',
  4266872130: 'SMB2',
  16914839: '9P',
  12805120: 'Ceph',
  198183888: 'Lustre',
  1196443219: 'GPFS',
  1397113167: 'AFS',
  1702057286: 'FUSE',
};

/** Returns the name of the directory's file system if other machines may also mount it. */
export async function remoteFileSystem(directory: string): Promise<string | undefined> {
  return process.platform === 'linux' ? REMOTE[(await statfs(directory)).type] : undefined;
}
