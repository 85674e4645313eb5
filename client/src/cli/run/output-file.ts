import {
  constants,
  fstatSync,
  ftruncateSync,
  openSync,
  readFileSync,
  readlinkSync,
  readSync,
  unlinkSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { crc32 } from 'node:zlib';
import { SystemClock } from '../../runtime/system-clock.js';
import { randomId } from '../../runtime/system-random.js';

const CHUNK_BYTES = 1_024 * 1_024;
/** This many copied bytes are read again, to notice that the command has emptied the file and written more. */
const TAIL_BYTES = 1_024;
const POLL_MS = 20;
/** Begins a file that is appended to, so that an emptying also shows if nothing has been copied yet. */
const MARK = Buffer.of(0);

/**
 * An unnamed file that a command writes to, and that is copied to this process's stdout or stderr as it grows. A pipe
 * would lose output, because programs such as Node.js write to pipes in the background and drop the rest when they
 * exit. In the target itself, the command's output could not be told from that of other processes.
 *
 * A command can do more with a file than with a pipe. `echo >/dev/stderr` empties it, and the copy then starts over.
 * `zip` goes back to fill in a header, and the copy is then corrected at the end.
 */
export class OutputFile {
  /** The first bytes of the output, at least as many as the constructor was asked to keep. */
  start = Buffer.alloc(0);
  /** Whether the command has emptied the file, which may have lost output. */
  wasEmptied = false;
  readonly #buffer = Buffer.allocUnsafe(CHUNK_BYTES);
  /** The size of the target before the copy. */
  readonly #offset: number;
  #position = 0;
  #tail = Buffer.alloc(0);
  #checksum = 0;
  #isEnding = false;

  private constructor(
    /** The file descriptor that the command gets. */
    readonly writer: number,
    private readonly target: number,
    private readonly isSeekable: boolean,
    private readonly keptBytes: number,
  ) {
    this.#offset = fstatSync(target).size;
    if (!isSeekable) [this.#position, this.#tail] = [writeSync(writer, MARK, 0, MARK.length, 0), MARK];
  }

  /** Makes the file for a regular file. Returns `undefined` if that fails, as it does outside Linux. */
  static beside(target: 1 | 2, takesStderr: boolean, keptBytes: number): OutputFile | undefined {
    try {
      const [, flags = ''] = /^flags:\s+(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${target}`, 'utf8')) ?? [];
      // Without appending, a log that the command has emptied would continue after a gap of zeros.
      const append = takesStderr ? constants.O_APPEND : Number.parseInt(flags, 8) & constants.O_APPEND;
      const directory = dirname(readlinkSync(`/proc/self/fd/${target}`));
      const writer = openUnnamed(directory, constants.O_RDWR | append);
      return new OutputFile(writer, target, append === 0, keptBytes);
    } catch {
      return undefined;
    }
  }

  /** Copies until `end` has been called and the copy is complete. Rejects if either file cannot be written. */
  async copy(): Promise<void> {
    while (!this.#isEnding) await pause(this.#copyChunk() ? 0 : POLL_MS);
    // A background process may write for ever.
    const { size } = fstatSync(this.writer);
    while (this.#copyChunk() && this.#position < size) await pause(0);
    if (this.isSeekable) await this.#correct();
    // Only the command has seen its write errors, and may have ignored them. A file that is full refuses this byte too.
    writeSync(this.writer, '\n', fstatSync(this.writer).size);
  }

  end(): void {
    this.#isEnding = true;
  }

  /** Returns whether there may be more to copy. */
  #copyChunk(): boolean {
    const tail = this.#tail;
    const read = this.#read(this.#position - tail.length);
    if (!read.subarray(0, tail.length).equals(tail)) {
      [this.#position, this.#tail, this.wasEmptied] = [0, Buffer.alloc(0), true];
      return true;
    }
    const bytes = read.subarray(tail.length);
    writeFileSync(this.target, bytes);
    this.#keep(bytes);
    this.#position += bytes.length;
    if (this.isSeekable) this.#checksum = crc32(bytes, this.#checksum);
    else this.#tail = Buffer.from(read.subarray(-TAIL_BYTES));
    return bytes.length > 0;
  }

  /** Writes the copy again if the command has changed a part that was already copied. */
  async #correct(): Promise<void> {
    let checksum = 0;
    for await (const [, bytes] of this.#copiedChunks()) checksum = crc32(bytes, checksum);
    if (checksum === this.#checksum) return;
    if (fstatSync(this.target).size !== this.#offset + this.#position)
      throw new Error('the command has rewritten it, in a file that other processes write to');
    ftruncateSync(this.target, this.#offset);
    this.start = Buffer.alloc(0);
    for await (const [at, bytes] of this.#copiedChunks()) {
      for (let done = 0; done < bytes.length;)
        done += writeSync(this.target, bytes, done, bytes.length - done, this.#offset + at + done);
      this.#keep(bytes);
    }
  }

  async *#copiedChunks(): AsyncGenerator<readonly [at: number, bytes: Buffer]> {
    for (let at = 0; at < this.#position; at += CHUNK_BYTES) {
      yield [at, this.#read(at).subarray(0, this.#position - at)];
      await pause(0);
    }
  }

  #read(at: number): Buffer {
    return this.#buffer.subarray(0, readSync(this.writer, this.#buffer, 0, CHUNK_BYTES, at));
  }

  #keep(bytes: Buffer): void {
    if (bytes.length > 0 && this.start.length < this.keptBytes) this.start = Buffer.concat([this.start, bytes]);
  }
}

/** Creates a file and removes its name. `O_TMPFILE` would do both at once, but NFS lacks it. */
function openUnnamed(directory: string, flags: number): number {
  const path = join(directory, `.holdfast-${randomId()}`);
  const descriptor = openSync(path, constants.O_CREAT | constants.O_EXCL | flags, 0o600);
  unlinkSync(path);
  return descriptor;
}

/** Lets the lease's extensions run between two chunks. */
function pause(ms: number): Promise<void> {
  const clock = new SystemClock();
  return new Promise((resolve) => (ms === 0 ? clock.atTurnEnd(resolve) : clock.after(ms, resolve)));
}
