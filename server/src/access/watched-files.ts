import { open, stat } from 'node:fs/promises';
import type { Clock, Timer } from '../core/ports/index.js';

/** A file is unusable. The message names the file and the remedy, and never quotes the content. */
export class InvalidFileError extends Error {
  override readonly name = 'InvalidFileError';
}

export interface WatchedFilesOptions<T> {
  readonly clock: Pick<Clock, 'after'>;
  readonly paths: readonly string[];
  /** Parses the contents, given in the order of `paths`. Throws an `InvalidFileError` if they are invalid. */
  readonly read: (contents: readonly Buffer[]) => T;
  /** Returns what remains of the previous value beside a single file that stays invalid. By default, all of it does. */
  readonly narrow?: (previous: T, content: Buffer) => T;
}

/** Receives the result of each reload. */
export interface FileListener<T> {
  changed(value: T): void;
  /** The reload failed and the previous value stays in force. Called once per problem, and after each `narrow`. */
  kept(problem: string): void;
}

interface Loaded<T> {
  readonly contents: readonly Buffer[];
  readonly value: T;
}

const POLL_MS = 1_000;
/** Far more than any list of certificates or tokens; guards against a mistyped path. */
const MAX_BYTES = 4 * 1_024 * 1_024;

/**
 * Reloads a group of related files when they change. Polls by path, because file system events miss the swapped links
 * of a mounted secret and changes on network file systems.
 */
export class WatchedFiles<T> {
  #current: Loaded<T>;
  /** The files' metadata at the last poll; see `versionOf`. */
  #version: string;
  /** False while that version has not been accepted, so that the next poll reads the files again. */
  #isLoaded = true;
  /** The error of the previous load. An error becomes the reported `#problem` when it repeats. */
  #lastError: string | undefined;
  #problem: string | undefined;
  #narrowedVersion: string | undefined;
  #listener: FileListener<T> | undefined;
  #timer: Timer | undefined;
  #stopped = false;

  private constructor(
    private readonly options: WatchedFilesOptions<T>,
    current: Loaded<T>,
    version: string,
  ) {
    this.#current = current;
    this.#version = version;
  }

  /** Reads the files. Rejects with an `InvalidFileError` if they are unusable. */
  static async open<T>(options: WatchedFilesOptions<T>): Promise<WatchedFiles<T>> {
    const version = await versionOf(options.paths);
    return new WatchedFiles(options, await load(options), version);
  }

  /** The last value that loaded successfully, less what invalid files have withdrawn since. */
  get current(): T {
    return this.#current.value;
  }

  /** Why the files on disk are not in force; `undefined` if they are. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Starts polling. */
  watch(listener: FileListener<T>): void {
    this.#listener = listener;
    this.#schedulePoll();
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  #schedulePoll(): void {
    if (this.#stopped) return;
    this.#timer = this.options.clock.after(POLL_MS, () => void this.#poll().then(() => this.#schedulePoll()));
  }

  async #poll(): Promise<void> {
    const version = await versionOf(this.options.paths);
    const isUnchanged = version === this.#version;
    if (isUnchanged && this.#isLoaded) return;
    this.#version = version;
    this.#isLoaded = false;
    try {
      const loaded = await load(this.options);
      // Editors truncate a file before they write it, so an empty file counts only at the second poll.
      if (this.#stopped || (!isUnchanged && loaded.contents.some(({ length }) => length === 0))) return;
      this.#isLoaded = true;
      this.#lastError = undefined;
      this.#problem = undefined;
      const before = this.#current;
      if (loaded.contents.every((content, index) => before.contents[index]?.equals(content))) return;
      this.#current = loaded;
      this.#listener?.changed(loaded.value);
    } catch (error) {
      if (!(error instanceof InvalidFileError)) throw error;
      if (isUnchanged && version !== this.#narrowedVersion) await this.#narrow(version, error.message);
      this.#reportIfRepeated(error.message);
    }
  }

  /** Applies the removals of an invalid file, so that a typo in one line keeps no leaked token alive. */
  async #narrow(version: string, problem: string): Promise<void> {
    const { narrow, paths } = this.options;
    if (narrow === undefined) return;
    try {
      const value = narrow(this.current, await contentOf(paths[0] ?? ''));
      if (version !== (await versionOf(paths))) return;
      // Without contents, the next valid file counts as a change even if it is the previous one.
      this.#current = { contents: [], value };
      this.#narrowedVersion = version;
      this.#problem = problem;
      this.#listener?.kept(problem);
    } catch (error) {
      if (!(error instanceof InvalidFileError)) throw error;
    }
  }

  /** A poll can fall between the writes of two files, so an error counts only at the second poll. */
  #reportIfRepeated(error: string): void {
    if (this.#lastError === error && this.#problem !== error) {
      this.#problem = error;
      this.#listener?.kept(error);
    }
    this.#lastError = error;
  }
}

/** Returns text that changes whenever one of the files is written or replaced. */
async function versionOf(paths: readonly string[]): Promise<string> {
  const versions = paths.map(async (path) => {
    const found = await stat(path, { bigint: true }).catch(() => undefined);
    return found === undefined ? 'none' : [found.dev, found.ino, found.size, found.mtimeNs, found.ctimeNs].join(':');
  });
  return (await Promise.all(versions)).join(' ');
}

async function load<T>({ paths, read }: WatchedFilesOptions<T>): Promise<Loaded<T>> {
  const contents = await Promise.all(paths.map(contentOf));
  return { contents, value: read(contents) };
}

async function contentOf(path: string): Promise<Buffer> {
  const file = await open(path).catch((error: unknown) => {
    throw new InvalidFileError(`${path} cannot be read (${codeOf(error)}): check the path and its permissions`);
  });
  try {
    const { size } = await file.stat();
    if (size > MAX_BYTES) throw new InvalidFileError(`${path} has ${size} bytes: too large; check the path`);
    return await file.readFile();
  } catch (error) {
    if (error instanceof InvalidFileError) throw error;
    throw new InvalidFileError(`${path} cannot be read (${codeOf(error)}): check that it is a file`);
  } finally {
    await file.close();
  }
}

function codeOf(error: unknown): string {
  return error instanceof Error && 'code' in error ? String(error.code) : String(error);
}
