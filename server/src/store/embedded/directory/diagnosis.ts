import { statfs } from 'node:fs/promises';
import type { Symptom } from '../../../core/diagnostics/symptom.js';
import { remoteFileSystem } from './data-directory.js';

const MIN_FREE_BYTES = 256 * 1_024 * 1_024;
const MIB = 1_024 * 1_024;
/** The Linux `statfs` magic number of tmpfs, which loses its contents on reboot. */
const TMPFS = 0x01021994;
/** A server on an empty directory would grant locks that are still held. */
const MOVE = 'stop the server, and move the directory with its contents to a local disk';

/** Diagnoses the file system of a data directory. Never rejects. */
export async function diagnoseDirectory(directory: string): Promise<readonly Symptom[]> {
  const symptoms: Symptom[] = [];
  const add = (severity: Symptom['severity'], finding: string, remedy: string): void => {
    symptoms.push({ severity, subject: directory, finding, remedy });
  };
  const remote = await remoteFileSystem(directory).catch(() => undefined);
  if (remote !== undefined) {
    add('warning', `is on ${remote}, where the directory lock does not exclude other machines`, MOVE);
  }
  try {
    const { bavail, bsize, type } = await statfs(directory);
    const freeBytes = bavail * bsize;
    if (type === TMPFS) add('warning', 'is in memory: leases are lost when the machine restarts', MOVE);
    if (freeBytes < MIN_FREE_BYTES)
      add('error', `has ${Math.floor(freeBytes / MIB)} MiB left: when full, nothing is granted`, 'free disk space');
  } catch (error) {
    add('error', `cannot be inspected: ${error instanceof Error ? error.message : error}`, 'check the disk');
  }
  return symptoms;
}
