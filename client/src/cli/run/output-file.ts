import { constants, fstatSync, openSync, readFileSync, readSync } from 'node:fs';

/** A file that is this process's stdout or stderr, and that a command writes to directly. */
export interface OutputFile {
  /** Reads the start of the file. */
  read(maxBytes: number): Buffer;
}

/**
 * Opens stdout or stderr for reading, if all that the file will contain is a command's output on that stream. The
 * command can then have the file instead of a pipe, to which programs such as Node.js write in the background, and lose
 * the rest when they exit. Reads /proc, so it opens nothing outside Linux.
 */
export function openOutputFile(descriptor: 1 | 2): OutputFile | undefined {
  try {
    const [own, other] = [fstatSync(descriptor), fstatSync(3 - descriptor)];
    if (!own.isFile() || own.size > 0 || (own.dev === other.dev && own.ino === other.ino)) return undefined;
    const [, flags] = /^pos:\s+0\nflags:\s+(\d+)/.exec(readFileSync(`/proc/self/fdinfo/${descriptor}`, 'utf8')) ?? [];
    if (flags === undefined || (Number.parseInt(flags, 8) & constants.O_APPEND) !== 0) return undefined;
    const reader = openSync(`/proc/self/fd/${descriptor}`, 'r');
    return {
      read(maxBytes: number): Buffer {
        const bytes = Buffer.alloc(maxBytes);
        return bytes.subarray(0, readSync(reader, bytes, 0, maxBytes, 0));
      },
    };
  } catch {
    return undefined;
  }
}
