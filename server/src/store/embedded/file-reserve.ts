import type { FileHandle } from 'node:fs/promises';
import { open } from 'node:fs/promises';
import { readLastPage } from './lmdb-tree.js';

/** Room that is kept ready beyond what is in use, at least: enough for many small batches between two looks at the file. */
const LEAST_BYTES = 512 * 1_024;
/** The same as a share of the file. */
const SHARE = 1 / 8;
/** What every batch may need for the upper pages of the tree, and for the list of free ones. */
const PAGES_PER_BATCH = 12;
/** Changes that fill a page, if they are large ones. */
const CHANGES_PER_PAGE = 4;

/**
 * Keeps room on the disk ready for LMDB. When one of its writes fails it prints to stderr and may damage its own memory; so a full disk
 * has to be met here, where it is an error like others.
 */
export class FileReserve {
  #pageBytes = 1;
  /** What is left of the room that was there at the last look, if every batch since has taken all that it may need. */
  #sureBytes = 0;

  private constructor(
    private readonly file: FileHandle,
    private bytes: number,
  ) {}

  static async open(path: string): Promise<FileReserve> {
    const file = await open(path, 'r+');
    return new FileReserve(file, (await file.stat()).size);
  }

  /** Makes sure of room for a batch with so many changes; `undefined` where there certainly is. Nothing may be written to the file meanwhile. */
  provide(changes: number): Promise<void> | undefined {
    // A page that is changed is written elsewhere, and each change may be on one of its own.
    const most = (PAGES_PER_BATCH + changes + Math.ceil(changes / CHANGES_PER_PAGE)) * this.#pageBytes;
    this.#sureBytes -= most;
    return this.#sureBytes >= 0 ? undefined : this.#look(changes);
  }

  #look(changes: number): Promise<void> | undefined {
    const { lastPage, pageBytes } = readLastPage(this.file.fd);
    const used = (lastPage + 1) * pageBytes;
    const pages = PAGES_PER_BATCH + Math.min(changes, lastPage) + Math.ceil(changes / CHANGES_PER_PAGE);
    const needed = pages * pageBytes;
    const noteRoom = (): undefined => {
      this.#pageBytes = pageBytes;
      this.#sureBytes = this.bytes - used - needed;
    };
    const hasRoom = this.bytes >= used + Math.max(needed, LEAST_BYTES / 2);
    return hasRoom ? noteRoom() : this.#extend(used, needed, pageBytes).then(noteRoom);
  }

  async #extend(used: number, needed: number, pageBytes: number): Promise<void> {
    const wanted = used + Math.max(2 * needed, LEAST_BYTES, Math.ceil((used * SHARE) / pageBytes) * pageBytes);
    const zeros = Buffer.alloc(LEAST_BYTES);
    // LMDB may have written further than there was room. Whatever it has written is before the end of the file.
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
      if (this.bytes < used + needed) throw error;
    }
  }

  close(): Promise<void> {
    return this.file.close();
  }
}
