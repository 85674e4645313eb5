import { open as openFile, readFile, rm, stat } from 'node:fs/promises';
import { errorCode } from '../../../core/error-code.js';
import { StoreRefusedError } from '../store-refused-error.js';
import { checkTrees, newerMeta, readMeta, TreeProblem } from './lmdb-tree.js';

const MAGIC_OFFSET = 24;
const MAGIC = 0xbeefc0de;
const PAGE_SIZE_OFFSET = 48;
const PAGE_SIZES = [4096, 8192, 16_384, 32_768, 65_536];

/** Returns false only for ENOENT. Other errors are thrown, so that an inaccessible file is never overwritten. */
export async function exists(path: string): Promise<boolean> {
  try {
    await stat(path);
    return true;
  } catch (error) {
    if (errorCode(error) === 'ENOENT') return false;
    throw error;
  }
}

/** Removes LMDB's reader lock file. It can only be stale, because this process holds the directory lock. */
export async function removeLockFile(path: string): Promise<void> {
  await rm(`${path}-lock`, { force: true });
}

/**
 * Validates the file's structure. LMDB maps files unchecked, and crashes the process on a damaged one. The
 * library has no call that checks a file without mapping it.
 *
 * @throws StoreRefusedError if the file is damaged.
 */
export async function checkFile(path: string): Promise<void> {
  const file = await openFile(path, 'r');
  try {
    const first = readMeta(file.fd, 0);
    const pageBytes = first.readUInt32LE(PAGE_SIZE_OFFSET);
    if (!isMeta(first) || !PAGE_SIZES.includes(pageBytes)) throw damaged(path, 'its header');
    const second = readMeta(file.fd, pageBytes);
    if (!isMeta(second)) throw damaged(path, 'its second header');
    const { size } = await file.stat();
    checkTrees(file.fd, size, newerMeta(first, second), pageBytes);
  } catch (error) {
    if (!(error instanceof TreeProblem)) throw error;
    throw error.copiedDuringWrite ? copiedDuringWrite(path) : damaged(path, error.message);
  } finally {
    await file.close();
  }
}

function isMeta(meta: Buffer): boolean {
  return meta.readUInt32LE(MAGIC_OFFSET) === MAGIC;
}

/** Calls fsync on a file or directory. */
export async function sync(path: string): Promise<void> {
  const handle = await openFile(path, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

export function damaged(path: string, what: string): StoreRefusedError {
  return new StoreRefusedError(
    `corrupt store: ${path} is damaged (${what}): wait until the longest TTL has passed, then restore the data directory from a backup, or move it away to start empty`,
  );
}

function copiedDuringWrite(path: string): StoreRefusedError {
  return new StoreRefusedError(
    `inconsistent copy: ${path} was copied while a server wrote to it, and is inconsistent: copy it again, and verify the copy with holdfast-server --check --data-dir`,
  );
}

const GIB = 2 ** 30;
const KIB = 2 ** 10;

/**
 * Checks the address space limit, because LMDB crashes with SIGSEGV if it cannot map its file.
 *
 * @throws StoreRefusedError if mapping `bytes` more would exceed the limit.
 */
export async function checkAddressSpace(path: string, bytes: number): Promise<void> {
  const [limits, status] = await Promise.all(
    ['limits', 'status'].map((name) => readFile(`/proc/self/${name}`, 'utf8').catch(() => '')),
  );
  const limit = Number(/^Max address space +(\d+)/m.exec(limits ?? '')?.[1] ?? Infinity);
  const used = Number(/^VmSize:\s+(\d+) kB/m.exec(status ?? '')?.[1] ?? 0) * KIB;
  if (used + bytes <= limit) return;
  throw new StoreRefusedError(
    `address space too small: ${path} cannot be mapped: that takes ${inGib(used + bytes)} GiB of address space, and this process may have ${inGib(limit)} GiB: raise the limit (ulimit -v unlimited)`,
  );
}

function inGib(bytes: number): string {
  return (bytes / GIB).toFixed(1);
}
