import { IS_NODE } from '../arguments/validation.js';
import type { Random } from '../session/ports.js';

const RANGE = 2 ** 32;
const UUID_BYTES = 16;
/** Splits 32 hexadecimal digits into the groups of a UUID. */
const UUID_GROUPS = /^(.{8})(.{4})(.{4})(.{4})/;

/** The `fetch` entry point also uses this file. Deno would ask its user for the permission to read the device. */
const files =
  IS_NODE && process.platform === 'linux' && !process.versions['deno']
    ? process.getBuiltinModule('node:fs')
    : undefined;

/** The operating system's randomness. */
export class SystemRandom implements Random {
  bytes(count: number): Uint8Array {
    return randomBytes(count);
  }

  unit(): number {
    return (crypto.getRandomValues(new Uint32Array(1))[0] as number) / RANGE;
  }
}

/** Returns a random UUID of version 4. */
export function randomId(): string {
  const bytes = randomBytes(UUID_BYTES);
  bytes[6] = ((bytes[6] as number) & 0x0f) | 0x40;
  bytes[8] = ((bytes[8] as number) & 0x3f) | 0x80;
  const digits = Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('');
  return digits.replace(UUID_GROUPS, '$1-$2-$3-$4-');
}

/**
 * Returns bytes that differ between the copies of a snapshot of this process. `crypto` keeps its generator in the
 * process's memory, so all copies would draw the same bytes. Those of the kernel are therefore mixed in.
 */
function randomBytes(count: number): Uint8Array {
  const fromKernel = readKernelBytes(count);
  return crypto.getRandomValues(new Uint8Array(count)).map((byte, index) => byte ^ (fromKernel[index] as number));
}

/** Returns zeros if the device cannot be read. It is opened each time, because a snapshot may refuse open files. */
function readKernelBytes(count: number): Uint8Array {
  const bytes = new Uint8Array(count);
  if (files === undefined) return bytes;
  try {
    const device = files.openSync('/dev/urandom', 'r');
    try {
      files.readSync(device, bytes);
    } finally {
      files.closeSync(device);
    }
  } catch {
    // A sandbox, or the permission model of Node.js, hides the device.
  }
  return bytes;
}
