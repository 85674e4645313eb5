import { crc32 } from 'node:zlib';
import type { RootDatabase } from 'lmdb';
import type { Intent, IntentId } from '../../../idempotency/intent.js';
import { outcomeFromJson } from '../../../idempotency/outcome-json.js';
import {
  type IntentChange,
  type IntentLog,
  indexTimeOf,
  type JobChange,
  type StoredJob,
} from '../intents/intent-log.js';
import type { FileReserve } from './file-reserve.js';
import { DamagedValueError } from './record-codec.js';

/** `FileReserve` measures disk space in changes. This many bytes of values count as one more change. */
const BYTES_PER_CHANGE = 1_024;
/** The value of an index entry, whose key holds all the information. */
const NOTHING = Buffer.from([0]);

/**
 * Stores intents (idempotency records) in the same LMDB file as leases, so that both are locked, monitored, copied and
 * checked together. Finished intents also have an index entry by end time, which finds the expired ones, and
 * unfinished intents one by key.
 */
export class LmdbIntents implements IntentLog {
  constructor(
    private readonly db: RootDatabase<Buffer, Buffer>,
    private readonly reserve: Pick<FileReserve, 'provide'>,
    /** Creates the error for a corrupt record. */
    private readonly damaged: (what: string) => Error,
  ) {}

  read(id: IntentId): Intent | undefined {
    const key = intentKey(id);
    const value = this.db.get(key);
    return value && this.#decoded(key, value);
  }

  *from(start: IntentId, unfinished = false): Generator<{ readonly intent: Intent; readonly bytes: number }> {
    const range = unfinished
      ? this.db.getKeys({ start: intentKey(start, UNFINISHED_PREFIX), end: UNFINISHED_END }).map((entry) => {
          const key = withPrefix(INTENT_PREFIX, entry);
          return { key, value: this.db.get(key) };
        })
      : this.db.getRange({ start: intentKey(start), end: INTENTS_END });
    for (const { key, value } of range) {
      if (value !== undefined) yield { intent: this.#decoded(Buffer.from(key), value), bytes: value.length };
    }
  }

  /** Builds the index of unfinished intents, unless it is complete. Call this before the first write. */
  async indexUnfinished(): Promise<void> {
    if (this.db.doesExist(INDEXED_MARK)) return;
    const stale = [
      ...this.db.getKeys({ start: Buffer.from(UNFINISHED_PREFIX), end: UNFINISHED_END }).map((key) => Buffer.from(key)),
    ];
    const entries: Buffer[] = [];
    // Decoding every record would take several times as long. Inside a JSON string, these quotes would be escaped.
    for (const { key, value } of this.db.getRange({ start: Buffer.from(INTENT_PREFIX), end: INTENTS_END }))
      if (!value.includes(END_MEMBER)) entries.push(withPrefix(UNFINISHED_PREFIX, key));
    await this.reserve.provide(stale.length + entries.length + 1);
    await this.db.batch(() => {
      for (const key of stale) void this.db.remove(key);
      for (const key of [...entries, INDEXED_MARK]) void this.db.put(key, NOTHING);
    });
    this.db.resetReadTxn();
  }

  *finishedBy(atMs: number, fromMs = 0): Generator<{ readonly id: IntentId; readonly endedAtMs: number }> {
    for (const key of this.db.getKeys({ start: finishedKey(fromMs), end: finishedKey(atMs + 1) })) {
      if (!INDEXED_MARK.equals(key)) yield readFinishedKey(Buffer.from(key));
    }
  }

  /** Passes over a damaged entry, which the job's next declaration replaces. */
  *jobs(): Generator<StoredJob> {
    for (const { value } of this.db.getRange({ start: Buffer.from(JOB_PREFIX), end: JOBS_END })) {
      const text = checkedText(value);
      if (text !== undefined) yield JSON.parse(text) as StoredJob;
    }
  }

  async write(changes: readonly IntentChange[], jobs: readonly JobChange[] = []): Promise<void> {
    const entries = changes.map(({ id, endedAtMs, intent }) => ({
      key: intentKey(id),
      value: intent && encodeIntent(intent),
      wasFinished: endedAtMs === undefined ? undefined : finishedKey(endedAtMs, id),
      isFinished: intent?.end && finishedKey(indexTimeOf(intent) ?? 0, id),
    }));
    // Only an intent without an entry in the index of finished ones can have an entry in the other index.
    const marks = changes
      .filter(({ endedAtMs, intent }) => endedAtMs === undefined || (intent && !intent.end))
      .map(({ id, intent }) => ({ key: intentKey(id, UNFINISHED_PREFIX), isUnfinished: intent && !intent.end }));
    for (const { id, entry } of jobs) {
      const value = entry && withChecksum(entry);
      entries.push({ key: intentKey(id, JOB_PREFIX), value, wasFinished: undefined, isFinished: undefined });
    }
    // Each intent counts as two changes, its record and its index entry, and one more while it is unfinished.
    const bytes = entries.reduce((sum, { value }) => sum + (value?.length ?? 0), 0);
    await this.reserve.provide(2 * entries.length + marks.length + Math.ceil(bytes / BYTES_PER_CHANGE));
    await this.db.batch(() => {
      for (const { key, value, wasFinished, isFinished } of entries) {
        void (value === undefined ? this.db.remove(key) : this.db.put(key, value));
        if (wasFinished !== undefined) void this.db.remove(wasFinished);
        if (isFinished !== undefined) void this.db.put(isFinished, NOTHING);
      }
      for (const { key, isUnfinished } of marks) void (isUnfinished ? this.db.put(key, NOTHING) : this.db.remove(key));
    });
    // Otherwise reads would see the old snapshot until the end of this event loop turn.
    this.db.resetReadTxn();
  }

  #decoded(key: Buffer, value: Buffer): Intent {
    try {
      return decodeIntent(key, value);
    } catch (error) {
      const name = JSON.stringify(key.subarray(1).toString());
      throw this.damaged(`the intent ${name}: ${error instanceof Error ? error.message : String(error)}`);
    }
  }
}

/**
 * The LMDB key prefix of intents (idempotency records). It sorts before the lease records, so that servers without
 * intent support ignore these keys.
 */
const INTENT_PREFIX = 'i';
/** Prefix of the index of finished intents by end time. */
const FINISHED_PREFIX = 'j';
/** Prefix of the entries of jobs, which servers before 0.16.0 ignore. */
const JOB_PREFIX = 'k';
/** Prefix of the index of unfinished intents, which servers before 0.17.0 ignore. */
const UNFINISHED_PREFIX = 'l';
const JOBS_END = Buffer.from(UNFINISHED_PREFIX);
const UNFINISHED_END = Buffer.from('m');
const END_MEMBER = Buffer.from('"end":{');
/** Separates the namespace from the key. Neither can contain it. */
const SEPARATOR = '\u0000';
const TIME_BYTES = 8;
const CHECKSUM_BYTES = 4;

/**
 * Present while the index of unfinished intents is complete. To a server before 0.17.0, which does not maintain that
 * index, this key names an intent that expired long ago, so it deletes the key as soon as it has started.
 */
const INDEXED_MARK = finishedKey(0, { namespace: '', key: '' });

/** The fields of an intent that are not part of its key. Later versions may add more. */
type Stored = Omit<Intent, keyof IntentId | 'token'> & { readonly token: string };

function intentKey({ namespace, key }: IntentId, prefix = INTENT_PREFIX): Buffer {
  return Buffer.from(`${prefix}${namespace}${SEPARATOR}${key}`);
}

function withPrefix(prefix: string, key: Buffer): Buffer {
  return Buffer.concat([Buffer.from(prefix), key.subarray(prefix.length)]);
}

/** Sorts after every intent key. */
const INTENTS_END = Buffer.from(FINISHED_PREFIX);

/** Builds an index key that sorts by end time. Without `id`, returns the lower bound for that time. */
function finishedKey(atMs: number, id?: IntentId): Buffer {
  const time = Buffer.alloc(TIME_BYTES);
  time.writeBigUInt64BE(BigInt(Math.max(0, Math.floor(atMs))));
  const name = id === undefined ? '' : `${id.namespace}${SEPARATOR}${id.key}`;
  return Buffer.concat([Buffer.from(FINISHED_PREFIX), time, Buffer.from(name)]);
}

function readFinishedKey(key: Buffer): { readonly id: IntentId; readonly endedAtMs: number } {
  const start = FINISHED_PREFIX.length;
  return { id: idOf(key.subarray(start + TIME_BYTES)), endedAtMs: Number(key.readBigUInt64BE(start)) };
}

function encodeIntent({ namespace: _, key: __, token, ...rest }: Intent): Buffer {
  const stored: Stored = { ...rest, token: String(token) };
  return withChecksum(stored);
}

/** JSON text, then a CRC-32 of it: LMDB itself has no checksums. */
function withChecksum(stored: object): Buffer {
  const text = Buffer.from(JSON.stringify(stored));
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32BE(crc32(text));
  return Buffer.concat([text, checksum]);
}

/** Returns `undefined` if the checksum does not match. */
function checkedText(value: Buffer): string | undefined {
  const text = value.subarray(0, -CHECKSUM_BYTES);
  return text.length > 0 && value.readUInt32BE(text.length) === crc32(text) ? text.toString() : undefined;
}

function decodeIntent(key: Buffer, value: Buffer): Intent {
  const text = checkedText(value);
  if (text === undefined) throw new DamagedValueError('its checksum does not match');
  const { token, end, ...rest } = JSON.parse(text) as Stored;
  return {
    ...rest,
    ...idOf(key.subarray(INTENT_PREFIX.length)),
    token: BigInt(token),
    end: end && { atMs: end.atMs, outcome: outcomeFromJson(end.outcome) },
  };
}

function idOf(bytes: Buffer): IntentId {
  const text = bytes.toString();
  const at = text.indexOf(SEPARATOR);
  return { namespace: text.slice(0, at), key: text.slice(at + 1) };
}
