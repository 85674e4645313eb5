import type { BigIntStats } from 'node:fs';
import { rename, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { RootDatabase } from 'lmdb';
import type { ResourceKey, SessionId } from '../../core/names.js';
import { checkAddressSpace } from './address-space.js';
import type { CommitLog, DurableResource, LeaseRecord, LogBatch, LogContents, SessionRecord } from './commit-log.js';
import { FileReserve } from './file-reserve.js';
import type { IntentLog } from './intent-log.js';
import { checkFile, damaged, exists, removeLockFile, sync } from './lmdb-file.js';
import { LmdbIntents } from './lmdb-intents.js';
import {
  BatchBuffer,
  decodeResource,
  decodeSession,
  decodeToken,
  encodeResource,
  encodeSession,
  encodeToken,
  textBytesAtMost,
} from './record-codec.js';
import { StoreRefusedError } from './store-refused-error.js';

const FORMAT = '1';
const FORMAT_KEY = Buffer.from('mformat');
const TOKEN_KEY = Buffer.from('mtoken');
/** Which file this is, so that a copy knows itself for one. */
const HOME_KEY = Buffer.from('mhome');
const RESOURCE_PREFIX = 'r';
/** Before the resources: version 0.1 takes every key from `r` on for one, and overlooks these. */
const SESSION_PREFIX = 'c';
const AFTER_SESSIONS = 'd';

/**
 * Address space, not memory or disk: the file is as long as its pages in use. With room for tens of millions of leases it
 * is never remapped under way; should it ever be too small, lmdb grows it by itself.
 */
const MAP_BYTES = 16 * 2 ** 30;

type Database = RootDatabase<Buffer, Buffer>;

/**
 * The log in an LMDB file. With `overlappingSync: false` lmdb resolves a batch after it has written the pages, called
 * fdatasync and written the meta page through an O_DSYNC descriptor; a test watches the system calls.
 */
export class LmdbLog implements CommitLog {
  static readonly FILE = 'leases.mdb';

  /** Free again once a batch is durable, and there is never more than one. */
  readonly #buffer = new BatchBuffer();
  /** Nothing may be written to them while a batch is. */
  readonly intents: IntentLog;

  private constructor(
    private readonly db: Database,
    private readonly path: string,
    private readonly file: BigIntStats,
    private readonly reserve: FileReserve,
    private readonly isNew: boolean,
  ) {
    this.intents = new LmdbIntents(db, reserve, (what) => damaged(path, what));
  }

  /** Opens the log in a directory that exists and is ours alone, creating it when there is none. */
  static async open(directory: string): Promise<LmdbLog> {
    const path = join(directory, LmdbLog.FILE);
    const isNew = !(await exists(path));
    if (isNew) await create(directory, path);
    await checkFile(path);
    const log = await LmdbLog.#opened(path, isNew);
    try {
      log.#checkFormat();
    } catch (error) {
      await log.close();
      throw error;
    }
    return log;
  }

  static async #opened(path: string, isNew: boolean): Promise<LmdbLog> {
    await removeLockFile(path);
    const file = await stat(path, { bigint: true });
    const db = await openDatabase(path);
    return new LmdbLog(db, path, file, await FileReserve.open(path), isNew);
  }

  /** Reads the log of a directory that is ours alone, if there is one, and leaves it as it was. */
  static async inspect(directory: string): Promise<void> {
    const path = join(directory, LmdbLog.FILE);
    if (!(await exists(path))) return;
    const log = await LmdbLog.open(directory);
    try {
      log.contents();
    } finally {
      await log.close();
      await removeLockFile(path);
    }
  }

  /** Writes into the file which one it is; says whether it was made just now, or is a copy of the one that was written to. */
  async settle(): Promise<'empty' | 'copied' | 'settled'> {
    const known = this.db.get(HOME_KEY)?.toString();
    const isKnown = known !== undefined && isHome(known, this.file);
    if (!isKnown) await this.db.put(HOME_KEY, Buffer.from(homeOf(this.file)));
    if (this.isNew) return 'empty';
    return isKnown || known === undefined ? 'settled' : 'copied';
  }

  /** Whether that is the file this log is written to. */
  isIn({ dev, ino }: Pick<BigIntStats, 'dev' | 'ino'>): boolean {
    return this.file.dev === dev && this.file.ino === ino;
  }

  /** Opens a log in another directory, with all that is in this one, which may have been deleted by now. */
  async copyTo(directory: string): Promise<LmdbLog> {
    const path = join(directory, LmdbLog.FILE);
    if (await exists(path)) throw new Error(`there is another ${path}`);
    await moveIn(directory, path, (draft) => this.db.backup(draft, false));
    const log = await LmdbLog.#opened(path, true);
    await log.settle();
    return log;
  }

  contents(): LogContents {
    const resources: { readonly resource: ResourceKey; readonly state: DurableResource }[] = [];
    for (const { key, value } of this.db.getRange({ start: Buffer.from(RESOURCE_PREFIX) })) {
      const resource = Buffer.from(key).subarray(RESOURCE_PREFIX.length).toString() as ResourceKey;
      resources.push({
        resource,
        state: this.#decoded(`the record of ${JSON.stringify(resource)}`, value, decodeResource),
      });
    }
    const token = this.db.get(TOKEN_KEY);
    const lastToken = token === undefined ? 0n : this.#decoded('the last token', token, decodeToken);
    const greatest = resources.flatMap(({ state }) => [state.holder, ...state.planned]).map((record) => record.token);
    if (greatest.some((used) => used > lastToken)) throw damaged(this.path, 'the last token is below one in use');
    return { lastToken, resources, sessions: this.#sessions() };
  }

  async append({ lastToken, changes, sessions }: LogBatch): Promise<void> {
    const buffer = this.#buffer;
    buffer.reset();
    try {
      const room = this.reserve.provide(changes.length + sessions.length);
      if (room !== undefined) await room;
      await this.db.batch(() => {
        void this.db.put(TOKEN_KEY, encodeToken(lastToken));
        /** All names of a lease have one record. */
        let last: { readonly holder: LeaseRecord; readonly value: Buffer } | undefined;
        for (const { resource, state } of changes) {
          const key = keyOf(RESOURCE_PREFIX, resource, buffer);
          if (state === undefined) {
            void this.db.remove(key);
            continue;
          }
          const isSame = last?.holder === state.holder && state.planned.length === 0;
          const value = isSame && last ? last.value : encodeResource(state, buffer);
          if (state.planned.length === 0) last = { holder: state.holder, value };
          void this.db.put(key, value);
        }
        for (const { id, record } of sessions) {
          const key = keyOf(SESSION_PREFIX, id, buffer);
          void (record === undefined ? this.db.remove(key) : this.db.put(key, encodeSession(record, buffer)));
        }
      });
    } catch (error) {
      throw new Error(`writing ${this.path} failed: ${await causeOf(error)}`, { cause: error });
    }
  }

  async close(): Promise<void> {
    await this.db.close();
    await this.reserve.close();
  }

  #sessions(): ReadonlyMap<SessionId, SessionRecord> {
    const sessions = new Map<SessionId, SessionRecord>();
    const range = { start: Buffer.from(SESSION_PREFIX), end: Buffer.from(AFTER_SESSIONS) };
    for (const { key, value } of this.db.getRange(range)) {
      const id = Buffer.from(key).subarray(SESSION_PREFIX.length).toString() as SessionId;
      sessions.set(id, this.#decoded(`the record of session ${id}`, value, decodeSession));
    }
    return sessions;
  }

  #checkFormat(): void {
    const format = this.db.get(FORMAT_KEY)?.toString();
    if (format === FORMAT) return;
    if (format === undefined) throw damaged(this.path, 'it names no format');
    throw new StoreRefusedError(
      `${this.path} has store format ${JSON.stringify(format)} and this server reads format ${FORMAT}: start the server version that wrote it, or choose another --data-dir`,
    );
  }

  #decoded<T>(what: string, value: Buffer, decode: (value: Buffer) => T): T {
    try {
      return decode(value);
    } catch (error) {
      throw damaged(this.path, `${what}: ${error instanceof Error ? error.message : String(error)}`);
    }
  }
}

function keyOf(prefix: string, name: ResourceKey | SessionId, into: BatchBuffer): Buffer {
  into.reserve(prefix.length + textBytesAtMost(name));
  return into.take(into.writeText(into.writeText(into.used, prefix), name));
}

async function create(directory: string, path: string): Promise<void> {
  await moveIn(directory, path, async (draft) => {
    const db = await openDatabase(draft);
    await db.put(FORMAT_KEY, Buffer.from(FORMAT));
    await db.close();
  });
}

/** Made beside its final name, so that a crash here leaves nothing that looks like a store. */
async function moveIn(directory: string, path: string, write: (draft: string) => Promise<void>): Promise<void> {
  const draft = join(directory, `new-${LmdbLog.FILE}`);
  await rm(draft, { force: true });
  await removeLockFile(draft);
  await write(draft);
  await removeLockFile(draft);
  await sync(draft);
  await rename(draft, path);
  await sync(directory);
}

/**
 * A file's number and the time it was made, by which a copy differs from it: numbers are used again. Where the system does not
 * know that time it may give that of the last change.
 */
function homeOf({ ino, birthtimeNs, ctimeNs }: BigIntStats): string {
  return `${ino} ${birthtimeNs === ctimeNs ? 0 : birthtimeNs}`;
}

function isHome(known: string, file: BigIntStats): boolean {
  const [ino, madeAt] = known.split(' ');
  const [ownIno, ownMadeAt] = homeOf(file).split(' ');
  return ino === ownIno && (madeAt === ownMadeAt || madeAt === '0' || ownMadeAt === '0');
}

/** Loaded here alone: it takes some 60 ms and servers with another store do without. */
async function lmdb(): Promise<typeof import('lmdb')> {
  try {
    return await import('lmdb');
  } catch (error) {
    const [cause] = (error instanceof Error ? error.message : String(error)).split('\n');
    throw new StoreRefusedError(
      `the library of the embedded store cannot be loaded (${cause}): install @lmdb/lmdb-${process.platform}-${process.arch}, which npm leaves out with --omit=optional, or choose another --store`,
    );
  }
}

async function openDatabase(path: string): Promise<Database> {
  await checkAddressSpace(path, MAP_BYTES);
  const { open } = await lmdb();
  try {
    return open<Buffer, Buffer>({
      path,
      noSubdir: true,
      overlappingSync: false,
      encoding: 'binary',
      keyEncoding: 'binary',
      mapSize: MAP_BYTES,
    });
  } catch (error) {
    const cause = error instanceof Error ? error.message : String(error);
    throw new StoreRefusedError(
      `${path} cannot be opened (${cause}): check that the disk is writable and has room, or choose another --data-dir`,
    );
  }
}

/** lmdb's own error only says "see commitError"; that is a promise, and left alone it would be an unhandled rejection. */
async function causeOf(error: unknown): Promise<string> {
  if (error instanceof Error && 'commitError' in error) {
    try {
      await error.commitError;
    } catch (cause) {
      return cause instanceof Error ? cause.message : String(cause);
    }
  }
  return error instanceof Error ? error.message : String(error);
}
