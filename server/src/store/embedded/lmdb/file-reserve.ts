import type { BigIntStats } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { open } from 'node:fs/promises';
import { readLastPage } from './lmdb-tree.js';

/** Minimum preallocation: enough for many small batches between two size checks. */
const MIN_RESERVE_BYTES = 512 * 1_024;
/** Minimum preallocation as a share of the space in use. */
const SHARE = 1 / 8;
/** Pages that any batch may need for tree branches and the free list. */
const PAGES_PER_BATCH = 12;
/** The number of large changes that fill a page. */
const CHANGES_PER_PAGE = 4;

/**
 * Preallocates disk space for LMDB. A failed write inside LMDB prints to stderr and can corrupt its memory, so a full
 * disk must be detected here, as an ordinary error.
 *
 * The reserve is a run of zeros after LMDB's last page, which LMDB overwrites as it grows. Each batch subtracts its
 * worst case, estimated from its number of `changes` (keys written or deleted), from `#minFreeBytes`. Only when that
 * falls below zero is the real usage read from the file, and the file extended if need be.
 */
export class FileReserve {
  /** Unknown until the first size check. Any positive value makes the first batch run that check. */
  #pageBytes = 1;
  /** A lower bound on free space, assuming the worst case for every batch since the last size check. */
  #minFreeBytes = 0;

  private constructor(
    private readonly file: FileHandle,
    private bytes: number,
  ) {}

  static async open(path: string): Promise<FileReserve> {
    const file = await open(path, 'r+');
    return new FileReserve(file, (await file.stat()).size);
  }

  /** Reserves space for a batch. Returns `undefined` if there is already enough. Must not overlap with other writes. */
  provide(changes: number): Promise<void> | undefined {
    // LMDB is copy-on-write, and each change may touch a different page.
    const maxBytes = (PAGES_PER_BATCH + changes + Math.ceil(changes / CHANGES_PER_PAGE)) * this.#pageBytes;
    this.#minFreeBytes -= maxBytes;
    return this.#minFreeBytes >= 0 ? undefined : this.#checkSize(changes);
  }

  /** Reads how much of the file is in use, and extends the file if too little is left. */
  #checkSize(changes: number): Promise<void> | undefined {
    const { lastPage, pageBytes } = readLastPage(this.file.fd);
    const used = (lastPage + 1) * pageBytes;
    // A batch cannot copy more pages than the file has.
    const pages = PAGES_PER_BATCH + Math.min(changes, lastPage) + Math.ceil(changes / CHANGES_PER_PAGE);
    const needed = pages * pageBytes;
    const recordFreeSpace = (): undefined => {
      this.#pageBytes = pageBytes;
      this.#minFreeBytes = this.bytes - used - needed;
    };
    const hasSpace = this.bytes >= used + Math.max(needed, MIN_RESERVE_BYTES / 2);
    return hasSpace ? recordFreeSpace() : this.#extend(used, needed, pageBytes).then(recordFreeSpace);
  }

  async #extend(used: number, needed: number, pageBytes: number): Promise<void> {
    const wanted = used + Math.max(2 * needed, MIN_RESERVE_BYTES, Math.ceil((used * SHARE) / pageBytes) * pageBytes);
    const zeros = Buffer.alloc(MIN_RESERVE_BYTES);
    // LMDB may have grown the file. Append at its real end, so that no data is overwritten.
    this.bytes = (await this.file.stat()).size;
    try {
      while (this.bytes < wanted) {
        const { bytesWritten } = await this.file.write(
          zeros,
          0,
          Math.min(zeros.length, wanted - this.bytes),
          this.bytes,
        );
        this.bytes += bytesWritten;
      }
    } catch (error) {
      // A failed write is an error only if the current batch does not fit.
      if (this.bytes < used + needed) throw error;
    }
  }

  stat(): Promise<BigIntStats> {
    return this.file.stat({ bigint: true });
  }

  close(): Promise<void> {
    return this.file.close();
  }
}
